"""Who is told what of an incident, and when.

| a recipient that | is told |
|---|---|
| knows nothing of it yet | ``opened``, its delay after an alarm that it wants first opened, be it on and off since |
| wants only unacknowledged alarms | nothing of an alarm while one that is at least as severe is acknowledged |
| knows of it | ``grown``, when it became critical, or, at most every few minutes, when others feel it too |
| knows of it, and it is closed | ``over`` |

Silent alarms do not count; when the silence ends they are told like any other. What a recipient did not take yet comes
before anything new.
"""

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import product
from typing import Final

from django.db import transaction
from django.db.models import Q
from django.utils import timezone

from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm, Incident
from nfvportal.portal.alarms.sites import sites_by_alarm
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.jobs.each import for_each
from nfvportal.portal.notices.models import Notice, Recipient, Severity, Silence, What, is_among
from nfvportal.portal.notices.words import Places, felt_by, moment, sentence_of, severity_of, text_of

GROWS_EVERY: Final = timedelta(minutes=5)
LOOKED_BACK: Final = timedelta(days=1)


@dataclass(frozen=True, slots=True)
class Situation:
    """An incident as one recipient sees it.

    Args:
        alarms: the open ones that the recipient wants and that are not silent.
        takers: the users whose acknowledgement covers the most severe of them; see ``takers_of``.
    """

    incident: Incident
    alarms: Sequence[Alarm]
    takers: Collection[str]
    places: Places

    @property
    def names(self) -> list[str]:
        """Who feels it."""
        return sorted({felt_by(alarm, self.places) for alarm in self.alarms})


def notices_write() -> int:
    """Write what recipients shall be told now; return how many messages."""
    now = timezone.now()
    with transaction.atomic():
        # The lock lets one sweep at a time decide.
        recipients = Recipient.objects.select_for_update().filter(is_active=True).order_by("id")
        sites = {row: set(row.sites.values_list("pk", flat=True)) for row in recipients}
        incidents = list(Incident.objects.filter(Q(closed_at=None) | Q(closed_at__gt=now - LOOKED_BACK)))
        ongoing = [incident for incident in incidents if incident.closed_at is None]
        alarms = defaultdict[int | None, list[Alarm]](list)
        for alarm in (
            Alarm.objects.filter(incident__in=ongoing, kind__in=KINDS).defer("memory").order_by("id")
        ):
            alarms[alarm.incident_id].append(alarm)
        felt_at = sites_by_alarm([alarm for own in alarms.values() for alarm in own if alarm.is_open])
        silences = Silence.objects.during(now, now)
        places = {pk: title or name for pk, name, title in Site.objects.values_list("pk", "name", "title")}
        # In their order, so that the newest stays.
        told = Notice.objects.filter(incident__in=incidents).order_by("id")
        last = {(notice.recipient_id, notice.incident_id): notice for notice in told}

        def decide(recipient: Recipient, incident: Incident) -> Notice | None:
            own = alarms[incident.pk]
            takers = {severity: takers_of(own, severity) for severity in Severity.values}
            heard = [
                alarm
                for alarm in own
                if alarm.is_open
                and wants(recipient, sites[recipient], alarm.kind, felt_at[alarm.pk])
                and not any(row.covers(alarm.kind, felt_at[alarm.pk]) for row in silences)
                and not (recipient.only_untaken and takers[KINDS[alarm.kind].severity])
            ]
            situation = Situation(incident, heard, takers[severity_of(heard)], places)
            known = last.get((recipient.pk, incident.pk))
            what = what_to_tell(recipient, situation, known, now)
            return _notice(recipient, situation, known, what, now) if what else None

        decided = for_each(
            product(sites, incidents),
            lambda pair: decide(*pair),
            task="notices.sweep",
            name=lambda pair: f"{pair[0]}, incident {pair[1].pk}",
        )
        written = [notice for notice in decided if notice is not None]
        Notice.objects.bulk_create(written)
    return len(written)


def takers_of(alarms: Sequence[Alarm], severity: str) -> set[str]:
    """Return the users who have acknowledged an alarm that is at least this severe, even a closed one."""
    counted = (each for each in alarms if _is_at_least(each.kind, severity))
    return {each.taken_by for each in counted if each.taken_by}


def wants(recipient: Recipient, sites: Collection[int], kind: str, felt_at: set[int]) -> bool:
    """Whether a recipient wants to hear of an alarm; no sites are all, and what belongs to none."""
    is_near = not sites or not felt_at.isdisjoint(sites)
    return _is_at_least(kind, recipient.severity) and is_near and is_among(kind, recipient.kinds)


def _is_at_least(kind: str, severity: str) -> bool:
    return severity == Severity.WARNING or KINDS[kind].severity == "critical"


def what_to_tell(
    recipient: Recipient, situation: Situation, last: Notice | None, now: datetime
) -> What | None:
    """Return what a recipient shall be told of an incident now; ``None``: nothing.

    Args:
        last: what it was told last.
    """
    if last is not None and last.retry_at is not None:
        return None
    if situation.incident.closed_at is not None:
        return What.OVER if last is not None and last.what != What.OVER else None
    if not situation.alarms:
        return None
    if last is None:
        opened_at_s = min(first_opened_s(alarm, situation.incident) for alarm in situation.alarms)
        return What.OPENED if now.timestamp() - opened_at_s >= recipient.delay_s else None
    is_worse = last.severity != "critical" and severity_of(situation.alarms) == "critical"
    reaches_others = not set(last.felt_by).issuperset(situation.names)
    return What.GROWN if is_worse or (reaches_others and now - last.created_at >= GROWS_EVERY) else None


def first_opened_s(alarm: Alarm, incident: Incident) -> float:
    """Return when an open alarm first opened in an incident: one that comes and goes begins anew each time."""
    assert alarm.opened_at is not None
    begun_s = incident.opened_at.timestamp()
    opened_s = (step["at_s"] for step in alarm.history if step["what"] == "opened")
    return min((at_s for at_s in opened_s if at_s >= begun_s), default=alarm.opened_at.timestamp())


def _notice(
    recipient: Recipient, situation: Situation, last: Notice | None, what: What, now: datetime
) -> Notice:
    row = Notice(recipient=recipient, incident=situation.incident, what=what, retry_at=now, created_at=now)
    if what == What.OVER:
        assert last is not None
        assert situation.incident.closed_at is not None
        row.severity, row.title, row.felt_by = last.severity, last.title, last.felt_by
        row.text = f"All alarms have been closed since {moment(situation.incident.closed_at)}."
        return row
    known = last.felt_by if last else []
    row.severity = severity_of(situation.alarms)
    row.title = sentence_of(situation.alarms, situation.places)[:500]
    row.text = text_of(situation.alarms, situation.places, situation.takers)
    row.felt_by = sorted({*known, *situation.names})
    return row
