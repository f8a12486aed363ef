"""Reads the hits of zone rules, and the connections that they have denied."""

import socket
import struct
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address
from typing import Final

from apps.wan.shared.agent.counters import growth
from apps.wan.shared.agent.rows import Row
from apps.wan.zones.agent.outcomes import PRESET_NUMBERS, log_set
from apps.wan.zones.agent.rules import TABLE
from apps.wan.zones.engine.rules import PRESET_DENIALS, ZoneRule, rule_key
from nfvportal.datapath.linux.nft_state import counted_packets, named_counters

_WITH_PORTS: Final[Mapping[int, str]] = {socket.IPPROTO_TCP: "tcp", socket.IPPROTO_UDP: "udp"}
_TAIL: Final = struct.Struct("!B3xH2x4s")  # of a key, after both addresses: protocol, port and mark


def denial_texts(rules: Sequence[ZoneRule]) -> dict[int, str]:
    """Return the text of each rule and preset, by the number that it marks packets with."""
    presets = {PRESET_NUMBERS[name]: text for name, text in PRESET_DENIALS.items()}
    return presets | {at: rule.text for at, rule in enumerate(rules, 1)}


class FirewallLog:
    """Follows the counters of one installation of the table.

    Args:
        rules: those that the table was built from.
    """

    def __init__(self, rules: Sequence[ZoneRule]) -> None:
        self._numbers = PRESET_NUMBERS | {f"rule{at}": at for at in range(1, len(rules) + 1)}
        self._texts = denial_texts(rules)
        self._hits: Mapping[str, int] = {}
        self._entries: dict[str, Mapping[bytes, int]] = {}

    def read(self, *, with_connections: bool) -> tuple[list[Row], list[Row]]:
        """Return the hits and the denied connections since the last call. It blocks."""
        before, self._hits, at_s = self._hits, named_counters(TABLE), round(time.time(), 3)
        grown = {name: count for name, count in growth(before, self._hits).items() if name in self._numbers}
        hits: list[Row] = [
            {"at_s": at_s, "rule_key": rule_key(self._texts[self._numbers[name]]), "hit_count": count}
            for name, count in grown.items()
        ]
        # A set that has entries is read again, so that those that have expired are forgotten.
        due = {log_set(self._numbers[name]) for name in grown}
        due.update(name for name, entries in self._entries.items() if entries)
        denied = [{"at_s": at_s, **row} for name in due if with_connections for row in self._denied(name)]
        return hits, denied

    def _denied(self, name: str) -> Iterator[Row]:
        before, self._entries[name] = (
            self._entries.get(name, {}),
            counted_packets(TABLE, name),
        )
        for key, count in growth(before, self._entries[name]).items():
            size = (len(key) - _TAIL.size) // 2
            protocol, port, mark = _TAIL.unpack_from(key, 2 * size)
            yield {
                "denied_by": self._texts[int.from_bytes(mark, sys.byteorder)],
                "source": str(ip_address(key[:size])),
                "destination": str(ip_address(key[size : 2 * size])),
                "service": _service(protocol, port),
                "hit_count": count,
            }


def _service(protocol: int, port: int) -> str:
    if protocol in _WITH_PORTS:
        return f"{_WITH_PORTS[protocol]}:{port}"
    return "icmp" if protocol in (socket.IPPROTO_ICMP, socket.IPPROTO_ICMPV6) else f"ip:{protocol}"
