"""Commands that drivers of a switch run, and the bridge they program."""

import asyncio
import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

from nfvportal.datapath.linux.commands import CommandError, CommandTimeoutError, run_command

_FAILED_LINE: Final = re.compile(r"Command failed -:(\d+)")


@dataclass(frozen=True, slots=True)
class Bridge:
    """A Linux bridge and the interfaces that are its ports, by name."""

    name: str
    ports: tuple[str, ...]


async def run_batch(program: str, commands: list[str]) -> tuple[int, str]:
    """Run commands of ``tc`` or ``bridge`` in one process, up to the first that is refused.

    Returns its index and why it was refused; an empty text when none was.
    """
    if not commands:
        return 0, ""
    try:
        await asyncio.to_thread(run_command, [program, "-batch", "-"], "\n".join(commands) + "\n")
    except CommandError as error:
        line = _FAILED_LINE.search(error.reason)
        reason = " ".join(_FAILED_LINE.sub("", error.reason).split())
        return int(line[1]) - 1 if line else 0, reason or error.reason
    return 0, ""


async def run_json(argv: Sequence[str]) -> list[dict[str, Any]]:
    """Return the rows a command prints as JSON; none where it fails.

    Raises:
        CommandTimeoutError: the state of the device is unknown, which is not the same as empty.
    """
    try:
        out = await asyncio.to_thread(run_command, argv)
    except CommandTimeoutError:
        raise
    except CommandError:
        return []
    rows: list[dict[str, Any]] = json.loads(out or "[]")
    return rows


async def bridge_find() -> Bridge | None:
    """Return this device's bridge that has ports, the first by its first port; ``None`` where there is none."""
    rows = await run_json(["ip", "-json", "-details", "link", "show", "type", "bridge_slave"])
    slaves = [row for row in rows if row.get("master")]
    if not slaves:
        return None
    name = slaves[0]["master"]
    return Bridge(name, tuple(sorted(row["ifname"] for row in slaves if row["master"] == name)))
