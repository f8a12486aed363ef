"""The results of a diff or an apply: changes, or the problems that prevented them. None of them holds a secret."""

import hashlib
import json
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Literal

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import place

MAX_PROBLEMS: Final = 100
Action = Literal["create", "update", "delete"]


def key_name(key: Sequence[str]) -> str:
    """Return the name of an object in messages.

    >>> key_name(("gw-a", "eth0"))
    'gw-a:eth0'
    """
    return ":".join(part for part in key if part)


@dataclass(frozen=True, slots=True)
class Change:
    """The change of one object. ``before`` and ``after`` of an update have only the fields that differ."""

    section: str
    key: tuple[str, ...]
    action: Action
    before: dict[str, Any] | None
    after: dict[str, Any] | None

    @property
    def name(self) -> str:
        """The object's key as one text."""
        return key_name(self.key)

    def data(self) -> dict[str, Any]:
        """Return the change as JSON values."""
        return {name: getattr(self, name) for name in ("section", "name", "action", "before", "after")}


@dataclass(slots=True)
class Outcome:
    """What an apply changed, or would change."""

    changes: list[Change] = field(default_factory=list)
    unchanged: int = 0
    warnings: list[str] = field(default_factory=list)

    def counts(self) -> dict[str, int]:
        """Return the numbers of created, updated, deleted and unchanged objects."""
        actions = Counter(change.action for change in self.changes)
        changed = {"created": actions["create"], "updated": actions["update"], "deleted": actions["delete"]}
        return {**changed, "unchanged": self.unchanged}

    def summary(self) -> str:
        """Return the counts as text."""
        return ", ".join(f"{count} {name}" for name, count in self.counts().items())

    def digest(self) -> str:
        """Return a hash of which objects change and of the values that they lose."""
        changes = sorted(
            json.dumps([c.section, c.key, c.action, c.before], sort_keys=True) for c in self.changes
        )
        return hashlib.sha256("\n".join(changes).encode()).hexdigest()[:16]

    def data(self) -> dict[str, Any]:
        """Return the outcome as JSON values."""
        changes = [change.data() for change in self.changes]
        return {**self.counts(), "digest": self.digest(), "warnings": self.warnings, "changes": changes}


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """One reason why a document cannot be applied. Parts that are not known are empty."""

    file: str = ""
    line: int | None = None
    section: str = ""
    name: str = ""
    field: str = ""
    message: str

    def __str__(self) -> str:
        subject = f"{self.section} {self.name}".strip()
        parts = (place(self.file, self.line), subject, self.field, self.message)
        return ": ".join(part for part in parts if part)


class ConfigError(InvalidInputError):
    """A document was rejected and nothing was changed. ``problems`` has the first ``MAX_PROBLEMS`` of ``count``."""

    def __init__(self, problems: Sequence[Problem]) -> None:
        self.problems, self.count = list(problems[:MAX_PROBLEMS]), len(problems)
        listed = f"; the first {MAX_PROBLEMS} are listed" if self.count > MAX_PROBLEMS else ""
        self.summary = f"{self.count} error{'' if self.count == 1 else 's'}, nothing was changed{listed}"
        super().__init__("", "\n".join([f"{self.summary}:", *map(str, self.problems)]))
