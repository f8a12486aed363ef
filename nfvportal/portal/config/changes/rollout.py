"""The job ``config.rollout``: applies edits site by site, and stops when a site gets worse.

All stages add to one change set, so that one revert restores them. Its ``plan`` has the edits by site, the number of
stages that are saved, and what was already wrong at each site. A stage commits together with the plan, so the job can
continue after a crash. No lock is held while it watches.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict
from typing import Any, Final, NamedTuple

from django.contrib.auth.models import User
from django.db import transaction
from django.db.models import Q
from django.utils import timezone

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.config.changes.edits import edits_apply
from nfvportal.portal.config.changes.forms import problem_text
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.answers import AnswerWord, answers_of
from nfvportal.portal.inventory.models import Device, DeviceMark, DeviceStatus, Site
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start
from nfvportal.portal.jobs.stages import stage_of, stages_of, watch

SETTLE_S: Final = 120


class Trouble(NamedTuple):
    """Something that is wrong at a site. One that is not certain may pass within ``SETTLE_S``."""

    text: str
    is_certain: bool


@transaction.atomic
def rollout_start(
    *, edits: Mapping[int, Sequence[Edit]], title: str, stage_size: int, pause_s: int, user: User
) -> ChangeSet:
    """Start the job. ``edits`` are by site, in the order of the rollout."""
    plan = {"sites": [[pk, list(map(asdict, each))] for pk, each in edits.items()], "saved": 0, "known": []}
    row = ChangeSet.objects.create(
        at=timezone.now(), actor=user.get_username(), via="staged", title=title[:200], plan=plan
    )
    row.job = job_start(
        kind="config.rollout",
        params={"change": row.pk, "stage_size": stage_size, "pause_s": pause_s},
        user=user,
    )
    row.save(update_fields=["job"])
    return row


def rollout_run(job: JobHandle) -> dict[str, Any]:
    """Run the stages that are not saved yet."""
    row = ChangeSet.objects.get(pk=job.params["change"])
    plan: Any = row.plan
    stages, reached = stages_of(plan["sites"], job.params["stage_size"]), []
    for number, stage in enumerate(stages, 1):
        reached += (sites := [pk for pk, _ in stage])
        if number < plan["saved"]:
            continue
        with stage_of(
            job, number, len(stages), list(Site.objects.filter(pk__in=sites).values_list("name", flat=True))
        ):
            if number > plan["saved"]:
                with transaction.atomic():
                    plan["known"] += [key for key in site_troubles(sites) if not key.startswith("waiting")]
                    _save(job, row, [Edit(**edit) for _, edits in stage for edit in edits])
                    plan["saved"] = number
                    row.save(update_fields=["plan"])
            _watch(job, reached, set(plan["known"]))
    checked = Site.objects.filter(pk__in=reached, devices__status=DeviceStatus.ONLINE).distinct().count()
    note = (
        f"; {len(reached) - checked} without a connected agent were not checked"
        if checked < len(reached)
        else ""
    )
    job.progress(1.0, f"changed at {len(reached)} sites{note}")
    return {
        "sites": len(reached),
        "stages": len(stages),
        "links": [{"label": "Changes", "url": row.get_absolute_url()}],
    }


def _save(job: JobHandle, row: ChangeSet, edits: Sequence[Edit]) -> None:
    # Read again, because a user object keeps its rights.
    user = User.objects.filter(pk=job.user.pk).first() if job.user else None
    if user is None:
        raise InvalidInputError("", "The user who started it no longer exists.")
    try:
        edits_apply(edits, user, change_set=row, waits=True)
    except ConfigError as error:
        raise InvalidInputError("", problem_text(error.problems[0])) from error


def _watch(job: JobHandle, sites: Collection[int], known: Collection[str]) -> None:
    def new_troubles(*, is_final: bool = False) -> list[Trouble]:
        found = [each for key, each in site_troubles(sites).items() if key not in known]
        if worse := next((each for each in found if each.is_certain or is_final), None):
            raise InvalidInputError("", worse.text)
        return found

    def settle() -> None:
        if not watch(job, SETTLE_S, lambda: not new_troubles()):
            new_troubles(is_final=True)

    def stop_if_worse() -> bool:
        new_troubles()
        return False

    settle()
    watch(job, job.params["pause_s"], stop_if_worse)
    settle()


def site_troubles(sites: Collection[int]) -> dict[str, Trouble]:
    """Return what is wrong at some sites, each by a key that stays while it lasts."""
    devices = dict(Device.objects.filter(site__in=sites).values_list("pk", "name"))
    marked = DeviceMark.objects.filter(device_id__in=devices).values_list("device_id", flat=True)
    waiting, found = {devices[pk] for pk in marked}, {}
    for answer in answers_of(devices):
        name = answer.device
        if answer.word == AnswerWord.WAITING:
            waiting.add(name)
        elif answer.word == AnswerWord.SILENT:
            if answer.since:
                found[f"offline {name}"] = Trouble(f"{name} has gone offline.", False)
        elif not answer.is_applied:
            verb = "rolled the change back" if answer.is_rolled_back else "cannot apply the change"
            found[f"failed {name} {answer.reason}"] = Trouble(f"{name} {verb}: {answer.reason}", True)
    found |= {f"waiting {name}": Trouble(f"{name} has not applied the change.", False) for name in waiting}
    for alarm in Alarm.objects.filter(Q(lasts=True) | Q(opened_at__isnull=False, closed_at=None)).defer(
        "memory", "history"
    ):
        if alarm.device_id in devices or not alarm.felt_at.isdisjoint(sites):
            found[f"alarm {alarm.pk}"] = Trouble(
                f"New alarm for {alarm.subject}: {alarm.words}", alarm.is_open
            )
    return found
