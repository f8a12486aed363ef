"""The kernel's table of offloaded flows. All that forwards belongs to descriptors, so it ends with the forwarder."""

import ctypes
import mmap
import os
import socket
import struct
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import Final, NamedTuple

from apps.chains.agent.classifier.fast.handover import FLOWS_MAX
from apps.chains.agent.classifier.fast.kernel_entries import FIRST_LEASE, KernelEntry
from apps.chains.agent.classifier.matching import SIDES_MAX
from apps.chains.agent.classifier.offload import programs
from apps.chains.agent.classifier.offload.segmenter import Segmenter
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.plane.operators import ROUTES_MAX
from apps.chains.formats.device_spec import PATHS_MAX
from nfvportal.datapath.linux import bpf, bpf_ingress
from nfvportal.datapath.plane.packet_socket import PacketSocket

_FREE_MIN: Final = 64
_HEAD: Final = struct.Struct(f"={KernelEntry.lease}xq{KernelEntry.target - KernelEntry.punted_ns}xq")
_CLOCK_COUNT: Final = FIRST_LEASE + PATHS_MAX * ROUTES_MAX + SIDES_MAX


def key_of(side: int, headers: bytes) -> bytes | None:
    """Return the key of a TCP or UDP packet; ``None`` if the kernel never forwards such a packet."""
    packet = parse(headers, is_header_only=True)
    if packet.l3 > 18 or headers[0] & 1:
        return None
    type_at = packet.l3 - 2
    link = headers[:12] + headers[type_at : packet.l3]
    return programs.KEY.pack(link, packet.proto, side, headers[12:type_at], packet.flow_key()[:-1])


class _Port(NamedTuple):
    opened: PacketSocket
    is_attached: Callable[[], bool]
    resources: ExitStack


class KernelFlows:
    """Entries by number. A new entry forwards nothing; see ``fast/kernel_entries``.

    Args:
        sides: the classifier's sockets at ingress and egress.
        is_segmenting: whether to add a ``Segmenter`` for the frames that stay in user space.

    Attributes:
        clocks: the address of the clocks, 8 bytes each.

    Raises:
        OSError: a privilege or a kernel feature is missing, or another tc filter is in the way.
        InvalidInputError: a command failed.
    """

    def __init__(self, sides: Sequence[PacketSocket], *, is_segmenting: bool) -> None:
        self.sides = list(sides)
        self._free, self._used = deque[int](), 0
        self._ports: dict[int, _Port] = {}
        with ExitStack() as self._resources:
            self._flows = bpf.BpfMap.create("nfv_flows", programs.KEY.size, 4, FLOWS_MAX)
            self._resources.callback(self._flows.close)
            entries, self._entries = self._shared("nfv_entries", KernelEntry.BYTES, FLOWS_MAX + 1)
            clocks, self._clocks = self._shared("nfv_clocks", 8, _CLOCK_COUNT)
            self._entries_at, self.clocks = _address_of(self._entries), _address_of(self._clocks)
            choices = self._own(bpf.per_cpu_array("nfv_choices", 4, SIDES_MAX))
            self._maps = programs.Maps(self._flows.descriptor, entries, choices, clocks)
            self._indexes = dict(enumerate(socket.if_nametoindex(side.interface) for side in sides))
            segmenter = Segmenter(list(self._indexes.values()), self._resources) if is_segmenting else None
            self._checks = list(segmenter.checks) if segmenter else []
            for number, side in enumerate(sides):
                self._checks.append(self._attach(number, side, segmenter, self._resources))
            self._resources.callback(self.use_ports, {})
            self._resources = self._resources.pop_all()

    def _own(self, descriptor: int) -> int:
        self._resources.callback(os.close, descriptor)
        return descriptor

    def _shared(self, name: str, size_bytes: int, count: int) -> tuple[int, mmap.mmap]:
        descriptor, memory = bpf.shared_memory(name, size_bytes, count)
        return self._own(descriptor), self._resources.enter_context(memory)

    def _attach(
        self, number: int, side: PacketSocket, segmenter: Segmenter | None, resources: ExitStack
    ) -> Callable[[], bool]:
        code = programs.forward_program(self._maps, number, segmenter)
        check = resources.enter_context(bpf_ingress.attached(self._indexes[number], "nfv_forward", code))
        code = programs.lookup_program(self._maps, number, segmenter)
        lookup = bpf.load_program(bpf.TYPE_SOCKET_FILTER, "nfv_lookup", code)
        resources.callback(os.close, lookup)
        side.set_filter(lookup)
        resources.callback(side.clear_filter)
        return check

    def use_ports(self, sockets: Mapping[int, PacketSocket]) -> None:
        """Also forward from and to these ports of stages, by number. No flow may use one that goes."""
        for number, port in list(self._ports.items()):
            if sockets.get(number) is not port.opened or not port.is_attached():
                del self._ports[number], self._indexes[number]
                port.resources.close()
        for number in sockets.keys() - self._ports.keys():
            # If its interface has just gone, so will the socket.
            with suppress(OSError), ExitStack() as resources:
                self._indexes[number] = socket.if_nametoindex(sockets[number].interface)
                check = self._attach(number, sockets[number], None, resources)
                self._ports[number] = _Port(sockets[number], check, resources.pop_all())

    @property
    def is_attached(self) -> bool:
        """Whether all tc programs are still on the interfaces of both sides."""
        return all(check() for check in self._checks)

    def add(self, key: bytes, lease: int, target: int) -> int | None:
        """Return the number of a new entry that leads to a side or port; ``None`` if there is no room for it."""
        # A CPU may still be forwarding a packet with an entry that was just removed.
        if len(self._free) < _FREE_MIN and self._used < FLOWS_MAX:
            self._used += 1
            self._free.appendleft(self._used)
        if not self._free or target not in self._indexes:
            return None
        at = self._free[0] * KernelEntry.BYTES
        self._entries[at : at + KernelEntry.action] = _HEAD.pack(lease, self._indexes[target])
        try:
            self._flows.set(key, struct.pack("=I", self._free[0]))
        except OSError:
            return None
        return self._free.popleft()

    def entry_at(self, entry: int) -> int:
        """Return the address of an entry."""
        return self._entries_at + entry * KernelEntry.BYTES

    def end_leases(self) -> None:
        """Forward no flow until its lease is renewed."""
        self._clocks[8 * FIRST_LEASE :] = bytes(len(self._clocks) - 8 * FIRST_LEASE)

    def remove(self, key: bytes, entry: int) -> None:
        """Forget a flow."""
        self._flows.delete(key)
        self._free.append(entry)

    def close(self) -> None:
        """Detach the programs."""
        self._resources.close()


def _address_of(memory: mmap.mmap) -> int:
    return ctypes.addressof(ctypes.c_char.from_buffer(memory))
