"""Verdicts: stop a connection at the gateways of its site, its later subflows too, until a time or by hand."""

from collections.abc import Iterable
from datetime import timedelta
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import transaction
from django.db.models import QuerySet
from django.utils import timezone

from apps.mptcp.models import Connection, ConnectionState, Verdict
from apps.mptcp.services.announcements import announce_verdict
from apps.mptcp.specs import ENFORCER_ROLE, VERDICTS_MAX
from nfvportal.audit.services import audit_record
from nfvportal.events.services import event_publish
from nfvportal.inventory.desired_states import devices_mark
from nfvportal.inventory.models import Device
from nfvportal.jobs.each import for_each
from nfvportal.lib.errors import InvalidInputError

EXPIRES_MIN_S: Final = 10
EXPIRES_MAX_S: Final = 30 * 86_400


class VerdictRefusedError(Exception):
    """The verdict does not fit what is known of the connection; says why, in words."""


def verdict_create(
    *, connection: Connection, reason: str, expires_in_s: float, is_forced: bool, user: User
) -> Verdict:
    """Block a connection.

    Raises:
        InvalidInputError: ``reason`` is empty or ``expires_in_s`` is out of range.
        VerdictRefusedError: evidence is too weak and ``is_forced`` is not set; or it is blocked already, gone, or no
            gateway can enforce it.
    """
    if not reason.strip():
        raise InvalidInputError("reason", "is required")
    if not EXPIRES_MIN_S <= expires_in_s <= EXPIRES_MAX_S:
        raise InvalidInputError("expires_in_s", f"must be from {EXPIRES_MIN_S} to {EXPIRES_MAX_S} seconds")
    with transaction.atomic():
        locked = (
            Connection.objects.select_for_update(of=("self",))
            .select_related("domain__site")
            .get(pk=connection.pk)
        )
        _refuse(locked, is_forced)
        gateways = list(enforcers_of(locked))
        if not gateways:
            where = locked.domain.site.name if locked.domain else "any site"
            raise VerdictRefusedError(
                f"no device at {where} has the role {ENFORCER_ROLE}; "
                'use "Add a sensor" on the gateway, with "Enforce block rules"'
            )
        row = Verdict.objects.create(
            connection=locked,
            reason=reason.strip(),
            is_forced=is_forced and not locked.is_blockable,
            gateways=[device.name for device in gateways],
            created_by=user.get_username(),
            expires_at=timezone.now() + timedelta(seconds=expires_in_s),
        )
        _note(row, "mptcp.verdict_create", user.get_username(), "warning")
        devices_mark(device.pk for device in gateways)
        announce_verdict(locked)
    return row


def _refuse(connection: Connection, is_forced: bool) -> None:
    if connection.state == ConnectionState.GONE:
        raise VerdictRefusedError(
            f"it was merged into connection {connection.merged_into_id}; block that one"
        )
    if connection.verdicts.filter(ended_at=None).exists():
        raise VerdictRefusedError("the connection is already blocked")
    if not connection.is_blockable and not is_forced:
        raise VerdictRefusedError(
            "the evidence is weak: a subflow has neither a token nor a DSN match in both directions, so the rule "
            "could block unrelated traffic. Set force to block anyway"
        )
    if Verdict.objects.filter(ended_at=None).count() >= VERDICTS_MAX:
        raise VerdictRefusedError(
            f"at most {VERDICTS_MAX} block rules can be active; unblock a connection first"
        )


def verdict_undo(*, row: Verdict, actor: str, reason: str) -> Verdict:
    """End a verdict; one that is over stays as it ended."""
    with transaction.atomic():
        locked = (
            Verdict.objects.select_for_update(of=("self",))
            .select_related("connection__domain")
            .get(pk=row.pk)
        )
        if locked.ended_at is not None:
            return locked
        locked.ended_at, locked.ended_by, locked.end_reason = timezone.now(), actor, reason[:500]
        locked.save(update_fields=["ended_at", "ended_by", "end_reason"])
        _note(locked, "mptcp.verdict_undo", actor, "info")
        enforcers_mark(locked.connection)
        announce_verdict(locked.connection)
    return locked


def verdicts_expire() -> int:
    """End verdicts whose time is over (gateways have done so themselves); return how many."""
    over = Verdict.objects.filter(ended_at=None, expires_at__lte=timezone.now())
    return len(
        for_each(over, lambda row: verdict_undo(row=row, actor="", reason="expired"), task="mptcp.expire")
    )


def verdicts_follow(*, changed: Iterable[int], gone: Iterable[int]) -> None:
    """Carry open verdicts on to subflows that joined, and to the connection that a blocked one turned out to be."""
    for row in _open(gone).select_related("connection__merged_into__domain"):
        kept = row.connection.merged_into
        if kept is None:
            continue
        if kept.verdicts.filter(ended_at=None).exists():
            verdict_undo(row=row, actor="", reason=f"merged into connection {kept.pk}, which is also blocked")
            continue
        with transaction.atomic():
            Verdict.objects.filter(pk=row.pk).update(connection=kept)
            enforcers_mark(kept)
            announce_verdict(kept)
    for row in _open(changed).select_related("connection__domain"):
        enforcers_mark(row.connection)


def _open(connections: Iterable[int]) -> "QuerySet[Verdict]":
    return Verdict.objects.filter(ended_at=None, connection__in=list(connections))


def enforcers_of(connection: Connection) -> QuerySet[Device]:
    """Return the gateways that can stop a connection: those of its site; of a capture, all there are."""
    devices = Device.objects.filter(roles__contains=[ENFORCER_ROLE])
    return devices.filter(site=connection.domain.site) if connection.domain else devices


def enforcers_mark(connection: Connection) -> None:
    """Let the gateways that can stop a connection be computed anew."""
    devices_mark(enforcers_of(connection).values_list("pk", flat=True))


def _note(row: Verdict, action: str, actor: str, severity: Any) -> None:
    reason = (row.end_reason or f"unblocked by {actor}") if row.ended_at else row.reason
    after = {"verdict": row.pk, "connection": row.connection_id, "reason": reason}
    audit_record(
        actor=actor or None,
        action=action,
        subject=f"connection {row.connection_id}",
        before=None,
        after=after,
    )
    event_publish(
        type=action,
        at_s=timezone.now().timestamp(),
        severity=severity,
        subject=f"connection {row.connection_id}",
        data={**after, "block_rule": row.pk, "gateways": row.gateways, "by": actor},
    )
