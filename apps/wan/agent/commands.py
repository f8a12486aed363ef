"""Programs of the device that this app's roles need."""

import json
from pathlib import Path

from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux import commands


def run_command(*words: str, text: str = "", packages: str) -> str:
    """Return what a command prints; a missing program is reported as an error of the spec.

    Args:
        text: what it reads.
        packages: what to install where it is missing.

    Raises:
        InvalidInputError: the device lacks the program.
        OSError: the command failed.
    """
    try:
        return commands.run_command(words, text)
    except commands.ProgramMissingError as error:
        raise InvalidInputError("links", f"need {words[0]} on this device: install {packages}") from error


def held_addresses() -> set[tuple[str, str]]:
    """Return interface and address with length of all that this device has; not those valid on one wire only."""
    rows = json.loads(run_command("ip", "-json", "address", packages="iproute2"))
    return {
        (row["ifname"], f"{one['local']}/{one['prefixlen']}")
        for row in rows
        for one in row["addr_info"]
        if one["scope"] == "global"
    }


def secret_write(path: Path, text: str) -> None:
    """Write a file that nobody else may read, whole or not at all."""
    made = path.with_suffix(".new")
    made.unlink(missing_ok=True)
    made.touch(mode=0o600)
    made.write_text(text)
    made.replace(path)
