"""A network function in its process, without a server: packets into slots, what becomes of each out."""

import os
import select
import signal
import time
from collections.abc import Iterable
from typing import Any

from apps.chains.agent.fast.exits import HEADER_ONLY, Desk
from apps.chains.agent.fast.functions import COMPILED, HostedFunction
from apps.chains.agent.fast.slots import (
    DONE,
    FRAME,
    FULL,
    JOURNAL,
    KEPT,
    NIL,
    OUT,
    QUESTION,
)
from apps.chains.agent.hosts.base import SLOT, FunctionHost, Instance
from apps.chains.agent.hosts.programs.host import ForeignHost
from apps.chains.agent.hosts.programs.third_party import is_foreign
from apps.chains.formats.device_spec import NfSpec
from nfvportal.plane.jit.kernels import load_all
from tests.support.waiting import PATIENCE_S, wait_until


class _Taking(FunctionHost):
    """Keeps what is done instead of sending it."""

    done: list[bytes | None]

    def take_out(self) -> None:
        """Take what is done."""
        last = self.word(DONE)
        (instance,) = self.instances
        for number in range(self.word(OUT), last):
            at = self.slot(number)
            size, fate, _, _, _, flags, _ = SLOT.unpack(self.memory.read(at, SLOT.size))
            data = self.memory.read(at + FRAME, size)
            if flags & QUESTION:
                self._emit("nf_state", instance.tell_state(data, self.questions.popleft()[1]))
                continue
            instance.handled_count += 1
            instance.counters["drop"] += fate != KEPT
            self.done.append(data if fate == KEPT and not flags & NIL else None)
        self.memory.write(OUT, last.to_bytes(8, "little"))


class _Own(_Taking):
    pass


class _InProcess(_Taking):
    def open(self) -> None:
        """Start no process: the test calls ``run``."""


class _Foreign(_Taking, ForeignHost):
    pass


class SlotBench:
    """One function. ``done``: packets, and ``None`` for dropped ones, in the order they came back."""

    def __init__(self, spec: NfSpec, *, has_process: bool = True) -> None:
        load_all()  # as a forwarder does: a process that had to compile a test's kernel would seem to hang
        self.events: list[tuple[str, dict[str, object]]] = []
        emit = lambda event, data: self.events.append((event, data))  # noqa: E731
        self.host: _Taking
        function = None
        if is_foreign(spec.type):
            self.host = _Foreign(spec, Desk(), emit)
        else:
            kind = _Own if has_process else _InProcess
            self.host = kind("tested", Desk(), emit, is_alone=spec.type not in COMPILED)
            function = HostedFunction(spec.type, spec.params, self.host.address + JOURNAL, spec.writes)
        self.done = self.host.done = []
        self.nf = Instance(self.host, spec, function)
        self.count = 0
        self.host.hold([self.nf], [])

    def work(self) -> None:
        """Wake the process and take what is done; waits a little for it."""
        self.host.check(time.monotonic())
        self.host.flush()
        if self.host.pid:
            select.select([self.host.end], [], [], 0.02)
            self.host.read()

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
