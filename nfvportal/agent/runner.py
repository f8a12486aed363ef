"""The agent: one per device. Works on its last desired state, with or without a portal."""

import asyncio
import contextlib
import logging
import math
import os
import secrets
import time
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, TextIO

from websockets.exceptions import ConnectionClosed, InvalidHandshake

from nfvportal import __version__
from nfvportal.agent import path_watch, updates
from nfvportal.agent.backoff import Backoff
from nfvportal.agent.change_guard import ChangeGuard
from nfvportal.agent.connection import Connection, RefusedError
from nfvportal.agent.desired import Desired, DesiredStore
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.outbox import Outbox
from nfvportal.agent.packages import PackageInstaller
from nfvportal.agent.portal import Opened, Portal
from nfvportal.agent.portal_routes import NetworkPath
from nfvportal.agent.questions import Questions
from nfvportal.agent.role_host import Applied, HostedContext, RoleHost
from nfvportal.agent.roles import MAKING, ROLLING_BACK
from nfvportal.agent.service import is_restarting
from nfvportal.agent.spool import Spool
from nfvportal.agent.telemetry import Telemetry
from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.parts import spec_digest
from nfvportal.common.wire import Frame
from nfvportal.datapath.linux.capabilities import kernel_capabilities, retry_mptcp

logger = logging.getLogger(__name__)
RECONNECT_CAP_S = 5.0
BUSY_FIRST_S, BUSY_CAP_S = 4.0, 20.0
KEEP_EVENTS_EVERY_S = 5.0
GUARD_EVERY_S = 2.0
RETRY_MPTCP_EVERY_S = 5.0
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


@dataclass(frozen=True, slots=True)
class AgentOptions:
    """How an agent was started. ``portal`` is ``None`` offline."""

    device: str
    token_file: Path | None
    portal: Portal | None
    state_dir: Path
    roles: tuple[str, ...]
    journal: bool = False


