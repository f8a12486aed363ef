"""What the functions behind queries and actions receive, return and raise."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from django.contrib.auth.models import User
from django.http import HttpRequest


@dataclass(frozen=True, slots=True)
class Caller:
    """On whose behalf a query or action runs.

    Args:
        user: whose role and sites apply; ``None`` is the portal itself, which may do everything.
        via: the app or rule that makes the call, for the audit trail.
        is_read_only: whether actions are denied, as for an API token without write access.
        request: gives the audit log the client's address.
        reporter_id: the device whose event led to the call. An action must not let it affect other sites.
    """

    user: User | None
    via: str = ""
    is_read_only: bool = False
    request: HttpRequest | None = None
    reporter_id: int | None = None

    @classmethod
    def system(cls, via: str) -> "Caller":
        """Return a caller with all permissions, for work that no user started."""
        return cls(None, via)

    @property
    def name(self) -> str:
        """Return the user name; empty for the portal."""
        return self.user.get_username() if self.user else ""


@dataclass(frozen=True, slots=True)
class ActionResult:
    """What an action did.

    Args:
        subject: the name of what it changed.
        undo: JSON arguments for the action's undo function; ``None`` if nothing changed.
    """

    subject: str
    output: Mapping[str, Any] = field(default_factory=dict)
    undo: Mapping[str, Any] | None = None


class NotProvidedError(LookupError):
    """No enabled app provides this event, query or action. The message says whether its app is disabled."""


class StateConflictError(Exception):
    """The request is valid, but the current state does not allow it. Nothing was changed."""
