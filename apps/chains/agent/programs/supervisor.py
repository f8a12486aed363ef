"""Keeps a program running with the wanted parameters, in a thread of the NF's process.

If the program fails, that process exits, and the forwarder starts another with a new namespace.
"""

import contextlib
import glob
import json
import logging
import os
import shutil
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from apps.chains.agent.foreign_space import Space
from apps.chains.agent.programs.installed import programs_folder
from apps.chains.agent.programs.launch import validate, write_atomically
from apps.chains.agent.programs.live import params_digest
from apps.chains.agent.programs.process import ProgramProcess
from apps.chains.agent.specs import NfSpec
from apps.chains.engine.nfs.alerts import Alert
from apps.chains.engine.programs.manifest import Manifest
from nfvportal.lib.errors import InvalidInputError

logger = logging.getLogger(__name__)
TICK_S: Final = 0.25
# Watched files must be unchanged for this long, so that one is not loaded while it is being copied.
SETTLE_S: Final = 1.0
RETRY_AFTER_S: Final = 3.0


class Workspace:
    """A program's working directory. The forwarder owns it, and leaves the wanted parameters there."""

    def __init__(self, manifest: Manifest) -> None:
        self.manifest = manifest
        self.directory = Path(tempfile.mkdtemp(prefix="nfv-program-"))
        self._wanted = self.directory / ".wanted"

    def want(self, nf: NfSpec) -> None:
        """Ask for an NF's parameters."""
        self.directory.mkdir(mode=0o700, exist_ok=True)  # the system may clean up old temporary files
        write_atomically(self._wanted, json.dumps([params_digest(nf), nf.params]))

    def wanted(self) -> tuple[str, dict[str, Any]]:
        """Return the digest and the parameters that were last asked for."""
        digest, params = json.loads(self._wanted.read_bytes())
        return digest, params

    def remove(self) -> None:
        """Delete the directory."""
        shutil.rmtree(self.directory, ignore_errors=True)


class Supervisor(threading.Thread):
    """Starts the program, reloads it, and passes its figures to ``report`` when they change.

    Attributes:
        ready: set once the program takes packets.
    """

    def __init__(
        self,
        workspace: Workspace,
        space: Space,
        on_alert: Callable[[Alert, bool], None],
        report: Callable[[dict[str, Any]], None],
    ) -> None:
        super().__init__(daemon=True)
        self.ready = threading.Event()
        self._workspace, self._manifest, self._space = workspace, workspace.manifest, space
        self._on_alert, self._report = on_alert, report
        self._figures: dict[str, Any] = {}
        self._files, self._files_changed_s = self._watched_files(), 0.0
        self._attempted = "", self._files

    def run(self) -> None:
        """Supervise until the program fails; then end this process."""
        try:
            self._supervise(self._start_program())
        except ConnectionError:
            pass  # the forwarder has closed this NF
        except (OSError, InvalidInputError) as error:
            logger.warning("%s", error)
            self._report({"program_error": str(error)})
            if not self.ready.is_set():
                time.sleep(RETRY_AFTER_S)
        except Exception:
            logger.exception("cannot supervise %s", self._manifest.program)
        finally:
            os._exit(1)

    def _start_program(self) -> ProgramProcess:
        os.sched_setaffinity(0, self._space.cpus)  # only the proxy's thread is pinned
        digest, params = self._workspace.wanted()
        self._attempted = digest, self._files
        checked = self._manifest.checked(params)
        process = ProgramProcess(self._manifest, checked, self._workspace.directory, self._on_alert)
        process.wait_until(process.is_ready, "start")
        if self._manifest.is_inline:
            process.wait_until(
                self._space.markers_probe, "forward a frame of EtherType 0x88b5 from in to out"
            )
        self._figures = {"drops_known_by": self._space.drops_known_by, "params_digest": digest}
        self.ready.set()
        return process

    def _supervise(self, process: ProgramProcess) -> None:
        reported = None
        while True:
            process.require_alive()
            if self._manifest.reload:
                self._reload_if_changed(process)
            if (figures := process.counters | self._figures) != reported:
                self._report(reported := figures)
            if not self._manifest.is_inline:
                self._space.put_heartbeat()
            time.sleep(TICK_S)

    def _reload_if_changed(self, process: ProgramProcess) -> None:
        if (files := self._watched_files()) != self._files:
            self._files, self._files_changed_s = files, time.monotonic()
        digest, params = self._workspace.wanted()
        if (digest, files) == self._attempted or time.monotonic() < self._files_changed_s + SETTLE_S:
            return
        self._attempted = digest, files
        try:
            checked = self._manifest.checked(params)
            validate(self._manifest, checked, self._workspace.directory)
        except InvalidInputError as error:
            logger.warning("%s keeps its previous configuration: %s", self._manifest.program, error.limit)
            self._figures["program_error"] = error.limit
            return
        process.reload(checked)
        self._figures.pop("program_error", None)
        self._figures |= {"params_digest": digest, "reloads": self._figures.get("reloads", 0) + 1}

    def _watched_files(self) -> dict[str, tuple[int, int]]:
        """Return the change time and size of each watched file."""
        folder, found = programs_folder(), {}
        for pattern in self._manifest.reload.watch if self._manifest.reload else ():
            for name in glob.glob(pattern, root_dir=folder):  # noqa: PTH207  # a pattern may be absolute
                with contextlib.suppress(OSError):
                    status = (folder / name).stat()
                    found[name] = status.st_ctime_ns, status.st_size
        return found
