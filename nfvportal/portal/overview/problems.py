"""Open alarms, grouped so that one button acknowledges an incident."""

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from django.urls import reverse

from nfvportal.portal.accounts.access import AnyUser, sites_of
from nfvportal.portal.alarms.api.serializers import BULK_MAX
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import AlarmData, alarm_data
from nfvportal.portal.notices.words import sentence_of

ALARMS_LISTED: Final = 10


class Button(NamedTuple):
    """A button that posts ``body``, which is JSON, to ``url``."""

    label: str
    url: str
    body: str


@dataclass(frozen=True, slots=True)
class Problem:
    """The open alarms of one incident that the same user, or no user, has acknowledged.

    Args:
        summary: the affected sites and the probable cause, as in notifications.
        alarms: the worst ``ALARMS_LISTED`` of ``count``.
    """

    summary: str
    alarms: Sequence[AlarmData]
    count: int
    since_s: float
    button: Button


def incidents(alarms: Iterable[Alarm]) -> list[list[Alarm]]:
    """Group open alarms, given worst first, by incident and by who acknowledged them. The order is kept."""
    groups: dict[tuple[str, str], list[Alarm]] = defaultdict(list)
    for alarm in alarms:
        cause = f"incident {alarm.incident_id}" if alarm.incident_id else f"alarm {alarm.pk}"
        groups[cause, alarm.taken_by].append(alarm)
    return list(groups.values())


def incidents_for(user: AnyUser, alarms: Sequence[Alarm]) -> list[list[Alarm]]:
    """Return ``incidents``; for a site-restricted user, who acknowledges one alarm at a time, each alarm alone."""
    return incidents(alarms) if sites_of(user) is None else [[alarm] for alarm in alarms]


def problem_of(alarms: Sequence[Alarm], site_labels: Mapping[int, str], username: str) -> Problem:
    """Return one group of ``incidents`` as a user sees it."""
    return Problem(
        summary=sentence_of(alarms, site_labels),
        alarms=[alarm_data(alarm) for alarm in alarms[:ALARMS_LISTED]],
        count=len(alarms),
        since_s=min(alarm.opened_at.timestamp() for alarm in alarms if alarm.opened_at),
        button=_button(alarms, username),
    )


def _button(alarms: Sequence[Alarm], username: str) -> Button:
    holder = alarms[0].taken_by
    body: dict[str, object] = {}
    if holder == username:
        label, action = "Unacknowledge", "unacknowledge"
    else:
        label, action = f"Take over from {holder}" if holder else "Acknowledge", "acknowledge"
        body["previous_user"] = holder
    if len(alarms) == 1:  # site-restricted users may use only this route
        return Button(label, reverse(f"alarm-{action}", args=[alarms[0].pk]), json.dumps(body))
    # Alarms beyond the limit of a request stay behind as a group with a button of its own.
    body["alarms"] = [alarm.pk for alarm in alarms[:BULK_MAX]]
    return Button(label, reverse(f"alarm-bulk-{action}"), json.dumps(body))
