"""The nftables rules of Internet access: steering, NAT, and the firewall towards providers.

The first packet of a connection selects its exit, which the conntrack mark stores. A connection whose mark is no longer
usable is classified again. It then leaves by another interface, and for a masqueraded connection the kernel responds by
deleting the conntrack entry (``nf_nat_oif_changed``), so that the next packet gets the new provider's address.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from apps.wan.engine.addresses import of_version
from apps.wan.engine.internet_policy import HEADQUARTERS, LOCAL, OFF, PRIVATE, InternetPolicy
from apps.wan.formats.gateway_spec import PairSpec
from nfvportal.linux.nftables import FAMILIES, matches_of

TABLE: Final = "nfvportal_wan_internet"
# A provider's mark and routing table are MARK_BASE + the port of its tunnel, which is at least 10,000.
MARK_BASE: Final = 0x4E430000
HEADQUARTERS_MARK: Final = MARK_BASE + 1
# Of connections that began without NAT. It cannot be added later, so the agent deletes their conntrack entries.
UNTRANSLATED_MARK: Final = MARK_BASE + 2
_PROVIDER_MARKS: Final = f"{MARK_BASE + 10_000:#x}-{MARK_BASE + 65_535:#x}"
_REJECT: Final = {4: "reject with icmp type admin-prohibited", 6: "reject with icmpv6 type admin-prohibited"}
_DROP_UNTRANSLATED: Final = f"ct status & snat == 0 ct mark set {UNTRANSLATED_MARK:#x} drop"
_CLAMP_MSS: Final = "tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu"
_LINK_PROTOCOLS: Final = {
    4: ("udp sport 67 udp dport 68", "meta l4proto { 2, 112 }"),  # DHCP; IGMP and VRRP
    6: ("udp dport 546", "icmpv6 type { 130-136, 143 }", "meta l4proto 112"),  # DHCP; MLD and ND; VRRP
}


@dataclass(frozen=True, slots=True)
class Networks:
    """What a gateway is connected to.

    Args:
        uplinks: interfaces that lead to an Internet provider and to nothing else.
        nearby: prefixes of those interfaces, where the providers' routers are.
        internal: prefixes of this site and the others.
        links: interfaces of all WAN links.
        tunnel_ports: UDP ports on which tunnels listen.
    """

    uplinks: frozenset[str]
    nearby: frozenset[str]
    internal: frozenset[str]
    links: frozenset[str]
    tunnel_ports: frozenset[int]


def branch_rules(policy: InternetPolicy, networks: Networks, marks: Collection[int]) -> str:
    """Return the tables of a branch.

    Args:
        marks: of the usable providers, the active one first.
    """
    ipv4 = [*_firewall(policy, networks, 4), *_steering(policy, networks, marks), *_branch_nat()]
    return _table(4, networks, ipv4) + _table(6, networks, _firewall(policy, networks, 6))


def headquarters_rules(pairs: Iterable[PairSpec], networks: Networks) -> str:
    """Return the table that translates the addresses of these pairs' branches, also for the TCP proxy."""
    prefixes = [prefix for pair in pairs for prefix in (*pair.subnets.values(), *pair.lan_prefixes)]
    outbound = "ip saddr @branches ip daddr != @internal"
    inbound = "iifname @uplinks ip daddr @branches ip saddr != @internal ip saddr != @private"
    parts = [
        _prefix_set("branches", 4, prefixes),
        _chain(
            "hub_nat",
            "nat hook postrouting priority srcnat + 5",
            f"{outbound} ip daddr != @private masquerade",
        ),
        _chain(
            "hub_forward",
            "filter hook forward priority filter + 5",
            f"{inbound} ct state {{ new, invalid }} ct status & dnat == 0 drop",
        ),
        # After NAT: what still has a branch's address was not translated.
        _chain(
            "hub_leak_guard",
            "filter hook postrouting priority srcnat + 10",
            f"oifname @uplinks {outbound} goto hub_untranslated",
        ),
        _chain(
            "hub_untranslated", "", "ip daddr @private ip daddr @nearby accept", _DROP_UNTRANSLATED, "drop"
        ),
    ]
    return _table(4, networks, parts)


