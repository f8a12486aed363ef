"""What the commands that apply configuration share: their actor, errors, progress and report."""

import getpass
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from django.core.management.base import CommandError, OutputWrapper
from django.db import OperationalError

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.outcome import Outcome
from nfvportal.portal.config.render import outcome_text

EXIT_DIFFERENCES: Final = 3  # 1 is an error, and 2 is argparse's status for wrong arguments


def command_actor() -> str:
    """Return the name for the audit log."""
    try:
        return f"{getpass.getuser()[:100]} (command line)"
    except (KeyError, OSError):  # a container's user may have no name
        return "command line"


@contextmanager
def command_errors() -> Iterator[None]:
    """Report rejected input and an unreachable database without a traceback."""
    try:
        yield
    except InvalidInputError as error:
        raise CommandError(str(error)) from error
    except OperationalError as error:
        raise CommandError(f"The database request failed. Is the portal running? {error}") from error


@contextmanager
def status_line(stream: OutputWrapper) -> Iterator[Callable[[str], None]]:
    """Yield a function that rewrites one line of a terminal, and clear it at the end. Other streams get nothing."""

    def show(text: str) -> None:
        if stream.isatty():
            stream.write(f"\r{text}\x1b[K", style_func=str, ending="")

    try:
        yield show
    finally:
        show("")


def outcome_report(outcome: Outcome, *, is_diff: bool, notes: str = "") -> str:
    """Return the changes, the lines of ``notes``, and a summary."""
    if not outcome.changes:
        last = f"No changes: {outcome.unchanged} unchanged."
    elif is_diff:
        last = f"Preview: {outcome.summary()} (digest {outcome.digest()}). Nothing was applied."
    else:
        last = f"Applied: {outcome.summary()}."
    return f"{outcome_text(outcome)}{notes}{last}\n"
