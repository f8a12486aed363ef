"""Finds the rules that can never match, because one earlier rule takes all of their traffic.

Each of a rule's four parts is a set of points on a line: addresses and names, services, or minutes of the week.
"""

from bisect import bisect_right
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from ipaddress import ip_network
from typing import Final, NamedTuple

from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.zones.engine.rules import Endpoint, ZoneRule
from apps.wan.zones.engine.schedules import minutes_of
from nfvportal.common.inputs.groups import Groups, host_names_in, prefixes_in

# Ascending ranges that do not touch, each with its first point and the one behind its last.
Points = tuple[tuple[int, int], ...]
# IPv6 follows IPv4. Then come the points of what has no known address; the gateway is outside ``any``.
_IPV6: Final = 1 << 32
_NAMED: Final = _IPV6 + (1 << 128)
_ANY: Final = (0, 2 * _NAMED)
_PROTOCOLS: Final = {"tcp": 0, "udp": 1 << 17, "icmp": 2 << 17}


class Layout(NamedTuple):
    """A site.

    Args:
        networks: name -> its zone and prefixes.
        inside: the prefixes that are not the Internet.
        peers: the prefixes behind IPsec peers, which a rule allows only by naming them.
    """

    networks: Mapping[str, tuple[str, Sequence[str]]]
    inside: Collection[str]
    peers: Collection[str]
    groups: Groups


def shadows(rules: Sequence[ZoneRule], layout: Layout) -> dict[int, int]:
    """Return the index of each such rule -> that of the first rule that hides it."""
    ends = _Ends(layout)
    parts = (
        _covering([ends.points(each.source) for each in rules]),
        _covering([ends.points(each.destination) for each in rules]),
        _covering([_services(each, layout.groups) for each in rules]),
        _covering([_merged((one.start, one.stop) for one in minutes_of(each.schedule)) for each in rules]),
    )
    with_peers = [(ends.has_peer(each.source), ends.has_peer(each.destination)) for each in rules]
    denials = sum(1 << at for at, each in enumerate(rules) if each.action == "deny")
    found = {}
    for at, (sources, destinations, services, times) in enumerate(zip(*parts, strict=True)):
        earlier = sources & destinations & services & times & ((1 << at) - 1)
        if any(with_peers[at]):
            earlier &= denials
        if earlier:
            found[at] = (earlier & -earlier).bit_length() - 1
    return found


class _Ends:
    """The points of sources and destinations."""

    def __init__(self, layout: Layout) -> None:
        self._layout, self._names = layout, dict[Endpoint, tuple[int, int]]()
        self._known: dict[Endpoint, Points] = {}

    def points(self, end: Endpoint) -> Points:
        if end not in self._known:
            self._known[end] = _merged(self._ranges(end))
        return self._known[end]

    def has_peer(self, end: Endpoint) -> bool:
        prefixes = prefixes_in(end.members(self._layout.groups)) if self._layout.peers else ()
        return end.kind == "peer" or any(containing(each, self._layout.peers) for each in prefixes)

    def _ranges(self, end: Endpoint) -> list[tuple[int, int]]:
        layout = self._layout
        if members := end.members(layout.groups):
            names = (self._point(Endpoint("host", each)) for each in host_names_in(members))
            return [*map(_span, prefixes_in(members)), *names]
        match end.kind:
            case "any":
                return [_ANY]
            case "gateway":
                return [(-2, -1)]
            case "network" if end.value in layout.networks:
                return [self._point(end), *map(_span, layout.networks[end.value][1])]
            case "zone":
                own = (name for name, (zone, _) in layout.networks.items() if zone == end.value)
                return [
                    self._point(end),
                    *(one for name in own for one in self.points(Endpoint("network", name))),
                ]
            case "internet":
                edges = [0, *(edge for each in _merged(map(_span, layout.inside)) for edge in each), _NAMED]
                return [self._point(end), *zip(edges[::2], edges[1::2], strict=True)]
        return [self._point(end)]

    def _point(self, end: Endpoint) -> tuple[int, int]:
        first = _NAMED + 2 * len(self._names) + 1
        return self._names.setdefault(end, (first, first + 1))


@lru_cache(maxsize=65_536)
def _span(prefix: str) -> tuple[int, int]:
    network = ip_network(prefix)
    first = int(network.network_address) + _IPV6 * (network.version == 6)
    return first, first + network.num_addresses


def _services(rule: ZoneRule, groups: Groups) -> Points:
    ranges = []
    for protocol, ports in rule.services_in(groups):
        ends = (ports or "0-65535").split("-")
        ranges.append((_PROTOCOLS[protocol] + int(ends[0]), _PROTOCOLS[protocol] + int(ends[-1]) + 1))
    return _merged(ranges or [_ANY])


def _merged(ranges: Iterable[tuple[int, int]]) -> Points:
    merged: list[tuple[int, int]] = []
    for first, end in sorted(ranges):
        if merged and first <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        elif first < end:
            merged.append((first, end))
    return tuple(merged)


def _covering(sets: Sequence[Points]) -> list[int]:
    """Return for each set the bits of those that contain it. Only sets whose extents overlap are compared."""
    by_identity: dict[int, int] = {}
    distinct: dict[Points, int] = {}
    for each in sets:  # hashing a large group for each of its rules would take longer than the rest
        if id(each) not in by_identity:
            by_identity[id(each)] = distinct.setdefault(each, len(distinct))
    numbers, listed = [by_identity[id(each)] for each in sets], list(distinct)
    users = [0] * len(listed)
    for at, number in enumerate(numbers):
        users[number] |= 1 << at
    covering, around = users.copy(), list[int]()
    order = sorted(range(len(listed)), key=lambda number: listed[number][0][0])
    starts, opened = [listed[number][0][0] for number in order], 0
    for number in order:
        first, begun = listed[number][0][0], bisect_right(starts, listed[number][0][0])
        around = [other for other in (*around, *order[opened:begun]) if listed[other][-1][1] > first]
        opened = begun
        for other in around:
            if other != number and _contains(listed[other], listed[number]):
                covering[number] |= users[other]
    return [covering[number] for number in numbers]


def _contains(whole: Points, part: Points) -> bool:
    for first, end in part:
        at = bisect_right(whole, first, key=lambda each: each[0]) - 1
        if at < 0 or whole[at][1] < end:
            return False
    return True
