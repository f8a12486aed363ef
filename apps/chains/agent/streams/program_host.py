"""The process of an MPTCP-aware program, such as Suricata."""

import json
import socket
import struct
import time
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from apps.chains.agent.fast.exits import Desk
from apps.chains.agent.fast.host import SLOT, say
from apps.chains.agent.fast.slots import (
    ASLEEP,
    DONE,
    FATE,
    FRAME,
    NIL,
    QUESTION,
    TAIL,
    TIMES,
    answer,
    fall_asleep,
    slot_at,
)
from apps.chains.agent.foreign_space import FRAME_MIN, Space
from apps.chains.agent.foreign_verdicts import VerdictError, Verdicts
from apps.chains.agent.foreign_worker import ForeignHost
from apps.chains.agent.runs import Emit
from apps.chains.agent.specs import NfSpec
from apps.chains.agent.streams.stage import StreamStage
from apps.chains.engine.streams.reassembler import Outcome
from nfvportal.plane.packet_socket import FRAME_MAX

BATCH: Final = 128
# Data from an IPv4 subflow may be shown with an IPv6 header and two VLAN tags.
_GROWTH_BYTES: Final = 28
_WORD: Final = struct.Struct("=q")


class ProgramStreamHost(ForeignHost):
    """Passes reassembled packets through the program in batches, and applies its verdicts to the originals."""

    def __init__(self, spec: NfSpec, desk: Desk, emit: Emit) -> None:
        super().__init__(spec, desk, emit)
        self._stage = StreamStage(is_inline=spec.reassembly == "inline")

    def serve(self, end: socket.socket, space: Space) -> None:
        """Serve until the socket closes."""
        self._stage.start(self.instances[0], end)
        program, done = Verdicts(space), self.word(DONE)
        while fall_asleep(self.address, done) or end.recv(64):
            self.memory.write(ASLEEP, bytes(8))
            slots = [slot_at(0, number) for number in range(done, min(self.word(TAIL), done + BATCH))]
            outcomes = [self._reassemble(slot, end) for slot in slots]
            verdicts = _verdicts(program, [frame for outcome in outcomes for frame in outcome.frames])
            for slot, outcome in zip(slots, outcomes, strict=True):
                self._settle(slot, outcome, list(islice(verdicts, len(outcome.frames))))
            done += len(slots)
            answer(self.address, end.fileno(), done)

    def _reassemble(self, slot: int, end: socket.socket) -> Outcome:
        size, _, at_us, _, _, flags, _ = SLOT.unpack(self.memory.read(slot, SLOT.size))
        if flags & (NIL | QUESTION):
            return Outcome(())
        if not FRAME_MIN < size <= FRAME_MAX - _GROWTH_BYTES:
            say(end, b"C", json.dumps({"error": 1}))
            return Outcome((), may_pass=False)
        return self._stage.reassembler.take(self.memory.read(slot + FRAME, size), at_us)

    def _settle(self, slot: int, outcome: Outcome, verdicts: Sequence[bool]) -> None:
        is_dropped = self._stage.is_inline and not all(verdicts)
        if is_dropped:
            self._stage.block(outcome.connection)
        # An earlier packet of this batch may have blocked the connection.
        if is_dropped or not outcome.may_pass or (outcome.connection and outcome.connection.is_blocked):
            self.memory.write(slot + FATE, bytes(8))
        self.memory.write(slot + TIMES, _WORD.pack(time.monotonic_ns()))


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
