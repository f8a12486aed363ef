"""The job ``chains.rule_set``: fetches a rule set, and gives a version to its chains in stages.

Nobody watches a nightly update, so a failure in any stage takes all chains back to the version before. A chain that is
offline or failing already does not hold the others up; it gets the version that is current when the job ends.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final

from django.conf import settings
from django.db import transaction
from django.utils import timezone

from apps.chains.formats.rule_set_file import read_rule_set
from apps.chains.models import Deployment, LatencySample, RuleSet, RuleSetVersion, ServerReport
from apps.chains.selectors.rule_sets import deployments_using, running_jobs, version_list
from apps.chains.services.apply_job import SilentError, install_wait
from apps.chains.services.deployments import devices_follow, devices_note
from apps.chains.services.holds import hold_reasons
from apps.chains.services.rollouts import stage_watch, traffic_alarm
from apps.chains.services.rule_sets import host_of, key_of, rollout_start, version_store
from apps.chains.specs import SERVER_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.inventory.desired_states import roles_mark
from nfvportal.portal.inventory.standby import active_ids
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.stages import stages_of
from nfvportal.portal.notices.downloads import download

UPDATE_FAILED: Final = "chains.rule_set_failed"
RETRY_FETCH_AFTER: Final = timedelta(hours=1)
_CANNOT_FETCH: Final = "Cannot fetch from"
# A smaller set may be a list of addresses, which can shrink to nothing from one day to the next.
LARGE_SET_RULES: Final = 1000
# The share of dropped packets is compared with that of this time before a stage, if both have so many packets.
BASELINE, PACKETS_MIN = timedelta(minutes=5), 100


def rule_sets_advance() -> None:
    """Start a fetch that is due, one at a time, and take back a rollout whose job has died."""
    running = set(running_jobs().values_list("params__id", flat=True))
    for row in RuleSet.objects.exclude(candidate=None).exclude(pk__in=running):
        _settle(row.pk, None)
    if running or hold_reasons():
        return
    for row in RuleSet.objects.exclude(url=""):
        every = timedelta(hours=row.fetch_every_h)
        if row.error.startswith(_CANNOT_FETCH) or (row.error and row.current_id is None):
            every = RETRY_FETCH_AFTER
        if row.fetched_at is None or timezone.now() >= row.fetched_at + every:
            rollout_start(row=row, version=None, user=None)
            return


def rule_set_run(job: JobHandle) -> dict[str, Any]:
    """Roll out ``params["version"]`` of the rule set ``params["id"]``; without one, what its URL has."""
    if (row := RuleSet.objects.filter(pk=job.params["id"]).first()) is None:
        raise InvalidInputError("rule_set", "no longer exists")
    version = None
    try:
        if job.params["version"] is None:
            version = _fetch(job, row)
        elif (version := version_list().filter(pk=job.params["version"]).first()) is None:
            raise InvalidInputError("version", "no longer exists")
        result = _roll_out(job, row, version) if version and version.pk != row.current_id else {"updated": 0}
    except InvalidInputError as error:
        _note(row, version, str(error))
        raise
    _note(row, version, "")
    return {"version": version.pk if version else row.current_id, **result}


def _note(row: RuleSet, version: RuleSetVersion | None, error: str) -> None:
    RuleSet.objects.filter(pk=row.pk).update(error=error)
    if version:
        RuleSetVersion.objects.filter(pk=version.pk).update(error=error)
    if error:
        effect = "Chains keep the previous rules." if row.current_id else "It has no rules yet."
        alarm_report(
            kind=UPDATE_FAILED, key=key_of(row), subject=row.name, words=f"{error.rstrip('.')}. {effect}"
        )
    else:
        alarm_clear(kind=UPDATE_FAILED, key=key_of(row))


def _fetch(job: JobHandle, row: RuleSet) -> RuleSetVersion | None:
    """Return the version at the URL; ``None`` if it is unchanged, or an administrator has replaced it."""
    host, started = host_of(row.url), timezone.now()
    job.progress(0, f"fetching from {host}")
    RuleSet.objects.filter(pk=row.pk).update(fetched_at=started)
    current = version_list().filter(pk=row.current_id or 0).first()
    is_large = current is not None and current.rule_count >= LARGE_SET_RULES
    known = row.validators if current and job.user is None and job.attempt == 1 and not row.error else {}
    try:
        if (fetched := download(row.url, settings.MAX_RULE_SET_BYTES, known)) is None:
            return None
        rules = read_rule_set(fetched.body, "the download", may_be_empty=not is_large)
    except InvalidInputError as error:
        raise InvalidInputError("", f"{_CANNOT_FETCH} {host}: {str(error).removeprefix('url: ')}") from error
    version = version_store(row, rules, host, job.user)
    RuleSet.objects.filter(pk=row.pk, url=row.url).update(validators=fetched.validators)
    if current and is_large and 2 * version.rule_count < current.rule_count:
        limit = f"The download has {version.rule_count:,} rules instead of {current.rule_count:,}"
        RuleSetVersion.objects.filter(pk=version.pk).update(error=limit)
        raise InvalidInputError("", f"{limit}. If that is intended, roll it out on the page Rule sets")
    was_replaced = version.created_at < started and not version.error
    return None if was_replaced and job.user is None and job.attempt == 1 else version


def _roll_out(job: JobHandle, row: RuleSet, version: RuleSetVersion) -> dict[str, Any]:
    using = list(deployments_using(row.name).filter(is_active=True))
    due = [one for one in using if _is_healthy(one)]
    stages = stages_of(due, row.stage_size)
    chains: list[int] = []
    try:
        for number, stage in enumerate(stages, 1):
            ratio, step = len(chains) / len(due), f"stage {number} of {len(stages)}"
            job.progress(ratio, f"{step}: {', '.join(one.chain.name for one in stage)}"[:200])
            chains += [one.chain_id for one in stage]
            with transaction.atomic():
                RuleSet.objects.filter(pk=row.pk).update(candidate=version, candidate_chains=chains)
                for one in stage:
                    devices_follow(one.chain)
            try:
                _check_stage(job, stage, row.pause_s, ratio)
            except InvalidInputError as error:
                raise InvalidInputError("", f"The update was taken back in {step}. {error}") from error
    except BaseException:
        _settle(row.pk, None)
        raise
    _settle(row.pk, version)
    job.progress(1.0, f"the new version is current; rules: {version.rule_count:,}")
    return {"updated": len(due), "postponed": len(using) - len(due), "stages": len(stages)}


def _is_healthy(row: Deployment) -> bool:
    try:
        return devices_note(row) and traffic_alarm(row) is None
    except InvalidInputError:
        return False


def _check_stage(job: JobHandle, stage: Sequence[Deployment], pause_s: int, ratio: float) -> None:
    started = timezone.now()
    for row in stage:
        try:
            install_wait(row, partial(job.progress, ratio), job.checkpoint)
        except (InvalidInputError, SilentError) as error:
            raise InvalidInputError(row.chain.name, str(error)) from error
    loaded = timezone.now()
    stage_watch(job, {row.chain.name: row for row in stage}, pause_s)
    for row in stage:
        before, after = (
            _drop_ratio(row, started - BASELINE, started),
            _drop_ratio(row, loaded, timezone.now()),
        )
        if after is not None and after > 0.5 + (before or 0):
            raise InvalidInputError(row.chain.name, f"its NFs dropped {after:.0%} of its packets")
        machines = active_ids(row.device_ids.values(), SERVER_ROLE).values()
        for nfs in ServerReport.objects.filter(device__in=machines).values_list("nfs", flat=True):
            for instance, nf in nfs.items():
                if instance.startswith(f"{row.chain.name}/") and nf.get("is_mostly_skipped") and pause_s:
                    raise InvalidInputError(instance, nf["rules"])


def _drop_ratio(row: Deployment, start: datetime, end: datetime) -> float | None:
    samples = LatencySample.objects.filter(chain=row.chain_id, at__range=(start, end))
    first, last = samples.last(), samples.first()
    if first is None or last is None:
        return None
    entered, dropped = (
        (last.counters.get(name) or 0) - (first.counters.get(name) or 0) for name in ("in", "dropped")
    )
    return dropped / entered if entered >= PACKETS_MIN else None


@transaction.atomic
def _settle(rule_set_id: int, version: RuleSetVersion | None) -> None:
    """End a rollout: all chains run this version, or else the one that was current."""
    made_current = {"current": version} if version else {}
    RuleSet.objects.filter(pk=rule_set_id).update(candidate=None, candidate_chains=[], **made_current)
    roles_mark(SERVER_ROLE)
