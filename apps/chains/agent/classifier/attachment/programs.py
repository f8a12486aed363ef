"""Runs ``ip``, ``tc`` and ``nft``; their failures become errors that the portal shows."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import CommandError, run_program


@contextmanager
def reported() -> Iterator[None]:
    """Turn a command's failure into an ``InvalidInputError``."""
    try:
        yield
    except CommandError as error:
        raise InvalidInputError(
            "", f"`{error.command}` failed: {' '.join(error.reason.split())[:300]}"
        ) from error


def run(*argv: str, text: str = "") -> str:
    """Return a command's output; ``text`` is its input.

    Raises:
        InvalidInputError: the program is missing or failed.
    """
    with reported():
        return run_program(*argv, text=text)


def ip_rows(*arguments: str) -> list[dict[str, Any]]:
    """Return what ``ip`` lists; errors as of ``run``."""
    rows: list[dict[str, Any]] = json.loads(run("ip", "-json", "-Numeric", *arguments) or "[]")
    return rows
