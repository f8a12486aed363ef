"""Processes that run network functions, whose death changes nothing but a counter.

Functions with a compiled form share one process per path. Each other has its own: it may wait, or search payloads for
long. ``FunctionHost`` is the forwarder's side: it fills slots and empties them.
"""

import contextlib
import ctypes
import json
import logging
import math
import os
import signal
import socket
import struct
import time
from collections import Counter, deque
from collections.abc import Mapping, Sequence
from typing import Any, Final

from apps.chains.agent.fast.arrivals import depart
from apps.chains.agent.fast.exits import HEADER_ONLY, PROBE, Desk
from apps.chains.agent.fast.functions import NUMBERS, OTHER, HostedFunction
from apps.chains.agent.fast.lanes import Lane
from apps.chains.agent.fast.pieces import PIECE
from apps.chains.agent.fast.signatures import SignatureIndex
from apps.chains.agent.fast.slots import (
    BASE,
    DONE,
    FATE,
    FLAGS,
    FRAME,
    HOST_BYTES,
    IS_ALONE,
    JOURNAL,
    KEPT,
    NIL,
    OUT,
    QUESTION,
    RING_MASK,
    RUNG,
    SEGMENT_FATES,
    SIGNATURES,
    SIZE,
    STAGE,
    STOPS_PROBES,
    TAIL,
    TIMES,
    segment_of,
    serve,
    slot_offset,
    wake,
    write_back,
)
from apps.chains.agent.hosts.alerts import AlertReports
from apps.chains.agent.hosts.confinement import BUILT_IN
from apps.chains.agent.hosts.confining import confine
from apps.chains.agent.shared.runs import Emit
from apps.chains.agent.shared.worker_process import exit_reason, fork_worker
from apps.chains.engine.nfs.alerts import Alert
from apps.chains.engine.nfs.ids import SignatureDetector
from apps.chains.engine.nfs.network_function import BaseFunction, state_digest, take_reply
from apps.chains.engine.packets.packet import Packet, parse
from apps.chains.engine.plane.merging import undeclared_writes
from apps.chains.engine.plane.shim import PIECE_SEGMENTS_MAX, reply_encode
from apps.chains.formats.device_spec import NfSpec
from nfvportal.linux.confinement import cgroup
from nfvportal.plane.frame_ring import HELD_MAX, PACKET_MAX
from nfvportal.plane.journal import undo
from nfvportal.plane.shared_memory import SharedMemory

logger = logging.getLogger(__name__)
_WORD, SLOT = struct.Struct("=q"), struct.Struct("=7q")
_DIGEST: Final = struct.Struct("=32sQ")
OUT_OF_MEMORY: Final = "exceeded its memory limit"
RESTARTS_MAX: Final = 5
RESTARTS_WITHIN_S: Final = 10.0
PAUSE_S: Final = 1.0
# A lasting fault is reported this often, which keeps its alarm open.
REPORT_EVERY_S: Final = 30.0
MESSAGE_BYTES: Final = 120_000
# Longer than any packet may take, and than the portal waits before it names who answers nothing.
STILL_S: Final = 5.0
# So many packets are done before the forwarder is woken, unless there are no more.
_RING_EVERY: Final = 32


def say(end: socket.socket, kind: bytes, told: str, address: int = 0) -> None:
    """Message the forwarder: A an alert, B a block, C counters to add, F figures, U an undeclared write."""
    end.send(kind + _WORD.pack(address) + told.encode())


