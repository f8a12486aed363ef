"""Keeps a program running with the wanted parameters, in a thread of the NF's process.

If the program fails, that process exits, and the forwarder starts another with a new namespace. A configuration that
cannot be used is reported, and the program runs with the last one that worked.
"""

import contextlib
import glob
import logging
import os
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from apps.chains.agent.hosts.programs.installed import programs_folder
from apps.chains.agent.hosts.programs.launch import validate
from apps.chains.agent.hosts.programs.namespace import Space
from apps.chains.agent.hosts.programs.process import ProgramProcess
from apps.chains.agent.hosts.programs.two_sided import TwoSidedSpace
from apps.chains.agent.hosts.programs.workspace import Configuration, Workspace
from apps.chains.engine.nfs.alerts import Alert
from nfvportal.common.errors import InvalidInputError

logger = logging.getLogger(__name__)
TICK_S: Final = 0.25
# Watched files must be unchanged for this long, so that one is not loaded while it is being copied.
SETTLE_S: Final = 1.0
RETRY_AFTER_S: Final = 3.0
# A passive program hangs if it counts none of so many heartbeats. Unlike a clock, they stop with a paused machine.
UNSEEN_MAX: Final = 120


class Supervisor(threading.Thread):
    """Starts the program, reloads it, and passes its figures to ``report`` when they change.

    Attributes:
        ready: set once the program takes packets.
    """

    def __init__(
        self,
        workspace: Workspace,
        space: Space | TwoSidedSpace,
        on_alert: Callable[[Alert, bool], None],
        report: Callable[[dict[str, Any]], None],
        on_release: Callable[[bytes], None],
    ) -> None:
        super().__init__(daemon=True)
        self.ready = threading.Event()
        self._workspace, self._manifest, self._space = workspace, workspace.manifest, space
        self._on_alert, self._report, self._on_release = on_alert, report, on_release
        self._figures: dict[str, Any] = {}
        self._files, self._files_changed_s = self._watched_files(), 0.0
        # The digest of the parameters and the watched files: as last tried, and as the program has them.
        self._attempted = self._loaded = "", self._files

    def run(self) -> None:
        """Supervise until the program fails; then end this process."""
        try:
            self._supervise(self._start_program())
        except ConnectionError:
            pass  # the forwarder has closed this NF
        except (OSError, InvalidInputError) as error:
            logger.warning("%s", error)
            rejected = {"rejected_digest": self._attempted[0]} if isinstance(error, InvalidInputError) else {}
            self._report({"program_error": str(error), **rejected})
            if not self.ready.is_set():
                time.sleep(RETRY_AFTER_S)
        except Exception:
            logger.exception("cannot supervise %s", self._manifest.program)
        finally:
            os._exit(1)

    def _start_program(self) -> ProgramProcess:
        os.sched_setaffinity(0, self._space.cpus)  # only the proxy's thread is pinned
        configuration = self._configuration_at_start()
        with self._loading(configuration):
            process = ProgramProcess(
                self._manifest,
                configuration.params,
                self._workspace.directory,
                self._on_alert,
                self._on_release,
            )
            process.wait_until(process.is_ready, "start")
        if isinstance(self._space, Space) and self._manifest.is_inline:
            process.wait_until(
                self._space.markers_probe, "forward a frame of EtherType 0x88b5 from in to out"
            )
        self._figures["drops_known_by"] = self._space.drops_known_by if isinstance(self._space, Space) else ""
        self._adopt(process, configuration)
        self.ready.set()
        return process

    def _configuration_at_start(self) -> Configuration:
        digest, params = self._workspace.wanted()
        self._attempted, good = (digest, self._files), self._workspace.good()
        try:
            wanted = self._workspace.prepare(digest, params, is_start=True)
            if (failure := self._workspace.take_failure(wanted)) and good and good != wanted:
                raise InvalidInputError("", failure)
        except InvalidInputError as error:
            if good is None:
                raise
            self._reject(digest, error)
            return good
        self._loaded = self._attempted
        return wanted

    @contextlib.contextmanager
    def _loading(self, configuration: Configuration) -> Iterator[None]:
        try:
            yield
        except ChildProcessError as error:
            self._workspace.note_failure(configuration, str(error))
            raise

    def _adopt(self, process: ProgramProcess, configuration: Configuration) -> None:
        self._workspace.keep_good(configuration)
        self._figures["params_digest"] = configuration.digest
        if self._manifest.has_rules:
            count, reason = configuration.skipped
            self._figures |= {"rules_rejected": count, "rules_error": process.load_error or reason}
            self._figures["rules_dropping"] = configuration.drop_count

    def _reject(self, digest: str, error: InvalidInputError) -> None:
        logger.warning("%s keeps its previous configuration: %s", self._manifest.program, error.limit)
        self._figures |= {"program_error": error.limit, "rejected_digest": digest}

    def _supervise(self, process: ProgramProcess) -> None:
        progress: int | None = None
        reported, unseen_count = None, 0
        while True:
            process.require_alive()
            if (figures := self._figures_of(process)) != reported:
                self._report(reported := figures)
            if self._manifest.reload:
                self._reload_if_changed(process)
            if isinstance(self._space, Space) and not self._manifest.is_inline:
                self._space.put_heartbeat()
                before, progress = progress, process.counters.get(self._manifest.progress)
                unseen_count = unseen_count + 1 if progress == before else 0
                if self._manifest.progress and unseen_count > UNSEEN_MAX:
                    raise ChildProcessError(f"{self._manifest.program} no longer reads packets")
            time.sleep(TICK_S)

    def _figures_of(self, process: ProgramProcess) -> dict[str, Any]:
        """The counter of progress includes heartbeats, so it would tell users nothing."""
        counters = {
            name: count for name, count in process.counters.items() if name != self._manifest.progress
        }
        return counters | self._figures

    def _reload_if_changed(self, process: ProgramProcess) -> None:
        if (files := self._watched_files()) != self._files:
            self._files, self._files_changed_s = files, time.monotonic()
        digest, params = self._workspace.wanted()
        if (digest, files) == self._attempted or time.monotonic() < self._files_changed_s + SETTLE_S:
            return
        self._attempted = digest, files
        for name in ("program_error", "rejected_digest"):
            self._figures.pop(name, None)
        if self._attempted == self._loaded:  # a rejected change was taken back
            return
        self._report(self._figures_of(process))
        try:
            validate(self._manifest, self._manifest.checked(params), self._workspace.directory)
            configuration = self._workspace.prepare(digest, params, is_start=False)
        except InvalidInputError as error:
            self._reject(digest, error)
            return
        with self._loading(configuration):
            process.reload(configuration.params)
        self._loaded = self._attempted
        self._adopt(process, configuration)
        self._figures["reloads"] = self._figures.get("reloads", 0) + 1

    def _watched_files(self) -> dict[str, tuple[int, int]]:
        """Return the change time and size of each watched file."""
        folder, found = programs_folder(), {}
        for pattern in self._manifest.reload.watch if self._manifest.reload else ():
            for name in glob.glob(pattern, root_dir=folder):  # noqa: PTH207  # a pattern may be absolute
                with contextlib.suppress(OSError):
                    status = (folder / name).stat()
                    found[name] = status.st_ctime_ns, status.st_size
        return found
