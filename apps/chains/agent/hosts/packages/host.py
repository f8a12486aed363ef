"""The process of one NF from a Python package, and what happens when that NF crashes, hangs or does not start.

A packet that the NF cannot handle passes if the NF is passive, and is dropped otherwise. While an NF is *suspended*, a
process without its code treats all packets that way, so its queue drains and no merge waits for it.
"""

import importlib
import json
import logging
import os
import socket
import sys
import time
from collections import deque
from collections.abc import Mapping, Sequence
from typing import Any, Final, cast

from apps.chains.agent.fast.hosted import HostedFunction
from apps.chains.agent.fast.lanes import Control, Lane
from apps.chains.agent.fast.releases import Releases
from apps.chains.agent.fast.slots import Queue
from apps.chains.agent.hosts.base import RESTARTS_MAX, RESTARTS_WITHIN_S, HostContext, Instance, say
from apps.chains.agent.hosts.confinement import needs_for, package_confinement
from apps.chains.agent.hosts.confining import confine
from apps.chains.agent.hosts.packages.shared import SharedCounters, StateTable
from apps.chains.agent.hosts.packages.store_folders import STORE_VIEW
from apps.chains.agent.hosts.packages.views import EXPIRE_S, DeviceViews, ViewBoard
from apps.chains.agent.hosts.python import PythonHost
from apps.chains.engine.fields import WRITABLE
from apps.chains.engine.nfs.alerts import AlertLimiter
from apps.chains.engine.packages.function import PackagedFunction, fault_message
from apps.chains.engine.packages.loading import HANG_S, START_WITHIN_S, class_needs, error_text, load_class
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.plane.bulk import releases_flows
from apps.chains.formats.device_spec import NfSpec

logger = logging.getLogger(__name__)
SUSPEND_S, SUSPEND_MAX_S = 1.0, 60.0
_FAULT_COUNTERS: Final = {"error": "errors", "state": "undeclared_state", "reply": "undeclared_replies"}


