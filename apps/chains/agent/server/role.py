"""Role ``chains.server``: runs network functions and its share of the paths through them."""

import asyncio
import contextlib
import json
import logging
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Any, Final

from apps.chains.agent.hosts.packages.store_folders import assign_folders
from apps.chains.agent.hosts.programs.live import is_running, merge_live, params_digest
from apps.chains.agent.hosts.programs.third_party import foreign_nfs_check, is_foreign, start_timeout_s
from apps.chains.agent.hosts.stages.links import remove_leftovers
from apps.chains.agent.server.files import ServerFiles
from apps.chains.agent.server.health import nf_health
from apps.chains.agent.server.installed_types import InstalledType, TypeScanner
from apps.chains.agent.shared.forwarder_role import PlaneRole
from apps.chains.engine.nfs.registry import MAKERS
from apps.chains.formats.device_spec import NfSpec, differs_only_in_views, parse_server_spec
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import at_normal_priority
from nfvportal.datapath.plane.sources import child_environment

logger = logging.getLogger(__name__)
SCAN_EVERY_S, HEALTH_EVERY_S = 5.0, 1.0
PROGRESS_EVERY_S: Final = 3.0
PROXIES_WITHIN_S: Final = 10.0
PACKAGES_WITHIN_S: Final = 20.0
PROXIES_EVERY_S: Final = 0.05
# A machine that has just started is busy, so the second trial comes soon. Each pause is four times the one before.
TRIAL_PAUSE_S, TRIAL_PAUSE_MAX_S = 120.0, 86_400.0


