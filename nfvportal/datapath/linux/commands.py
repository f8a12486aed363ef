"""Runs system programs such as ``ip``, ``nft``, ``tc`` and ``wg`` to completion, without a shell."""

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.realtime import is_realtime

COMMAND_TIMEOUT_S: Final = 10.0
# Searched after PATH, which lacks the first two for ordinary users on Debian. The last is the virtual environment.
SYSTEM_DIRECTORIES: Final = ("/usr/sbin", "/sbin", str(Path(sys.executable).parent))

# Program -> its Debian package, where the names differ.
PACKAGES: Final = {
    **dict.fromkeys(("ip", "tc", "bridge"), "iproute2"),
    "nft": "nftables",
    "ssh-keygen": "openssh-client",
    "wg": "wireguard-tools",
    "dhcpcd": "dhcpcd-base",
    "dnsmasq": "dnsmasq-base",
}


class CommandError(OSError):
    """A program did not succeed. ``reason`` is its own error output; the message also names the command."""

    def __init__(self, command: str, reason: str) -> None:
        super().__init__(f"{command}: {reason}")
        self.command, self.reason = command, reason


class ProgramMissingError(CommandError):
    """The program is not installed."""


class CommandTimeoutError(CommandError):
    """The program did not finish in time and was killed."""


def find_program(name: str) -> str:
    """Return the path of a program.

    Raises:
        ProgramMissingError: it is not installed.
    """
    found = shutil.which(
        name, path=os.pathsep.join((os.environ.get("PATH", os.defpath), *SYSTEM_DIRECTORIES))
    )
    if found is None:
        raise ProgramMissingError(name, f"{name} is not installed")
    return found


def has_program(name: str) -> bool:
    """Whether a program is installed."""
    with contextlib.suppress(ProgramMissingError):
        return bool(find_program(name))
    return False


def at_normal_priority(*argv: str) -> list[str]:
    """Return a command that does not inherit the calling thread's priority. On a WAN gateway, that is real-time."""
    command = list(argv)
    with contextlib.suppress(ProgramMissingError):
        if is_realtime():
            command = [find_program("chrt"), "--other", "0", *command]
    with contextlib.suppress(ProgramMissingError):
        # This runs first, because a niceness below 0 marks the processes of a chain that may become real-time.
        if (niceness := os.getpriority(os.PRIO_PROCESS, 0)) < 0:
            command = [find_program("nice"), "-n", str(-niceness), *command]
    return command


def run_command(
    argv: Sequence[str], text: str = "", *, timeout_s: float = COMMAND_TIMEOUT_S, pass_fds: Sequence[int] = ()
) -> str:
    """Run a program in the calling thread's network namespace, at ordinary priority; return its standard output.

    Args:
        text: its standard input.
        pass_fds: descriptors that it inherits.

    Raises:
        CommandError: it is missing, timed out, or exited with an error.
    """
    program, words = find_program(argv[0]), argv
    if is_realtime():
        # Not SCHED_RESET_ON_FORK: until its exec, a child must be quick, for we hold the interpreter lock meanwhile.
        with contextlib.suppress(ProgramMissingError):
            program, words = find_program("chrt"), ["chrt", "--other", "0", program, *argv[1:]]
    try:
        done = subprocess.run(
            words, executable=program, input=text, capture_output=True, text=True, errors="replace",
            timeout=timeout_s, pass_fds=pass_fds, check=False,
        )  # fmt: skip
    except subprocess.TimeoutExpired as error:
        raise CommandTimeoutError(" ".join(argv), f"timed out after {timeout_s:g} s") from error
    if done.returncode:
        reason = done.stderr.strip() or done.stdout.strip() or f"exit code {done.returncode}"
        raise CommandError(" ".join(argv), reason)
    return done.stdout


def require_program(name: str) -> None:
    """Check that a program is installed.

    Raises:
        InvalidInputError: it is not; names the package.
    """
    try:
        find_program(name)
    except ProgramMissingError as error:
        limit = f"{name} is not installed on this device: install {PACKAGES.get(name, name)}"
        raise InvalidInputError("", limit) from error


def run_program(*argv: str, text: str = "", timeout_s: float = COMMAND_TIMEOUT_S) -> str:
    """Run a program that a spec needs, and return its output.

    Raises:
        InvalidInputError: it is not installed.
        CommandError: it failed.
    """
    try:
        return run_command(argv, text, timeout_s=timeout_s)
    except ProgramMissingError:
        require_program(argv[0])
        raise
