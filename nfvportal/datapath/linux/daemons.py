"""Programs that go on while the agent restarts."""

import contextlib
import logging
import os
import secrets
import select
import signal
import subprocess
import time
from pathlib import Path
from typing import Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import (
    COMMAND_TIMEOUT_S,
    at_normal_priority,
    find_program,
    require_program,
    run_program,
)
from nfvportal.datapath.linux.realtime import SUPPORT_PRIORITY, is_realtime
from nfvportal.datapath.linux.repairs import record_check

logger = logging.getLogger(__name__)
# There while systemd runs.
SYSTEMD: Final = Path("/run/systemd/system")
_SCOPE: Final = ("systemd-run", "--quiet", "--scope", "--collect")


def in_own_scope(name: str, *command: str, delegates_memory: bool = False) -> tuple[str, ...]:
    """Return a command that leaves the agent's service, where systemd would end it with the agent."""
    if not SYSTEMD.exists() or "/nfvportal-agent.service" not in Path("/proc/self/cgroup").read_text():
        return command
    options = ("--property=Delegate=memory",) if delegates_memory else ()
    return (*_SCOPE, f"--unit=nfvportal-{name}", f"--description=nfvportal {name}", *options, *command)


def start_outside(name: str, *command: str, is_urgent: bool = False) -> None:
    """Start what shall outlive the agent: systemd ends all that is in a service's group, but not what has its own.

    Args:
        is_urgent: it probes or forwards, so it gets real-time priority if the agent has that.
    """
    require_program(command[0])
    if is_urgent and is_realtime():
        command = ("chrt", "--rr", str(SUPPORT_PRIORITY), find_program(command[0]), *command[1:])
    if SYSTEMD.exists():
        try:
            run_program(*_SCOPE, f"--unit=nfvportal-{name}", *command)
        except (OSError, InvalidInputError) as error:
            logger.warning("%s will stop when the agent stops: %s", name, error)
        else:
            return
    run_program(*command)


def process_end(pid: int, number: int, within_s: float) -> bool:
    """Send a signal, and return whether the process ended in time.

    Its ports and locks are free by then. They are not yet when its command line vanishes from ``/proc``.
    """
    with contextlib.suppress(ProcessLookupError), os.fdopen(os.pidfd_open(pid), "rb") as process:
        signal.pidfd_send_signal(process.fileno(), number)
        ended = select.poll()
        ended.register(process, select.POLLIN)
        return bool(ended.poll(within_s * 1000))
    return True


class Daemon:
    """A program with one file of settings.

    Args:
        package: that has it; also the name of its files in ``state_dir``.
        command: starts it; ``{}`` stands for the path of those files without ``.conf`` and ``.pid``.
        can_reload: whether it reads its settings again on SIGHUP.
        is_urgent: as of ``start_outside``.
        forks: whether it puts itself into the background, and writes its process ID.
    """

    def __init__(
        self,
        package: str,
        state_dir: Path,
        command: str,
        *,
        can_reload: bool = False,
        is_urgent: bool = False,
        forks: bool = True,
    ) -> None:
        self._forks = forks
        self._child: subprocess.Popen[bytes] | None = None
        self._package, self._can_reload, self._is_urgent = package, can_reload, is_urgent
        stem = state_dir.absolute() / package
        self._settings, self._pid = stem.with_suffix(".conf"), stem.with_suffix(".pid")
        self._command = [word.format(stem) for word in command.split()]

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
        pid = self._running()
        if settings != self.settings:
            if pid and not (settings and self._can_reload):
                if not process_end(pid, signal.SIGTERM, COMMAND_TIMEOUT_S):
                    raise OSError(f"{self._package} did not end; see the system log")
                pid = 0
            self._settings.write_text(settings)
            if pid:
                os.kill(pid, signal.SIGHUP)
        if settings and not pid:
            for path in self._pid.parent.glob(f"{self._package}*.pid"):
                path.unlink()  # since the machine restarted, others may have these numbers
            self._start()
            self._wait_for_start()
        if settings:
            record_check(f"process {self._package}", settings, is_intact=bool(pid))

    def _start(self) -> None:
        if self._forks:
            start_outside(self._package, *self._command, is_urgent=self._is_urgent)
            return
        require_program(self._command[0])
        unit = f"{self._package}-{secrets.token_hex(4)}"  # systemd may still know the last one
        command = at_normal_priority(*in_own_scope(unit, find_program(self._command[0]), *self._command[1:]))
        self._child = subprocess.Popen(command, stdout=subprocess.DEVNULL, start_new_session=True)
        self._pid.write_text(f"{self._child.pid}\n")

    def _running(self) -> int:
        """Return its process; 0: there is none."""
        if self._child:
            self._child.poll()
        with contextlib.suppress(OSError, ValueError):
            pid = int(self._pid.read_text())
            if bytes(self._settings) in Path(f"/proc/{pid}/cmdline").read_bytes():
                return pid
        return 0

    def _wait_for_start(self) -> None:
        until_s = time.monotonic() + COMMAND_TIMEOUT_S
        while not self._running():
            if time.monotonic() > until_s or (self._child and self._child.returncode is not None):
                raise OSError(f"{self._package} did not start; see the system log")
            time.sleep(0.02)