class Agent:
    """Keeps roles at their desired state and, when there is a portal, the conversation with it."""

    def __init__(self, options: AgentOptions, rng: Random) -> None:
        self._options = options
        self._rng = rng
        self._store = DesiredStore(options.state_dir / "desired.json")
        self._desired: dict[str, Desired] = {}
        self._boot_id = secrets.token_hex(8)
        self._outbox = Outbox(self._boot_id)
        self._spool = Spool(self._boot_id, options.state_dir / "summaries")
        self._telemetry = Telemetry(self._spool, has_summaries=options.portal is not None)
        self._connection: Connection | None = None
        self._welcomed_s = math.inf
        self._journal: TextIO | None = None
        self._path: NetworkPath | None = None
        self._host = RoleHost(self._context_for, self._on_applied, rng)
        self._questions = Questions(self._host.facts_of, self._host.preview, self._host.run_tool)
        guarded = ROLLING_BACK if options.portal and not options.portal.is_local else ()
        self._guard = ChangeGuard(options.state_dir / "rollback.json", guarded, self._host.want, self._report)
        self._stop, self._may_come_back = asyncio.Event(), False
        self._told_states: set[str] = set()
        self._events_file = options.state_dir / "events.json"
        self._kept_ids: list[int] = []
        self._update: asyncio.Task[None] | None = None
        self.next_archive: Path | None = None
        self._packages: PackageInstaller | None = None
        if archive := updates.running_archive():
            restart = partial(self._start_again, archive, "Python or its packages changed")
            self._packages = PackageInstaller(archive.parent, lambda: self._desired, restart)

    async def run(self) -> None:
        """Run until ``stop`` is called, or another version should take over: ``next_archive``."""
        options = self._options
        options.state_dir.mkdir(parents=True, exist_ok=True)
        loop = asyncio.get_running_loop()

        def wake() -> None:
            loop.call_soon_threadsafe(self._wake)

        self._outbox.restore(_events_of(self._events_file))
        self._spool.restore()
        self._outbox.wake = self._spool.wake = wake
        with contextlib.ExitStack() as stack:
            if options.journal:
                # Line buffered: whoever follows the file sees each line when it is written.
                self._journal = stack.enter_context(
                    (options.state_dir / "journal.jsonl").open("a", buffering=1)
                )
            self.reload()
            talks = (
                [self._talk(options.portal), self._keep_events(), self._prove_update(), self._watch_kernel()]
                if options.portal
                else []
            )
            if options.portal and not options.portal.is_local:
                options.portal.names.restore(options.state_dir / "portal.json")
                stack.callback(options.portal.routes.close)
                talks.append(self._guard_access(options.portal))
            if self._packages:
                talks.append(self._packages.run())
            tasks = [asyncio.create_task(talk) for talk in talks]
            await self._stop.wait()
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            self._outbox.wake = self._spool.wake = lambda: None
            await self._host.close(comes_back=await self._comes_back())
            if options.portal:
                self._save_events()

    async def _comes_back(self) -> bool | None:
        if self.next_archive:
            return True
        return await asyncio.to_thread(is_restarting) if self._may_come_back else False

    def stop(self, *, may_come_back: bool = False) -> None:
        """End ``run``; what the roles made on the device stays."""
        self._may_come_back = may_come_back
        self._stop.set()

    def reload(self) -> None:
        """Read ``desired.json`` again and apply what changed."""
        try:
            self._desired = self._store.load()
        except InvalidInputError as error:
            logger.error("could not reload the desired state, keeping the current one: %s", error)
            return
        self._guard.restore(self._desired)
        for role, desired in self._desired.items():
            self._guard.want(role, desired, desired)

    def _context_for(self, role: str) -> HostedContext:
        state_dir = self._options.state_dir / role
        state_dir.mkdir(parents=True, exist_ok=True)
        return HostedContext(
            self._options.device,
            role,
            state_dir,
            self._outbox,
            self._journal,
            self._download,
            self._telemetry,
        )

    async def _download(self, file: str, limit_bytes: int) -> bytes:
        if self._options.portal is None or self._connection is None:
            raise OSError("the agent is not connected to the portal")
        return await self._options.portal.download(self._path, file, limit_bytes, self._token())

    def _wake(self) -> None:
        if self._connection is not None:
            self._connection.wake.set()

    def _on_applied(self, outcome: Applied) -> None:
        if outcome.error and self._packages and (advice := self._packages.advice(outcome.role)):
            outcome = replace(outcome, error=outcome.error[:1500].rstrip(".") + advice)
        self._guard.applied(outcome)

    def _report(self, outcome: Applied) -> None:
        if outcome.ok and self._desired.get(outcome.role) == Desired(outcome.revision, None):
            del self._desired[outcome.role]  # withdrawn: nothing of it is left to remember
            self._save()
        elif outcome.ok and self._connection is not None and outcome.role not in self._told_states:
            self._tell_states()  # a role that was loaded after the welcome
        if self._connection is not None:
            self._connection.reply(
                {
                    "type": "applied",
                    "role": outcome.role,
                    "revision": outcome.revision,
                    "ok": outcome.ok,
                    "error": outcome.error,
                }
            )

    def _on_desired(self, frame: Frame) -> None:
        if frame["role"] not in self._options.roles:
            error = f"this agent supports only these roles: {', '.join(self._options.roles) or 'none'}"
            self._report(Applied(frame["role"], frame["revision"], ok=False, error=error))
            return
        desired = Desired(frame["revision"], frame["spec"])
        previous = self._desired.get(frame["role"])
        self._guard.want(frame["role"], desired, previous)  # first: it saves the state to roll back to
        if previous != desired:
            self._desired[frame["role"]] = desired
            self._save()

    async def _guard_access(self, portal: Portal) -> None:
        """Keep the routes to the portal in place, and confirm or roll back changes."""
        while True:
            portal.routes.reconcile(self._path, is_idle=not self._desired)
            if self._connection is not None and self._welcomed_s < math.inf:
                self._guard.connected()
                await self._guard.confirm(partial(self._can_connect, portal))
            else:
                if self._connection is not None and self._connection.is_queued:
                    portal.responded_s = time.monotonic()
                self._guard.disconnected(portal.responded_s)
            await asyncio.sleep(GUARD_EVERY_S)

    async def _can_connect(self, portal: Portal) -> bool:
        assert self._path is not None
        try:
            probe = await portal.connect_by(self._token(), [self._path])
        except (OSError, InvalidHandshake):
            return False
        await probe.socket.close()
        return True

    def _save(self) -> None:
        try:
            self._store.save(self._desired)
        except OSError as error:
            # A full disk costs the memory across a restart, not the function.
            logger.error("could not save the desired state: %s", error)

    async def _keep_events(self) -> None:
        """Now and then write down what the portal does not have yet: a restart must not lose it."""
        while True:
            await asyncio.sleep(KEEP_EVENTS_EVERY_S)
            self._save_events()

    async def _watch_kernel(self) -> None:
        while True:
            await asyncio.sleep(RETRY_MPTCP_EVERY_S)
            if retry_mptcp():
                _report_kernel(self._outbox)

    def _save_events(self) -> None:
        self._spool.flush()
        events = self._outbox.pending()
        ids = [frame["id"] for frame in events]
        if ids == self._kept_ids:
            return
        try:
            replace_json(self._events_file, events)
            self._kept_ids = ids
        except OSError as error:
            logger.error("could not save %d events: %s", len(events), error)

    def _on_welcome(self) -> None:
        logger.info("connected to the portal")
        self._welcomed_s = time.monotonic()
        if self._options.portal and self._connection:
            self._options.portal.spread_s = self._connection.spread_s
        updates.prove()
        self._guard.connected()
        is_known = self._connection is not None and self._connection.is_resumed
        # A role that began meanwhile has not reported yet, and a state may be among the dropped events.
        if not is_known or self._told_states != self._desired.keys() or self._outbox.drops.event_count:
            self._tell_states()

    def _on_update(self, sha256: str) -> None:
        """Fetch another version of this agent, beside all else; the portal asks again when that fails."""
        if sha256 != updates.running_sha256() and (self._update is None or self._update.done()):
            self._update = asyncio.create_task(self._take_update(sha256))

    async def _take_update(self, sha256: str) -> None:
        assert self._options.portal is not None
        try:
            archive = await updates.fetch(self._options.portal, self._path, sha256)
            modules = {MAKING[role] for role in self._desired if role in MAKING}
            await updates.make_code(archive, modules)
        except (InvalidInputError, OSError) as error:
            logger.error("update failed: %s", error)
            if isinstance(error, updates.UpdateRejectedError):
                self._outbox.add_samples(wire.UPDATE_REJECTED, {"reason": [error.limit]})
            return
        self._start_again(archive, "update downloaded")

    async def _prove_update(self) -> None:
        """Take an update back that does not reach the portal in time."""
        if updates.before_update():
            await asyncio.sleep(updates.PROVE_WITHIN_S)
            if archive := updates.before_update():
                self._start_again(archive, "the updated agent could not reach the portal, rolling back")

    def _start_again(self, archive: Path, why: str) -> None:
        logger.warning("%s; restarting", why)
        self.next_archive = archive
        self.stop()

    def _tell_states(self) -> None:
        states = self._host.snapshots()
        self._told_states = set(states)
        for role, state in states.items():
            self._outbox.add_event(role, f"{role}.state", state, time.time())

    async def _talk(self, portal: Portal) -> None:
        """Connect again and again: soon after a lost connection, patiently after a refusal."""
        lost = Backoff(self._rng, cap_s=RECONNECT_CAP_S)
        refused = Backoff(self._rng, first_s=1.0)
        busy = Backoff(self._rng, first_s=BUSY_FIRST_S, cap_s=BUSY_CAP_S)
        opened = None
        while True:
            self._welcomed_s = math.inf
            # Each in a task of its own: where a TaskGroup has failed, Python before 3.11.4 (Debian 12) lets the next
            # time-out end the whole task, and the agent would never connect again.
            (error,) = await asyncio.gather(self._converse(portal, opened), return_exceptions=True)
            opened = error.opened if isinstance(error, path_watch.FailbackError) else None
            if opened:
                continue
            backoff = refused if isinstance(error, RefusedError) else busy if _is_busy(error) else lost
            if backoff is not lost:
                portal.responded_s = time.monotonic()
            # An attempt that takes long is no conversation: who hurried after it would keep a busy portal busy.
            if time.monotonic() - self._welcomed_s > RECONNECT_CAP_S:
                lost.reset()
                refused.reset()
                busy.reset()
            delay_s = backoff.next_s() + self._rng.uniform(0, portal.spread_s)
            logger.info(
                "not connected (%s: %s); next attempt in %.1f s", type(error).__name__, error, delay_s
            )
            await asyncio.sleep(delay_s)

    async def _converse(self, portal: Portal, opened: Opened | None) -> BaseException:
        """Hold one connection, this or a new one, for as long as it lasts; return why it ended."""
        try:
            opened = opened or await portal.connect(self._token())
            async with opened.socket as socket:
                facts = (
                    {"uplink": await asyncio.to_thread(path_watch.uplink_facts, opened)}
                    if opened.path
                    else {}
                )
                self._path = opened.path
                specs = {role: each.spec for role, each in self._desired.items() if each.spec}
                digests = {role: spec_digest(spec) for role, spec in specs.items()}
                resume = {wire.RESUME: {"digests": digests, "event_id": self._outbox.acknowledged_id}}
                self._connection = Connection(
                    socket,
                    self._outbox,
                    self._telemetry,
                    specs,
                    self._on_desired,
                    self._on_welcome,
                    self._on_update,
                    self._guard.retry,
                    self._questions.ask,
                )
                watchers = [
                    partial(path_watch.detect_stall, portal, opened),
                    partial(path_watch.fail_back, portal, opened, self._token()),
                    partial(path_watch.report_interfaces, self._connection.reply),
                ]
                await self._connection.run(self._hello(facts | resume), watchers if opened.path else [])
        except Exception as error:
            # Whatever broke the conversation, the agent goes on without it and tries again.
            return _cause(error)
        finally:
            self._connection = None
        return ConnectionError("closed")

    def _token(self) -> str:
        if self._options.token_file is None:
            raise InvalidInputError("token-file", "is required to connect to a portal")
        return self._options.token_file.read_text().strip()

    def _hello(self, facts: dict[str, Any]) -> Frame:
        return {
            "type": "hello",
            "protocol": wire.PROTOCOL,
            "device": self._options.device,
            "version": __version__,
            "roles": list(self._options.roles),
            "capabilities": _capabilities(self._outbox)
            | facts
            | {"dropped_summary_count": self._spool.dropped_count},
            "boot_id": self._boot_id,
            "held": sorted(self._desired),
            "at_s": time.time(),
        }


