"""Finds out who has asked for which blocked name, from copies of the views' NXDOMAIN responses."""

import contextlib
import socket
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from ipaddress import ip_address

from apps.wan.lan.agent.resolver.layout import Policy
from apps.wan.shared.agent.rows import Row
from nfvportal.common.name_lists import shown_name
from nfvportal.datapath.linux.dns import aliases_in
from nfvportal.datapath.linux.netfilter import log_socket, logged_packets
from nfvportal.datapath.linux.numbers import RESOLVER_LOG_GROUP

PACKET_BYTES, READS_MAX, UDP_BYTES = 1280, 2000, 8


def reason_of(policy: Policy, names: Sequence[str]) -> str:
    """Return why the first of some names is blocked; the others are the targets of its CNAME records."""
    if blocked := next(filter(None, map(policy.verdict, names)), None):
        return blocked.reason + (
            "" if blocked.name == names[0] else f", by its alias {shown_name(blocked.name)}"
        )
    return ""


class BlockedNames:
    """Reads the log group, for as long as there is a policy."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def read(self, policies: Mapping[int, Policy]) -> list[Row]:
        """Return the blocked queries since the last call. ``policies``: by port. Raises ``OSError``."""
        if not policies:
            self.close()
            return []
        self._socket = self._socket or log_socket(RESOLVER_LOG_GROUP, PACKET_BYTES)
        counts = Counter[tuple[str, str, str, str]]()
        for packet in logged_packets(self._socket, READS_MAX):
            data = packet.data
            start, size, udp = (12, 4, 4 * (data[0] & 0xF)) if data[0] >> 4 == 4 else (8, 16, 40)
            gateway, host = (str(ip_address(data[at : at + size])) for at in (start, start + size))
            with contextlib.suppress(ValueError, KeyError):
                names = aliases_in(data[udp + UDP_BYTES :])
                if reason := reason_of(policies[int.from_bytes(data[udp : udp + 2])], names):
                    counts[host, gateway, shown_name(names[0]), reason[:400]] += 1
        at_s, columns = round(time.time(), 3), ("source", "destination", "website", "reason")
        return [
            {"at_s": at_s, **dict(zip(columns, key, strict=True)), "hit_count": count}
            for key, count in counts.items()
        ]

    def close(self) -> None:
        """Stop reading."""
        if self._socket:
            self._socket.close()
            self._socket = None
