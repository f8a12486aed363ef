"""Processes that outlive the agent, and that the next agent adopts.

Their owners find them again by a file or socket in the state directory. Agents of other releases read those too, so
their names and contents stay.
"""

import asyncio
import contextlib
import logging
import os
import secrets
import select
import signal
import subprocess
import weakref
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, Self

from nfvportal.datapath.linux.commands import CommandError, at_normal_priority, find_program, run_command

logger = logging.getLogger(__name__)
# There while systemd runs.
SYSTEMD: Final = Path("/run/systemd/system")
OWN_CGROUP: Final = Path("/proc/self/cgroup")


def in_own_scope(name: str, *command: str) -> tuple[str, ...]:
    """Return a command that leaves the agent's service, where systemd would end it with the agent."""
    if not SYSTEMD.exists() or ".service" not in OWN_CGROUP.read_text():
        return command
    try:
        scope = (find_program("systemd-run"), "--quiet", "--scope", "--collect", "--no-ask-password")
        run_command([*scope, "true"])
    except CommandError as error:
        logger.warning("%s will stop when the agent stops: %s", name, error)
        return command
    # A confined process limits its own memory.
    return (
        *scope,
        f"--unit=nfvportal-{name}",
        f"--description=nfvportal {name}",
        "--property=Delegate=memory",
        *command,
    )


class DetachedProcess:
    """A handle of one process, which stays right when its ID is used again.

    Raises:
        ProcessLookupError: there is none with that ID.
    """

    def __init__(self, pid: int, child: subprocess.Popen[bytes] | None = None) -> None:
        self.pid, self._child = pid, child
        self._handle = os.pidfd_open(pid)
        weakref.finalize(self, os.close, self._handle)

    @classmethod
    def start(cls, name: str, command: Sequence[str], *, own_session: bool = True, **options: Any) -> Self:
        """Start it at normal priority, with ``options`` of ``Popen``. asyncio would kill it with the agent.

        Args:
            own_session: without it, Ctrl-C on an agent in the foreground ends the process too.
        """
        unit = f"{name}-{secrets.token_hex(4)}"  # systemd may still know the last one
        argv = at_normal_priority(*in_own_scope(unit, *command))
        child = subprocess.Popen(argv, start_new_session=own_session, **options)
        return cls(child.pid, child)

    @classmethod
    def find(cls, pid_file: Path, argument: bytes) -> Self | None:
        """Adopt the process of a file if its command line has this text. After a reboot, another may have the ID."""
        with contextlib.suppress(OSError, ValueError):
            found = cls(int(pid_file.read_text()))
            if argument in Path(f"/proc/{found.pid}/cmdline").read_bytes():
                return found
        return None

    def exit_status(self) -> int | None:
        """Return that of a process that this agent has started, once it has ended."""
        return self._child.poll() if self._child else None

    def send_signal(self, number: int) -> None:
        """Send a signal, unless it has ended."""
        with contextlib.suppress(ProcessLookupError):
            signal.pidfd_send_signal(self._handle, number)

    def has_ended(self, within_s: float = 0) -> bool:
        """Wait, and return whether it has ended.

        Its ports and locks are free by then. They are not yet when its command line vanishes from ``/proc``.
        """
        ended = select.poll()
        ended.register(self._handle, select.POLLIN)
        if not ended.poll(within_s * 1000):
            return False
        if self.exit_status() is None:
            with contextlib.suppress(
                ChildProcessError
            ):  # an update keeps the agent's ID, and so its children
                os.waitid(os.P_PIDFD, self._handle, os.WEXITED | os.WNOHANG)
        return True

    async def ends_within(self, duration_s: float | None) -> bool:
        """Do what ``has_ended`` does without blocking; with ``None``, without a limit."""
        loop, ended = asyncio.get_running_loop(), asyncio.Event()
        loop.add_reader(self._handle, ended.set)
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(duration_s):
                    await ended.wait()
        finally:
            loop.remove_reader(self._handle)
        return self.has_ended()


@contextlib.contextmanager
def socket_address(path: Path) -> Iterator[str]:
    """Yield a name for a path that fits into a socket address, however long the folder's is."""
    folder = os.open(path.parent, os.O_PATH)
    try:
        yield f"/proc/self/fd/{folder}/{path.name}"
    finally:
        os.close(folder)