class PackageHost(PythonHost):
    """See ``Host``.

    Attributes:
        board: the results of the NF's views.
    """

    still_s = HANG_S

    def __init__(self, name: str, context: HostContext, spec: NfSpec) -> None:
        super().__init__(name, context, spec)
        with self.owned:
            self.board = ViewBoard()
            self._state, self._counters = StateTable(self.address + Queue.journal), SharedCounters()
        self._views_until_s: dict[str, float] = {}
        self._event_limiter = AlertLimiter()
        self._deaths_s: deque[float] = deque(maxlen=RESTARTS_MAX)
        # Numbers of packets: the one at which the last process died, and one that the NF must not get again.
        self._died_at = self._skipped = -1
        self._is_started, self._start_error = False, ""
        self._resume_at_s: float | None = None
        self._suspend_s = SUSPEND_S

    def use_views(self, views: Mapping[str, Any]) -> None:
        """Show them to the NF."""
        self.board.write(views)

    def hold(self, instances: Sequence[Instance], lanes: Sequence[Lane]) -> None:
        """Run this NF; restart it if its new plan allows it something else."""
        (instance,) = instances
        assert instance.function is not None
        self._nf = nf = cast(PackagedFunction, instance.function.nf)
        spec = instance.spec
        allowed = WRITABLE if spec.writes is None else spec.writes, spec.may_drop
        if allowed != (nf.planned_writes, nf.may_drop):
            self.reap()
        nf.planned_writes, nf.may_drop = allowed
        nf.flows = cast(Any, self._state)
        if releases_flows(spec.params) and self._releases is None:
            with self.owned:
                self._releases = Releases(self.address + Queue.journal)
        super().hold(instances, lanes)

    def open(self) -> None:
        """Start a process."""
        self._is_started = False
        super().open()

    @property
    def is_ready(self) -> bool:
        """Whether its process takes packets."""
        return bool(self.pid) and (self._is_started or self._resume_at_s is not None)

    @property
    def _is_passive(self) -> bool:
        return not (self._nf.may_drop or self._nf.planned_writes)

    def wanted_views(self) -> list[str]:
        """Return the keys of the views in use."""
        now_s = time.monotonic()
        self._views_until_s = {key: at_s for key, at_s in self._views_until_s.items() if at_s > now_s}
        return sorted(self._views_until_s)

    def status(self) -> dict[str, object]:
        """Return whether the NF started, and its counters."""
        return {
            "is_started": self._is_started,
            "start_error": self._start_error,
            "own_counters": self._counters.read(),
            "released_flows": self._releases.count if self._releases else 0,
            "views": self.wanted_views(),
        }

    def check(self, now_s: float) -> None:
        """Also end a start that takes too long, and a suspension."""
        super().check(now_s)
        if self._resume_at_s is not None and now_s >= self._resume_at_s:
            self._resume_at_s = None
            self.reap()
            self.open()
        elif not self.is_ready and now_s - self._starts_s[-1] > START_WITHIN_S:
            self._fail_start(f"import and setup took more than {START_WITHIN_S:g} s")

    def hung(self) -> None:
        """Skip the packet, and drain those that waited behind it."""
        self.reap()
        self._skipped = self.memory.get(Queue.done)
        self._restart("hang", f"hung on a packet for more than {self.still_s:g} s", is_suspended=True)

    def died(self, reason: str) -> None:
        """Try the packet once more, since the process may have been killed from outside; then skip it."""
        self.reap()
        if not self._is_started and self._resume_at_s is None:
            self._fail_start(self._start_error or f"its process {self.exit_reason}")
            return
        if (done := self.memory.get(Queue.done)) != self.memory.get(Queue.tail):
            self._skipped, self._died_at = done if done == self._died_at else -1, done
        is_loop = (
            len(self._deaths_s) == RESTARTS_MAX and time.monotonic() - self._deaths_s[0] < RESTARTS_WITHIN_S
        )
        self._restart("crash", f"crashed: its process {self.exit_reason}", is_suspended=is_loop)

    def _fail_start(self, error: str) -> None:
        self.reap()
        self._start_error = error
        self._restart("start", f"did not start: {error}", is_suspended=True)

    def _restart(self, kind: str, message: str, *, is_suspended: bool) -> None:
        now_s = time.monotonic()
        # A long suspension of a working filter would drop more traffic than its faults do.
        is_filtering = self._is_started and not self._is_passive
        if is_filtering or now_s - self._starts_s[-1] > SUSPEND_MAX_S:
            self._suspend_s = SUSPEND_S
        if is_suspended:
            self._resume_at_s = now_s + self._suspend_s
            self._suspend_s = min(2 * self._suspend_s, SUSPEND_MAX_S)
        self._deaths_s.append(now_s)
        self.instances[0].counters["restarts"] += 1
        if self._is_due(kind):
            self._report(kind, message)
        self.open()

    def _report(self, kind: str, message: str) -> None:
        is_skipping = kind in ("error", "crash", "hang", "start")
        effect = "Affected packets pass uninspected." if self._is_passive else "Affected packets are dropped."
        advice = effect if is_skipping else "Correct the NF or its profile."
        if kind == "start" and not self.control.get(
            Control.tail
        ):  # such as a deployment that is about to be rejected
            advice = "No packet has reached it."
        if kind == "store":
            advice = "The NF keeps running with its local copy."
        self._emit_about("nf_failed", {"fault": kind, "reason": f"{message}. {advice}"})

    def _hear(self, kind: bytes, told: bytes, address: int) -> None:
        """Also take: S started, or why not; X a fault; E an event; V a view."""
        match kind:
            case b"S":
                self._is_started, self._start_error = not told, told.decode()
            case b"X":
                self._report(*json.loads(told))
            case b"E":
                self._emit_about("nf_event", json.loads(told))
            case b"V":
                self._views_until_s |= {str(key): float(at_s) for key, at_s in dict(json.loads(told)).items()}
            case _:
                super()._hear(kind, told, address)

    # The rest runs in the NF's process.

    def run(self, end: socket.socket) -> None:
        """Serve. Confinement waits for the import, which tells what the NF needs; a suspended NF is not imported."""
        if self._resume_at_s is None:
            self.serve(end)
        else:
            super().run(end)

    def _start_package(self) -> None:
        if code := self.instances[0].spec.code:
            sys.path.insert(0, code)
        nf_class = load_class(self._nf.name)
        if needs := needs_for(self._nf.name, class_needs(nf_class)):
            stores = (
                view.value or {} for key, view in self.board.read().items() if key.startswith(STORE_VIEW)
            )
            confine(
                package_confinement(
                    nf_class, needs, [store["folder"] for store in stores if "folder" in store]
                )
            )
        self._nf.start(nf_class)

    def _prepare(self, function: HostedFunction, end: socket.socket) -> None:
        if self._resume_at_s is not None:
            return
        sys.stdout = os.fdopen(2, "w", buffering=1, closefd=False)  # print reaches the log at once
        importlib.invalidate_caches()  # the package may be newer than the forwarder
        views = DeviceViews(
            self.board,
            lambda key, until_s: say(end, b"V", json.dumps({key: until_s})),
            lambda message: self._send_store_fault(message, end),
        )
        self._nf.views = views
        try:
            self._start_package()
        except BaseException as error:
            say(end, b"S", error_text(error))
            raise
        views.lifetime_s = EXPIRE_S
        self._send_events(end)
        say(end, b"S", "")

    def _inspect(self, function: HostedFunction, packet: Packet, at_us: int, end: socket.socket) -> bool:
        if self._resume_at_s is not None or (
            self._skipped >= 0 and self._skipped == self.memory.get(Queue.done)
        ):
            self._counters.add({"skipped_packets": 1})
            return self._is_passive or not packet.ip_version or packet.is_for_neighbours
        nf = self._nf
        is_kept = nf.process(packet, at_us)
        if self._releases and not is_kept:
            self._releases.note_dropped(bytes(packet.data))
        if nf.released:
            self._release(nf.released)
        if nf.counters:
            self._counters.add(nf.counters)
            nf.counters.clear()
        if nf.faults:
            self._send_faults(end)
        if nf.events:
            self._send_events(end)
        return is_kept

    def _release(self, key: bytes) -> None:
        if not (self._stream and self._stream.reassembler.release(key)) and self._releases:
            self._releases.add(key)

    def _send_faults(self, end: socket.socket) -> None:
        for (kind, detail), error in self._nf.faults.items():
            self._counters.add({_FAULT_COUNTERS.get(kind, f"undeclared_{kind}s"): 1})
            if self._is_due(kind if error else f"{kind} {detail}"):
                message = fault_message(kind, detail)
                logger.error("%s %s", self.instances[0].spec.instance, message, exc_info=error)
                say(end, b"X", json.dumps([kind, message]))
        self._nf.faults.clear()

    def _send_store_fault(self, message: str, end: socket.socket) -> None:
        if self._is_due("store"):
            logger.error("%s %s", self.instances[0].spec.instance, message)
            say(end, b"X", json.dumps(["store", message[:500]]))

    def _send_events(self, end: socket.socket) -> None:
        for name, details in self._nf.events:
            if self._event_limiter.admit(name, time.monotonic()):
                say(end, b"E", json.dumps({"name": name, "details": details}))
            else:
                self._counters.add({"events_suppressed": 1})
        self._nf.events.clear()
