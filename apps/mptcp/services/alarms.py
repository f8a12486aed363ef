"""Alarms of connections: what the engine finds odd, and somebody can act upon."""

from typing import Final

from apps.mptcp.engine.answers.values import AlarmKind, Change
from apps.mptcp.models import AssociationDomain, Connection
from nfvportal.portal.alarms.services import alarm_report

# TABLE: what is an attack, and what to do. All else that the engine finds odd (an address that is announced twice,
# bytes that do not add up) is a doubt about one connection: subscribers hear of it, nobody has to get up for it.
ATTACKS: Final = {
    AlarmKind.JOIN_FLOOD: "Block the connection or the source host.",
    AlarmKind.KEY_CHANGE: "This may be an attempt to reset or hijack the connection. Check the source.",
}


def attack_report(*, domain: AssociationDomain, connection: Connection | None, change: Change) -> None:
    """Raise an alarm when a change tells of an attack; it closes when the engine does not see it again.

    A flood touches any number of connections: it is one alarm of its site.
    """
    assert change.alarm is not None
    advice = ATTACKS.get(change.alarm)
    if advice is None:
        return
    key, subject = f"domain:{domain.pk}", str(domain.site)
    if connection is not None and change.alarm != AlarmKind.JOIN_FLOOD:
        key, subject = f"connection:{connection.pk}", f"connection {connection.pk} at {domain.site}"
    alarm_report(
        kind=f"mptcp.{change.alarm.value}",
        key=key,
        subject=subject,
        words=f"{change.words}. {advice}",
        data={"connection": connection.pk} if connection else {},
        site_id=domain.site_id,
    )


def loss_report(*, domain: AssociationDomain) -> None:
    """Say that records of a domain are lost now: more arrive than workers read."""
    alarm_report(
        kind="mptcp.records_lost",
        key=f"domain:{domain.pk}",
        subject=str(domain.site),
        words="Records arrive faster than they are processed, so connections may be missed. "
        "Lower the sampling rate or add CPU cores.",
        site_id=domain.site_id,
    )
