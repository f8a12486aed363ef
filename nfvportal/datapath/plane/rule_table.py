"""Ordered rules over flows, for compiled loops: the first that matches gives its value.

    table    the value where none matches, the flows whose value is remembered (0: none are), then for IPv4 and for
             IPv6 where its rules begin and end
    rule     five words of mask, five that the masked key must equal, its value, where its ports lie
    ports    of source, then of destination: how many ranges (0: any, also none), then both ends of each

Keys are those of ``headers.py``. A few rules are faster to try than to look a flow up, so only long lists remember.
"""

import struct
from collections.abc import Sequence
from itertools import chain
from typing import Final, NamedTuple

from nfvportal.datapath.plane.flow_table import KEY_BYTES, VALUE, flow_add, flow_find, number_table, padded
from nfvportal.datapath.plane.headers import PROTO, TCP, UDP, VERSION
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.journal import put64
from nfvportal.datapath.plane.memory import load32, load64, net16
from nfvportal.datapath.plane.shared_memory import SharedMemory

FEW_RULES: Final = 32
_REMEMBERED_MAX: Final = 65_536
_DEFAULT, _REMEMBERED, _IPV4, _IPV6, _HEADER = 0, 8, 16, 32, 48
_WANTED, _VALUE, _PORTS, _RULE_BYTES = KEY_BYTES, 2 * KEY_BYTES, 2 * KEY_BYTES + 8, 2 * KEY_BYTES + 16
_IPV4_KEY_BYTES: Final = 13


class Rule(NamedTuple):
    """Flows of one version of IP, and their value.

    Args:
        mask, wanted: as long as a flow's key; ``key & mask == wanted`` must hold.
        src_ports, dst_ports: ranges with both ends; none for any. Only TCP and UDP have ports.
    """

    mask: bytes
    wanted: bytes
    src_ports: Sequence[tuple[int, int]]
    dst_ports: Sequence[tuple[int, int]]
    value: int


class RuleTable:
    """Memory for some rules. ``address``: what ``rule_value`` takes."""

    def __init__(self, rules: Sequence[Rule], default: int) -> None:
        rules = sorted(rules, key=lambda rule: len(rule.mask))
        ports = [_ranges(rule.src_ports) + _ranges(rule.dst_ports) for rule in rules]
        ports_at = _HEADER + len(rules) * _RULE_BYTES
        self._memory = SharedMemory(ports_at + sum(map(len, ports)))
        self.address = self._memory.address
        self._remembered = number_table(_REMEMBERED_MAX) if len(rules) > FEW_RULES else None
        first = self.address + _HEADER
        middle = first + _RULE_BYTES * sum(len(rule.mask) == _IPV4_KEY_BYTES for rule in rules)
        remembered = self._remembered.address if self._remembered is not None else 0
        self._memory.write(
            0, struct.pack("=6q", default, remembered, first, middle, middle, self.address + ports_at)
        )
        for number, (rule, ranges) in enumerate(zip(rules, ports, strict=True)):
            words = struct.pack("=2q", rule.value, self.address + ports_at)
            self._memory.write(
                _HEADER + number * _RULE_BYTES, padded(rule.mask) + padded(rule.wanted) + words
            )
            self._memory.write(ports_at, ranges)
            ports_at += len(ranges)


def _ranges(ports: Sequence[tuple[int, int]]) -> bytes:
    return struct.pack(f"={1 + 2 * len(ports)}I", len(ports), *chain(*ports))


@compiled
def rule_value(journal: int, table: int, seen: int) -> int:
    """Return what the rules say of a plain packet. Complexity: O(1) for a flow that is remembered, else O(rules)."""
    remembered = load64(table + _REMEMBERED)
    entry = flow_find(remembered, seen) if remembered else 0
    if entry:
        return load64(entry + VALUE)
    value, ends = load64(table + _DEFAULT), table + (_IPV4 if load64(seen + VERSION) == 4 else _IPV6)
    for rule in range(load64(ends), load64(ends + 8), _RULE_BYTES):
        if _is_match(rule, seen):
            value = load64(rule + _VALUE)
            break
    if remembered:
        put64(journal, flow_add(journal, remembered, seen) + VALUE, value)
    return value


@inlined
def _is_match(rule: int, seen: int) -> bool:
    for at in range(0, KEY_BYTES, 8):
        if load64(seen + at) & load64(rule + at) != load64(rule + _WANTED + at):
            return False
    ports, ranges = seen + (8 if load64(seen + VERSION) == 4 else 32), load64(rule + _PORTS)
    has_ports = load64(seen + PROTO) in (TCP, UDP)
    return _has_port(ranges, net16(ports) if has_ports else -1) and _has_port(
        ranges + 4 + 8 * load32(ranges), net16(ports + 2) if has_ports else -1
    )


@inlined
def _has_port(ranges: int, port: int) -> bool:
    for at in range(ranges + 4, ranges + 4 + 8 * load32(ranges), 8):
        if load32(at) <= port <= load32(at + 4):
            return True
    return not load32(ranges)
