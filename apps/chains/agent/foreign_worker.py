"""The identity proxy: the process of a network function that is not ours.

It moves into a namespace of its own, starts the foreign program there, puts packets in, and says of each in order what
became of it, by ``plane/fifo_identity.py``. After each burst a marker goes in, so that drops are known as soon as
the packets before it are through; where markers do not pass, a time-out tells. A successor puts in again what was not
answered: verdicts depend on the packet alone. Loops (``fast/crossing.py``) do this for whole packets that must come out
as they went in.
"""

import contextlib
import json
import logging
import os
import select
import signal
import socket
import struct
import threading
import time
from collections import Counter
from collections.abc import Sequence
from typing import Final

from apps.chains.agent.confinement import NFTABLES, program_confinement
from apps.chains.agent.fast.confining import confine
from apps.chains.agent.fast.crossing import put_in, take_out
from apps.chains.agent.fast.exits import HEADER_ONLY, Desk
from apps.chains.agent.fast.host import OUT_OF_MEMORY, SLOT, FunctionHost, Instance, say
from apps.chains.agent.fast.lanes import Lane
from apps.chains.agent.fast.slots import (
    ASLEEP,
    DONE,
    FATE,
    FLAGS,
    FRAME,
    KEPT,
    NIL,
    QUESTION,
    SIZE,
    TAIL,
    TIMES,
    answer,
    fall_asleep,
    slot_at,
)
from apps.chains.agent.foreign_programs import PROGRAMS, Figures, Program
from apps.chains.agent.foreign_space import FRAME_MIN, PORTS, Space
from apps.chains.agent.programs.installed import manifest_named
from apps.chains.agent.programs.supervisor import Supervisor
from apps.chains.agent.programs.workspace import Workspace
from apps.chains.agent.runs import Emit
from apps.chains.agent.specs import NfSpec
from apps.chains.engine.fields import Field
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.plane.merging import undeclared_writes
from nfvportal.linux.descriptors import readable
from nfvportal.linux.realtime import PRECEDENCE
from nfvportal.plane.fifo_identity import (
    FIRST,
    INSIDE_MAX,
    NEXT,
    FifoIdentity,
    count_other,
    enter,
    expire,
    find,
    leave,
)
from nfvportal.plane.frame_ring import frame_copy, give_back, receive
from nfvportal.plane.packet_socket import FRAME_MAX, lost_between
from nfvportal.plane.shared_memory import SharedMemory

logger = logging.getLogger(__name__)
# Below the second that merges wait, above any pause of this process.
TIMEOUT_US: Final = 300_000
TELL_EVERY_S: Final = 0.5
FIGURES_EVERY_S: Final = 1.0
# After packets ended: programs that read at leisure have then read all.
QUIET_ROUNDS: Final = 5
TICK_MS: Final = 5
# So many fields may differ for two packets to be the same one.
NEARLY_FIELDS: Final = 2
_WORD: Final = struct.Struct("=q")


