"""The alarm for stored windows and recipients that cannot be used, raised before a notification needs them."""

from collections.abc import Iterator
from typing import Final

from django.utils import timezone

from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import AlarmReport, alarms_update
from nfvportal.portal.notices.models import Recipient, Silence

WINDOW: Final = "notices.window_ignored"
RECIPIENT: Final = "notices.recipient_unusable"


def stored_rows_check() -> None:
    """Raise the alarm of each such row, and clear the others."""
    lasting = Alarm.objects.filter(kind__in=(WINDOW, RECIPIENT), lasts=True)
    known = {(kind, key): words for kind, key, words in lasting.values_list("kind", "key", "words")}
    found = {(report.kind, report.key): report for report in _reports()}
    alarms_update(
        reported=[report for name, report in found.items() if known.get(name) != report.texts["words"]],
        cleared=list(known.keys() - found.keys()),
    )


def _reports() -> Iterator[AlarmReport]:
    for window in Silence.objects.planned(timezone.now()):
        if problem := window.problem:
            words = f"The maintenance window {window} is ignored, because {problem}. Correct or delete it."
            yield AlarmReport(WINDOW, f"silence:{window.pk}", window.reason, words, site_id=window.site_id)
    for recipient in Recipient.objects.filter(is_active=True):
        if problem := recipient.problem:
            words = f"{recipient} gets no notifications: {problem}."
            yield AlarmReport(RECIPIENT, f"recipient:{recipient.pk}", recipient.name, words)
