"""Writes of the audit log."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.core.serializers.json import DjangoJSONEncoder
from django.http import HttpRequest

from nfvportal.portal.accounts.sealing import without_secrets
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.base.bulk_sql import rows_insert

_Actor = AbstractBaseUser | AnonymousUser | str | None
_JSON: Final = (str, int, float, list, dict, type(None))


def actions_audit(action: str, subjects: Iterable[str], actor: _Actor) -> None:
    """Add an entry without fields for each subject, in one statement."""
    rows_insert([audit_entry(actor, action, subject, None, None) for subject in subjects])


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

    The objects of a section with ``Section.audit`` need no call: the journal derives their entries.

    Args:
        actor: the user, a user name, or ``None`` for the portal itself.
        action: ``<package>.<verb>``, e.g. ``inventory.device_update``.
        subject: what was changed, by the name people know it by.
        before: the fields as they were, or ``None``; what is named like a secret is kept as the word alone.
        after: the fields as they are now, or ``None``; likewise.
        request: where the change came from.
    """
    entry = audit_entry(actor, action, subject, before, after)
    entry.address = str(request.META.get("REMOTE_ADDR") or "local")[:64] if request is not None else ""
    entry.save(force_insert=True)
    return entry


def audit_entry(
    actor: _Actor,
    action: str,
    subject: str,
    before: Mapping[str, Any] | None,
    after: Mapping[str, Any] | None,
) -> AuditEntry:
    """Return an entry that is not saved yet; see ``audit_record``."""
    name = actor if isinstance(actor, str) else (actor.get_username() if actor is not None else "")
    return AuditEntry(
        actor=name, action=action, subject=subject[:200], before=_plain(before), after=_plain(after)
    )


def _plain(fields: Mapping[str, Any] | None) -> Any:
    if fields is None:
        return None
    plain = {
        name: value if isinstance(value, _JSON) else DjangoJSONEncoder().default(value)
        for name, value in fields.items()
    }
    return without_secrets(plain)
