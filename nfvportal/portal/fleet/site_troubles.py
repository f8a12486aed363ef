"""What is wrong at the sites of a staged change or agent update."""

from collections.abc import Collection, Iterable
from datetime import datetime

from django.db.models import Q

from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.answers import AnswerWord, answers_of
from nfvportal.portal.inventory.models import Device, DeviceMark
from nfvportal.portal.jobs.stages import Trouble


def site_troubles(
    sites: Collection[int], *, is_update: bool = False, restarted_at: datetime | None = None
) -> dict[str, Trouble]:
    """Return what is wrong at some sites, each by a key that stays while it lasts.

    Args:
        is_update: the agents change, not their configuration. Another agent may describe the same failure differently,
            and its roles fail until it has installed their packages.
        restarted_at: when the updated agents were back. An alarm that began earlier may pass: while a slow gateway's
            agent restarts, its probes are missing.
    """
    devices = dict(Device.objects.filter(site__in=sites).values_list("pk", "name"))
    marked = DeviceMark.objects.filter(device_id__in=devices).values_list("device_id", flat=True)
    waiting, found = {devices[pk] for pk in marked}, dict[str, Trouble]()
    what = "its configuration" if is_update else "the change"
    for answer in answers_of(devices):
        name = answer.device
        if answer.word == AnswerWord.WAITING:
            waiting.add(name)
        elif answer.word == AnswerWord.SILENT:
            if answer.since:
                found |= offline_trouble(name)
        elif not answer.is_applied and not (is_update and answer.is_held):
            verb = f"rolled {what} back" if answer.is_rolled_back else f"cannot apply {what}"
            key = f"failed {name} {answer.role if is_update else answer.reason}"
            found[key] = Trouble(f"{name} {verb}: {answer.reason}", not is_update)
    found |= {f"waiting {name}": Trouble(f"{name} has not applied {what}.", False) for name in waiting}
    alarms = Alarm.objects.filter(Q(lasts=True) | Q(opened_at__isnull=False, closed_at=None))
    expected = [name for name, kind in KINDS.items() if is_update and kind.asks_for_update]
    for alarm in alarms.exclude(kind__in=expected).defer("memory", "history"):
        if alarm.device_id in devices or not alarm.felt_at.isdisjoint(sites):
            may_pass = bool(restarted_at and alarm.began_at and alarm.began_at < restarted_at)
            found[f"alarm {alarm.pk}"] = Trouble(
                f"New alarm for {alarm.subject}: {alarm.words}", alarm.is_open and not may_pass
            )
    return found


def offline_trouble(device: str) -> dict[str, Trouble]:
    """Return the entry of a device that is offline."""
    return {f"offline {device}": Trouble(f"{device} has gone offline.", False)}


def lasting_troubles(keys: Iterable[str]) -> list[str]:
    """Return the keys that do not count against a stage if they were there before it."""
    return [key for key in keys if not key.startswith("waiting")]
