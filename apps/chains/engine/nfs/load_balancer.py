"""Load balancer: flows to a virtual address go to backends, replies come from the virtual address.

Parameters: ``vip``; ``port`` (0: any) and ``proto`` (any) that belong to it; ``backends``: list of
``{address, weight}`` (weight 1..100); ``flows_max`` (65536). A new flow goes to the backend with the highest weighted
hash, so that a changed list of backends moves few flows; known flows keep theirs while it is listed.

Source: weighted rendezvous hashing, Schindelhauer and Schomaker (2005), the logarithmic method.
"""

import math
import struct
from collections.abc import Mapping
from zlib import crc32

from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.network_function import (
    FLOWS_MAX,
    FlowFunction,
    FlowTable,
    generation_of,
    reverse_key,
)
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.packets.packet import Packet

BACKENDS_MAX = 256


def backend_score(flow_crc: int, backend_crc: int, weight: int) -> float:
    """Return how well a backend fits a flow: ``weight / -ln(share)`` gives each flows in proportion to its weight."""
    mixed = flow_crc ^ backend_crc
    for factor in (0x85EBCA6B, 0xC2B2AE35):  # a CRC is linear: similar flows would rank the backends alike
        mixed = (mixed ^ mixed >> 16) * factor & 0xFFFFFFFF
    return -weight / math.log((mixed + 0.5) / (1 << 32))


class LoadBalancer(FlowFunction):
    """See the module. Attributes: ``counters``: ``forward, reply, other``."""

    def __init__(self, params: Mapping[str, object]) -> None:
        super().__init__()
        settings = Settings(params, "params", ("vip", "port", "proto", "backends", "flows_max"))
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
        # A flow's entry: its backend in 16 bytes, and the generation in which that was last seen to exist.
        self._entries = {
            one: one.ljust(16, b"\0") + struct.pack("=q", self.generation) for one in self.backends
        }
        self._vip_value = int.from_bytes(self.vip, "big")
        self.flows: FlowTable[bytes] = FlowTable(settings.integer("flows_max", 1, 1 << 20, FLOWS_MAX))

    def process(self, packet: Packet, at_us: int) -> bool:
        """Rewrite the destination of what goes to the virtual address, the source of what comes back."""
        key, _ = self.flow_of(packet)
        size = len(self.vip)
        if len(key) != 2 * size + 5 or (self.proto is not None and key[-1] != self.proto):
            self.counters["other"] += 1
        elif key[size : 2 * size] == self.vip and self._is_port(key[-3:-1]):
            packet.set(Field.IP_DST, int.from_bytes(self._backend(key), "big"))
            self.counters["forward"] += 1
        elif self._is_port(key[-5:-3]) and self._is_reply(key):
            packet.set(Field.IP_SRC, self._vip_value)
            self.counters["reply"] += 1
        else:
            self.counters["other"] += 1
        return True

    def _is_port(self, port: bytes) -> bool:
        return self.port == 0 or int.from_bytes(port, "big") == self.port

    def _backend(self, key: bytes) -> bytes:
        entry = self.flows.touch(key) or b""
        backend = entry[: len(self.vip)]
        if backend not in self._entries:
            backend = self._choose(key)
        if entry != self._entries[backend]:
            self.flows.put(key, self._entries[backend])
        return backend

    def _choose(self, key: bytes) -> bytes:
        weighted = zip(self.backends, self.weights, strict=True)
        return max(weighted, key=lambda one: backend_score(crc32(key), crc32(one[0]), one[1]))[0]

    def _is_reply(self, key: bytes) -> bool:
        """Whether the flow that this packet answers went to this backend; keeps that flow known."""
        back = reverse_key(key)
        size = len(self.vip)
        forward = back[:size] + self.vip + back[2 * size :]
        if (self.flows.get(forward) or b"")[:size] != key[:size]:
            return False
        self.flows.move_to_end(forward)
        return True
