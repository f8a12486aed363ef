"""The nftables rules of Internet access: steering, NAT, and what may leave by a provider.

The first packet of a connection selects its exit, which the conntrack mark stores. A connection whose mark is no longer
usable is classified again. It then leaves by another interface, and for a masqueraded connection the kernel responds by
deleting the conntrack entry (``nf_nat_oif_changed``), so that the next packet gets the new provider's address.
An inbound connection gets the mark of the provider or tunnel that it came by, and only its replies are steered.

If a connection through the headquarters has lost its conntrack entry and its server speaks next, it looks inbound: it
is *reversed*, and its host's packets get no NAT. None may outlive the use of the headquarters, or arise just after it.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from apps.wan.formats.lan_spec import PROTOCOLS, Exit, Forward
from apps.wan.formats.pair_spec import InternetPolicy, PairSpec, QueuedClass
from apps.wan.internet.agent.ipv6_rules import Delegated, delegation_chains, refusals, with_working_ipv6
from apps.wan.internet.engine.policy import HEADQUARTERS, LOCAL, OFF, PRIVATE
from apps.wan.shared.agent.marks import HAIRPIN_MARK, HEADQUARTERS_MARK, PROVIDER_MARKS, UNTRANSLATED_MARK
from apps.wan.shared.agent.nft import interface_set, matches_of, prefix_set, rejection
from apps.wan.shared.agent.part import Ipv6Line
from nfvportal.datapath.linux.nftables import FAMILIES, chain, listed, named_set, quoted
from nfvportal.datapath.linux.numbers import (
    AFTER_DNAT,
    AFTER_SNAT,
    DNS_REDIRECTION,
    INTERNET_CONNECTIONS,
    INTERNET_FORWARD,
    INTERNET_STEERING,
    REPLY_STEERING,
    SOURCE_NAT,
)

TABLE: Final = "nfvportal_wan_internet"
# Of connections from the Internet that came through the first headquarters, and through the others.
FROM_TUNNEL_MARKS: Final = (INTERNET_CONNECTIONS[3], *INTERNET_CONNECTIONS[16:32])
REVERSED_MARK: Final = INTERNET_CONNECTIONS[5]
# How long a server may go on sending through the headquarters after its host has stopped.
LATE_PACKETS_S: Final = 180
# Balancing sorts hosts by the last bits of their addresses.
HOST_GROUPS: Final = 32
# The resolver adds the addresses of a class's DNS names here before it answers. Soon after, the rules list them.
_NAMES, _NAMES_LIMITS = "names{}", "size 4096; flags timeout; timeout 1m"
_DNS: Final = "meta l4proto { tcp, udp } th dport 53"
_HEADER_BYTES: Final = {4: 40, 6: 60}
_DROP_UNTRANSLATED: Final = f"ct status & snat == 0 ct mark set {UNTRANSLATED_MARK:#x} drop"
# The kernel removes an uplink's address before its routes, and masquerades with another interface's address meanwhile.
_DROP_BORROWED: Final = (
    "oifname @uplinks ct direction original ct status snat ip saddr @internal ip saddr @private "
    'fib saddr . oif type != local drop comment "the uplink has no address"'
)
_FROM_BRANCH: Final = "ip saddr @branches ip daddr != @internal"
_SET_MSS: Final = "tcp flags & (syn | rst) == syn tcp option maxseg size set"


@dataclass(frozen=True, slots=True)
class Networks:
    """What a gateway is connected to.

    Args:
        uplinks: interface that leads to an Internet provider and to nothing else -> the provider's mark.
        nearby: prefixes of those interfaces, where the providers' routers are.
        internal: prefixes of this site and the others.
        links: interfaces of all WAN links.
        returns: mark -> the links of a site pair, for replies that no default route leads back to it.
        shared: uplink -> the address that moves to the standby. Masquerading would not select it.
        forwards: the port forwards at the headquarters.
        is_headquarters: whether it carries the Internet traffic of branches.
        has_left_headquarters: whether servers may still send through it, for connections that no longer go there.
        has_ipsec: whether packets pass postrouting towards an uplink before they are encrypted.
        chosen: the hosts that have an uplink or a public address of their own.
    """

    uplinks: Mapping[str, int]
    nearby: frozenset[str]
    internal: frozenset[str]
    links: frozenset[str]
    returns: Mapping[int, frozenset[str]] = field(default_factory=dict)
    shared: Mapping[str, str] = field(default_factory=dict)
    forwards: Sequence[Forward] = ()
    is_headquarters: bool = False
    has_left_headquarters: bool = False
    has_ipsec: bool = False
    chosen: Sequence[Exit] = ()
    delegated: Delegated | None = None

    @property
    def has_fixed_addresses(self) -> bool:
        """Whether it translates to addresses for which the kernel does not notice a change of the uplink."""
        return bool(self.shared) or any(each.address for each in self.chosen)


@dataclass(frozen=True, slots=True)
class Exits:
    """The state of a gateway's providers.

    Args:
        marks: of the usable providers, the active one first.
        kept_hosts: mark of a backup provider -> the hosts whose new connections join their open ones there.
        mtus: uplink -> its path MTU, if that is below the interface's.
        lost_resolvers: name servers of failed providers. Their queries go to ``resolver``.
        shares: the mark for each of ``HOST_GROUPS``; empty if the active provider takes all.
        own_resolvers: mark -> the name servers of that provider, which may answer only its own customers.
        links: mark -> link, of those that work.
        dead: the uplinks through which nothing replies.
        ipv6: by uplink, of those whose IPv6 is checked.
    """

    marks: tuple[int, ...] = ()
    kept_hosts: Mapping[int, frozenset[str]] = field(default_factory=dict)
    mtus: Mapping[str, int] = field(default_factory=dict)
    lost_resolvers: frozenset[str] = frozenset()
    resolver: str = ""
    shares: tuple[int, ...] = ()
    own_resolvers: Mapping[int, tuple[str, ...]] = field(default_factory=dict)
    links: Mapping[int, str] = field(default_factory=dict)
    dead: frozenset[str] = frozenset()
    ipv6: Mapping[str, Ipv6Line] = field(default_factory=dict)

    def mark_of(self, host: str) -> int:
        """Return the provider of an IPv4 host that is not kept elsewhere."""
        return self.shares[int(host.rpartition(".")[2]) % HOST_GROUPS] if self.shares else self.marks[0]


def name_sets(policy: InternetPolicy) -> dict[str, list[str]]:
    """Return the sets that the addresses of each DNS name belong in, as dnsmasq writes them."""
    names = [(at, match.name) for at, each in enumerate(policy.classes) for match in each.match if match.name]
    return {
        name: [
            f"{version}#{family}#{TABLE}#{_NAMES.format(at)}"
            for at in sorted({at for at, other in names if f".{name}".endswith(f".{other}")})
            for version, family in FAMILIES.items()
        ]
        for _, name in names
    }


def branch_rules(
    policy: InternetPolicy, networks: Networks, exits: Exits, classes: Sequence[QueuedClass] = ()
) -> str:
    """Return the tables of a managed gateway. Its QoS ``classes`` avoid the providers of their last-resort links."""
    ipv4 = [
        *_exit_filter(policy, networks, 4, _clamps(exits, 4)),
        *_break_out(exits if policy.uses(LOCAL) else Exits(), classes, networks),
        *_steering(policy, networks, exits if policy.uses(LOCAL) else Exits()),
        *_return_path(networks),
        *_branch_nat(networks),
    ]
    usable = [name for mark in exits.marks for name, own in networks.uplinks.items() if own == mark]
    failed = (name for name in usable if networks.uplinks[name] not in exits.links)
    working = [name for name in usable if networks.uplinks[name] in exits.links]
    working += (name for name in failed if name not in exits.dead)
    usable, working = with_working_ipv6(usable, working, exits.ipv6)
    ipv6 = [
        *_exit_filter(policy, networks, 6, _clamps(exits, 6), exits.dead),
        *(
            delegation_chains(networks.delegated, networks.uplinks, usable, working)
            if networks.delegated
            else ()
        ),
    ]
    return _table(4, networks, ipv4) + _table(6, networks, ipv6)


def headquarters_rules(pairs: Iterable[PairSpec], networks: Networks) -> str:
    """Return the table that translates the addresses of these pairs' branches, also for the TCP proxy."""
    nat = chain("hub_nat", SOURCE_NAT, *_translation(f"{_FROM_BRANCH} ip daddr != @private", networks))
    return _table(
        4, networks, [*_hub_leak_guard(pairs), nat, chain("hub_borrowed", AFTER_SNAT, _DROP_BORROWED)]
    )