class ForeignHost(FunctionHost):
    """The forwarder's side of one such function."""

    def __init__(self, spec: NfSpec, desk: Desk, emit: Emit) -> None:
        super().__init__(spec.key, desk, emit, is_alone=True)
        self._spec = spec
        manifest = manifest_named(spec.type, spec.code)
        self._workspace = Workspace(manifest, spec) if manifest else None
        self._is_inline = manifest is not None and manifest.is_inline
        self.normalises = manifest is not None and manifest.normalises
        self._done_at_failure: int | None = None

    @property
    def is_ready(self) -> bool:
        """Whether the program takes packets."""
        return bool(self.pid) and "drops_known_by" in self.instances[0].figures

    def hold(self, instances: Sequence[Instance], lanes: Sequence[Lane]) -> None:
        """Work with these lanes. The program reloads if the instance's live parameters have changed."""
        self._spec = instances[0].spec
        if self._workspace:
            self._workspace.want(self._spec)
        super().hold(instances, lanes)

    def open(self) -> None:
        """Start a process, and restore the working directory if the system has removed it."""
        if self._workspace:
            self._workspace.want(self._spec)
        super().open()

    def reap(self) -> None:
        """End the process, the program and the program's children."""
        if self.pid and self._workspace:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)
        super().reap()

    def died(self, reason: str) -> None:
        """Restart, and report the program's own error if it caused this."""
        error = None if self.is_ready else self.instances[0].figures.get("program_error")
        self.reap()
        if error and self.exit_reason == OUT_OF_MEMORY:
            error = f"the program {OUT_OF_MEMORY}"
        if self._is_inline and self._done_at_failure == self.word(DONE):
            self._drop_oldest()
        self._done_at_failure = self.word(DONE)
        super().died(str(error or reason))
        if error:
            self.instances[0].figures = {"program_error": error}

    def _hear(self, kind: bytes, told: bytes, address: int) -> None:
        """Also give a program precedence once it takes packets; a confined process cannot do that itself."""
        was_ready = self.is_ready
        super()._hear(kind, told, address)
        if self._workspace and self.is_ready and not was_ready:
            # The group is this NF's process, and the program with all its threads.
            with contextlib.suppress(OSError):
                os.setpriority(os.PRIO_PGRP, self.pid, PRECEDENCE)

    def _drop_oldest(self) -> None:
        """Drop the packets on which the program failed twice, or one of them could stop the chain for good."""
        first = self.word(DONE)
        end = min(self.word(TAIL), first + INSIDE_MAX)
        for slot in (slot_at(0, number) for number in range(first, end)):
            if not self.word(slot + FLAGS) & (NIL | QUESTION):
                self.memory.write(slot + FATE, _WORD.pack(0))
                self.instances[0].counters["error"] += 1
        self.memory.write(DONE, _WORD.pack(end))

    def close(self) -> None:
        """End the program and delete its files."""
        super().close()
        if self._workspace:
            self._workspace.remove()

    def _confine_at_start(self) -> None:
        """Wait until the namespace exists. The program then inherits this process's confinement."""

    def run(self, end: socket.socket) -> None:
        """Start the program in a new namespace, and serve until the socket closes."""
        # Neighbours in a chain get different CPUs, or their parallel branches would wait for each other.
        position = self._spec.path + self._spec.route + max(self._spec.indexes.values(), default=0)
        space = Space(is_inline=self._is_inline, cpu_number=position)
        if self._workspace:
            self._start_supervised(end, space, self._workspace)
        else:
            confine(NFTABLES)
            program = PROGRAMS[self._spec.type][0](self._spec.params)
            program.start()
            space.markers_probe()
            known = {"drops_known_by": space.drops_known_by}
            threading.Thread(target=_tell_figures, args=(end, program, self, known), daemon=True).start()
        self.serve(end, space)

    def serve(self, end: socket.socket, space: Space) -> None:
        """Pass the packets in the slots through the program until the socket closes. Subclasses may replace this."""
        Proxy(self, end, space, self._spec.writes or frozenset()).serve()

    def _start_supervised(self, end: socket.socket, space: Space, workspace: Workspace) -> None:
        os.setpgid(0, 0)
        signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # the new group may still log to a terminal
        if not self._is_inline:
            space.markers_probe()
        confine(program_confinement(workspace.manifest, workspace.directory, workspace.reads))
        supervisor = Supervisor(
            workspace,
            space,
            lambda alert, is_blocked: self.instances[0].send_alert(end, alert, is_blocked),
            lambda figures: say(end, b"F", json.dumps(figures)),
        )
        supervisor.start()
        # Traffic does not wait for a passive program to restart.
        if self._is_inline or self._done_at_failure is None:
            supervisor.ready.wait()