class Instance:
    """One network function on this server.

    Attributes:
        function: its state in shared memory; ``None`` for a program that is not ours.
        handled_count: packets that it got so far.
        figures: what its process reports: the result of ``prepare``, or a third-party program's counters.
    """

    def __init__(self, host: "FunctionHost", spec: NfSpec, function: HostedFunction | None) -> None:
        self.spec, self.host, self.function = spec, host, function
        self.counters: Counter[str] = Counter()
        self.figures: dict[str, object] = {}
        self.alerts = AlertReports(spec.instance, self.counters, host.emit)
        self.handled_count = 0
        self.address = function.instance if function is not None else 0
        self._program = SharedMemory(16)
        self._program.write(0, struct.pack("=qq", 1, self.address))

    @property
    def program(self) -> int:
        """Address of the program that leads a packet through this function alone."""
        return self._program.address

    def status(self) -> dict[str, Any]:
        """Return its counters and what its process reports."""
        return {**self.counters, **self.figures, **self.host.status()}

    def send_alert(self, end: socket.socket, alert: Alert, is_blocked: bool = False) -> None:
        """Pass an alert from the function's process to the forwarder, unless the rate limit suppresses it."""
        if message := self.alerts.message_of(alert, is_blocked):
            say(end, b"A", message, self.address)

    def ask_state(self, nonce: str) -> None:
        """Ask for the digest of the state after all packets so far; event ``nf_state`` answers."""
        self.host.questions.append((self, nonce))
        self.host.put(self.program, QUESTION, 0, b"")

    def tell_state(self, answer: bytes, nonce: str) -> dict[str, object]:
        """Return what is told of the state; no ``answer`` where there is none to give."""
        digest, size = _DIGEST.unpack(answer) if answer else (b"", 0)
        return {
            "instance": self.spec.instance,
            "digest": digest.hex(),
            "size_bytes": size,
            "packets": self.handled_count,
            "nonce": nonce,
        }


