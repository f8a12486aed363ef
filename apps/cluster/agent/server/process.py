"""A server process that outlives the agent, and that the next agent adopts."""

import json
import logging
import os
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux.commands import CommandError, at_normal_priority, find_program, run_command
from nfvportal.datapath.linux.daemons import process_end

logger = logging.getLogger(__name__)
SYSTEMD: Final = Path("/run/systemd/system")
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
        self._child: subprocess.Popen[bytes] | None = None

    def pid(self) -> int:
        """Return its process ID, or 0 if it is not running."""
        if self._child is not None:
            return self._child.pid if self._child.poll() is None else 0
        with suppress(OSError, ValueError):
            pid = int(self._pid_file.read_text())
            # After a reboot, another process may have the ID.
            if bytes(self._folder) + b"/" in Path(f"/proc/{pid}/cmdline").read_bytes():
                return pid
        return 0

    def start(self, command: Sequence[str], environment: Mapping[str, str]) -> None:
        """Start it with only these variables, so that no proxy or ``ETCD_*`` setting of the host applies."""
        with self._log.open("ab") as log:
            self._child = subprocess.Popen(
                at_normal_priority(*_own_scope(), *command), env=environment, cwd=self._folder,
                start_new_session=True, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            )  # fmt: skip
        self._pid_file.write_text(str(self._child.pid))

    def stop(self) -> None:
        """End it, gracefully at first so that a leader can hand over."""
        for number in (signal.SIGTERM, signal.SIGKILL):
            if pid := self.pid():
                process_end(pid, number, STOP_WITHIN_S)
        if self._child is not None:
            self._child.poll()
        self._child = None  # this exit is no failure

    def rotate_log(self) -> None:
        """Bound the size of the log."""
        with suppress(OSError):
            if self._log.stat().st_size > LOG_MAX_BYTES:
                shutil.copyfile(self._log, f"{self._log}.1")
                os.truncate(self._log, 0)

    def exit_reason(self) -> str:
        """Return why the process that this agent started last has ended; empty if it has not."""
        if self._child is None or (code := self._child.poll()) is None:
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


def _own_scope() -> list[str]:
    """Return a command prefix that leaves the agent's control group, which systemd empties on a restart."""
    if not SYSTEMD.exists():
        return []
    try:
        scope = [find_program("systemd-run"), "--quiet", "--scope", "--collect", "--property=Delegate=memory"]
        run_command([*scope, "true"])
    except CommandError as error:
        logger.warning("the server will stop when the agent stops: %s", error)
        return []
    return scope
