"""Reads the hits of zone rules, and the connections that they have denied."""

import socket
import struct
import time
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address
from typing import Final

from apps.wan.shared.agent.counters import growth
from apps.wan.shared.agent.rows import Row
from apps.wan.zones.agent.rules import LOG_SET, TABLE
from apps.wan.zones.engine.rules import PRESET_DENIALS, ZoneRule, rule_key
from nfvportal.datapath.linux.nft_state import counted_packets, named_counters

_WITH_PORTS: Final[Mapping[int, str]] = {socket.IPPROTO_TCP: "tcp", socket.IPPROTO_UDP: "udp"}
_TAIL: Final = struct.Struct("!B3xH2x")  # of a key, after both addresses: protocol and port


class FirewallLog:
    """Follows the counters of one installation of the table.

    Args:
        rules: those that the table was built from.
    """

    def __init__(self, rules: Sequence[ZoneRule]) -> None:
        self._texts = PRESET_DENIALS | {f"rule{at}": rule.text for at, rule in enumerate(rules, 1)}
        self._hits: Mapping[str, int] = {}
        self._entries: dict[str, Mapping[bytes, int]] = {}

    def read(self, *, with_connections: bool) -> tuple[list[Row], list[Row]]:
        """Return the hits and the denied connections since the last call. It blocks."""
        before, self._hits, at_s = self._hits, named_counters(TABLE), round(time.time(), 3)
        grown = {name: count for name, count in growth(before, self._hits).items() if name in self._texts}
        hits: list[Row] = [
            {"at_s": at_s, "rule_key": rule_key(self._texts[name]), "hit_count": count}
            for name, count in grown.items()
        ]
        # A set that has entries is read again, so that those that have expired are forgotten.
        due = grown.keys() | {name for name, entries in self._entries.items() if entries}
        denied = [{"at_s": at_s, **row} for name in due if with_connections for row in self._denied(name)]
        return hits, denied

    def _denied(self, name: str) -> Iterator[Row]:
        before, self._entries[name] = (
            self._entries.get(name, {}),
            counted_packets(TABLE, LOG_SET.format(name)),
        )
        for key, count in growth(before, self._entries[name]).items():
            size = (len(key) - _TAIL.size) // 2
            yield {
                "denied_by": self._texts[name],
                "source": str(ip_address(key[:size])),
                "destination": str(ip_address(key[size : 2 * size])),
                "service": _service(*_TAIL.unpack_from(key, 2 * size)),
                "hit_count": count,
            }


def _service(protocol: int, port: int) -> str:
    if protocol in _WITH_PORTS:
        return f"{_WITH_PORTS[protocol]}:{port}"
    return "icmp" if protocol in (socket.IPPROTO_ICMP, socket.IPPROTO_ICMPV6) else f"ip:{protocol}"