class FunctionHost:
    """One process at a time; it is started again whenever it dies.

    Args:
        name: tells it from the forwarder's other processes.
        desk: what leaves, leaves by it.
        emit: tells the portal.
        is_alone: whether it runs a single function, by its twin.

    Attributes:
        pid: 0 while there is none; ``end``: our end of its socket.
        restart_at_s: when the next one starts, if that has to wait because they die quickly.
        exit_reason: how the last process ended; it continues "its process".
    """

    still_s = STILL_S
    # Whether the function sees the packets themselves, so that ``work_alone`` may decide for it.
    is_direct = True

    def __init__(self, name: str, desk: Desk, emit: Emit, *, is_alone: bool = False) -> None:
        self.name, self.is_alone = name, is_alone
        self.pid, self.exit_reason = 0, ""
        self.end: socket.socket
        self.restart_at_s: float | None = None
        self._starts_s: deque[float] = deque(maxlen=RESTARTS_MAX)
        self.memory = SharedMemory(HOST_BYTES)
        self.address = self.memory.address
        self.instances: Sequence[Instance] = ()
        self.lanes: Sequence[Lane] = ()
        # Who was asked for its state, and by which nonce.
        self.questions: deque[tuple[Instance, str]] = deque()
        self._desk, self._emit = desk, emit
        # What slots may still speak of, and what the process knows of: memory made later is not its own.
        self._held: tuple[object, ...] = ()
        self._seen_done, self._moved_s = 0, 0.0
        self._reported_s: dict[str, float] = {}
        self.memory.write(IS_ALONE, _WORD.pack(is_alone))
        self.memory.write(RING_MASK, _WORD.pack(_RING_EVERY - 1))

    def emit(self, event: str, data: dict[str, object]) -> None:
        """Report an event to the portal."""
        self._emit(event, data)

    def word(self, at: int) -> int:
        """Return a word of the host's memory."""
        return int(_WORD.unpack(self.memory.read(at, 8))[0])

    def slot(self, number: int) -> int:
        """Return the offset of a packet's slot in ``memory``."""
        return slot_offset(self.word(BASE), number)

    @property
    def depth(self) -> int:
        """Packets in slots."""
        return self.word(TAIL) - self.word(OUT)

    def flush(self) -> None:
        """Wake the process if there is work."""
        if self.pid:
            wake(self.address, self.end.fileno())

    def open(self) -> None:
        """Start a process."""
        self.restart_at_s = None
        self._moved_s = time.monotonic()
        self._starts_s.append(self._moved_s)
        self.pid, self.end = fork_worker(self._run_confined)

    def reap(self) -> None:
        """End the process, if there is one; it may be ended anywhere."""
        if self.pid:
            self.end.close()
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
            # The control group may be removed once the process is gone.
            was_exhausted = cgroup.was_exhausted(self.pid)
            code = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
            self.exit_reason = OUT_OF_MEMORY if was_exhausted else exit_reason(code)
            self.pid = 0
        undo(self.address + JOURNAL, self.word(DONE))
        # An unread wake-up was lost with the socket, so the next process must send its own.
        self.memory.write(RUNG, bytes(8))

    def hold(self, instances: Sequence[Instance], lanes: Sequence[Lane]) -> None:
        """Work with these functions and lanes; the process is replaced if it does not know them all."""
        self.instances, self.lanes = instances, lanes
        held = (*instances, *lanes)
        is_known = self.is_alone or set(held) <= set(self._held)
        self._held = (*self._held, *held) if self.depth else held
        if is_known and (self.pid or self.restart_at_s is not None):
            return
        self.reap()
        self.open()

    def put(self, program: int, flags: int, at_us: int, data: bytes) -> None:
        """Put a packet into the next slot."""
        tail = self.word(TAIL)
        at = self.slot(tail)
        self.memory.write(at, SLOT.pack(len(data), KEPT, at_us, program, 0, flags, 0))
        self.memory.write(at + SEGMENT_FATES, bytes(8))
        self.memory.write(at + FRAME, data)
        self.memory.write(TAIL, _WORD.pack(tail + 1))

    def read(self) -> None:
        """Take out what is done; notice a death."""
        while len(message := self._message()) > 1:
            self._hear(message[:1], message[9:], *_WORD.unpack(message[1:9]))
        self.take_out()
        if not message:
            self.died("its process exited")

    def _message(self) -> bytes:
        """Return what the process says; one byte when it only wants to be looked at, none when it has ended."""
        try:
            return self.end.recv(MESSAGE_BYTES)
        except BlockingIOError:
            return b"\0"
        except OSError:
            return b""

    def _hear(self, kind: bytes, told: bytes, address: int) -> None:
        """Take what the process says of a function."""
        instance = next((one for one in self.instances if one.address == address), None)
        if instance is None:
            return
        if kind == b"A":
            instance.alerts.report(told)
        elif kind == b"B":
            instance.alerts.report_block(told)
        elif kind == b"C":
            instance.counters.update(json.loads(told))
        elif kind == b"F":
            instance.figures = json.loads(told)
        else:
            self._emit("undeclared_write", {"nf": instance.spec.instance, "field": told.decode()})

    def take_out(self) -> None:
        """Send packets that are done, and tell states that were asked for."""
        while slot := depart(self._desk.address, self.address, time.time_ns() // 1000):
            at = slot - self.address
            size, *_ = SLOT.unpack(self.memory.read(at, SLOT.size))
            answer = self.memory.read(at + FRAME, size)
            self.memory.write(OUT, _WORD.pack(self.word(OUT) + 1))
            self.count()
            instance, nonce = self.questions.popleft()
            self._emit("nf_state", instance.tell_state(answer, nonce))

    def count(self) -> None:
        """Bring all counters up to date."""
        for lane in self.lanes:
            lane.count()

    def died(self, reason: str) -> None:
        """Replace the process; its successor begins with the packet at which the old one ended."""
        self.reap()
        if self.exit_reason == OUT_OF_MEMORY:
            reason = f"its process {OUT_OF_MEMORY}"
        for instance in self.instances:
            instance.counters["restarts"] += 1
            instance.figures = {}
            self._emit("nf_restarted", {"instance": instance.spec.instance, "reason": reason, "lost": 0})
        now_s = time.monotonic()
        if len(self._starts_s) == RESTARTS_MAX and now_s - self._starts_s[0] < RESTARTS_WITHIN_S:
            self.restart_at_s = now_s + PAUSE_S
        else:
            self.open()

    def hung(self) -> None:
        """Replace a process that has made no progress for ``still_s``."""
        self.died("it was unresponsive")

    def status(self) -> dict[str, object]:
        """Return what this kind of host adds to the status of its NFs."""
        return {}

    @property
    def is_ready(self) -> bool:
        """Whether its process has begun to work."""
        return bool(self.pid)

    def check(self, now_s: float) -> None:
        """Replace a process that stands still while packets wait; start one again after a pause."""
        for instance in self.instances:
            instance.alerts.summarise(now_s)
        done = self.word(DONE)
        if done != self._seen_done or done == self.word(TAIL) or not self.is_ready:
            self._seen_done, self._moved_s = done, now_s
        elif now_s - self._moved_s > self.still_s:
            self.hung()
        if self.restart_at_s is not None and now_s >= self.restart_at_s:
            self.open()

    def close(self) -> None:
        """End the process; what it held is gone."""
        self.reap()
        for instance in self.instances:
            instance.alerts.summarise(time.monotonic(), is_last=True)
        for instance, nonce in self.questions:
            self._emit("nf_state", instance.tell_state(b"", nonce))

    def _is_due(self, fault: str) -> bool:
        """Whether a fault may be reported again."""
        now_s = time.monotonic()
        if now_s - self._reported_s.get(fault, -math.inf) < REPORT_EVERY_S:
            return False
        self._reported_s[fault] = now_s
        return True

    def _emit_about(self, event: str, data: dict[str, object]) -> None:
        spec = self.instances[0].spec
        chain, _, nf = spec.instance.partition("/")
        source = {"subject": chain, "chain": chain, "nf": nf, "instance": spec.instance, "nf_type": spec.type}
        self.emit(event, {**source, **data})

    def _run_confined(self, end: socket.socket) -> None:
        self._confine_at_start()
        self.run(end)

    def _confine_at_start(self) -> None:
        """Give up the forwarder's privileges. A subclass that needs them first calls ``confine`` later."""
        confine(BUILT_IN)

    def run(self, end: socket.socket) -> None:
        """Serve until the socket closes, in the process."""
        functions = {
            one.address: one.function for one in self._held if isinstance(one, Instance) and one.function
        }
        for function in functions.values():
            self._prepare(function, end)
        inspector = next((one for one in functions.values() if one.kind == OTHER), None)
        self._segment = SharedMemory(HELD_MAX)
        if inspector and self.is_direct:
            self._use_fast_path(inspector)
        while slot := serve(self.address, end.fileno()):
            at = slot - self.address
            flags = self.word(at + FLAGS)
            if inspector and flags & PROBE:
                self._take_probe(at)
            elif inspector and flags & PIECE:
                self._cut_piece(inspector, at, end)
            else:
                self._ask_twins(functions, at, end)

    def _use_fast_path(self, function: HostedFunction) -> None:
        """Let ``work_alone`` decide what it can for a function without a compiled form."""
        self.memory.write(STOPS_PROBES, _WORD.pack(1))
        if isinstance(function.nf, SignatureDetector):
            self._index = SignatureIndex([one.pattern for one in function.nf.signatures], function.flows)
            self.memory.write(SIGNATURES, _WORD.pack(self._index.address))

    def _is_released(self, frame: bytes) -> bool:
        """Whether the function has released a packet's connection."""
        return False

    def _take_probe(self, at: int) -> None:
        if not self._is_released(self.memory.read(at + FRAME, self.word(at + SIZE))):
            self._change(self.address + at + FLAGS, _WORD.pack(self.word(at + FLAGS) | NIL))
        self._finish_alone(at)

    def _cut_piece(self, function: HostedFunction, at: int, end: socket.socket) -> None:
        """Show a function the segments of a piece. Each is a step of its own in the journal, which has room for one."""
        slot, at_us = self.address + at, SLOT.unpack(self.memory.read(at, SLOT.size))[2]
        first, dropped = divmod(self.word(at + SEGMENT_FATES), 256)
        present = 0
        for number in range(PIECE_SEGMENTS_MAX):
            size = segment_of(self.address, slot, number, self._segment.address)
            present |= bool(size) << number
            if not size or number < first:
                continue
            frame = self._segment.read(0, size)
            is_kept = self._is_released(frame) or self._process(function, parse(frame), at_us, end)
            take_reply(function.nf)
            if isinstance(function.nf, BaseFunction) and function.nf.alerts:
                self._send_alerts(function.instance, function.nf.alerts, not is_kept, end)
            dropped |= (not is_kept) << number
            self._change(slot + SEGMENT_FATES, _WORD.pack(256 * (number + 1) + dropped))
            self.memory.write(JOURNAL, bytes(8))
        if dropped == present:
            self._change(slot + FATE, _WORD.pack(0))
        self._finish_alone(at)

    def _finish_alone(self, at: int) -> None:
        self.memory.write(at + TIMES, _WORD.pack(time.monotonic_ns()))
        self._change(self.address + at + STAGE, _WORD.pack(1))

    def _prepare(self, function: HostedFunction, end: socket.socket) -> None:
        """Make a function ready for packets, in each new process."""
        function.come_back()
        if isinstance(function.nf, BaseFunction) and (figures := function.nf.prepare()):
            say(end, b"F", json.dumps(figures), function.instance)
        if function.nf.wait_us:
            self.memory.write(RING_MASK, bytes(8))

    def _ask_twins(self, functions: Mapping[int, HostedFunction], at: int, end: socket.socket) -> None:
        """Do what is left of a packet's program by the functions' twins."""
        size, _, at_us, program, stage, flags, _ = SLOT.unpack(self.memory.read(at, SLOT.size))
        if self.is_alone:
            row = list(functions.values())
        else:
            count = _WORD.unpack(ctypes.string_at(program, 8))[0]
            row = [
                functions[one]
                for one in struct.unpack(f"={count}q", ctypes.string_at(program + 8, 8 * count))
            ]
        frame = self.memory.read(at + FRAME, size)
        if flags & QUESTION:
            answer: bytes | bytearray = _DIGEST.pack(*state_digest(row[0].nf.state()))
        else:
            packet = parse(frame, bool(flags & HEADER_ONLY))
            reply = None
            for number, function in enumerate(row[stage:], stage):
                is_kept = self._process(function, packet, at_us, end)
                reply = take_reply(function.nf)
                if isinstance(function.nf, BaseFunction) and function.nf.alerts:
                    self._send_alerts(function.instance, function.nf.alerts, not is_kept, end)
                self.memory.write(at + TIMES + 8 * number, _WORD.pack(time.monotonic_ns()))
                if not is_kept:
                    self._change(self.address + at + FATE, _WORD.pack(number))
                    break
            answer = packet.data
            if reply and not is_kept:
                flag, answer = reply_encode(reply)
                self._change(self.address + at + FLAGS, _WORD.pack(flags | flag))
        if answer != frame:
            self._change(self.address + at + FRAME, bytes(answer))
            self._change(self.address + at + SIZE, _WORD.pack(len(answer)))
        self._change(self.address + at + STAGE, _WORD.pack(len(row)))

    def _process(self, function: HostedFunction, packet: Packet, at_us: int, end: socket.socket) -> bool:
        """Let a twin handle a packet; what it breaks is dropped."""
        before = packet.copy() if function.is_checked() else None
        try:
            is_kept = function.nf.process(packet, at_us) and len(packet.data) <= PACKET_MAX
        except Exception:
            logger.exception("a network function failed on a packet")
            say(end, b"C", json.dumps({"error": 1}), function.instance)
            return False
        if numbers := function.numbers():
            self._change(function.instance + NUMBERS, numbers)
        if before is not None and is_kept:
            for field in undeclared_writes(before, packet, function.writes or frozenset()):
                if field not in function.told:
                    function.told.add(field)
                    say(end, b"U", field.value, function.instance)
        if function.nf.wait_us:
            time.sleep(function.nf.wait_us / 1e6)
        return is_kept

    def _send_alerts(self, address: int, alerts: deque[Alert], is_blocked: bool, end: socket.socket) -> None:
        """Empty the alerts that a function raised about one packet."""
        instance = next(one for one in self._held if isinstance(one, Instance) and one.address == address)
        while alerts:
            instance.send_alert(end, alerts.popleft(), is_blocked)

    def _change(self, address: int, data: bytes) -> None:
        """Write bytes by the journal; what follows them up to a multiple of 8 is of no account."""
        source = ctypes.create_string_buffer(data, len(data) + 8)
        write_back(self.address + JOURNAL, address, ctypes.addressof(source), len(data))
