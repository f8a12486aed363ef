"""Runs system programs such as ``ip``, ``nft``, ``tc`` and ``wg`` to completion, without a shell."""

import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

COMMAND_TIMEOUT_S: Final = 10.0
# Searched after PATH, which lacks the first two for ordinary users on Debian. The last is the virtual environment.
SYSTEM_DIRECTORIES: Final = ("/usr/sbin", "/sbin", str(Path(sys.executable).parent))


class CommandError(OSError):
    """A program did not succeed. ``reason`` is its own error output; the message also names the command."""

    def __init__(self, command: str, reason: str) -> None:
        super().__init__(f"{command}: {reason}")
        self.reason = reason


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


def run_command(
    argv: Sequence[str], text: str = "", *, timeout_s: float = COMMAND_TIMEOUT_S, pass_fds: Sequence[int] = ()
) -> str:
    """Run a program in the calling thread's network namespace and return its standard output.

    Args:
        text: its standard input.
        pass_fds: descriptors that it inherits.

    Raises:
        CommandError: it is missing, timed out, or exited with an error.
    """
    try:
        done = subprocess.run(
            argv, executable=find_program(argv[0]), input=text, capture_output=True, text=True, errors="replace",
            timeout=timeout_s, pass_fds=pass_fds, check=False,
        )  # fmt: skip
    except subprocess.TimeoutExpired as error:
        raise CommandTimeoutError(" ".join(argv), f"timed out after {timeout_s:g} s") from error
    if done.returncode:
        reason = done.stderr.strip() or done.stdout.strip() or f"exit code {done.returncode}"
        raise CommandError(" ".join(argv), reason)
    return done.stdout
