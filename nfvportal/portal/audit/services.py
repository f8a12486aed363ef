"""Writes of the audit log."""

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.core.serializers.json import DjangoJSONEncoder
from django.http import HttpRequest

from nfvportal.portal.accounts.sealing import without_secrets
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.base.bulk_sql import rows_insert

_Actor = AbstractBaseUser | AnonymousUser | str | None


class AuditedChange(NamedTuple):
    """An object before and after a write; ``None`` if it did not exist. ``kind`` is e.g. ``inventory.device``."""

    kind: str
    subject: str
    before: Mapping[str, Any] | None
    after: Mapping[str, Any] | None

    @property
    def action(self) -> str:
        """E.g. ``inventory.device_update``."""
        verb = "create" if self.before is None else "delete" if self.after is None else "update"
        return f"{self.kind}_{verb}"


def changes_audit(changes: Iterable[AuditedChange], actor: _Actor) -> None:
    """Add an entry for each object that differs, in one statement; see ``audit_record``."""
    differing = (each for each in changes if each.before != each.after)
    rows_insert([_entry(actor, each.action, each.subject, each.before, each.after) for each in differing])


def actions_audit(action: str, subjects: Iterable[str], actor: _Actor) -> None:
    """Add an entry without fields for each subject, in one statement."""
    rows_insert([_entry(actor, action, subject, None, None) for subject in subjects])


def audit_record(
    *,
    actor: _Actor,
    action: str,
    subject: str,
    before: Mapping[str, Any] | None,
    after: Mapping[str, Any] | None,
    request: HttpRequest | None = None,
) -> AuditEntry:
    """Add one entry, in the transaction of the change itself, so that neither exists without the other.

    Args:
        actor: the user, a user name, or ``None`` for the portal itself.
        action: ``<package>.<verb>``, e.g. ``inventory.device_update``.
        subject: what was changed, by the name people know it by.
        before: the fields as they were, or ``None``; what is named like a secret is kept as the word alone.
        after: the fields as they are now, or ``None``; likewise.
        request: where the change came from.
    """
    entry = _entry(actor, action, subject, before, after)
    entry.address = str(request.META.get("REMOTE_ADDR") or "local")[:64] if request is not None else ""
    entry.save(force_insert=True)
    return entry


def _entry(
    actor: _Actor,
    action: str,
    subject: str,
    before: Mapping[str, Any] | None,
    after: Mapping[str, Any] | None,
) -> AuditEntry:
    name = actor if isinstance(actor, str) else (actor.get_username() if actor is not None else "")
    return AuditEntry(
        actor=name, action=action, subject=subject[:200], before=_plain(before), after=_plain(after)
    )


def _plain(fields: Mapping[str, Any] | None) -> Any:
    if fields is None:
        return None
    encoder = DjangoJSONEncoder()
    plain = {
        name: value
        if isinstance(value, str | int | float | bool | list | dict | None)
        else encoder.default(value)
        for name, value in fields.items()
    }
    return without_secrets(plain)
