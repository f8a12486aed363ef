"""The interface of everything that runs an NF: a process with a queue of packets, which is restarted when it dies.

The process maps only the shared memory in ``Host.owned``. Nothing that it writes or says is trusted.
"""

import contextlib
import json
import logging
import math
import os
import signal
import socket
import struct
import time
from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from apps.chains.agent.fast.hosted import HostedFunction
from apps.chains.agent.fast.lanes import Control, Lane, Ticket, program_of, ticket_offset
from apps.chains.agent.fast.slots import KEPT, QUESTION, Queue, Slot, slot_offset, wake
from apps.chains.agent.hosts.alerts import AlertReports
from apps.chains.agent.hosts.table_status import table_status
from apps.chains.agent.shared.drop_log import DropLog, Log, no_log
from apps.chains.agent.shared.runs import Emit
from apps.chains.agent.shared.worker_process import exit_reason, fork_worker
from apps.chains.engine.nfs.alerts import Alert
from apps.chains.engine.nfs.connections import TCP_US, UDP_US
from apps.chains.formats.device_spec import NfSpec
from nfvportal.datapath.linux.confinement import cgroup
from nfvportal.datapath.plane.journal import undo_within
from nfvportal.datapath.plane.ordering import barrier
from nfvportal.datapath.plane.shared_memory import MemoryGroup, SharedMemory

logger = logging.getLogger(__name__)
_WORD: Final = struct.Struct("=q")
DIGEST: Final = struct.Struct("=32sQ")
OUT_OF_MEMORY: Final = "exceeded its memory limit"
RESTARTS_MAX: Final = 5
RESTARTS_WITHIN_S: Final = 10.0
PAUSE_S: Final = 1.0
# A lasting fault is reported this often, which keeps its alarm open.
REPORT_EVERY_S: Final = 30.0
MESSAGE_BYTES, MESSAGES_AT_ONCE = 120_000, 1024
# Longer than any packet may take, and than the portal waits before it names who answers nothing.
STILL_S: Final = 5.0
# So many packets are done before the forwarder is woken, unless there are no more.
_RING_EVERY: Final = 32


def say(end: socket.socket, kind: bytes, told: str, address: int = 0, *, waits: bool = True) -> None:
    """Message the forwarder.

    A is an alert, B a block, C counters to add, D a blocked website, F figures, L an alert for the log server
    alone, and U an undeclared write. Unless it ``waits``, a full socket raises ``BlockingIOError``.
    """
    end.send(kind + _WORD.pack(address) + told.encode(), 0 if waits else socket.MSG_DONTWAIT)


class Fabric(NamedTuple):
    """The server's fabric interface. ``readers``: the longest frame that each neighbour takes."""

    interface: str
    ifindex: int
    mac: bytes
    readers: Mapping[bytes, int]


class HostContext(NamedTuple):
    """``emit`` reports to the portal. ``pause`` stops the packet loop until the forwarder's current step is over."""

    emit: Emit
    pause: Callable[[], None] = lambda: None
    log: Log = no_log


class Instance:
    """One network function on this server.

    Attributes:
        function: its state in shared memory; ``None`` for a program that is not ours.
        handled_count: packets that it got so far.
        figures: what its process reports: the result of ``prepare``, or a third-party program's counters.
    """

    def __init__(self, host: "Host", spec: NfSpec, function: HostedFunction | None) -> None:
        self.spec, self.host, self.function = spec, host, function
        self.counters: Counter[str] = Counter()
        self.figures: dict[str, object] = {}
        self.alerts = AlertReports(spec.instance, self.counters, host.emit, host.log)
        self.handled_count = 0
        self.drop_log = DropLog(
            is_sampled=spec.type != "url_filter",
            instance=spec.instance,
            log=host.log if spec.type != "rate_limiter" else no_log,
        )
        self.address = function.instance if function is not None else 0
        self._program = program_of([self.address])
        self._idle_count, self._idle_since_s = 0, time.monotonic()

    @property
    def program(self) -> int:
        """Address of the program that leads a packet through this function alone."""
        return self._program.address

    def status(self) -> dict[str, Any]:
        """Return its counters and what its process reports."""
        tables = table_status(self.function) if self.function else {}
        return {**self.counters, **self.figures, **tables, **self.host.status()}

    def is_idle(self) -> bool:
        """Whether it has had no packet for so long that no connection can need it. Call it every second."""
        if self.handled_count != self._idle_count:
            self._idle_count, self._idle_since_s = self.handled_count, time.monotonic()
        has_tcp = self.function is not None and bool(self.function.tables.get("tcp"))
        return time.monotonic() - self._idle_since_s > (TCP_US if has_tcp else UDP_US) / 1e6

    def send_alert(self, end: socket.socket, alert: Alert, is_blocked: bool = False) -> None:
        """Pass an alert from the function's process to the forwarder, unless the rate limit suppresses it."""
        if message := self.alerts.message_of(alert, is_blocked):
            say(end, b"A", message, self.address)
        else:
            self.alerts.log_suppressed(
                alert, is_blocked, partial(say, end, b"L", address=self.address, waits=False)
            )

    def ask_state(self, nonce: str) -> None:
        """Ask for the digest of the state after all packets so far; event ``nf_state`` answers."""
        self.host.questions.append((self, nonce))
        self.host.put(self.program, QUESTION, 0, b"")

    def tell_state(self, answer: bytes, nonce: str) -> dict[str, object]:
        """Return what is told of the state; no ``answer`` where there is none to give."""
        digest, size = DIGEST.unpack(answer) if len(answer) == DIGEST.size else (b"", 0)
        return {
            "instance": self.spec.instance,
            "digest": digest.hex(),
            "size_bytes": size,
            "packets": self.handled_count,
            "nonce": nonce,
        }


