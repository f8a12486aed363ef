"""Runs ``ip``, ``tc`` and ``nft``; their failures become errors that the portal shows."""

import json
from typing import Any, Final

from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux.commands import CommandError, ProgramMissingError, find_program, run_command

_PACKAGES: Final = {"ip": "iproute2", "tc": "iproute2", "nft": "nftables"}


def require(program: str) -> None:
    """Check that a program is installed.

    Raises:
        InvalidInputError: it is not.
    """
    try:
        find_program(program)
    except ProgramMissingError as error:
        limit = f"{program} is not installed on this device: install {_PACKAGES[program]}"
        raise InvalidInputError("", limit) from error


def run(*argv: str, text: str = "") -> str:
    """Return a command's output; ``text`` is its input.

    Raises:
        InvalidInputError: the program is missing or failed.
    """
    require(argv[0])
    try:
        return run_command(argv, text)
    except CommandError as error:
        reason = " ".join(error.reason.split())[:300]
        raise InvalidInputError("", f"`{' '.join(argv)}` failed: {reason}") from error


def ip_rows(*arguments: str) -> list[dict[str, Any]]:
    """Return what ``ip`` lists; errors as of ``run``."""
    rows: list[dict[str, Any]] = json.loads(run("ip", "-json", "-Numeric", *arguments) or "[]")
    return rows
