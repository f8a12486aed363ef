"""The process of built-in NFs. Compiled ones share one per path; each other one may block, and is alone."""

import ctypes
import json
import logging
import socket
import struct
import time
from collections import deque
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from apps.chains.agent.fast.exits import HEADER_ONLY, PROBE
from apps.chains.agent.fast.functions import ASK, OTHER, PASS, Function
from apps.chains.agent.fast.hosted import HostedFunction
from apps.chains.agent.fast.lanes import Lane
from apps.chains.agent.fast.pieces import PIECE
from apps.chains.agent.fast.releases import IS_RELEASED, Releases
from apps.chains.agent.fast.signatures import SignatureIndex
from apps.chains.agent.fast.slots import (
    KEPT,
    NIL,
    QUESTION,
    Program,
    Queue,
    Slot,
    segment_of,
    serve,
    write_back,
)
from apps.chains.agent.hosts.base import DIGEST, Host, HostContext, Instance, say
from apps.chains.agent.hosts.confinement import BUILT_IN
from apps.chains.agent.hosts.confining import confine
from apps.chains.agent.hosts.reassembly.runs import finish_run, scan, skip_slots
from apps.chains.agent.hosts.reassembly.stage import stage_for
from apps.chains.engine.nfs.alerts import Alert
from apps.chains.engine.nfs.ids import SignatureDetector
from apps.chains.engine.nfs.network_function import BaseFunction, state_digest, take_reply
from apps.chains.engine.nfs.url_filter import UrlFilter
from apps.chains.engine.packets.packet import Packet, parse
from apps.chains.engine.plane.merging import undeclared_writes
from apps.chains.engine.plane.shim import PIECE_SEGMENTS_MAX, reply_encode
from apps.chains.formats.device_spec import NfSpec
from nfvportal.agent.lists import TABLE
from nfvportal.common.name_lists import NameTable
from nfvportal.datapath.plane.flow_table import address_of
from nfvportal.datapath.plane.frame_ring import HELD_MAX, PACKET_MAX
from nfvportal.datapath.plane.shared_memory import SharedMemory

logger = logging.getLogger(__name__)
_WORD: Final = struct.Struct("=q")