def _steering(policy: InternetPolicy, networks: Networks, marks: Collection[int]) -> Iterator[str]:
    active = next(iter(marks), 0)
    exits = {
        LOCAL: f"ct mark set {active:#x} meta mark set {active:#x} accept" if active else _REJECT[4],
        HEADQUARTERS: f"ct mark set {HEADQUARTERS_MARK:#x} accept",
        OFF: _REJECT[4],
    }
    links = ", ".join(f'"{name}"' for name in sorted(networks.links))  # nft 1.0 takes no named set after fib
    yield _chain(
        "steer",
        "filter hook prerouting priority mangle - 1",  # before the TCP proxy and QoS steering
        "ip daddr @internal accept",
        "iifname @uplinks accept",
        "ct direction reply accept",
        *(f"ct mark {mark:#x} meta mark set {mark:#x} accept" for mark in marks),
        f"ct mark {HEADQUARTERS_MARK:#x} accept" if policy.uses(HEADQUARTERS) else "",
        "fib daddr type { local, broadcast, multicast } accept",
        # Internet access must not open the headquarters' other networks to the branch.
        f"ip daddr @private fib daddr oifname {{ {links} }} {_REJECT[4]}"
        if policy.adds_default_route
        else "",
        "ip daddr @private accept",
        "ip daddr @nearby accept",
        *(f"{match} {exits[each.mode]}" for each in policy.classes for match in matches_of(each.match)),
        exits[policy.mode],
    )
    yield _chain(
        "redirected",
        "filter hook prerouting priority dstnat + 5",
        f"meta mark {_PROVIDER_MARKS} ct status dnat ip daddr @internal meta mark set 0",
    )


def _branch_nat() -> Iterator[str]:
    yield _chain(
        "branch_nat",
        "nat hook postrouting priority srcnat + 5",
        f"ct mark {_PROVIDER_MARKS} meta mark {_PROVIDER_MARKS} masquerade",
        "oifname @uplinks fib saddr type != local masquerade",
    )
    yield _chain(
        "leak_guard",
        "filter hook postrouting priority srcnat + 10",
        f"meta mark {_PROVIDER_MARKS} ct mark {_PROVIDER_MARKS} ct state != related {_DROP_UNTRANSLATED}",
    )


def _firewall(policy: InternetPolicy, networks: Networks, version: int) -> Iterator[str]:
    exceptions = list(matches_of(policy.inbound, version))
    trusted = [match for match in exceptions if " saddr " in match]
    ports = [match for match in exceptions if " dport " in match]
    ports += [f"udp dport {port}" for port in sorted(networks.tunnel_ports)]
    yield _chain("input", "filter hook input priority filter + 5", "iifname @uplinks goto to_gateway")
    yield _chain(
        "to_gateway",
        "",
        "meta l4proto != tcp ct state { established, related } accept",
        # TCP is filtered by its SYN alone, so that sessions survive which are older than connection tracking.
        "tcp flags & (syn | ack) != syn accept",
        *(f"{match} accept" for match in (*_LINK_PROTOCOLS[version], *ports, *trusted, "ct status dnat")),
        "drop",
    )
    yield _chain(
        "forward",
        "filter hook forward priority filter + 5",
        "iifname @uplinks goto from_provider",
        "oifname @uplinks goto to_provider",
    )
    yield _chain(
        "from_provider",
        "",
        _CLAMP_MSS,
        "ct state { established, related } accept",
        *(f"{match} accept" for match in (*trusted, "ct status dnat")),
        "drop",
    )
    if version == 4:
        nearby = ["ip daddr @nearby"] if policy.uses(LOCAL) else []
        allowed = [f"meta mark {_PROVIDER_MARKS}", *nearby]
    else:
        public = "ip6 saddr != @private ip6 daddr != @private ip6 daddr != @internal"
        allowed = [public] if policy.mode == LOCAL else []
    restricted = [each for each in policy.classes if version == 6 and each.mode != LOCAL]
    yield _chain(
        "to_provider",
        "",
        "ct state { invalid, untracked } drop",  # NAT skips these
        _CLAMP_MSS,
        "ct direction reply accept",
        *(f"{match} {_REJECT[6]}" for each in restricted for match in matches_of(each.match, 6)),
        *(f"{match} accept" for match in allowed),
        _REJECT[version],
    )


def _table(version: int, networks: Networks, parts: Iterable[str]) -> str:
    sets = (
        _interface_set("uplinks", networks.uplinks),
        _prefix_set("private", version, PRIVATE),
        _prefix_set("nearby", version, networks.nearby),
        _prefix_set("internal", version, networks.internal),
    )
    return "\n".join([f"table {FAMILIES[version]} {TABLE} {{", *sets, *parts, "}\n"])


def _chain(name: str, hook: str, *rules: str) -> str:
    return "\n".join(filter(None, [f"chain {name} {{", hook and f"type {hook}", *rules, "}"]))


def _prefix_set(name: str, version: int, prefixes: Iterable[str]) -> str:
    return _set(name, f"ipv{version}_addr; flags interval; auto-merge", of_version(version, prefixes))


def _interface_set(name: str, interfaces: Iterable[str]) -> str:
    return _set(name, "ifname", [f'"{each}"' for each in interfaces])


def _set(name: str, kind: str, elements: Collection[str]) -> str:
    listed = f"elements = {{ {', '.join(sorted(set(elements)))} }}\n" if elements else ""
    return f"set {name} {{\ntype {kind}\n{listed}}}"
