"""A network function in its process, without a server: packets into slots, what becomes of each out."""

import contextlib
import os
import select
import signal
import time
from collections.abc import Iterable
from typing import Any

from apps.chains.agent.fast.exits import HEADER_ONLY
from apps.chains.agent.fast.lanes import Control
from apps.chains.agent.fast.slots import FULL, KEPT, NIL, QUESTION, Queue, Slot
from apps.chains.agent.hosts.base import HostContext
from apps.chains.agent.hosts.kinds import host_kind
from apps.chains.formats.device_spec import NfSpec
from nfvportal.datapath.plane.jit.kernels import load_all
from tests.support.waiting import PATIENCE_S, wait_until


class SlotBench:
    """One function. ``done``: packets, and ``None`` for dropped ones, in the order they came back."""

    def __init__(self, spec: NfSpec, *, has_process: bool = True) -> None:
        load_all()  # as a forwarder does: a process that had to compile a test's kernel would seem to hang
        self.events: list[tuple[str, dict[str, object]]] = []
        name, make = host_kind(spec)
        self.host = make(name, HostContext(lambda *event: self.events.append(event)), spec)
        if not has_process:
            self.host.open = lambda: None
        self.done: list[bytes | None] = []
        self.nf = self.host.add(spec)
        self.count = 0
        self.host.hold([self.nf], [])

    def work(self) -> None:
        """Wake the process and take what is done; waits a little for it."""
        self.host.check(time.monotonic())
        self.host.flush()
        if self.host.pid:
            if self.host.bell in select.select([self.host.end, self.host.bell], [], [], 0.02)[0]:
                with contextlib.suppress(OSError):
                    self.host.bell.recv(8)
            self.take_out()
            self.host.read()

    def take_out(self) -> None:
        """Do what the packet loop does, but keep the packets."""
        memory, control = self.host.memory, self.host.control
        memory.set(Queue.has_rung, 0)
        for number in range(control.get(Control.out), memory.get(Queue.done)):
            at = self.host.slot(number)
            verdict, flags = memory.get(at + Slot.verdict), memory.get(at + Slot.flags)
            if flags & QUESTION:
                self.host.report_answer(self.host.take_answer())
                continue
            self.nf.handled_count += 1
            self.nf.counters["drop"] += verdict != KEPT
            data = memory.read(at + Slot.frame, memory.get(at + Slot.size))
            self.done.append(data if verdict == KEPT and not flags & NIL else None)
            control.set(Control.out, number + 1)

    def submit(self, packets: Iterable[tuple[int, bytes]], *, is_header_only: bool = False) -> None:
        """Hand in packets with their times."""
        for at_us, data in packets:
            while self.host.depth >= FULL:
                self.work()
            # A program of one function, as questions have it.
            self.host.put(self.nf.program, HEADER_ONLY if is_header_only else 0, at_us, data)
            self.count += 1
        self.host.flush()

    def finish(self) -> list[bytes | None]:
        """Work until all packets came back; return what became of them."""
        deadline_s = time.monotonic() + PATIENCE_S
        while len(self.done) < self.count:
            assert time.monotonic() < deadline_s, f"{len(self.done)} of {self.count} came back"
            self.work()
        return self.done

    def told(self, event: str) -> list[dict[str, Any]]:
        """Return what was told of an event."""
        return [data for name, data in self.events if name == event]

    def state(self, nonce: str) -> dict[str, Any]:
        """Ask for the state now, and return the answer."""
        self.nf.ask_state(nonce)

        def is_told() -> bool:
            self.work()
            return any(one["nonce"] == nonce for one in self.told("nf_state"))

        wait_until(is_told, "the state is told")
        return self.told("nf_state")[-1]

    def kill(self) -> None:
        """Kill the process."""
        os.kill(self.host.pid, signal.SIGKILL)
