"""Checks what a device reports against the ``Owner`` in the manifests, before anything stores it or reacts to it."""

import logging
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from pkgutil import resolve_name
from typing import Any, Final

from prometheus_client import Counter

from nfvportal.plugins import Owner
from nfvportal.plugins.registry import registry
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.fleet.southbound.refusals import RefusalBrake
from nfvportal.portal.inventory.standby import principal_ids

logger = logging.getLogger(__name__)
Columns = Mapping[str, Sequence[Any]]
Claim = tuple[str, int, Any]  # the function that checks it, the device, and the value that it names
Report = tuple[int, str, Mapping[str, Any]]  # a device's ID and name, and the frame of its event
# Audit entries are never deleted, so a device must not be able to add many.
AUDIT_EVERY_S: Final = 3600.0
# Samples arrive several times a second, so a confirmed value is remembered for up to this long.
REMEMBER_S: Final = 30.0

REJECTED = Counter(
    "nfvportal_agent_reports_rejected", "Events and sample rows that their sender does not own", ["kind"]
)
_brake = RefusalBrake(AUDIT_EVERY_S)


def event_subject(data: Mapping[str, Any], device_name: str) -> str:
    """Return the subject of an event that a device reports."""
    return str(data.get("link") or data.get("subject") or device_name)


def _bulk_confirmed(claims: Iterable[Claim]) -> set[Claim]:
    """Return the claims that the manifests' ``bulk_owners`` confirm. The others are still to be checked."""
    asked = defaultdict[str, set[tuple[int, str | int]]](set)
    for function, device_id, value in claims:
        if function in registry().bulk_owners and _is_identifier(value):
            asked[function].add((device_id, value))
    return {
        (function, *pair)
        for function, pairs in asked.items()
        for pair in resolve_name(registry().bulk_owners[function])(pairs)
    }


def sample_claims_confirm(batches: Iterable[tuple[str, int, Columns]]) -> set[Claim]:
    """Check the samples of many devices at once, for ``owned_rows``."""
    return _bulk_confirmed(
        (function, device_id, value)
        for role, device_id, columns in batches
        for name, function in (registry().roles[role].samples_owner or {}).items()
        if function in registry().bulk_owners
        for value in set(filter(_is_identifier, columns.get(name, ())))
    )


def event_problems(reports: Sequence[Report]) -> list[str]:
    """Return why each device may not send its event; empty if it may, or if the event has no declared owner.

    Owners that the manifests can check in bulk cost no query per event.
    """
    owners = [getattr(registry().events.get(frame["event"]), "owner", None) for _, _, frame in reports]
    senders = defaultdict[str, set[int]](set)
    for (device_id, _, frame), owner in zip(reports, owners, strict=True):
        if owner and owner.fields:
            senders[frame["role"]].add(device_id)
    principals = {role: principal_ids(device_ids, role) for role, device_ids in senders.items()}
    owned = [
        (owner, principals.get(frame["role"], {}).get(device_id, device_id), name, frame)
        for (device_id, name, frame), owner in zip(reports, owners, strict=True)
    ]
    claims = _bulk_confirmed(
        (function, device_id, frame["data"].get(field))
        for owner, device_id, _, frame in owned
        if owner
        for field, function in owner.fields.items()
    )
    return [_problem(owner, pk, name, frame, claims) if owner else "" for owner, pk, name, frame in owned]


def _problem(
    owner: Owner, device_id: int, device_name: str, frame: Mapping[str, Any], claims: Collection[Claim]
) -> str:
    if frame["role"] not in owner.roles:
        return f"only {' or '.join(owner.roles) or 'the portal'} sends this event"
    named = {name: value for name in owner.fields if (value := frame["data"].get(name)) not in (None, "")}
    confirmed: set[tuple[str, str | int]] = set()
    for name, value in named.items():
        function = owner.fields[name]
        if not _is_identifier(value) or not (
            (function, device_id, value) in claims
            or (function, value) in confirmed
            or value in resolve_name(function)(device_id, {value})
        ):
            return f"{name} {value!r:.80} does not belong to the device, or no longer exists"
        confirmed.add((function, value))
    subject = event_subject(frame["data"], device_name)
    if subject not in (device_name, *named.values()):
        return f"subject {subject!r:.80} does not belong to the device"
    return ""


def rejection_record(*, device_id: int, device_name: str, event: str, reason: str) -> None:
    """Count a rejected event, and audit it unless one of its type from that device was audited recently."""
    REJECTED.labels("event").inc()
    kind = event if event in registry().events else ""
    suppressed_count = _brake.admit(str(device_id), kind, time.monotonic())
    if suppressed_count is None:
        return
    logger.warning("rejected the event %r of %s: %s", event, device_name, reason)
    audit_record(
        actor=f"agent of {device_name}",
        action="inventory.event_rejected",
        subject=device_name,
        before=None,
        after={"event": event, "reason": reason, "suppressed_count": suppressed_count},
    )


def owned_rows(
    *, role: str, device_id: int, columns: Columns, claims: Collection[Claim] = ()
) -> Columns | None:
    """Return a batch of samples without the rows about others' objects; ``None`` if that leaves no row."""
    foreign: set[int] = set()
    for name, function in (registry().roles[role].samples_owner or {}).items():
        column = columns.get(name, ())
        known = _confirmed(time.monotonic() // REMEMBER_S)[function, device_id]
        new = {value for value in column if _is_identifier(value)} - known - {""}
        known.update(value for value in new if (function, device_id, value) in claims)
        if new := new - known:
            known.update(resolve_name(function)(device_id, new))
        foreign.update(
            row
            for row, value in enumerate(column)
            if value not in (None, "") and not (_is_identifier(value) and value in known)
        )
    if not foreign:
        return columns
    REJECTED.labels("sample").inc(len(foreign))
    kept = {
        name: [value for row, value in enumerate(column) if row not in foreign]
        for name, column in columns.items()
    }
    return kept if any(kept.values()) else None


@lru_cache(maxsize=1)
def _confirmed(period: float) -> defaultdict[tuple[str, int], set[str | int]]:
    """Return (function, device) -> its values. Each period starts empty."""
    return defaultdict(set)


def _is_identifier(value: object) -> bool:
    """Neither ``True`` nor ``1.0`` counts: both equal 1 in Python, but are different names."""
    return type(value) is str or (type(value) is int and 0 <= value < 2**63)
