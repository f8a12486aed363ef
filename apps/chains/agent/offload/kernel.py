"""The kernel's table of offloaded flows. All that forwards belongs to descriptors, so it ends with the forwarder."""

import logging
import os
import socket
import struct
import sys
from collections import deque
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final

from apps.chains.agent.offload import programs
from apps.chains.agent.offload.segmenter import Segmenter, remove_pair
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.protocols import UDP
from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux import bpf, bpf_ingress
from nfvportal.plane.packet_socket import PacketSocket

logger = logging.getLogger(__name__)
FLOWS_MAX: Final = 2048


def key_of(side: int, headers: bytes) -> bytes | None:
    """Return the key of a TCP or UDP packet; ``None`` if the kernel never forwards such a packet."""
    packet = parse(headers, is_header_only=True)
    if packet.l3 > 18 or headers[0] & 1:
        return None
    type_at = packet.l3 - 2
    link = headers[:12] + headers[type_at : packet.l3]
    return programs.KEY.pack(link, packet.proto, side, headers[12:type_at], packet.flow_key()[:-1])


def action_of(before: bytes, after: bytes) -> bytes:
    """Return the action that changes a flow's packets as these headers were changed."""
    old, new = (parse(headers, is_header_only=True).flow_key() for headers in (before, after))
    sums = [
        (int.from_bytes(new[part], sys.byteorder) - int.from_bytes(old[part], sys.byteorder)) % 0xFFFF
        for part in (slice(-5), slice(-5, -1))
    ]
    l4 = 34 if len(old) == 13 else 54
    checksum = (l4 + 6, programs.KEEPS_ZERO_SUM) if old[-1] == UDP else (l4 + 16, 0)
    return programs.ACTION.pack(*sums, *checksum, new[:-1], after[:6])


def remove_leftovers() -> None:
    """Remove the tc filters and interfaces of a forwarder that has ended. They no longer affect packets."""
    try:
        remove_pair()
        bpf_ingress.remove_filters()
    except (InvalidInputError, OSError) as error:
        logger.warning("could not clean up after flow offload: %s", error)


class KernelFlows:
    """Entries by number. A new entry forwards nothing until it has an action and a lease.

    Args:
        sides: the classifier's sockets at ingress and egress.
        is_segmenting: whether to add a ``Segmenter`` for the frames that stay in user space.

    Raises:
        OSError: a privilege or a kernel feature is missing, or another tc filter is in the way.
        InvalidInputError: a command failed.
    """

    def __init__(self, sides: Sequence[PacketSocket], *, is_segmenting: bool) -> None:
        self.sides = list(sides)
        self._free = deque(range(1, FLOWS_MAX + 1))
        with ExitStack() as self._resources:
            self._flows = bpf.BpfMap.create("nfv_flows", programs.KEY.size, 4, FLOWS_MAX)
            self._resources.callback(self._flows.close)
            entries, self._memory = bpf.shared_memory("nfv_entries", programs.ENTRY_BYTES, FLOWS_MAX + 1)
            self._resources.callback(self._memory.close)
            self._words = self._resources.enter_context(memoryview(self._memory).cast("q"))
            maps = programs.Maps(
                self._flows.descriptor, self._own(entries), self._own(bpf.per_cpu_array("nfv_choices", 4, 2))
            )
            indexes = [socket.if_nametoindex(side.interface) for side in sides]
            segmenter = Segmenter(indexes, self._resources) if is_segmenting else None
            self._checks = list(segmenter.checks) if segmenter else []
            for side in range(2):
                self._attach(maps, side, indexes, segmenter)
            self._resources = self._resources.pop_all()

    def _own(self, descriptor: int) -> int:
        self._resources.callback(os.close, descriptor)
        return descriptor

    def _attach(
        self, maps: programs.Maps, side: int, indexes: Sequence[int], segmenter: Segmenter | None
    ) -> None:
        code = programs.forward_program(maps, side, indexes[1 - side], segmenter)
        self._checks.append(
            self._resources.enter_context(bpf_ingress.attached(indexes[side], "nfv_forward", code))
        )
        code = programs.lookup_program(maps, side, segmenter)
        self.sides[side].set_filter(self._own(bpf.load_program(bpf.TYPE_SOCKET_FILTER, "nfv_lookup", code)))
        self._resources.callback(self.sides[side].clear_filter)

    @property
    def is_attached(self) -> bool:
        """Whether all tc programs are still on their interfaces."""
        return all(check() for check in self._checks)

    def add(self, key: bytes) -> int | None:
        """Return the number of a new entry; ``None`` if the table is full or the kernel is out of memory."""
        if not self._free:
            return None
        at = self._free[0] * programs.ENTRY_BYTES
        self._memory[at : at + programs.ACTION_AT] = bytes(programs.ACTION_AT)
        try:
            self._flows.set(key, struct.pack("=I", self._free[0]))
        except OSError:
            return None
        return self._free.popleft()

    def set_action(self, entry: int, action: bytes) -> None:
        """Set the action, before the first lease."""
        at = entry * programs.ENTRY_BYTES + programs.ACTION_AT
        self._memory[at : at + len(action)] = action

    def lease(self, entry: int, until_ns: int, drained_ns: int) -> None:
        """Forward the flow until ``until_ns``, unless one of its packets went to user space after ``drained_ns``."""
        drained = _word(entry, programs.DRAINED_NS)
        self._words[drained] = max(self._words[drained], drained_ns)
        self._words[_word(entry, programs.UNTIL_NS)] = until_ns

    def counts(self, entry: int) -> tuple[int, int]:
        """Return the packets and IP bytes forwarded so far; after ``remove``, until the next ``add``."""
        return self._words[_word(entry, programs.PACKETS)], self._words[_word(entry, programs.BYTES)]

    def remove(self, key: bytes, entry: int) -> None:
        """Return a flow to user space."""
        self._flows.delete(key)
        self._free.append(entry)

    def close(self) -> None:
        """Detach the programs."""
        self._resources.close()


def _word(entry: int, at: int) -> int:
    return (entry * programs.ENTRY_BYTES + at) // 8
