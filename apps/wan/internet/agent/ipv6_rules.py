"""The nftables rules by which networks with a delegated prefix fail over. They use the marks of ``rules.py``.

A provider accepts only its own prefix, so on each other uplink a network's prefix is translated to the subnet with the
same number there (NPTv6). Connection tracking does that, and keeps the host's part of the address.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from apps.wan.formats.lan_ipv6 import Opening, openings, subnet_of
from apps.wan.formats.lan_spec import LanSpec
from apps.wan.lan.engine.values import host_address
from apps.wan.shared.agent.marks import PROVIDER_MARKS, UNTRANSLATED_MARK
from apps.wan.shared.agent.nft import prefix_set, rejection, service_match
from apps.wan.shared.agent.part import Delegation, Ipv6Line
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.uplinks.engine.provider_health import DOWN
from nfvportal.datapath.linux.nftables import chain, listed, quoted
from nfvportal.datapath.linux.numbers import (
    AFTER_SNAT,
    INTERNET_STEERING,
    PORT_FORWARDING,
    REPLY_STEERING,
    SOURCE_NAT,
)


class Subnet(NamedTuple):
    """A network that takes its prefix from a provider.

    Args:
        prefix: that of its hosts; empty while it has none.
        outside: its prefix on each uplink that has one for it, and a router.
        chosen: the uplink that it prefers; may be empty.
    """

    device: str
    prefix: str
    outside: Mapping[str, str]
    chosen: str
    openings: Sequence[Opening]


class Delegated(NamedTuple):
    """The whole prefixes that a site has from its providers, and its networks that take one."""

    prefixes: Sequence[str]
    subnets: Sequence[Subnet]


def delegated_of(lan: LanSpec, delegations: Mapping[str, Delegation]) -> Delegated | None:
    """Return ``None`` if no network takes a prefix."""
    subnets = list(_subnets(lan, delegations))
    return Delegated([each.prefix for each in delegations.values()], subnets) if subnets else None


def _subnets(lan: LanSpec, delegations: Mapping[str, Delegation]) -> Iterator[Subnet]:
    chosen, opened = {each.source: each.uplink for each in lan.exits}, openings(lan)
    for network in (each for each in lan.networks if each.ipv6_subnet is not None):
        prefix = network.delegated_prefix
        outside = {
            uplink: own
            for uplink, each in delegations.items()
            if prefix and each.route and (own := subnet_of(each.prefix, network.ipv6_subnet))
        }
        own_openings = [each for each in opened if prefix and containing(each.address, [prefix])]
        yield Subnet(network.device, prefix, outside, chosen.get(network.prefixes[0], ""), own_openings)


def with_working_ipv6(
    usable: Sequence[str], working: Sequence[str], lines: Mapping[str, Ipv6Line]
) -> tuple[list[str], list[str]]:
    """Return the uplinks for ``delegation_chains``, given those that it would get by the checks of IPv4."""
    lost = {name for name, each in lines.items() if each.is_lost}
    failed = {name for name, each in lines.items() if each.state == DOWN}
    held = {name for name, each in lines.items() if each.is_held}
    best_first = sorted(working, key=held.__contains__)
    return [name for name in usable if name not in lost], [name for name in best_first if name not in failed]


def refusals(reason: str) -> tuple[str, str]:
    """Return the statements that make a client try IPv4 at once. Windows ignores an ICMP error for TCP."""
    return f'meta l4proto tcp reject with tcp reset comment "{reason}"', rejection(6, reason)


def delegation_chains(
    delegated: Delegated, marks: Mapping[str, int], usable: Sequence[str], working: Sequence[str]
) -> Iterator[str]:
    """Yield the chains for the IPv6 table.

    Args:
        marks: of all uplinks.
        usable: the uplinks on which open connections stay.
        working: those of them that take new ones, the best first.
    """
    subnets = delegated.subnets
    yield prefix_set("delegations", 6, delegated.prefixes)
    numbered = [each for each in subnets if each.prefix]
    for at, each in enumerate(numbered):
        yield chain(f"exit{at}", "", *_exit(each, marks, usable, working))
    yield from _return_path(numbered, marks)
    stale = f"iifname {quoted(each.device for each in subnets)} ip6 saddr != @internal"
    yield chain(
        "steer",
        INTERNET_STEERING,
        "iifname @uplinks goto from_uplink",
        *(f"ip6 daddr @{each} accept" for each in ("internal", "private", "nearby")),
        "ct direction reply goto reply",
        "fib daddr type { local, anycast, multicast } accept",
        *(f"ip6 daddr @delegations {each}" for each in refusals("no network of this site has this prefix")),
        *(f"ip6 saddr {each.prefix} goto exit{at}" for at, each in enumerate(numbered)),
        f'{stale} drop comment "the network does not have this prefix"',
    )
    yield from _translation(numbered)


def _exit(
    subnet: Subnet, marks: Mapping[str, int], usable: Sequence[str], working: Sequence[str]
) -> Iterator[str]:
    for mark in (marks[name] for name in usable if name in subnet.outside):
        yield f"ct mark {mark:#x} meta mark set {mark:#x} accept"
    choices = [name for name in working if name in subnet.outside]
    if choices:
        mark = marks[subnet.chosen if subnet.chosen in choices else choices[0]]
        yield f"ct mark set {mark:#x} meta mark set {mark:#x} accept"
    else:
        yield from refusals("no provider with IPv6 is available")


def _return_path(subnets: Sequence[Subnet], marks: Mapping[str, int]) -> Iterator[str]:
    yield chain(
        "from_uplink",
        "",
        "ct state != new accept",
        "ip6 saddr @nearby accept",
        *(
            f'iifname "{name}" ip6 daddr {listed(prefixes)} ct mark 0 ct mark set {marks[name]:#x}'
            for name, prefixes in _by_uplink(subnets).items()
            if name in marks
        ),
    )
    yield chain("reply", "", f"ct mark {PROVIDER_MARKS} meta mark set ct mark")
    yield chain(
        "own_reply",
        REPLY_STEERING,
        "meta mark 0 ct direction reply ip6 daddr != @internal goto reply",
        # So that ``leak_guard`` ends a health check which began without its translation.
        f"meta mark {PROVIDER_MARKS} icmpv6 type echo-request ct mark set meta mark",
    )


def _translation(subnets: Sequence[Subnet]) -> Iterator[str]:
    """Only open ports are translated inbound, because the firewall admits what has been translated."""
    foreign = [
        (each, name, own) for each in subnets for name, own in each.outside.items() if own != each.prefix
    ]
    yield chain(
        "outbound",
        SOURCE_NAT,
        *(f'oifname "{name}" ip6 saddr {each.prefix} snat prefix to {own}' for each, name, own in foreign),
    )
    yield chain(
        "inbound",
        PORT_FORWARDING,
        *(
            f'iifname "{name}" ip6 daddr {host_address(own, address)} {service_match(service)} dnat to {address}'
            for each, name, own in foreign
            for address, service in each.openings
        ),
    )
    # A connection that has lost its provider, or its prefix there, cannot be translated again.
    yield chain(
        "leak_guard",
        AFTER_SNAT,
        *(f'oifname "{name}" ip6 saddr {listed(own)} accept' for name, own in _by_uplink(subnets).items()),
        f"oifname @uplinks ct mark {PROVIDER_MARKS} ct direction original ct state != related "
        f'ct mark set {UNTRANSLATED_MARK:#x} drop comment "this provider does not accept the source"',
    )


def _by_uplink(subnets: Sequence[Subnet]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for each in subnets:
        for name, prefix in each.outside.items():
            found.setdefault(name, []).append(prefix)
    return found
