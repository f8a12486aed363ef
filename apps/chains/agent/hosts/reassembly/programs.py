"""Reassembly around a program, such as Suricata."""

import json
import socket
import time
from collections.abc import Iterator, Sequence
from typing import Final

from apps.chains.agent.fast.exits import PROBE
from apps.chains.agent.fast.releases import IS_RELEASED, Releases, count_passed
from apps.chains.agent.fast.slots import NIL, QUESTION, Queue, Slot, answer, fall_asleep
from apps.chains.agent.hosts.base import Host, say
from apps.chains.agent.hosts.programs.ports import FRAME_MIN, Ports
from apps.chains.agent.hosts.programs.proxy import Announcements
from apps.chains.agent.hosts.programs.verdicts import VerdictError, Verdicts
from apps.chains.agent.hosts.reassembly.stage import StreamStage
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.streams.batches import take_batch
from nfvportal.plane.packet_socket import FRAME_MAX

BATCH: Final = 128


class StreamProxy:
    """Takes the place of ``Proxy``: it passes reassembled packets in batches, and applies verdicts to the originals."""

    def __init__(
        self, host: Host, end: socket.socket, ports: Ports, stage: StreamStage, releases: Releases | None
    ) -> None:
        self._host, self._end, self._program, self._stage = host, end, Verdicts(ports), stage
        self.memory, self._releases = host.memory, releases

    def serve(self, announced: Announcements) -> None:
        """Serve until the bell closes."""
        host, done = self._host, self.memory.get(Queue.done)
        self._stage.start(host.instances[0], self._end)
        while fall_asleep(host.address, done) or host.bell.recv(64):
            self.memory.set(Queue.is_asleep, 0)
            self._take_announcements(announced)
            slots = [
                host.slot(number) for number in range(done, min(self.memory.get(Queue.tail), done + BATCH))
            ]
            self._inspect(self._packets(slots, self._end), self._program)
            done += len(slots)
            answer(host.address, host.bell.fileno(), done)

    def _take_announcements(self, announced: Announcements) -> None:
        while self._releases and announced.keys:
            if not self._stage.reassembler.release(key := announced.keys.popleft()):
                self._releases.add(key, after_packets=1)

    def _packets(self, slots: Sequence[int], end: socket.socket) -> dict[int, bytes]:
        """Return the frame of each slot that is to be inspected, and drop those that the program cannot take."""
        packets = {}
        self._counted: dict[int, int] = {}
        for slot in slots:
            size, flags = self.memory.get(slot + Slot.size), self.memory.get(slot + Slot.flags)
            if flags & (NIL | QUESTION):
                continue
            frame = self.memory.read(slot + Slot.frame, size)
            release = self._releases.of(frame) if self._releases else 0
            if release == IS_RELEASED or flags & PROBE:
                if release != IS_RELEASED and not self._stage.reassembler.is_released(
                    parse(frame).flow_key()
                ):
                    self.memory.set(slot + Slot.flags, flags | NIL)
                self.memory.set(slot + Slot.done_ns, time.monotonic_ns())
            elif FRAME_MIN < size <= FRAME_MAX:
                packets[slot], self._counted[slot] = frame, release
            else:
                say(end, b"C", json.dumps({"error": 1}))
                self.memory.set(slot + Slot.verdict, 0)
        return packets

    def _inspect(self, packets: dict[int, bytes], program: Verdicts) -> None:
        stage = self._stage
        outcomes = list(take_batch(stage.reassembler, list(packets.values()), time.monotonic_ns() // 1000))
        verdicts = list(_verdicts(program, [frame for outcome in outcomes for frame in outcome.frames]))
        now, at = time.monotonic_ns(), 0
        for slot, (frames, connection, may_pass) in zip(packets, outcomes, strict=True):
            is_dropped = stage.is_inline and not all(verdicts[at : at + len(frames)])
            at += len(frames)
            if is_dropped:
                stage.block(connection)
            if is_dropped or not may_pass or (connection and connection.is_blocked):
                self.memory.set(slot + Slot.verdict, 0)
                if self._releases:
                    self._releases.note_dropped(packets[slot])
            elif self._counted[slot]:
                count_passed(self._counted[slot])
            self.memory.set(slot + Slot.done_ns, now)


def _verdicts(program: Verdicts, frames: Sequence[bytes]) -> Iterator[bool]:
    """Yield whether each frame passed. A batch without a verdict is repeated, as its bytes are never shown again.

    The forwarder restarts the process if that makes no progress.
    """
    at = 0
    while at < len(frames):
        try:
            yield from program.verdicts(frames[at : at + BATCH])
        except VerdictError:
            continue
        at += BATCH
