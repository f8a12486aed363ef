"""Load balancer: flows to a virtual address go to backends, replies come from the virtual address.

A new connection goes to the backend with the highest weighted hash, so that a changed list of backends moves few;
known ``connections`` keep theirs while it is listed. It never drops: a packet for which the table has no room keeps the
virtual address, where nothing answers.

Backends are checked passively, by the clients' own connections. That needs no address or route towards them, and keeps
state a function of the packets. A repeated SYN leaves a backend that is down, so its client only notices a delay.

Source: weighted rendezvous hashing, Schindelhauer and Schomaker (2005), the logarithmic method.
"""

import math
import struct
from collections.abc import Mapping
from typing import Final
from zlib import crc32

from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.connections import ANSWERED, CONFIRMED, Connection, ConnectionFunction
from apps.chains.engine.nfs.network_function import FLOWS_MAX, FlowTable, generation_of, reverse_key
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.packets.protocols import ACK, RST, SYN, TCP

BACKENDS_MAX = 256
CHECKS_BACKENDS: Final = "checks_backends"
# A backend is down after so many attempts without an answer, the first of which is as old as a repeated SYN.
ATTEMPTS_MAX, PATIENCE_US = 3, 900_000
# It then gets one connection in this time, until it answers one.
TRIAL_US: Final = 10_000_000
# Of a backend: its attempts since the last answer, the time of the first, and that of its last new connection.
HEALTH: Final = struct.Struct("=3q")


def is_down(attempts: int, first_us: int, at_us: int) -> bool:
    """Whether a backend has failed its check."""
    return attempts >= ATTEMPTS_MAX and at_us - first_us >= PATIENCE_US


def backend_score(flow_crc: int, backend_crc: int, weight: int) -> float:
    """Return how well a backend fits a flow: ``weight / -ln(share)`` gives each flows in proportion to its weight."""
    mixed = flow_crc ^ backend_crc
    for factor in (0x85EBCA6B, 0xC2B2AE35):  # a CRC is linear: similar flows would rank the backends alike
        mixed = (mixed ^ mixed >> 16) * factor & 0xFFFFFFFF
    return -weight / math.log((mixed + 0.5) / (1 << 32))


