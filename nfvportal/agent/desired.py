"""The last desired state, kept on the device's disk so that the agent works without the portal."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from nfvportal.agent.files import read_json, replace_json
from nfvportal.common.errors import InvalidInputError


@dataclass(frozen=True, slots=True)
class Desired:
    """What a role should make true; ``spec`` is ``None`` when it was withdrawn and is yet to undo what it made."""

    revision: int
    spec: Mapping[str, Any] | None


class DesiredStore:
    """``desired.json``: role name -> ``{revision, spec}``. It holds secrets."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def load(self) -> dict[str, Desired]:
        """Return what is on disk; empty when there is nothing.

        Raises:
            InvalidInputError: the file is damaged.
        """
        try:
            return {
                role: Desired(int(item["revision"]), None if item["spec"] is None else dict(item["spec"]))
                for role, item in read_json(self._path, {}).items()
            }
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise InvalidInputError(
                str(self._path), f"must hold role -> revision, spec: {error!r}"
            ) from error

    def save(self, desired: Mapping[str, Desired]) -> None:
        """Replace the file."""
        replace_json(
            self._path,
            {role: {"revision": item.revision, "spec": item.spec} for role, item in desired.items()},
        )