class Proxy:
    """The loop between the forwarder and the foreign function; what it has inside has the numbers of slots.

    Args:
        writes: fields that the function may write.
    """

    def __init__(self, host: ForeignHost, end: socket.socket, space: Space, writes: frozenset[Field]) -> None:
        self._host, self._end, self._space, self._writes = host, end, space, writes
        self._told_done = host.word(DONE)
        self.inside = FifoIdentity(self._told_done)
        # Fingerprints that are not what lies in the slots, and behind them that of what came out.
        self._prints = SharedMemory((INSIDE_MAX + 1) * FRAME_MAX)
        self._marker = space.marker if space.has_markers else 0
        self._told: Counter[str] = Counter()
        self._told_fields: set[Field] = set()
        self._tell_at_s = 0.0

    def serve(self) -> None:
        """Work until the other end closes."""
        poll = select.poll()
        poll.register(self._end, select.POLLIN)
        poll.register(self._space, select.POLLIN)
        while True:
            is_more = fall_asleep(self._host.address, self.inside.word(NEXT))
            depth = self.inside.depth
            is_more = is_more and depth < INSIDE_MAX
            pause_ms = 0 if is_more else TICK_MS if depth else TELL_EVERY_S * 1000
            ready = {descriptor for descriptor, _ in poll.poll(pause_ms)}
            self._host.memory.write(ASLEEP, bytes(8))
            if self._end.fileno() in ready and not self._end.recv(64):
                return
            while self._put_in():
                self._enter(self.inside.word(NEXT))
            self._take_out()
            self._tell_counters()

    def _put_in(self) -> int:
        """Put in what loops can, and a marker; return whether the next packet is ours to put in."""
        return put_in(
            self._host.address, self.inside.address, self._space.burst.address, self._space.entry.out,
            self._marker, bool(self._writes), time.monotonic_ns() // 1000,
        )  # fmt: skip

    def _enter(self, number: int) -> None:
        """Put in a packet of which only the headers are here, or that the function may change."""
        inside, frame = self.inside.address, self._frame(number)
        self._write(number, FATE, _WORD.pack(0))
        if not FRAME_MIN < len(frame) <= FRAME_MAX:
            say(self._end, b"C", json.dumps({"error": 1}))
            enter(inside, 0, 0, time.monotonic_ns() // 1000)
            return
        where = self._print(number % INSIDE_MAX, fingerprint_of(frame, self._writes)), len(frame)
        while (other := find(inside, *where)) >= 0 and self._frame(other) != frame:
            # Were one of them dropped, nobody could tell which.
            self._put_in()
            readable([self._space], TICK_MS / 1000)
            self._take_out()
        enter(inside, *where, time.monotonic_ns() // 1000)
        self._space.put(frame)

    def _print(self, place: int, fingerprint: bytes) -> int:
        """Keep a fingerprint; return its address."""
        self._prints.write(place * FRAME_MAX, fingerprint)
        return self._prints.address + place * FRAME_MAX

    def _frame(self, number: int) -> bytes:
        """Return a packet as it goes in."""
        at = slot_at(0, number)
        size, _, _, _, _, flags, _ = SLOT.unpack(self._host.memory.read(at, SLOT.size))
        data = self._host.memory.read(at + FRAME, size)
        return padded(data) if flags & HEADER_ONLY else data

    def _write(self, number: int, at: int, data: bytes) -> None:
        self._host.memory.write(slot_at(0, number) + at, data)

    def _take_out(self) -> None:
        """Settle what came out, then what is inside for too long, and answer."""
        host, ring, inside = self._host.address, self._space.exit.ring, self.inside.address
        how = self._space.marker, bool(self._writes)
        while count := receive(ring):
            number = 0
            while (number := take_out(host, inside, ring, number, count, *how)) < count:
                self._look(frame_copy(ring, number))
                number += 1
            give_back(ring)
        # An inline program that is merely slow loses nothing; the forwarder restarts one that hangs.
        if not self._space.is_inline:
            expire(inside, time.monotonic_ns() // 1000 - TIMEOUT_US)
        done = self.inside.word(FIRST)
        if done != self._told_done:
            self._told_done = done
            answer(host, self._end.fileno(), done)

    def _look(self, frame: bytes) -> None:
        """Settle a packet that may have been changed."""
        fingerprint = self._print(INSIDE_MAX, fingerprint_of(frame, self._writes))
        number = leave(self.inside.address, fingerprint, len(frame))
        if number < 0:
            count_other(self.inside.address, fingerprint, len(frame))
            self._tell_undeclared(frame)
            return
        (size,) = _WORD.unpack(self._host.memory.read(slot_at(0, number) + SIZE, 8))
        self._write(number, FRAME, frame[:size])
        self._write(number, FATE, _WORD.pack(KEPT))
        self._write(number, TIMES, _WORD.pack(time.monotonic_ns()))

    def _tell_undeclared(self, frame: bytes) -> None:
        """Name what was written without being declared, where what came out is nearly what is next."""
        if self._host.normalises or not self.inside.depth or len(self._told_fields) == len(Field):
            return
        sent = self._frame(self.inside.word(FIRST))
        fields = set(undeclared_writes(parse(sent), parse(frame), self._writes))
        if len(fields) <= NEARLY_FIELDS:
            for field in fields - self._told_fields:
                self._told_fields.add(field)
                say(self._end, b"U", field.value)

    def _tell_counters(self) -> None:
        now_s = time.monotonic()
        if now_s < self._tell_at_s:
            return
        self._tell_at_s = now_s + TELL_EVERY_S
        if self._space.is_inline and self.inside.depth:
            self._space.put_marker(self.inside.word(NEXT))  # in case the program lost the last one
        now = Counter(self.inside.counters())
        now.update(refused=self._space.refused, crossing=lost_between(PORTS))
        now["overflow"] = self._told["overflow"] + self._space.overflow_count()
        if changed := now - self._told:
            self._told = now
            say(self._end, b"C", json.dumps(changed))


def fingerprint_of(frame: bytes, writes: frozenset[Field]) -> bytes:
    """Return what a network function leaves alone in a frame: all but the fields it may write.

    Checksums follow their fields, so a function that writes a field and mends the checksum does not change this.

    >>> fingerprint_of(b"anything", frozenset())
    b'anything'
    """
    if not writes:
        return frame
    packet = parse(frame)
    for field in writes:
        packet.set(field, b"" if field is Field.PAYLOAD else 0)
    return bytes(packet.data)


def padded(data: bytes) -> bytes:
    """Return a header-only copy with zeros for its payload: the kernel wants as many bytes as the header says.

    The copy of a jumbo frame becomes too long as well, and is dropped: cut short, it would evade rules.
    """
    packet = parse(data, is_header_only=True)
    if packet.ip_version == 0 or packet.is_broken:
        return data
    return data.ljust(min(packet.l3 + packet.ip_bytes, FRAME_MAX + 1), b"\0")


def _tell_figures(end: socket.socket, program: Program, host: FunctionHost, known: Figures) -> None:
    """Ask the program what it saw, as long as packets go in and a little longer, and tell the forwarder."""
    told, seen, quiet_rounds = "", -1, 0
    while True:
        entered = host.word(DONE)
        quiet_rounds, seen = quiet_rounds + 1 if seen == entered else 0, entered
        if quiet_rounds > QUIET_ROUNDS:
            time.sleep(FIGURES_EVERY_S)
            continue
        try:
            figures = json.dumps({**known, **program.figures()})
            if figures != told:
                say(end, b"F", figures)
                told = figures
        except OSError:
            logger.warning("cannot read the counters of the third-party program", exc_info=True)
        time.sleep(FIGURES_EVERY_S)