class PythonHost(Host):
    """Runs the fast path, and gives what that punts to the NFs' reference implementations."""

    def __init__(self, name: str, context: HostContext, spec: NfSpec, *, is_alone: bool = True) -> None:
        super().__init__(name, context, is_alone=is_alone)
        with self.owned:
            self._stream = stage_for(spec)
        self._releases: Releases | None = None
        self._policy: object = None

    def _function_for(self, spec: NfSpec) -> HostedFunction:
        writes = spec.writes if self.is_alone else None
        running = {(one.spec.instance, one.spec.type): one.function for one in self.instances}
        older = running.get((spec.instance, spec.type))
        return HostedFunction(spec.type, spec.params, self.address + Queue.journal, writes, older)

    def hold(self, instances: Sequence[Instance], lanes: Sequence[Lane]) -> None:
        """Work with these lanes. A URL filter with another policy gets a new process, which takes over the queue."""
        spec, function = instances[0].spec, instances[0].function
        if function and isinstance(function.nf, UrlFilter) and self._policy != (spec.params, spec.lists):
            tables = {name: NameTable(Path(folder) / TABLE) for name, folder in spec.lists.items()}
            function.nf.use_policy(spec.params, tables, sorted(spec.lists.values()))
            self._policy = spec.params, spec.lists
            self.reap()
        super().hold(instances, lanes)

    def open(self) -> None:
        """Start a process, whose NFs continue with the tables of their former parameters."""
        for one in self.instances:
            if one.function:
                one.function.take_over()
        super().open()

    def run(self, end: socket.socket) -> None:
        """Serve, confined."""
        confine(BUILT_IN)
        self.serve(end)

    def serve(self, end: socket.socket) -> None:
        """Serve until the bell closes."""
        functions = {
            one.address: one.function for one in self._held if isinstance(one, Instance) and one.function
        }
        for function in functions.values():
            self._prepare(function, end)
        if self._stream:
            self._stream.start(self.instances[0], end)
        inspector = next((one for one in functions.values() if one.kind == OTHER), None)
        self._segment = SharedMemory(HELD_MAX)
        if inspector:
            self._use_fast_path(inspector)
        detector = inspector if inspector and isinstance(inspector.nf, SignatureDetector) else None
        while slot := serve(self.address, self.bell.fileno()):
            at = slot - self.address
            flags = self.memory.get(at + Slot.flags)
            if detector and self._stream and self._take_run(detector, at, end):
                continue
            if inspector and flags & PROBE:
                self._take_probe(at)
            elif inspector and flags & PIECE:
                self._cut_piece(inspector, at, end)
            else:
                self._slow_path(functions, at, end)

    def _use_fast_path(self, function: HostedFunction) -> None:
        """Let ``work_alone`` decide what it can for a function without a compiled form."""
        self.memory.set(Queue.stops_probes, 1)
        self.memory.set(Queue.streams, self._stream.address if self._stream else 0)
        self.memory.set(Queue.releases, self._releases.address if self._releases else 0)
        if isinstance(function.nf, SignatureDetector):
            self._index = SignatureIndex([one.pattern for one in function.nf.signatures], function.flows)
            self.memory.set(Queue.signatures, self._index.address)

    def _is_released(self, frame: bytes) -> bool:
        """Whether the function has released a packet's connection."""
        if self._releases is None:
            return False
        is_stream_released = self._stream and self._stream.reassembler.is_released(parse(frame).flow_key())
        return is_stream_released or self._releases.of(frame) == IS_RELEASED

    def _take_run(self, function: HostedFunction, at: int, end: socket.socket) -> bool:
        """Reassemble the run that begins at the current slot, if there is one, and search it for signatures."""
        assert self._stream is not None
        first = self.memory.get(Queue.done)
        count, frame = self._stream.gather(self.address, first)
        if count:
            at_us = self.memory.get(at + Slot.at_us)
            is_kept = self._stream.inspect(frame, at_us, partial(self._passes, function, at_us, end))
            if isinstance(function.nf, BaseFunction) and function.nf.alerts:
                self._send_alerts(function.instance, function.nf.alerts, not is_kept, end)
            self._commit()
            finish_run(self.address, first, count, KEPT if is_kept else 0, time.monotonic_ns())
            skip_slots(self.address, first, count)
        return count > 0

    def _passes(self, function: HostedFunction, at_us: int, end: socket.socket, frame: bytes) -> bool:
        """Return whether a function passes a frame from the reassembler."""
        assert self._stream is not None
        self._commit()
        if (verdict := scan(self.address, address_of(frame), len(frame))) != ASK:
            return verdict == PASS
        is_kept = True
        for segment in self._stream.segments(frame):
            self._commit()
            is_kept &= self._inspect(function, parse(segment), at_us, end)
            if not is_kept and self._stream.is_inline:
                break
        return is_kept

    def _take_probe(self, at: int) -> None:
        if not self._is_released(self.memory.read(at + Slot.frame, self.memory.get(at + Slot.size))):
            self._change(self.address + at + Slot.flags, _WORD.pack(self.memory.get(at + Slot.flags) | NIL))
        self._finish_alone(at)

    def _cut_piece(self, function: HostedFunction, at: int, end: socket.socket) -> None:
        """Show a function the segments of a piece. Each is a step of its own in the journal, which has room for one."""
        slot, at_us = self.address + at, self.memory.get(at + Slot.at_us)
        first, dropped = divmod(self.memory.get(at + Slot.segment_verdicts), 256)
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
            self._change(slot + Slot.segment_verdicts, _WORD.pack(256 * (number + 1) + dropped))
            self._commit()
        if dropped == present:
            self._change(slot + Slot.verdict, _WORD.pack(0))
        self._finish_alone(at)

    def _finish_alone(self, at: int) -> None:
        self.memory.set(at + Slot.done_ns, time.monotonic_ns())
        self._change(self.address + at + Slot.stage, _WORD.pack(1))

    def _prepare(self, function: HostedFunction, end: socket.socket) -> None:
        """Make a function ready for packets, in each new process."""
        function.come_back()
        if isinstance(function.nf, BaseFunction) and (figures := function.nf.prepare()):
            say(end, b"F", json.dumps(figures), function.instance)
        if function.nf.wait_us:
            self.memory.set(Queue.ring_mask, 0)

    def _slow_path(self, functions: Mapping[int, HostedFunction], at: int, end: socket.socket) -> None:
        """Do what is left of a packet's program by the reference implementations."""
        get = self.memory.get
        size, at_us, stage, flags = (
            get(at + Slot.size),
            get(at + Slot.at_us),
            get(at + Slot.stage),
            get(at + Slot.flags),
        )
        if self.is_alone:
            row = list(functions.values())
        else:
            program = get(at + Slot.program)
            count = ctypes.c_int64.from_address(program + Program.count).value
            row = [
                functions[one] for one in (ctypes.c_int64 * count).from_address(program + Program.functions)
            ]
        frame = self.memory.read(at + Slot.frame, size)
        if flags & QUESTION:
            answer: bytes | bytearray = DIGEST.pack(*state_digest(row[0].nf.state()))
        else:
            packet = parse(frame, bool(flags & HEADER_ONLY))
            reply = None
            for number, function in enumerate(row[stage:], stage):
                is_kept = self._process(function, packet, at_us, end)
                reply = take_reply(function.nf)
                if isinstance(function.nf, BaseFunction) and function.nf.alerts:
                    self._send_alerts(function.instance, function.nf.alerts, not is_kept, end)
                self.memory.set(at + Slot.done_ns + 8 * number, time.monotonic_ns())
                if not is_kept:
                    self._change(self.address + at + Slot.verdict, _WORD.pack(number))
                    break
            answer = packet.data
            if reply and not is_kept:
                flag, answer = reply_encode(reply)
                self._change(self.address + at + Slot.flags, _WORD.pack(flags | flag))
        if answer != frame:
            self._change(self.address + at + Slot.frame, bytes(answer))
            self._change(self.address + at + Slot.size, _WORD.pack(len(answer)))
        self._change(self.address + at + Slot.stage, _WORD.pack(len(row)))

    def _process(self, function: HostedFunction, packet: Packet, at_us: int, end: socket.socket) -> bool:
        """Return whether a function passes a packet, or with reassembly what the packet adds to its stream."""
        if self._stream is None or not self._stream.is_needed_for(frame := bytes(packet.data)):
            return self._inspect(function, packet, at_us, end)
        if self._releases and self._releases.of(frame) == IS_RELEASED:
            return True
        return self._stream.inspect(frame, at_us, partial(self._passes, function, at_us, end))

    def _commit(self) -> None:
        """Make the changes so far final: the journal has room for those of one packet."""
        self.memory.set(Queue.journal, 0)

    def _inspect(self, function: HostedFunction, packet: Packet, at_us: int, end: socket.socket) -> bool:
        """Let the reference implementation handle a packet; what it breaks is dropped."""
        before = packet.copy() if function.is_checked() else None
        try:
            is_kept = function.nf.process(packet, at_us) and len(packet.data) <= PACKET_MAX
        except Exception:
            logger.exception("a network function failed on a packet")
            say(end, b"C", json.dumps({"error": 1}), function.instance)
            return False
        while not is_kept and isinstance(function.nf, UrlFilter) and function.nf.refusals:
            key, website, reason = function.nf.refusals.popleft()
            say(end, b"D", json.dumps([key.hex(), website, reason]), function.instance)
        if numbers := function.numbers():
            self._change(function.instance + Function.numbers, numbers)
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
        write_back(self.address + Queue.journal, address, ctypes.addressof(source), len(data))
