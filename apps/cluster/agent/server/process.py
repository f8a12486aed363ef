"""A server process that outlives the agent, and that the next agent adopts."""

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux.detached import DetachedProcess

STOP_WITHIN_S: Final = 10.0
LOG_MAX_BYTES: Final = 5_000_000
LOG_TAIL_BYTES: Final = 8000
FULL_BELOW_BYTES: Final = (
    64_000_000  # etcd allocates each file of its write-ahead log in advance, at this size
)


class RestartNeededError(Exception):
    """The server is running, but will not work until it is restarted."""


class ServerProcess:
    """The process of one directory. Its command line must name a path in that directory."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._pid_file, self._log = folder / "server.pid", folder / "server.log"
        self._child: DetachedProcess | None = None

    def pid(self) -> int:
        """Return its process ID, or 0 if it is not running."""
        process = self._running()
        return process.pid if process else 0

    def _running(self) -> DetachedProcess | None:
        if self._child is not None:
            return None if self._child.has_ended() else self._child
        return DetachedProcess.find(self._pid_file, bytes(self._folder) + b"/")

    def start(self, command: Sequence[str], environment: Mapping[str, str]) -> None:
        """Start it with only these variables, so that no proxy or ``ETCD_*`` setting of the host applies."""
        with self._log.open("ab") as log:
            self._child = DetachedProcess.start(
                "cluster",
                command,
                env=environment,
                cwd=self._folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self._pid_file.write_text(str(self._child.pid))

    def stop(self) -> None:
        """End it, gracefully at first so that a leader can hand over."""
        if process := self._running():
            for number in (signal.SIGTERM, signal.SIGKILL):
                process.send_signal(number)
                process.has_ended(STOP_WITHIN_S)
        self._child = None  # this exit is no failure

    def rotate_log(self) -> None:
        """Bound the size of the log."""
        with suppress(OSError):
            if self._log.stat().st_size > LOG_MAX_BYTES:
                shutil.copyfile(self._log, f"{self._log}.1")
                os.truncate(self._log, 0)

    def exit_reason(self) -> str:
        """Return why the process that this agent started last has ended; empty if it has not."""
        if self._child is None or (code := self._child.exit_status()) is None:
            return ""
        if code < 0:
            return f"the server was ended by signal {-code}"
        with suppress(OSError):  # the log is on the same disk, so its last line may be cut off
            if (free_bytes := shutil.disk_usage(self._folder).free) < FULL_BELOW_BYTES:
                return f"the server exited, and the disk of {self._folder} is full ({free_bytes // 10**6} MB free)"
        line = ""
        with suppress(OSError, ValueError, LookupError, TypeError), self._log.open("rb") as log:
            log.seek(max(0, self._log.stat().st_size - LOG_TAIL_BYTES))
            line = log.read().decode(errors="replace").strip().splitlines()[-1]
            line = str(json.loads(line)["error"])
        return f"the server exited ({line[:200]}); see {self._log}"
