"""Compares traffic matches. The conditions of a match all apply; a list of matches is their union."""

from collections.abc import Mapping, Sequence
from ipaddress import ip_network
from itertools import product
from typing import Any

Match = Mapping[str, Any]
_PROTOCOLS = {"tcp": 0, "udp": 1, "icmp": 2}


def overlap(first: Sequence[Match], second: Sequence[Match]) -> bool:
    """Whether some packet meets both lists."""
    return any(
        all(a[name][0] <= b[name][1] and b[name][0] <= a[name][1] for name in a.keys() & b.keys())
        for a, b in product(map(_ranges, first), map(_ranges, second))
    )


def covers(outer: Sequence[Match], inner: Sequence[Match]) -> bool:
    """Whether each match of ``inner`` lies within one of ``outer``."""
    boxes = [_ranges(match) for match in outer]
    return all(
        any(
            all(name in b and a[name][0] <= b[name][0] and b[name][1] <= a[name][1] for name in a)
            for a in boxes
        )
        for b in map(_ranges, inner)
    )


def _ranges(match: Match) -> dict[str, tuple[int, int]]:
    ranges: dict[str, tuple[int, int]] = {}
    for name, value in match.items():
        if name.endswith("prefix"):
            network = ip_network(value)
            ranges |= {
                name: (int(network[0]), int(network[-1])),
                "version": (network.version, network.version),
            }
        elif name.endswith("ports"):
            ends = value.split("-")
            ranges[name] = int(ends[0]), int(ends[-1])
            ranges.setdefault("protocol", (_PROTOCOLS["tcp"], _PROTOCOLS["udp"]))
        else:
            number = _PROTOCOLS[value] if name == "protocol" else value
            ranges[name] = number, number
    return ranges
