"""``module-paths.md``: where the modules of release 0.11.0 are today."""

from collections.abc import Iterator
from typing import Final

from nfvportal.aliases import MOVED
from tools.reference.markdown import table

INTRO: Final = """\
Find today's path of a Python module that moved in 0.12.0. Every former path keeps working: in imports, after `python -m`, in systemd units
and in settings. You need not change anything, and a plugin that also supports earlier releases should keep the former paths.
Log lines show today's names.

A package's row also covers those of its modules that have no row."""


def page() -> Iterator[str]:
    """Yield the page's blocks."""
    yield from ("# Moved modules", INTRO)
    yield table(("Former path", "Today's path"), ((f"`{old}`", f"`{new}`") for old, new in MOVED.items()))
