"""The log of changes that subscribers replay: written in the transaction of the change, numbered in order."""

from collections.abc import Mapping, Sequence
from typing import Any

from django.db import transaction

from apps.mptcp.engine.answers.values import Change, ChangeKind
from apps.mptcp.models import AssociationDomain, ChangeLog, Connection, Subflow
from apps.mptcp.services.alarms import attack_report
from apps.mptcp.services.join_events import joins_publish
from apps.mptcp.services.leases import changes_lock
from nfvportal.celery import app


def changes_store(
    *, domain: AssociationDomain, changes: Sequence[Change], stored: Mapping[int, Connection]
) -> None:
    """Write changes to the log and raise alarms for the attacks among them; subscribers are told after the commit.

    Args:
        stored: rows at hand, by the engine's number; others are looked up.
    """
    if not changes:
        return
    rows = dict(stored)
    wanted = {change.connection for change in changes} | {
        change.other for change in changes if change.other is not None
    }
    missing = wanted - rows.keys()
    for row in Connection.objects.filter(domain=domain, engine_id__in=missing):
        rows[row.engine_id] = row
    flows = _flows(domain, changes)
    logged = [_row(change, rows, flows) for change in changes if change.kind != ChangeKind.CONNECTION_FOUND]
    found = [
        _row(change, rows, flows)
        for change in changes
        if change.kind == ChangeKind.CONNECTION_FOUND and change.connection in stored
    ]
    for change in changes:
        if change.kind == ChangeKind.ALARM:
            attack_report(domain=domain, connection=rows.get(change.connection), change=change)
    joins = (ChangeKind.SUBFLOW_JOINED, ChangeKind.CONNECTIONS_MERGED)
    grown = {change.connection for change in changes if change.kind in joins}
    joins_publish(domain=domain, connections=[row for number, row in stored.items() if number in grown])
    changes_lock()
    ChangeLog.objects.bulk_create([*found, *logged])
    transaction.on_commit(deliver_later, robust=True)


def _flows(domain: AssociationDomain, changes: Sequence[Change]) -> dict[int, dict[str, Any]]:
    """Return engine's number of a subflow -> its 4-tuple, for those that changes name."""
    numbers = {change.subflow for change in changes if change.subflow is not None}
    rows = Subflow.objects.filter(connection__domain=domain, engine_id__in=numbers).defer("points")
    return {
        row.engine_id: {"a": row.a, "a_port": row.a_port, "b": row.b, "b_port": row.b_port} for row in rows
    }


def _row(change: Change, rows: Mapping[int, Connection], flows: Mapping[int, dict[str, Any]]) -> ChangeLog:
    data: dict[str, Any] = {}
    if change.subflow is not None:
        data["subflow"] = {"id": change.subflow, **flows.get(change.subflow, {})}
    if change.other is not None:
        other = rows.get(change.other)
        data["other"] = other.pk if other else None
    if change.alarm is not None:
        data |= {"alarm": change.alarm.value, "message": change.words}
    row = rows.get(change.connection)
    return ChangeLog(kind=change.kind.value, connection=row, data=data, at_s=change.at_s)


def deliver_later() -> None:
    """Ask for the delivery to webhooks."""
    app.send_task("mptcp.deliver", queue="notices", retry=False, expires=30)
