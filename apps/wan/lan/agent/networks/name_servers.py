"""Checks that the configured name servers respond, over the paths that the resolver uses."""

import contextlib
import os
import socket
import struct
from collections.abc import Collection
from dataclasses import dataclass
from math import inf

from apps.wan.shared.agent.name_servers import NameServer
from nfvportal.datapath.linux.netlink import family_of

EVERY_S, TIMEOUT_S, MISS_COUNT = 30.0, 4.0, 3
_DNS_PORT, _RECURSIVE, _SOA, _INTERNET = 53, 0x0100, 6, 1


@dataclass(slots=True)
class _Check:
    query: socket.socket | None = None
    due_s: float = -inf
    sent_count: int = 0  # since the last response

    def close(self) -> None:
        if self.query:
            self.query.close()
        self.query = None


class NameServerWatch:
    """Never waits: a call reads the responses to the queries of earlier calls."""

    def __init__(self) -> None:
        self._checks: dict[NameServer, _Check] = {}

    def unresponsive(self, servers: Collection[NameServer], now_s: float) -> list[NameServer]:
        """Send the queries that are due; return the servers that left the last ``MISS_COUNT`` unanswered."""
        for gone in self._checks.keys() - servers:
            self._checks.pop(gone).close()
        for server in servers:
            check = self._checks.setdefault(server, _Check())
            with contextlib.suppress(OSError):
                if check.query and check.query.recv(1):
                    check.close()
                    check.due_s, check.sent_count = now_s + EVERY_S, 0
            if now_s >= check.due_s:
                check.close()
                check.due_s, check.sent_count = now_s + TIMEOUT_S, check.sent_count + 1
                with contextlib.suppress(OSError):  # no route is no response
                    check.query = socket.socket(family_of(server.address), socket.SOCK_DGRAM)
                    _send(check.query, server)
        return [server for server, check in self._checks.items() if check.sent_count > MISS_COUNT]


def _send(opened: socket.socket, server: NameServer) -> None:
    name = b"".join(bytes([len(label)]) + label for label in server.domain.encode().split(b".") if label)
    opened.setblocking(False)
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, server.interface.encode())
    opened.bind((server.source, 0))
    opened.connect((server.address, _DNS_PORT))
    opened.send(
        os.urandom(2) + struct.pack("!HH6x", _RECURSIVE, 1) + name + struct.pack("!xHH", _SOA, _INTERNET)
    )