class Server(PlaneRole):
    """The role; see nfvportal.agent.role.Role. Packets are moved by a process of its own."""

    def __init__(self, context: RoleContext) -> None:
        super().__init__("server", context.device, context)
        self._trials: asyncio.Task[None] | None = None
        self._reports: asyncio.Task[None] | None = None
        # The last spec if it succeeded, and the keys of the packages' NFs in the last one that did.
        self._running: Mapping[str, Any] | None = None
        self._accepted: set[str] | None = None
        self._files, self._step = ServerFiles(context), ""

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Hold exactly these epochs and network functions; what stays is not disturbed.

        Raises:
            InvalidInputError: a field breaks its limit, the interface cannot be used, or a foreign program refuses.
        """
        await self._resume()
        if self._reports is None:
            self._reports = asyncio.create_task(self._keep_reporting(), name="chains NF types")
        spec = assign_folders(spec, self._context.state_dir / "nf-stores")
        running, self._running = self._running, None
        if differs_only_in_views(spec, running) and self._spec is not None:
            await self._send({**self._spec, "views": spec.get("views", {})})
        else:
            progress = asyncio.create_task(self._keep_showing_progress(), name="chains progress")
            try:
                await self._apply_all(spec)
            except Exception:
                await self._restore(spec)
                raise
            finally:
                await end_task(progress)
        self._running = spec

    async def _apply_all(self, wanted: Mapping[str, Any]) -> None:
        if self._spec is None and self._files.lacks_lists(wanted):  # the NFs must not wait for a download
            await self._restore(wanted)
        self._step = "downloading block lists"
        problem = await self._files.download_lists(wanted)
        self._step = "checking the network functions"
        # Copying code and asking a foreign program take time, in which the forwarder must not stand still.
        spec = await asyncio.to_thread(self._files.resolve, wanted)
        parsed = parse_server_spec(spec)
        await asyncio.to_thread(foreign_nfs_check, parsed.nfs, self._files.is_accepted)
        nfs = merge_live(parsed.nfs)
        self._step = "downloading rule sets"
        await self._files.download(nfs)
        self._step = "starting the forwarder"
        await super().apply(spec)
        if self._trials is None and spec.get("has_trials"):
            self._trials = asyncio.create_task(self._keep_trying(), name="chains trials")
        await self._wait_until_started(nfs)
        await asyncio.to_thread(self._files.keep, spec)
        self._files.prune_lists(spec)
        if problem:
            raise InvalidInputError("lists", problem)

    async def _restore(self, wanted: Mapping[str, Any]) -> None:
        """Run the last good spec if the agent has just started, and so runs nothing."""
        if self._spec is None and self._files.good is not None:
            logger.warning("starting with the last good configuration")
            with contextlib.suppress(InvalidInputError, OSError):
                await super().apply({**self._files.good, "views": wanted.get("views", {})})

    async def _keep_showing_progress(self) -> None:
        """The portal waits for as long as these reports come. Each step has a time limit of its own."""
        started_s = time.monotonic()
        while True:
            await asyncio.sleep(PROGRESS_EVERY_S)
            message = f"{self._step}, {time.monotonic() - started_s:.0f} s"
            self._context.emit("chains.progress.state", {"message": message})

    async def withdraw(self) -> None:
        """Also delete the saved copies of stores, code and rules, and the logs of programs."""
        assign_folders({}, self._context.state_dir / "nf-stores")
        await self._end_forwarder()  # its programs write into these folders
        await asyncio.to_thread(self._files.remove)
        self._files.prune_lists({})
        await asyncio.to_thread(remove_leftovers)
        await super().withdraw()

    async def detach(self, *, is_certain: bool) -> None:
        """Leave the NFs running."""
        await end_task(self._trials)
        await end_task(self._reports)
        await super().detach(is_certain=is_certain)

    async def close(self) -> None:
        """End all processes."""
        await end_task(self._trials)
        await end_task(self._reports)
        await super().close()

    async def _keep_trying(self) -> None:
        """Tell what packets cost here, see ``self_test.py``. Beside live chains it is measured only once."""
        pause_s, told = TRIAL_PAUSE_S, b""
        while True:
            if not told or not self.state.get("epochs"):
                told = await _trial_run() or told
            if told:
                self._context.emit("chains.trial.state", json.loads(told))
            await asyncio.sleep(pause_s)
            pause_s = min(4 * pause_s, TRIAL_PAUSE_MAX_S)

    async def _keep_reporting(self) -> None:
        """Report the installed NF types, and the health of the running NFs, whenever they change."""
        scanner, scan_at_s = TypeScanner(), 0.0
        found: list[InstalledType] | None = None
        reported_health = None
        while True:
            if time.monotonic() >= scan_at_s:
                found, scan_at_s = await self._scan(scanner, found), time.monotonic() + SCAN_EVERY_S
            if found is not None:
                health = nf_health((self._files.good or {}).get("nfs", ()), self.state.get("nfs", {}), found)
                if health != reported_health:
                    self._context.emit("chains.nf_health.state", {"nfs": health})
                reported_health = health
            await asyncio.sleep(min(SCAN_EVERY_S, HEALTH_EVERY_S))

    async def _scan(
        self, scanner: TypeScanner, reported: list[InstalledType] | None
    ) -> list[InstalledType] | None:
        try:
            found = await asyncio.to_thread(scanner.scan)
        except Exception:  # for example, metadata that pip is still writing
            logger.exception("could not list the installed NF types")
            return reported
        if found != reported:
            self._context.emit("chains.nf_types.state", {"types": [asdict(one) for one in found]})
        return found

    async def _wait_until_started(self, nfs: Sequence[NfSpec]) -> None:
        """Wait until programs and packages run, and a probe has passed each appliance: earlier packets would be lost.

        One that was accepted and broke later does not count. It has its alarm, and must block neither its own removal
        nor the deployments of other chains.

        Raises:
            InvalidInputError: one does not start here.
        """
        programs = [nf for nf in nfs if is_foreign(nf.type, nf.code)]
        packages = [nf for nf in nfs if nf.type not in MAKERS and nf not in programs]
        added = [nf for nf in packages if self._accepted is not None and nf.key not in self._accepted]
        # A reload that is under way ends first.
        within_s = max(PROXIES_WITHIN_S, 2 * start_timeout_s(nfs), PACKAGES_WITHIN_S if added else 0)
        try:
            async with asyncio.timeout(within_s):
                # The forwarder's states arrive in another task, once a second.
                while missing := self._not_started(programs, added):
                    self._step = (
                        f"{missing[0].instance} is {'being probed' if missing[0].appliances else 'loading'}"
                    )
                    await asyncio.sleep(PROXIES_EVERY_S)
        except TimeoutError as error:
            cause = self._status(missing[0]).get("program_error") or "see the agent's log"
            limit = f"{missing[0].instance} did not start within {within_s:.0f} s; {cause}"
            raise InvalidInputError("nfs", limit) from error
        self._accepted = {nf.key for nf in packages}

    def _not_started(self, programs: Sequence[NfSpec], packages: Sequence[NfSpec]) -> list[NfSpec]:
        for nf in packages:
            if error := self._status(nf).get("start_error"):
                raise InvalidInputError("nfs", f"{nf.instance} did not start: {error}")
        programs = [
            nf for nf in programs if not (self._files.is_accepted(nf) and self._status(nf).get("restarts"))
        ]
        for nf in programs:
            state = self._status(nf)
            if state.get("rejected_digest") == params_digest(nf) != state.get("params_digest"):
                raise InvalidInputError("nfs", f"{state['program_error']}, in {nf.instance}")
        waiting = [nf for nf in packages if not self._status(nf).get("is_started")]
        return waiting + [nf for nf in programs if not is_running(nf, self._status(nf))]

    def _status(self, nf: NfSpec) -> dict[str, Any]:
        return dict(self.state.get("nfs", {}).get(nf.instance, {}))


async def _trial_run() -> bytes:
    """Return what a trial prints; nothing if it fails, and the agent's log says why."""
    process = await asyncio.create_subprocess_exec(
        *at_normal_priority(sys.executable, "-m", "apps.chains.agent.server.self_test"),
        stdout=asyncio.subprocess.PIPE,
        env=child_environment(),
    )
    try:
        return (await process.communicate())[0]
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