def branch_guard(table: str, policy: InternetPolicy, networks: Networks) -> str:
    """Return the guard tables of a branch: what may leave by a provider, but not without the NAT that it needs."""
    untranslated = chain(
        "untranslated",
        AFTER_SNAT,
        "oifname != @uplinks accept",
        "rt ipsec exists accept" * networks.has_ipsec,
        "fib saddr type local accept",
        "ct direction reply ct status & dnat == 0 accept",  # to a trusted source, or of the TCP proxy
        # This chain may run before ``leak_guard``, so it marks the connection as well.
        f"ip saddr @internal ip saddr @private ct status & snat == 0 ct mark set {UNTRANSLATED_MARK:#x}",
        'ip saddr @internal ip saddr @private drop comment "a LAN address must not leave by a provider"',
    )
    ipv4 = _table(4, networks, [*_exit_filter(policy, networks, 4), untranslated], table)
    return ipv4 + _table(6, networks, _exit_filter(policy, networks, 6), table)


def headquarters_guard(table: str, pairs: Iterable[PairSpec], networks: Networks) -> str:
    """Return the guard table for ``headquarters_rules``."""
    return _table(4, networks, _hub_leak_guard(pairs), table)


def _hub_leak_guard(pairs: Iterable[PairSpec]) -> Iterator[str]:
    yield prefix_set("branches", 4, [prefix for pair in pairs for prefix in pair.branch_prefixes])
    # After NAT: what still has a branch's address was not translated.
    yield chain("hub_leak_guard", AFTER_SNAT, f"oifname @uplinks {_FROM_BRANCH} goto hub_untranslated")
    yield chain(
        "hub_untranslated", "", "ip daddr @private ip daddr @nearby accept", _DROP_UNTRANSLATED, "drop"
    )


