"""Which alarms one cause seems to lie behind: a provider that fails takes many sites down, and is one incident.

| a new alarm | belongs to |
|---|---|
| was there in an open incident minutes ago | that one: a link that flaps is no news |
| shares a cause, or the thing it is about, with one that opened in the last minutes | that one |
| began within seconds of an alarm of an open incident | that one |
| says that a device is offline, at a site with a recent critical alarm | that one: it is the same outage |
| else | an incident of its own |
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Final

from django.db import connection, transaction
from django.db.models import Q
from django.utils import timezone

from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm, Incident
from nfvportal.portal.alarms.selectors import alarm_data
from nfvportal.portal.web.live.publish import publish

TOGETHER: Final = timedelta(seconds=10)
JOINS_WITHIN: Final = timedelta(minutes=10)
# After so long an incident is over, and an alarm that opens again is news, even when its old incident lasts. Longer
# than the twelve minutes that a flapping alarm stays open after its last cause.
QUIET: Final = timedelta(minutes=15)
_COMPARED: Final = ("kind", "key", "causes", "incident", "began_at", "closed_at", "site_id", "data")
OFFLINE: Final = "inventory.device_offline"
LOCK: Final = 0x616C61726D  # "alarm": one sweep at a time, or one cause would make two incidents


@dataclass(slots=True)
class Group:
    """An open incident with what tells whether an alarm belongs to it."""

    incident: Incident
    alarms: list[Alarm] = field(default_factory=list)
    joined: list[Alarm] = field(default_factory=list)  # in this sweep
    causes: set[str] = field(default_factory=set)

    def add(self, alarm: Alarm) -> None:
        """Take an alarm in."""
        self.alarms.append(alarm)
        self.causes |= causes_of(alarm)

    def shares_cause(self, alarm: Alarm) -> bool:
        """Whether it has recently got an alarm with the same cause."""
        return self._is_recent(alarm) and not self.causes.isdisjoint(causes_of(alarm))

    def explains_silence(self, alarm: Alarm) -> bool:
        """Whether the alarm is about an offline device, which is reported a minute after the outage of its site."""
        if alarm.kind != OFFLINE or not self._is_recent(alarm):
            return False
        critical = (other for other in self.alarms if KINDS[other.kind].severity == "critical")
        return any(other.closed_at is None and alarm.site_id in other.felt_at for other in critical)

    def _is_recent(self, alarm: Alarm) -> bool:
        assert alarm.opened_at is not None
        return alarm.opened_at - self.incident.active_at <= JOINS_WITHIN

    def began_with(self, alarm: Alarm) -> bool:
        """Whether one of its alarms began at about the same time."""
        assert alarm.began_at is not None
        return any(
            other.began_at and abs(other.began_at - alarm.began_at) <= TOGETHER for other in self.alarms
        )


def causes_of(alarm: Alarm) -> set[str]:
    """Return what alarms of one cause have in common: what the app says, and the thing that it is about."""
    return {alarm.key.split("/")[0], *alarm.causes}


def incidents_sweep() -> None:
    """Put open alarms into incidents, and close incidents that have been quiet for long enough."""
    now = timezone.now()
    with transaction.atomic():
        with connection.cursor() as cursor:
            cursor.execute("SELECT pg_advisory_xact_lock(%s)", [LOCK])
        groups = {row.pk: Group(row) for row in Incident.objects.filter(closed_at=None)}
        for alarm in Alarm.objects.filter(incident__in=groups, kind__in=KINDS).only(*_COMPARED):
            groups[alarm.incident_id or 0].add(alarm)
        is_new = Q(incident=None) | Q(incident__closed_at__isnull=False)
        opened = Alarm.objects.filter(is_new, kind__in=KINDS, closed_at=None, opened_at__isnull=False)
        locked = opened.select_for_update(of=["self"], skip_locked=True)
        for alarm in locked.only(*_COMPARED, "opened_at").order_by("opened_at", "id"):
            _join(alarm, groups)
        for group in groups.values():
            if group.joined:
                Alarm.objects.filter(pk__in=[each.pk for each in group.joined]).update(
                    incident=group.incident
                )
                group.incident.save(update_fields=["active_at"])
                alarms_announce(
                    [Alarm.objects.get(pk=group.joined[-1].pk)]
                )  # pages that show what belongs together look again
            _close(group, now)


def _join(alarm: Alarm, groups: dict[int, Group]) -> None:
    assert alarm.opened_at is not None
    tests = (Group.shares_cause, Group.explains_silence, Group.began_with)
    group = next((group for test in tests for group in groups.values() if test(group, alarm)), None)
    if group is None:
        incident = Incident.objects.create(opened_at=alarm.opened_at, active_at=alarm.opened_at)
        group = groups[incident.pk] = Group(incident)
    group.add(alarm)
    group.joined.append(alarm)
    group.incident.active_at = max(group.incident.active_at, alarm.opened_at)


def alarms_announce(alarms: Sequence[Alarm]) -> None:
    """Send alarms to the pages after the commit."""
    changes = [{"alarm": alarm_data(alarm)} for alarm in alarms]

    def tell() -> None:
        for change in changes:
            publish("alarms", "alarm_changed", change)

    if changes:
        transaction.on_commit(tell, robust=True)


def _close(group: Group, now: datetime) -> None:
    ended_at = max(
        (now if alarm.closed_at is None else alarm.closed_at for alarm in group.alarms),
        default=group.incident.active_at,
    )
    if now - ended_at >= QUIET:
        group.incident.closed_at = ended_at
        group.incident.save(update_fields=["closed_at"])
