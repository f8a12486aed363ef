"""The reassembler before one NF instance, and what it reports."""

import json
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Final

from apps.chains.agent.fast.streams import Streams, needs_reassembly
from apps.chains.agent.hosts.base import Instance, say
from apps.chains.agent.hosts.reassembly.runs import cut_frame, gather
from apps.chains.engine.nfs.alerts import TokenBucket, subflow_fields
from apps.chains.engine.streams.connection import Connection
from apps.chains.engine.streams.reassembler import BLOCKED_FLOWS_MAX, Limits, Reassembler
from apps.chains.formats.device_spec import NfSpec
from nfvportal.datapath.plane.flow_table import address_of, number_table
from nfvportal.datapath.plane.frame_ring import PACKET_MAX
from nfvportal.datapath.plane.shared_memory import SharedMemory

REPORT_EVERY_S: Final = 0.5
# Blocks beyond this rate stay on the device.
BLOCKS_BURST, BLOCKS_EVERY_S = 200, 0.5


class StreamStage:
    """Create it before the NF's process is forked: the table of blocked flows is shared, and outlives a crash."""

    def __init__(self, *, is_inline: bool) -> None:
        self.is_inline = is_inline
        self._blocked = number_table(BLOCKED_FLOWS_MAX)
        self._reports = TokenBucket(BLOCKS_BURST, BLOCKS_EVERY_S)

    def start(self, instance: Instance, end: socket.socket) -> None:
        """Begin to reassemble and to report, in the NF's process. ``address`` is then that of its ``Streams``."""
        tracked = number_table(2 * Limits().subflows)
        self.reassembler = Reassembler(
            is_inline=self.is_inline, blocked=self._blocked, tracked=tracked, is_offloading=True
        )
        self._memory, self._segment = SharedMemory(Streams.BYTES), SharedMemory(PACKET_MAX)
        self._memory.fill({Streams.tracked: tracked.address, Streams.blocked: self._blocked.address})
        self.address = self._memory.address
        self._address, self._end = instance.address, end
        instance.alerts.connection_fields = self._fields_of_flow
        threading.Thread(target=self._report_counters, daemon=True).start()

    def is_needed_for(self, frame: bytes) -> bool:
        """Whether the reassembler must see a packet."""
        return bool(needs_reassembly(self.address, address_of(frame), len(frame)))

    def gather(self, host: int, first: int) -> tuple[int, bytes]:
        """Return the number of slots in the run that begins at one, and its frame; see ``runs``."""
        count = gather(self.address, host, first)
        return count, self._memory.read(Streams.frame, self._memory.get(Streams.size)) if count else b""

    def segments(self, frame: bytes) -> Iterator[bytes]:
        """Yield a long TCP frame in sizes that every NF accepts, and any other whole."""
        source, number = (self.address + Streams.seen, address_of(frame), len(frame)), 0
        while size := cut_frame(*source, number, self._segment.address):
            yield self._segment.read(0, size)
            number += 1
        if not number:
            yield frame

    def inspect(self, frame: bytes, at_us: int, passes: Callable[[bytes], bool]) -> bool:
        """Show the NF what a packet adds to its stream; return whether the packet goes on.

        ``passes`` may get long frames.
        """
        outcome = self.reassembler.take(frame, at_us)
        for reassembled in outcome.frames:
            if not passes(reassembled) and self.is_inline:
                self.block(outcome.connection)
                return False
        return outcome.may_pass

    def block(self, connection: Connection | None) -> None:
        """Block the connection of a packet that the NF has dropped, and tell the portal."""
        if connection is None or connection.is_blocked or not self.is_inline:
            return
        self.reassembler.block(connection)
        if not connection.is_established:  # its addresses may be forged
            return
        if self._reports.has_token(now_s := time.monotonic()):
            self._reports.take(now_s)
            say(self._end, b"B", json.dumps(_fields(connection)), self._address)
        else:
            self.reassembler.counters["unreported_blocks"] += 1

    def _fields_of_flow(self, key: bytes) -> dict[str, object]:
        connection = self.reassembler.connection_of(key)
        return _fields(connection) if connection else {}

    def _report_counters(self) -> None:
        reported: Counter[str] = Counter()
        while True:
            time.sleep(REPORT_EVERY_S)
            now = Counter({f"mptcp_{name}": count for name, count in dict(self.reassembler.counters).items()})
            if added := now - reported:
                say(self._end, b"C", json.dumps(added), self._address)
            reported = now


def stage_for(spec: NfSpec) -> StreamStage | None:
    """Return a new stage if an NF is MPTCP-aware."""
    return StreamStage(is_inline=spec.reassembly == "inline") if spec.reassembly else None


def _fields(connection: Connection) -> dict[str, object]:
    return {"subflows": list(map(subflow_fields, connection.subflows)), "tokens": list(connection.tokens)}