def _clamps(exits: Exits, version: int) -> list[str]:
    """Return the rules that make TCP segments fit through the providers."""
    limits = (
        f'{side} "{name}" {_SET_MSS} {mtu_bytes - _HEADER_BYTES[version]}'
        for name, mtu_bytes in exits.mtus.items()
        for side in ("iifname", "oifname")
    )
    return [f"{_SET_MSS} rt mtu", *limits]


def _use(mark: int) -> str:
    return f"ct mark set {mark:#x} meta mark set {mark:#x} accept"


def _break_out(providers: Exits, classes: Sequence[QueuedClass], networks: Networks) -> Iterator[str]:
    """Yield the chains that select a new connection's provider."""
    marks, shares = providers.marks, providers.shares
    groups = {mark: [f"0.0.0.{at}" for at, each in enumerate(shares) if each == mark] for mark in marks[1:]}
    yield chain(
        "by_host",
        "",
        *(f"ip saddr {listed(hosts)} {_use(mark)}" for mark, hosts in providers.kept_hosts.items()),
        *(
            f"ip saddr & 0.0.0.{HOST_GROUPS - 1} == {listed(own)} {_use(mark)}"
            for mark, own in groups.items()
            if own
        ),
        _use(marks[0]) if marks else rejection(4, "no provider is available"),
    )
    used, detours = {*marks[:1], *shares, *providers.kept_hosts}, {}
    for each in classes:
        allowed = [mark for mark, link in providers.links.items() if link not in each.avoids]
        if allowed and any(providers.links.get(mark) in each.avoids for mark in used):
            detours[each.name] = _use(allowed[0])
    yield chain(
        "break_out",
        "",
        *(f"ip daddr {listed(own)} {_DNS} {_use(mark)}" for mark, own in providers.own_resolvers.items()),
        *_chosen(providers, networks),
        *(
            f"{match} {detours.get(each.name, 'goto by_host')}"
            for each in sorted(classes if detours else (), key=lambda each: not each.match)
            for match in (matches_of(each.match) if each.match else ("meta l4proto != 0",))
        ),
        "goto by_host",
    )


def _chosen(providers: Exits, networks: Networks) -> Iterator[str]:
    """Yield the rules of the hosts that have an uplink of their own. One with 1:1 NAT also uses a metered one."""
    pinned = [each for each in networks.chosen if each.is_one_to_one]
    alive = [each for each in pinned if each.uplink in networks.uplinks.keys() - providers.dead]
    for each in sorted(alive, key=lambda each: networks.uplinks[each.uplink] not in providers.links):
        yield f"ip saddr {each.source} {_use(networks.uplinks[each.uplink])}"
    if pinned:
        hosts = listed(each.source for each in pinned)
        yield f"ip saddr {hosts} {rejection(4, 'the line of its public address is down')}"
    for each in networks.chosen:
        if not each.is_one_to_one and networks.uplinks.get(each.uplink) in providers.marks:
            yield f"ip saddr {each.source} {_use(networks.uplinks[each.uplink])}"


