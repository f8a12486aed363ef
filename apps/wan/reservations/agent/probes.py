"""Measures round trips from a branch through the route and queues of each reservation.

The probes are ICMP echo requests, so the kernel of a headquarters answers all its branches without the agent.
"""

import contextlib
import secrets
import socket
import struct
import time
from collections import Counter, defaultdict
from typing import Any, Final

from apps.wan.formats.pair_spec import GatewayLink, PairSpec, ReservationSpec
from apps.wan.reservations.engine.delay_histogram import bucket_of
from apps.wan.shared.agent.marks import mark_of
from nfvportal.agent.probe_socket import SO_TIMESTAMPNS, Arrivals
from nfvportal.datapath.linux.icmp import MAGIC, echo_request, reply_socket

TICK_S: Final = 0.05
SLOWEST_TICKS: Final = 20
# From this guarantee on, a probe per tick takes at most 5 % of it, even in a tunnel.
FULL_PACE_BPS: Final = 500_000
TIMEOUT_S: Final = 2.0
IP_PKTINFO: Final = 8
# The slot as the identifier, MAGIC, a random token.
_BODY: Final = struct.Struct("!H2xI8s")


class ReservationProbes:
    """Never blocks. Not thread-safe."""

    def __init__(self) -> None:
        self._socket = reply_socket()
        self._socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        self._arrivals = Arrivals(self._socket)
        self._pending: dict[bytes, tuple[int, float]] = {}
        self._buckets: defaultdict[int, Counter[int]] = defaultdict(Counter)
        self._lost: Counter[int] = Counter()

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send_due(
        self, tick: int, pair: PairSpec, reservation: ReservationSpec, link: GatewayLink | None
    ) -> None:
        """Send a probe if one is due at this tick. Without a link it counts as lost."""
        period = min(SLOWEST_TICKS, -(-FULL_PACE_BPS // min(reservation.demand.rates)))
        if tick % (SLOWEST_TICKS if link and link.idle_s else period):
            return
        if link is None:
            self._lost[reservation.demand.number] += 1
            return
        token = secrets.token_bytes(8)
        request = echo_request(_BODY.pack(reservation.slot, MAGIC, token))
        source = socket.IPPROTO_IP, IP_PKTINFO, struct.pack("4x4s4x", socket.inet_aton(link.local))
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark_of(pair, reservation.slot))
        self._pending[token] = reservation.demand.number, time.monotonic()
        with contextlib.suppress(OSError):
            self._socket.sendmsg([request], [source], 0, (link.peer, 0))

    def receive(self) -> None:
        """Count the waiting replies, with the kernel's arrival times."""
        for at_s, packet, _ in self._arrivals.drain():
            if sent := self._pending.pop(packet[-8:], None):
                number, sent_s = sent
                self._buckets[number][bucket_of(1000 * (at_s - sent_s))] += 1

    def take(self) -> dict[int, dict[str, Any]]:
        """Return ``histogram`` and ``lost_count`` since the last call, by reservation."""
        expired_s = time.monotonic() - TIMEOUT_S
        self.receive()
        for token in [token for token, (_, sent_s) in self._pending.items() if sent_s < expired_s]:
            self._lost[self._pending.pop(token)[0]] += 1
        return {
            number: {
                "histogram": sorted(self._buckets.pop(number, Counter()).items()),
                "lost_count": self._lost.pop(number, 0),
            }
            for number in {*self._buckets, *self._lost}
        }