def _events_of(path: Path) -> list[Frame]:
    """Return the events on disk that are still frames; a damaged file costs them, not the agent."""
    try:
        return [wire.check(frame, wire.FROM_AGENT) for frame in read_json(path, [])]
    except (InvalidInputError, AttributeError, TypeError) as error:
        logger.error("could not read the events queued in %s: %s", path, error)
        return []


def _is_busy(error: BaseException) -> bool:
    return (
        isinstance(error, ConnectionClosed)
        and error.rcvd is not None
        and error.rcvd.code == wire.TRY_AGAIN_CLOSE
    )


def _cause(error: BaseException) -> BaseException:
    """Return the first error inside the groups that ``TaskGroup`` makes."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


def _report_kernel(outbox: Outbox) -> None:
    found = kernel_capabilities().result()
    outbox.add_samples(wire.KERNEL_SUPPORT, {"name": list(found), "is_available": list(found.values())})


def _capabilities(outbox: Outbox) -> dict[str, Any]:
    """Return what this device can do, and what was lost while the portal was away."""
    system = os.uname()
    drops = outbox.drops
    tried = kernel_capabilities()
    support = {wire.KERNEL_SUPPORT: tried.result()} if tried.done() else {}
    if not support:  # the first hello does not wait for it
        tried.add_done_callback(lambda _: _report_kernel(outbox))
    return {
        **support,
        "kernel": system.release,
        "machine": system.machine,
        "mptcp": Path("/proc/sys/net/mptcp").is_dir(),
        "nexthop_objects": Path("/proc/sys/net/ipv4/nexthop_compat_mode").exists(),
        "realtime": can_schedule_realtime(),
        "archive": updates.running_sha256(),
        "needs_signature": updates.pinned_keys_file() is not None,
        wire.EXPLAIN_PACKET: True,
        wire.PREVIEW_CHANGE: True,
        wire.RUN_TOOL: True,
        wire.SUMMARIES: True,
        wire.KERNEL_BOOT_ID: BOOT_ID.read_text().strip() if BOOT_ID.exists() else "",
        "cores": len(os.sched_getaffinity(0)),
        "dropped_event_count": drops.event_count,
        "dropped_sample_count": drops.sample_count,
    }


def can_schedule_realtime() -> bool:
    """Whether this process may use SCHED_RR; tried on this thread and undone."""
    policy, parameters = os.sched_getscheduler(0), os.sched_getparam(0)
    try:
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))
    except PermissionError:
        return False
    os.sched_setscheduler(0, policy, parameters)  # a role may have chosen one before
    return True