class LoadBalancer(ConnectionFunction):
    """See the module. Attributes: ``counters``: ``forward, reply, other``."""

    tables = (*ConnectionFunction.tables, "health")

    def __init__(self, params: Mapping[str, object]) -> None:
        settings = Settings(
            params, "params", ("vip", "port", "proto", "backends", CHECKS_BACKENDS, "flows_max")
        )
        super().__init__(settings.integer("flows_max", 1, 1 << 20, FLOWS_MAX))
        self.checks_backends = settings.flag(CHECKS_BACKENDS, False)
        version, self.vip = settings.address("vip")
        self.port = settings.integer("port", 0, 65535, 0)
        self.proto = settings.protocol("proto")
        self.backends: list[bytes] = []
        self.weights: list[int] = []
        for item in settings.objects("backends", BACKENDS_MAX, ("address", "weight"), 1):
            backend_version, address = item.address("address")
            if backend_version != version:
                item.refuse("address", f"must be an IPv{version} address like the vip")
            if address in self.backends or address == self.vip:
                item.refuse("address", "must differ from the vip and all other backends")
            self.backends.append(address)
            self.weights.append(item.integer("weight", 1, 100, 1))
        self.generation = generation_of(self.backends)
        # A connection's data: its backend in 16 bytes, and the generation in which that was last seen to exist.
        self._entries = {
            one: one.ljust(16, b"\0") + struct.pack("=q", self.generation) for one in self.backends
        }
        self._vip_value = int.from_bytes(self.vip, "big")
        self.health: FlowTable[bytes] = FlowTable(4 * BACKENDS_MAX)

    def process(self, packet: Packet, at_us: int) -> bool:
        """Rewrite the destination of what goes to the virtual address, the source of what comes back."""
        key, _ = self.flow_of(packet)
        size, outcome = len(self.vip), "other"
        if len(key) == 2 * size + 5 and self.proto in (None, key[-1]):
            if key[size : 2 * size] == self.vip and self._is_port(key[-3:-1]):
                if backend := self._forward(packet, key, at_us):
                    packet.set(Field.IP_DST, int.from_bytes(backend))
                    outcome = "forward"
            elif self._is_port(key[-5:-3]) and self._is_reply(packet, key, at_us):
                packet.set(Field.IP_SRC, self._vip_value)
                outcome = "reply"
        self.counters[outcome] += 1
        return True

    def _is_port(self, port: bytes) -> bool:
        return self.port == 0 or int.from_bytes(port, "big") == self.port

    def _forward(self, packet: Packet, key: bytes, at_us: int) -> bytes:
        """Return a packet's backend; empty if it has none."""
        flags = packet.tcp_flags
        connection = self.find(key, at_us, flags)
        backend = connection.data[: len(self.vip)] if connection else b""
        if packet.quote:
            return backend
        if connection is None:
            if not self.make_room(key, at_us):
                return b""
            connection = self.add(key, b"")
        is_attempt = self.checks_backends and (key[-1] != TCP or flags & (SYN | ACK) == SYN)
        if backend not in self._entries or (is_attempt and self._must_move(connection, backend, at_us)):
            backend = self._choose(key, at_us)
            if is_attempt:
                self._note_attempt(backend, at_us, at_us)
        connection.data = self._entries[backend]
        self.track(connection, at_us, flags, is_reply=False)
        return backend

    def _must_move(self, connection: Connection, backend: bytes, at_us: int) -> bool:
        """Count a repeated SYN; return whether an unanswered connection should try another backend."""
        if connection.state & ANSWERED:
            return False
        tried_us = self._health_of(backend)[2]
        if connection.key[-1] == TCP:
            self._note_attempt(backend, at_us, tried_us)
        elif at_us - tried_us < PATIENCE_US:  # a trial needs time for its answer
            return False
        return self._is_down(backend, at_us)

    def _choose(self, key: bytes, at_us: int) -> bytes:
        """Return the best backend of those that are up or due for a trial, or else of all."""

        def rank(backend: bytes, weight: int) -> tuple[bool, float]:
            is_left_out = self._is_down(backend, at_us) and at_us - self._health_of(backend)[2] < TRIAL_US
            return not is_left_out, backend_score(crc32(key), crc32(backend), weight)

        return max(zip(self.backends, self.weights, strict=True), key=lambda one: rank(*one))[0]

    def _is_reply(self, packet: Packet, key: bytes, at_us: int) -> bool:
        """Whether a packet comes from the backend of a connection, and its client should get it."""
        back, size = reverse_key(key), len(self.vip)
        connection, backend = self.find(back[:size] + self.vip + back[2 * size :], at_us, 0), key[:size]
        if connection is None or connection.data[:size] != backend:
            return False
        if self.checks_backends and not connection.state & (ANSWERED | CONFIRMED):
            if self.port and key[-1] == TCP and (packet.quote or packet.tcp_flags & RST):
                # The client does not get the refusal, and so repeats its SYN.
                return all(self._is_down(one, at_us) for one in self.backends)
            if not packet.quote and self.health.get(backend):
                del self.health[backend]
        if not packet.quote:
            self.track(connection, at_us, packet.tcp_flags, is_reply=True)
        return True

    def _health_of(self, backend: bytes) -> tuple[int, ...]:
        return HEALTH.unpack(self.health.get(backend) or bytes(HEALTH.size))

    def _is_down(self, backend: bytes, at_us: int) -> bool:
        attempts, first_us, _ = self._health_of(backend)
        return self.checks_backends and is_down(attempts, first_us, at_us)

    def _note_attempt(self, backend: bytes, at_us: int, tried_us: int) -> None:
        attempts, first_us, _ = self._health_of(backend)
        self.health.put(backend, HEALTH.pack(attempts + 1, first_us if attempts else at_us, tried_us))
