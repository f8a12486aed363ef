"""Programs that go on while the agent restarts."""

import secrets
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from nfvportal.datapath.linux.commands import (
    COMMAND_TIMEOUT_S,
    find_program,
    require_program,
    run_program,
)
from nfvportal.datapath.linux.detached import DetachedProcess, in_own_scope
from nfvportal.datapath.linux.realtime import SUPPORT_PRIORITY, is_realtime
from nfvportal.datapath.linux.repairs import record_check


def start_outside(name: str, *command: str, is_urgent: bool = False) -> None:
    """Start a program that puts itself into the background, so that it outlives the agent.

    Args:
        is_urgent: it probes or forwards, so it gets real-time priority if the agent has that.
    """
    require_program(command[0])
    if is_urgent and is_realtime():
        command = ("chrt", "--rr", str(SUPPORT_PRIORITY), find_program(command[0]), *command[1:])
    run_program(*in_own_scope(f"{name}-{secrets.token_hex(4)}", *command))


class Daemon:
    """A program with one file of settings.

    Args:
        package: that has it; also the name of its files in ``state_dir``.
        command: starts it; ``{}`` stands for the path of those files without ``.conf`` and ``.pid``.
        can_reload: whether it reads its settings again on SIGHUP.
        is_urgent: as of ``start_outside``.
        forks: whether it puts itself into the background, and writes its process ID.
        stop_signal: ends it.
    """

    def __init__(
        self,
        package: str,
        state_dir: Path,
        command: str | Sequence[str],
        *,
        can_reload: bool = False,
        is_urgent: bool = False,
        forks: bool = True,
        stop_signal: int = signal.SIGTERM,
    ) -> None:
        self._forks, self._stop_signal = forks, stop_signal
        self._child: DetachedProcess | None = None
        self._package, self._can_reload, self._is_urgent = package, can_reload, is_urgent
        stem = state_dir.absolute() / package
        self._settings, self._pid = stem.with_suffix(".conf"), stem.with_suffix(".pid")
        words = command.split() if isinstance(command, str) else command
        self._command = [word.format(stem) for word in words]

    @property
    def settings(self) -> str:
        """What it was last told, in this life of the agent or an earlier one."""
        return self._settings.read_text() if self._settings.exists() else ""

    @property
    def is_running(self) -> bool:
        """Whether its process exists."""
        return bool(self._running())

    def reconcile(self, settings: str) -> None:
        """Have it run with these settings; without any, not at all.

        Raises:
            InvalidInputError: the device lacks the program.
            OSError: it does not start, or does not end.
        """
        process = self._running()
        if settings != self.settings:
            if process and not (settings and self._can_reload):
                process.send_signal(self._stop_signal)
                if not process.has_ended(COMMAND_TIMEOUT_S):
                    raise OSError(f"{self._package} did not end; see the system log")
                process = None
            self._settings.write_text(settings)
            if process:
                process.send_signal(signal.SIGHUP)
        if settings and not process:
            for path in self._pid.parent.glob(f"{self._package}*.pid"):
                path.unlink()  # since the machine restarted, others may have these numbers
            self._start()
            self._wait_for_start()
        if settings:
            record_check(f"process {self._package}", settings, is_intact=bool(process))

    def _start(self) -> None:
        if self._forks:
            start_outside(self._package, *self._command, is_urgent=self._is_urgent)
            return
        require_program(self._command[0])
        command = (find_program(self._command[0]), *self._command[1:])
        self._child = DetachedProcess.start(self._package, command, stdout=subprocess.DEVNULL)
        self._pid.write_text(f"{self._child.pid}\n")

    def _running(self) -> DetachedProcess | None:
        if self._child and self._child.has_ended():
            return None
        return DetachedProcess.find(self._pid, bytes(self._settings))

    def _wait_for_start(self) -> None:
        until_s = time.monotonic() + COMMAND_TIMEOUT_S
        while not self._running():
            if time.monotonic() > until_s or (self._child and self._child.has_ended()):
                raise OSError(f"{self._package} did not start; see the system log")
            time.sleep(0.02)
