"""The process of an MPTCP-aware program, such as Suricata."""

import json
import socket
import struct
import time
from collections.abc import Iterator, Sequence
from typing import Final

from apps.chains.agent.fast.exits import PROBE, Desk
from apps.chains.agent.fast.releases import IS_RELEASED, count_passed
from apps.chains.agent.fast.slots import (
    ASLEEP,
    DONE,
    FATE,
    FLAGS,
    FRAME,
    NIL,
    QUESTION,
    TAIL,
    TIMES,
    answer,
    fall_asleep,
)
from apps.chains.agent.hosts.base import SLOT, say
from apps.chains.agent.hosts.programs.host import ForeignHost
from apps.chains.agent.hosts.programs.namespace import FRAME_MIN, Space
from apps.chains.agent.hosts.programs.verdicts import VerdictError, Verdicts
from apps.chains.agent.hosts.reassembly.stage import StreamStage
from apps.chains.agent.shared.runs import Emit
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.streams.batches import take_batch
from apps.chains.formats.device_spec import NfSpec
from nfvportal.plane.packet_socket import FRAME_MAX

BATCH: Final = 128
_WORD: Final = struct.Struct("=q")


class ProgramStreamHost(ForeignHost):
    """Passes reassembled packets through the program in batches, and applies its verdicts to the originals."""

    def __init__(self, spec: NfSpec, desk: Desk, emit: Emit) -> None:
        super().__init__(spec, desk, emit)
        self._stage = StreamStage(is_inline=spec.reassembly == "inline")

    def serve(self, end: socket.socket, space: Space) -> None:
        """Serve until the socket closes."""
        self._stage.start(self.instances[0], end)
        program, done, self._releases = Verdicts(space), self.word(DONE), self._new_releases()
        while fall_asleep(self.address, done) or end.recv(64):
            self.memory.write(ASLEEP, bytes(8))
            self._take_announcements()
            slots = [self.slot(number) for number in range(done, min(self.word(TAIL), done + BATCH))]
            self._inspect(self._packets(slots, end), program)
            done += len(slots)
            answer(self.address, end.fileno(), done)

    def _take_announcements(self) -> None:
        while self._releases and self._announced.keys:
            if not self._stage.reassembler.release(key := self._announced.keys.popleft()):
                self._releases.add(key, after_packets=1)

    def _packets(self, slots: Sequence[int], end: socket.socket) -> dict[int, bytes]:
        """Return the frame of each slot that is to be inspected, and drop those that the program cannot take."""
        packets = {}
        self._counted: dict[int, int] = {}
        for slot in slots:
            size, _, _, _, _, flags, _ = SLOT.unpack(self.memory.read(slot, SLOT.size))
            if flags & (NIL | QUESTION):
                continue
            frame = self.memory.read(slot + FRAME, size)
            release = self._releases.of(frame) if self._releases else 0
            if release == IS_RELEASED or flags & PROBE:
                if release != IS_RELEASED and not self._stage.reassembler.is_released(
                    parse(frame).flow_key()
                ):
                    self.memory.write(slot + FLAGS, _WORD.pack(flags | NIL))
                self.memory.write(slot + TIMES, _WORD.pack(time.monotonic_ns()))
            elif FRAME_MIN < size <= FRAME_MAX:
                packets[slot], self._counted[slot] = frame, release
            else:
                say(end, b"C", json.dumps({"error": 1}))
                self.memory.write(slot + FATE, bytes(8))
        return packets

    def _inspect(self, packets: dict[int, bytes], program: Verdicts) -> None:
        stage = self._stage
        outcomes = list(take_batch(stage.reassembler, list(packets.values()), time.monotonic_ns() // 1000))
        verdicts = list(_verdicts(program, [frame for outcome in outcomes for frame in outcome.frames]))
        now, at = _WORD.pack(time.monotonic_ns()), 0
        for slot, (frames, connection, may_pass) in zip(packets, outcomes, strict=True):
            is_dropped = stage.is_inline and not all(verdicts[at : at + len(frames)])
            at += len(frames)
            if is_dropped:
                stage.block(connection)
            if is_dropped or not may_pass or (connection and connection.is_blocked):
                self.memory.write(slot + FATE, bytes(8))
                if self._releases:
                    self._releases.note_dropped(packets[slot])
            elif self._counted[slot]:
                count_passed(self._counted[slot])
            self.memory.write(slot + TIMES, now)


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
