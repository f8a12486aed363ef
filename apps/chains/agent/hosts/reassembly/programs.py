"""Reassembly around a program, such as Suricata."""

import socket
import time
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from apps.chains.agent.fast.exits import PROBE
from apps.chains.agent.fast.pieces import PIECE, dropped_of
from apps.chains.agent.fast.releases import Releases
from apps.chains.agent.fast.slots import KEPT, NIL, Queue, Slot, segment_of
from apps.chains.agent.hosts.base import Host
from apps.chains.agent.hosts.programs.crossing import MUST_BLOCK, MUST_LOOK, put_reassembled, take_out
from apps.chains.agent.hosts.programs.ports import Ports
from apps.chains.agent.hosts.programs.proxy import TICK_S, Proxy
from apps.chains.agent.hosts.programs.verdicts import VerdictError, Verdicts
from apps.chains.agent.hosts.reassembly.runs import finish_run
from apps.chains.agent.hosts.reassembly.stage import StreamStage
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.plane.shim import PIECE_SEGMENTS_MAX
from apps.chains.engine.streams.connection import Connection
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.fifo_identity import NEXT, OVERTAKEN
from nfvportal.datapath.plane.flow_table import address_of
from nfvportal.datapath.plane.frame_ring import HELD_MAX
from nfvportal.datapath.plane.shared_memory import SharedMemory

BATCH: Final = 128
# Runs that go in before the next marker.
RUNS_AT_ONCE: Final = 4


class _Run(NamedTuple):
    """Slots, and what the program saw in their place."""

    first: int
    size: int
    connection: Connection | None
    frames: Sequence[bytes]


class StreamProxy(Proxy):
    """Puts in reassembled packets for those of Multipath TCP, and applies their verdicts to the originals."""

    def __init__(
        self,
        host: Host,
        end: socket.socket,
        ports: Ports,
        stage: StreamStage,
        releases: Releases | None,
        *,
        is_suricata: bool,
    ) -> None:
        super().__init__(host, end, ports, frozenset(), releases, normalises=True, is_suricata=is_suricata)
        self._stage, self._program = stage, Verdicts(ports)
        self._runs: deque[_Run] = deque()
        self._segment, self._doubts = SharedMemory(HELD_MAX), self._doubt_count()
        stage.start(host.instances[0], end)
        self._crossing.use_streams(stage.address)

    def _handle(self, reason: int) -> None:
        if reason == MUST_BLOCK:
            self._block()
        else:
            super()._handle(reason)

    def _release(self, key: bytes) -> None:
        if self._releases and not self._stage.reassembler.release(key):
            super()._release(key)

    def _enter(self) -> None:
        done = self._host.memory.get(Queue.done)
        while self._runs and self._runs[0].first + self._runs[0].size <= done:
            self._runs.popleft()
        for number in range(RUNS_AT_ONCE):
            count, frame = self._stage.gather(self._host.address, self._crossing.next_slot)
            if count:
                self._put_run(count, [frame])
            elif number:
                return
            else:
                self._enter_other()
                return

    def _enter_other(self) -> None:
        """Handle a slot that begins no run: a probe, a piece that lacks segments, or plain TCP of an unusual size."""
        memory, at = self._host.memory, self._host.slot(self._crossing.next_slot)
        flags, frame = memory.get(at + Slot.flags), memory.read(at + Slot.frame, memory.get(at + Slot.size))
        if not self._stage.is_needed_for(frame):
            super()._enter()
        elif flags & PROBE:
            if not self._stage.reassembler.is_released(parse(frame).flow_key()):
                memory.set(at + Slot.flags, flags | NIL)
            self._put_run(1, [])
        elif flags & PIECE and dropped_of(flags):
            source = self._host.address, self._host.address + at
            sizes = (
                segment_of(*source, number, self._segment.address) for number in range(PIECE_SEGMENTS_MAX)
            )
            self._put_run(1, [self._segment.read(0, size) for size in sizes if size])
        else:
            self._put_run(1, [self._frame(self._crossing.next_slot)])

    def _put_run(self, count: int, packets: Sequence[bytes]) -> None:
        crossing, now_ns = self._crossing, time.monotonic_ns()
        frames: list[bytes] = []
        connection, may_pass = None, True
        for packet in packets:
            outcome = self._stage.reassembler.take(packet, now_ns // 1000)
            frames += outcome.frames
            connection, may_pass = outcome.connection, may_pass and outcome.may_pass
        finish_run(self._host.address, crossing.next_slot, count, KEPT if may_pass else 0, now_ns)
        for frame in frames:
            waiting = 1
            while waiting := put_reassembled(
                crossing.address, address_of(frame), len(frame), waiting - 1, now_ns // 1000
            ):
                self._await_room()
        self._runs.append(_Run(crossing.next_slot, count, connection, frames))
        crossing.skip(count)

    def _await_room(self) -> None:
        """Wait for packets to come out. Drops are left for ``_block``."""
        self._ports.put_marker(self.inside.word(NEXT))
        readable([self._ports], TICK_S)
        while take_out(self._crossing.address) == MUST_LOOK:
            self._look()

    def _block(self) -> None:
        """Block the connections of the runs of which the program has dropped a packet."""
        while self.inside.depth:
            self._await_room()
        # A marker can overtake a frame in the kernel when the program moves to another CPU.
        self._await_room()
        before, self._doubts = self._doubts, self._doubt_count()
        for run in self._runs:
            is_dropped = self._crossing.take_unpassed(run.first) > 0 and self._stage.is_inline
            # A lost packet is no verdict, and the reassembler never shows its bytes again.
            if is_dropped and run.connection and not run.connection.is_blocked:
                is_dropped = before == self._doubts or not all(list(self._verdicts(run.frames)))
                if is_dropped:
                    self._stage.block(run.connection)
            if run.first >= self._host.memory.get(Queue.done) and (
                is_dropped or (run.connection and run.connection.is_blocked)
            ):
                finish_run(self._host.address, run.first, run.size, 0, time.monotonic_ns())
        self._runs.clear()

    def _doubt_count(self) -> int:
        """Return how many frames were lost, or came out late."""
        lost = self._ports.refused + self._ports.lost_count() + self._overflow_count()
        return lost + self.inside.word(OVERTAKEN)

    def _verdicts(self, frames: Sequence[bytes]) -> Iterator[bool]:
        """Yield whether each segment passes now. The forwarder restarts the process if this makes no progress."""
        segments, at = [one for frame in frames for one in self._stage.segments(frame)], 0
        while at < len(segments):
            try:
                yield from self._program.verdicts(segments[at : at + BATCH])
            except VerdictError:
                continue
            at += BATCH
