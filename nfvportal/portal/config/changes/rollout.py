"""The job ``config.rollout``: applies edits site by site, and stops when a site gets worse.

All stages add to one change set, so that one revert restores them. Its ``plan`` has the edits by site, the number of
stages that are saved, and what was already wrong at each site. A stage commits together with the plan, so the job can
continue after a crash. No lock is held while it watches.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from functools import partial
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import transaction
from django.utils import timezone

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.changes.edits import edits_apply
from nfvportal.portal.config.changes.forms import problem_text
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.section import Edit
from nfvportal.portal.fleet.site_troubles import lasting_troubles, site_troubles
from nfvportal.portal.inventory.models import DeviceStatus, Site
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start
from nfvportal.portal.jobs.stages import stage_of, stages_of, watch_health

SETTLE_S: Final = 120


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
                    plan["known"] += lasting_troubles(site_troubles(sites))
                    _save(job, row, [Edit(**edit) for _, edits in stage for edit in edits])
                    plan["saved"] = number
                    row.save(update_fields=["plan"])
            watch_health(
                job, partial(site_troubles, reached), set(plan["known"]), job.params["pause_s"], SETTLE_S
            )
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