def _class_matches(policy: InternetPolicy, version: int) -> Iterator[tuple[str, str]]:
    """Yield the mode of each class with each of its alternatives."""
    for at, each in enumerate(policy.classes):
        yield from ((each.mode, match) for match in matches_of(each.match, version))
        if any(match.name for match in each.match):
            yield each.mode, f"{FAMILIES[version]} daddr @{_NAMES.format(at)}"


def _steering(policy: InternetPolicy, networks: Networks, providers: Exits) -> Iterator[str]:
    marks, lost = providers.marks, ""
    if providers.resolver and policy.mode == LOCAL:
        lost = f"ip daddr {listed(providers.lost_resolvers)} ip daddr != @internal {_DNS}"
        yield chain(
            "lost_resolvers", DNS_REDIRECTION, f"iifname != @uplinks {lost} dnat to {providers.resolver}"
        )
    exits = {
        LOCAL: "goto break_out",
        HEADQUARTERS: f"ct mark set {HEADQUARTERS_MARK:#x} accept",
        OFF: rejection(4, "Internet access is off"),
    }
    links = quoted(networks.links)  # nft 1.0 takes no named set after fib
    if networks.is_headquarters and policy.mode != HEADQUARTERS:
        # The TCP proxy opens a branch's connections here, with their hosts' addresses.
        yield chain(
            "proxied",
            REPLY_STEERING,
            "ct direction reply accept",
            "fib saddr type local accept",
            *(f"ip daddr @{each} accept" for each in ("internal", "private", "nearby")),
            *(f"ct mark {mark:#x} meta mark set {mark:#x} accept" for mark in marks),
            exits[policy.mode],
        )
    yield from _reversed(policy, networks)
    yield chain(
        "steer",
        INTERNET_STEERING,
        "iifname @uplinks goto from_uplink",
        # A connection between sites can have a provider's mark: while the kernel replaces this table, as in every
        # failover, a packet may find the sets empty. Its replies must stay in the tunnels.
        "ct direction reply ct status & dnat == 0 ip daddr @internal accept",
        "ct direction reply goto reply",
        *(
            f"ip daddr @internal iifname {quoted(own)} ip saddr != @internal ct mark 0 ct mark set {mark:#x}"
            for mark, own in networks.returns.items()
        ),
        f"ct state new iifname {links} ip saddr != @internal ip saddr != @private jump reversed"
        * bool(networks.links),
        "ip daddr @internal accept",
        f"meta mark {HAIRPIN_MARK:#x} accept",
        *(f"ct mark {mark:#x} meta mark set {mark:#x} accept" for mark in marks),
        f"ct mark {HEADQUARTERS_MARK:#x} accept" if policy.uses(HEADQUARTERS) else "",
        "fib daddr type { local, broadcast, multicast } accept",
        f"{lost} {_use(marks[0])}" if lost else "",
        f"ip daddr @private fib daddr oifname {links} {rejection(4, 'a private network that is no remote prefix')}"
        if policy.adds_default_route and networks.links
        else "",
        "ip daddr @private accept",
        "ip daddr @nearby accept",
        *(f"{match} {exits[mode]}" for mode, match in _class_matches(policy, 4)),
        exits[policy.mode],
    )
    yield chain(
        "redirected",
        AFTER_DNAT,
        f"meta mark {PROVIDER_MARKS} ct direction original ct status dnat ip daddr @internal meta mark set 0",
    )


def _reversed(policy: InternetPolicy, networks: Networks) -> Iterator[str]:
    """Yield the chain for first packets that a tunnel brings from the Internet, and its set."""
    former = [
        f'"{name}" timeout {LATE_PACKETS_S}s' for name in networks.links if networks.has_left_headquarters
    ]
    yield named_set("former_way", "ifname; flags timeout", former)
    yield chain(
        "reversed",
        "",
        "tcp flags & (syn | ack) == syn return",
        *(
            f"ip daddr {each.target} meta l4proto {listed(PROTOCOLS[each.protocol])} "
            f"th dport {each.target_ports} return"
            for each in networks.forwards
        ),
        f"ct mark 0 ct mark set {REVERSED_MARK:#x}"
        if policy.uses(HEADQUARTERS)
        else 'iifname @former_way drop comment "this site no longer uses the headquarters for Internet access"',
    )