class Host(ABC):
    """One process at a time. A subclass implements ``run``, and creates the process's memory inside ``owned``.

    Args:
        name: tells it from the forwarder's other processes.
        is_alone: whether it runs a single NF, in place of a program of compiled ones.

    Attributes:
        memory: its ``Queue``; ``control``: the forwarder's side of that.
        pid: 0 while there is no process.
        end: the socket for its messages.
        bell: the socket on which the process and the packet loop wake each other. Each has its own end here.
        restart_at_s: when the next process starts, if that has to wait because they die quickly.
        exit_reason: how the last process ended; it continues "its process".
    """

    still_s = STILL_S

    def __init__(self, name: str, context: HostContext, *, is_alone: bool = True) -> None:
        self.name, self.is_alone = name, is_alone
        self.emit, self._pause, self.log = context
        self.pid, self.exit_reason = 0, ""
        self.end: socket.socket
        self.bell: socket.socket
        self.restart_at_s: float | None = None
        self._starts_s: deque[float] = deque(maxlen=RESTARTS_MAX)
        self.owned, self.control = MemoryGroup(), SharedMemory(Control.BYTES)
        with self.owned:
            self.memory = SharedMemory(Queue.BYTES)
        self.address = self.memory.address
        self.control.fill({Control.queue: self.address, Control.bell: -1, Control.is_alone: is_alone})
        self.instances: Sequence[Instance] = ()
        self.lanes: Sequence[Lane] = ()
        # Who was asked for its state, and by which nonce.
        self.questions: deque[tuple[Instance, str]] = deque()
        # What slots may still speak of, and what the process knows of: memory made later is not its own.
        self._held: tuple[object, ...] = ()
        self._seen_out, self._moved_s = 0, 0.0
        self._reported_s: dict[str, float] = {}
        self._reset_queue()

    @abstractmethod
    def run(self, end: socket.socket) -> None:
        """In the new process: give up root, then serve the queue until ``bell`` closes."""

    def add(self, spec: NfSpec) -> Instance:
        """Return a new instance, which runs from the next ``hold`` on."""
        with self.owned:
            return Instance(self, spec, self._function_for(spec))

    def _function_for(self, spec: NfSpec) -> HostedFunction | None:
        return None

    def use_views(self, views: Mapping[str, Any]) -> None:  # noqa: B027  # most hosts have no use for them
        """Take the results of the NF's views."""

    def use_fabric(self, fabric: Fabric) -> None:  # noqa: B027  # most hosts do not send on it
        """Take the current state of the fabric: before the first ``hold``, then every second."""

    def slot(self, number: int) -> int:
        """Return the offset of a packet's slot in ``memory``."""
        return slot_offset(self.memory.get(Queue.base), number)

    @property
    def depth(self) -> int:
        """Packets in slots."""
        return self.control.get(Control.tail) - self.control.get(Control.out)

    def flush(self) -> None:
        """Wake the process if there is work."""
        if self.pid:
            wake(self.address, self.bell.fileno())

    def open(self) -> None:
        """Start a process."""
        self._pause()
        self.restart_at_s = None
        self._moved_s = time.monotonic()
        self._starts_s.append(self._moved_s)
        ours, self.bell = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with self.bell:
            self.pid, self.end = fork_worker(self._run_isolated, [self.bell.fileno()])
        ours.setblocking(False)
        self.bell = ours
        self.control.set(Control.bell, ours.fileno())

    def _run_isolated(self, end: socket.socket) -> None:
        self.owned.unmap_others()
        self.run(end)

    def reap(self) -> None:
        """End the process, if there is one; it may be ended anywhere."""
        self._pause()
        if self.pid:
            self.end.close()
            self.bell.close()
            self.control.set(Control.bell, -1)
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
            # The control group may be removed once the process is gone.
            was_exhausted = cgroup.was_exhausted(self.pid)
            code = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
            self.exit_reason = OUT_OF_MEMORY if was_exhausted else exit_reason(code)
            self.pid = 0
        undo_within(self.owned, self.memory, Queue.journal, self.memory.get(Queue.done))
        self._reset_queue()

    def _reset_queue(self) -> None:
        """Reset the queue's header, whatever the last process left there."""
        out, tail = self.control.get(Control.out), self.control.get(Control.tail)
        done = max(out, min(self.memory.get(Queue.done), tail))
        self.memory.write(0, bytes(Queue.journal))
        self.memory.fill(
            {
                Queue.tail: tail,
                Queue.base: self.control.get(Control.base),
                Queue.done: done,
                Queue.is_alone: self.is_alone,
                Queue.ring_mask: _RING_EVERY - 1,
            }
        )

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
        """Put a packet into the next slot, while the packet loop is paused."""
        tail = self.control.get(Control.tail)
        at = slot_offset(self.control.get(Control.base), tail)
        self.memory.write(at, bytes(Slot.headroom))
        fields = {Slot.size: len(data), Slot.verdict: KEPT, Slot.at_us: at_us, Slot.program: program}
        self.memory.fill({**fields, Slot.flags: flags}, at)
        self.memory.write(at + Slot.frame, data)
        self.control.set(ticket_offset(tail) + Ticket.flags, flags)
        self.control.set(Control.tail, tail + 1)
        barrier()
        self.memory.set(Queue.tail, tail + 1)

    def take_answer(self) -> bytes:
        """Remove the oldest slot, which holds the answer to a question; for the packet loop."""
        out = self.control.get(Control.out)
        at = slot_offset(self.control.get(Control.base), out)
        answer = self.memory.read(at + Slot.frame, DIGEST.size) if self.memory.get(at + Slot.size) else b""
        self.control.set(Control.out, out + 1)
        return answer

    def report_answer(self, answer: bytes) -> None:
        """Report the result of ``take_answer``."""
        for lane in self.lanes:
            lane.count()
        instance, nonce = self.questions.popleft()
        self.emit("nf_state", instance.tell_state(answer, nonce))

    def read(self) -> None:
        """Take the process's messages; notice its death."""
        for _ in range(MESSAGES_AT_ONCE):
            try:
                message = self.end.recv(MESSAGE_BYTES)
            except BlockingIOError:
                return
            except OSError:
                message = b""
            if not message:
                self.died("its process exited")
                return
            try:
                self._hear(message[:1], message[9:], *_WORD.unpack(message[1:9]))
            except (ValueError, TypeError, LookupError, RecursionError, struct.error):
                logger.exception("%s sent an invalid message", self.instances[0].spec.instance)
                self.died("it sent an invalid message")
                return

    def _hear(self, kind: bytes, told: bytes, address: int) -> None:
        """Take what the process says of a function."""
        instance = next((one for one in self.instances if one.address == address), None)
        if instance is None:
            return
        if kind == b"A":
            instance.alerts.report(told)
        elif kind == b"L":
            instance.alerts.log(json.loads(told))
        elif kind == b"B":
            instance.alerts.report_block(told)
        elif kind == b"C":
            instance.counters.update(
                {str(name): int(count) for name, count in dict(json.loads(told)).items()}
            )
        elif kind == b"D":
            key, website, reason = json.loads(told)
            instance.drop_log.add_flow(bytes.fromhex(key), True, str(website), str(reason))
        elif kind == b"F":
            instance.figures = dict(json.loads(told))
        else:
            self.emit("undeclared_write", {"nf": instance.spec.instance, "field": told.decode()})

    def died(self, reason: str) -> None:
        """Replace the process; its successor begins with the packet at which the old one ended."""
        self.reap()
        if self.exit_reason == OUT_OF_MEMORY:
            reason = f"its process {OUT_OF_MEMORY}"
        for instance in self.instances:
            instance.counters["restarts"] += 1
            instance.figures = {}
            self.emit("nf_restarted", {"instance": instance.spec.instance, "reason": reason, "lost": 0})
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
        out = self.control.get(Control.out)
        if out != self._seen_out or not self.depth or not self.is_ready:
            self._seen_out, self._moved_s = out, now_s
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
            self.emit("nf_state", instance.tell_state(b"", nonce))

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
