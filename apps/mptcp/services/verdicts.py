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
from apps.mptcp.services.leases import block_rules_lock
from apps.mptcp.specs import ENFORCER_ROLE, VERDICTS_MAX
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.jobs.each import for_each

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
        block_rules_lock()
        locked = (
            Connection.objects.select_for_update(of=("self",))
            .select_related("domain__site")
            .get(pk=connection.pk)
        )
        _refuse(locked, is_forced)
        row = Verdict(
            connection=locked,
            reason=reason.strip(),
            is_forced=is_forced and not locked.is_blockable,
            created_by=user.get_username(),
            expires_at=timezone.now() + timedelta(seconds=expires_in_s),
        )
        verdict_start(row)
    return row


def verdict_start(row: Verdict) -> None:
    """Save a new block rule and send it to its enforcers. The caller holds ``block_rules_lock``.

    Raises:
        VerdictRefusedError: too many rules are in force, or no device can enforce this one.
    """
    if Verdict.objects.filter(ended_at=None).count() >= VERDICTS_MAX:
        raise VerdictRefusedError(
            f"at most {VERDICTS_MAX} block rules can be active; unblock a connection first"
        )
    gateways = list(enforcers_of(row))
    if not gateways:
        where = site.name if (site := _site_of(row)) else "any site"
        raise VerdictRefusedError(
            f"no device at {where} has the role {ENFORCER_ROLE}; "
            'use "Add a sensor" on the gateway, with "Enforce block rules"'
        )
    row.gateways = [device.name for device in gateways]
    row.save(force_insert=True)
    _note(row, "mptcp.verdict_create", row.created_by, "warning")
    devices_mark(device.pk for device in gateways)
    announce_verdict(row)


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
        enforcers_mark(locked)
        announce_verdict(locked)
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
        kept = row.connection.merged_into if row.connection else None
        if kept is None:
            continue
        is_blocked = kept.verdicts.filter(ended_at=None).exists()
        if is_blocked and not row.flows:
            verdict_undo(row=row, actor="", reason=f"merged into connection {kept.pk}, which is also blocked")
            continue
        with transaction.atomic():
            row.connection = None if is_blocked else kept
            row.save(update_fields=["connection"])
            enforcers_mark(row)
            announce_verdict(row)
    for row in _open(changed).filter(flows=[]).select_related("connection__domain"):
        enforcers_mark(row)


def _open(connections: Iterable[int]) -> "QuerySet[Verdict]":
    return Verdict.objects.filter(ended_at=None, connection__in=list(connections))


def _site_of(row: Verdict) -> Site | None:
    """Return the site to which a rule is limited. Network-wide rules and rules on captures have none."""
    domain = row.connection.domain if row.connection and not row.flows else None
    return domain.site if domain else None


def enforcers_of(row: Verdict) -> QuerySet[Device]:
    """Return the devices that enforce a rule."""
    devices = Device.objects.filter(roles__contains=[ENFORCER_ROLE])
    return devices.filter(site=site) if (site := _site_of(row)) else devices


def enforcers_mark(row: Verdict) -> None:
    """Recompute the desired state of the devices that enforce a rule."""
    devices_mark(enforcers_of(row).values_list("pk", flat=True))


def _note(row: Verdict, action: str, actor: str, severity: Any) -> None:
    reason = (row.end_reason or f"unblocked by {actor}") if row.ended_at else row.reason
    after = {"verdict": row.pk, "connection": row.connection_id, "reason": reason}
    audit_record(
        actor=actor or None,
        action=action,
        subject=row.subject,
        before=None,
        after=after,
    )
    event_publish(
        type=action,
        at_s=timezone.now().timestamp(),
        severity=severity,
        subject=row.subject,
        data={**after, "block_rule": row.pk, "gateways": row.gateways, "by": actor},
    )