def _return_path(networks: Networks) -> Iterator[str]:
    """Yield the chains that send replies out where their connection came in."""
    yield chain(
        "from_uplink",
        "",
        "ct state != new accept",
        "ip saddr @nearby accept",
        *(f'iifname "{name}" ct mark 0 ct mark set {mark:#x}' for name, mark in networks.uplinks.items()),
    )
    marks = (*(f"{mark:#x}" for mark in networks.returns), PROVIDER_MARKS)
    yield chain("reply", "", *(f"ct mark {each} meta mark set ct mark" for each in marks))
    # ICMP errors about an outbound connection are replies too, but go to the LAN.
    yield chain(
        "own_reply", REPLY_STEERING, "meta mark 0 ct direction reply ip daddr != @internal goto reply"
    )


def _translation(match: str, networks: Networks) -> Iterator[str]:
    yield from (f'{match} oifname "{name}" snat to {address}' for name, address in networks.shared.items())
    yield f"{match} masquerade"


def _drop_misplaced(match: str, networks: Networks) -> Iterator[str]:
    """Yield rules that end a connection with the address of another uplink or gateway, as masquerading does itself."""
    if networks.has_fixed_addresses:
        yield from (
            f'oifname "{name}" ip saddr {address} accept' for name, address in networks.shared.items()
        )
        yield f"{match} ct status snat fib saddr . oif type != local ct mark set {UNTRANSLATED_MARK:#x} drop"


def _branch_nat(networks: Networks) -> Iterator[str]:
    yield chain(
        "branch_nat",
        SOURCE_NAT,
        *(
            f'ip saddr {each.source} oifname "{each.uplink}" meta mark {PROVIDER_MARKS} snat to {each.address}'
            for each in networks.chosen
            if each.address
        ),
        *_translation(f"ct mark {PROVIDER_MARKS} meta mark {PROVIDER_MARKS}", networks),
        *_translation("oifname @uplinks fib saddr type != local", networks),
    )
    marked = f"meta mark {PROVIDER_MARKS} ct mark {PROVIDER_MARKS}"
    yield chain(
        "leak_guard",
        AFTER_SNAT,
        f"{marked} ct direction original ct state != related {_DROP_UNTRANSLATED}",
        *_drop_misplaced(f"{marked} ct direction original", networks),
        _DROP_BORROWED,
    )


def _exit_filter(
    policy: InternetPolicy,
    networks: Networks,
    version: int,
    clamps: Collection[str] = (),
    dead: Collection[str] = (),
) -> Iterator[str]:
    """Yield the chains. A fixed IPv6 prefix cannot change its provider, so clients must learn that it is ``dead``."""
    for at, each in enumerate(policy.classes):
        if any(match.name for match in each.match):
            yield named_set(_NAMES.format(at), f"ipv{version}_addr; {_NAMES_LIMITS}", ())
    yield chain(
        "forward",
        INTERNET_FORWARD,
        "iifname @uplinks goto from_provider",
        "oifname @uplinks goto to_provider",
    )
    yield chain("from_provider", "", *clamps)
    if version == 4:
        nearby = ["ip daddr @nearby"] if policy.uses(LOCAL) else []
        allowed = [f"meta mark {PROVIDER_MARKS}", *nearby]
    else:
        public = "ip6 saddr != @private ip6 daddr != @private ip6 daddr != @internal"
        allowed = [public] if policy.mode == LOCAL else []
    restricted = [match for mode, match in _class_matches(policy, version) if version == 6 and mode != LOCAL]
    refused = refusals("the provider is down") if dead else ()
    yield chain(
        "to_provider",
        "",
        "ct state { invalid, untracked } drop",  # NAT skips these
        *clamps,
        "ct direction reply accept",
        *(f"{match} {rejection(6, 'this class may not use IPv6 break-out')}" for match in restricted),
        *(f"oifname {quoted(dead)} ct state new {each}" for each in refused),
        *(f"{match} accept" for match in allowed),
        rejection(version, "this traffic may not leave by a provider"),
    )


def _table(version: int, networks: Networks, parts: Iterable[str], table: str = TABLE) -> str:
    sets = (
        interface_set("uplinks", networks.uplinks),
        prefix_set("private", version, PRIVATE),
        prefix_set("nearby", version, networks.nearby),
        prefix_set("internal", version, networks.internal),
    )
    return "\n".join([f"table {FAMILIES[version]} {table} {{", *sets, *parts, "}\n"])
