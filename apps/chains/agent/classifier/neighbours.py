"""ARP and IPv6 neighbour discovery on behalf of the active chains.

The resolver responds for a chain's address on the side where packets to it come in, and resolves next hops on the
other side. NAT hosts are normally learnt from their own packets (``fast/next_hops.py``), so they are asked for only
after a miss, as after a restart. Backends are asked for periodically and never learnt from their packets: an entry
for a router in front of them would outlive that router's failover.

A virtual address gets responses only while one of its backends is resolved. Otherwise the backends are behind a
router, which only the frame's original MAC address leads to.

Requests name the chain's address as their sender, because a host that is starting takes 0.0.0.0 for an address
conflict (RFC 5227, section 2.1.1).
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any, Final

from apps.chains.agent.classifier.fast.next_hops import HostTable, own_mac
from apps.chains.agent.classifier.matching import EGRESS, INGRESS
from apps.chains.engine.packets.resolution import (
    announcement_frame,
    reply_frame,
    request_frame,
    resolution_of,
)
from apps.chains.engine.plane.addresses import ChainAddress
from apps.chains.engine.plane.return_path import direction_of

ROUND_S: Final = 0.1
RETRY_S: Final = 1.0
REFRESH_S: Final = 30.0
# Requests without a reply after which a backend counts as unresolved, and is asked for every ``REFRESH_S``.
TRIES: Final = 3
ANNOUNCEMENTS: Final = 2


@dataclass(slots=True)
class _Backend:
    """``vip`` asks for it, in the VLAN of ``tags``; ``tries``: requests since its last reply."""

    vip: bytes
    tags: bytes = b""
    is_resolved: bool = False
    tries: int = 0
    asked_s: float = float("-inf")

    @property
    def due_s(self) -> float:
        return self.asked_s + (RETRY_S if 0 < self.tries <= TRIES else REFRESH_S)


class Resolver:
    """See the module. Times are monotonic seconds.

    Args:
        host_tables: of ingress and egress.
        send: puts a frame on the wire at a side.
    """

    def __init__(self, host_tables: Sequence[HostTable], send: Callable[[int, bytes], None]) -> None:
        self._host_tables, self._send = host_tables, send
        # Side and address -> its backends; none for a NAT.
        self._addresses: dict[tuple[int, bytes], set[bytes]] = {}
        self._backends: dict[bytes, _Backend] = {}
        # Of the addresses that get responses: announcements sent, and when the next is due.
        self._announced: dict[tuple[int, bytes], tuple[int, float]] = {}
        self._macs: set[bytes] = set()
        self._round_s = self._misses_s = float("-inf")

    def follow(self, addresses: Iterable[ChainAddress], now_s: float) -> None:
        """Act for exactly these addresses."""
        before, self._backends, self._addresses = self._backends, {}, {}
        for path, address, backends in addresses:
            side = EGRESS if direction_of(path)[1] else INGRESS
            self._addresses.setdefault((side, address), set()).update(backends)
            for host in backends:
                self._backends[host] = before.get(host) or _Backend(address)
                self._backends[host].vip = address
        for host in before.keys() - self._backends.keys():
            self._host_tables[EGRESS].forget(host)
        self._macs = {own_mac(address) for _, address in self._addresses}
        self._round(now_s)

    def take(self, side: int, frame: bytes, now_s: float) -> bool:
        """Look at a frame that no path takes; return whether it ends here."""
        message = resolution_of(frame) if self._addresses else None
        if message is None:
            return False
        is_to_us = frame[:6] in self._macs
        if side == EGRESS and (backend := self._backends.get(message.sender)):
            self._host_tables[EGRESS].learn(message.sender, message.sender_mac)
            backend.is_resolved, backend.tries, backend.tags = True, 0, message.tags
        elif side == INGRESS and is_to_us and not message.is_request:
            self._host_tables[INGRESS].learn(message.sender, message.sender_mac)
        place = (side, message.target)
        if not message.is_request or message.sender == message.target or place not in self._addresses:
            return is_to_us
        if self._responds(place):
            self._send(side, reply_frame(message, own_mac(message.target)))
            return True
        # The client will repeat its request; by then a backend in its VLAN may have replied.
        for host in self._addresses[place]:
            if now_s >= self._backends[host].asked_s + RETRY_S:
                self._backends[host].tags = message.tags
                self._ask(host, now_s)
        return is_to_us

    def tick(self, now_s: float) -> None:
        """Send the requests and announcements that are due."""
        if self._addresses and now_s >= self._round_s + ROUND_S:
            self._round(now_s)

    def _round(self, now_s: float) -> None:
        self._round_s = now_s
        for host, backend in self._backends.items():
            if now_s >= backend.due_s:
                self._ask(host, now_s)
        self._announced = {
            place: self._announced.get(place, (0, now_s))
            for place in self._addresses
            if self._responds(place)
        }
        for (side, address), (count, due_s) in self._announced.items():
            if count < ANNOUNCEMENTS and now_s >= due_s:
                self._send(side, announcement_frame(address, own_mac(address)))
                self._announced[side, address] = count + 1, now_s + RETRY_S
        public = next((address for side, address in self._addresses if side == EGRESS), b"")
        if len(public) == 4 and now_s >= self._misses_s + RETRY_S:
            for host in self._host_tables[INGRESS].take_missed():
                self._send(INGRESS, request_frame(public, own_mac(public), host))
                self._misses_s = now_s

    def _ask(self, host: bytes, now_s: float) -> None:
        backend = self._backends[host]
        if backend.tries >= TRIES and backend.is_resolved:
            backend.is_resolved = False
            self._host_tables[EGRESS].forget(host)
        backend.tries, backend.asked_s = backend.tries + 1, now_s
        self._send(EGRESS, request_frame(backend.vip, own_mac(backend.vip), host, backend.tags))

    def _responds(self, place: tuple[int, bytes]) -> bool:
        backends = self._addresses[place]
        return not backends or any(self._backends[host].is_resolved for host in backends)

    def state(self) -> dict[str, Any]:
        """Return the addresses that get responses, the backends without a MAC address, and drops by cause."""
        dropped: Counter[str] = Counter()
        for hosts in self._host_tables:
            dropped.update(hosts.dropped())
        return {
            "responding": {str(ip_address(one)): own_mac(one).hex(":") for _, one in self._announced},
            "unresolved": [
                str(ip_address(one)) for one, row in self._backends.items() if not row.is_resolved
            ],
            **dropped,
        }
