"""Staged rollout of one chain to many attachment points: the job ``chains.rollout``.

Each attachment point gets a copy of the chain, so each site has its own plan, counters and alarms. The first stage is
one site. The job stops at the first failure, and skips sites that are up to date, so it can simply be run again.
"""

import re
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import transaction
from django.db.models import F

from apps.chains.formats.definition import Definition, definition_parse
from apps.chains.mapping import definition_of
from apps.chains.models import Chain, ChainRevision, Deployment, DeploymentStatus
from apps.chains.selectors.attachments import classifier_for
from apps.chains.selectors.devices import devices_with_role
from apps.chains.selectors.preview import definition_changes
from apps.chains.services import deployments
from apps.chains.services.alarms import FUNCTION_SILENT, key_of
from apps.chains.services.apply_job import deployment_carry
from apps.chains.services.chains import chain_create, chain_update, definition_check
from apps.chains.services.losses import NOT_ATTACHED, PACKETS_LOST
from apps.chains.services.plans import plan_make
from apps.chains.specs import CLASSIFIER_ROLE, attachment_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import about_filter
from nfvportal.portal.config.changes.diffs import Diff
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start
from nfvportal.portal.jobs.stages import stage_of, stages_of, watch

ROLLOUT: Final = "chains.rollout"
PAUSE_S: Final = 10


@dataclass(frozen=True, slots=True)
class Target:
    """An attachment point, and the chain as it shall be there."""

    device: str
    definition: Definition


def rollout_begin(*, chain: Chain, devices: Sequence[str], stage_size: int, pause_s: int, user: User) -> Job:
    """Start a rollout of a chain's latest version.

    Raises:
        InvalidInputError: see ``rollout_targets``; or another rollout of the chain is running.
    """
    rollout_targets(chain, devices)
    with transaction.atomic():
        Chain.objects.select_for_update().get(pk=chain.pk)
        if Job.objects.filter(kind=ROLLOUT, params__chain=chain.name, finished_at=None).exists():
            raise InvalidInputError(
                "", f"a rollout of {chain.name} is in progress; wait for it or cancel its job"
            )
        params = {"devices": list(devices), "stage_size": stage_size, "pause_s": pause_s}
        return job_start(
            kind=ROLLOUT, params={"chain": chain.name, "version": chain.version, **params}, user=user
        )


def rollout_targets(chain: Chain, patterns: Sequence[str]) -> list[Target]:
    """Return what a rollout deploys, in the order of the patterns and then by name. Nothing is stored.

    Args:
        patterns: names of attachment points, in which ``*`` matches any text.

    Raises:
        InvalidInputError: a pattern matches nothing, or the chain would not be valid at one of the sites.
    """
    definition = definition_of(chain)
    if definition["copy_of"]:
        raise InvalidInputError("", f"{chain.name} is a copy: roll out {definition['copy_of']} instead")
    classifiers = devices_with_role(CLASSIFIER_ROLE).select_related("attachment_point").order_by("name")
    chosen: dict[str, Device] = {}
    for pattern in patterns:
        found = {device.name: device for device in classifiers if fnmatchcase(device.name, pattern)}
        if not found:
            raise InvalidInputError("devices", f"{pattern} matches no attachment point")
        chosen |= found
    home = classifier_for(definition)
    targets = [
        Target(name, definition if device == home else _copy_for(definition, home, device))
        for name, device in chosen.items()
    ]
    _check_names(chain, targets)
    return targets


def _copy_for(definition: Definition, home: Device, device: Device) -> Definition:
    """Return a chain for another site: each value of a variable at its own site becomes the other site's value."""
    ours, theirs = attachment_of(home).variables, attachment_of(device).variables

    def translated(value: Any) -> Any:
        if isinstance(value, dict):
            return {key: translated(each) for key, each in value.items()}
        if isinstance(value, list):
            return [translated(each) for each in value]
        names = [name for name in ours if ours[name] == value]
        if missing := [name for name in names if name not in theirs]:
            raise InvalidInputError("", f"the variable {missing[0]} is not set")
        if len({theirs[name] for name in names}) > 1:
            raise InvalidInputError("", f"{value} is ambiguous: it is {' and '.join(names)} at {home.name}")
        return theirs[names[0]] if names else value

    try:
        copy = definition_parse(
            {
                **definition,
                "name": re.sub("[^a-z0-9-]", "-", f"{definition['name']}-{device.name}".lower()),
                "title": f"{definition['title']} at {device.name}"[:200] if definition["title"] else "",
                "match": translated(definition["match"]),
                "nfs": [
                    {**nf, "params": translated(nf["params"]), "pinned_server": ""}
                    for nf in definition["nfs"]
                ],
                "attachment": device.name,
                "copy_of": definition["name"],
            }
        )
        definition_check(copy)
    except InvalidInputError as error:
        raise InvalidInputError("devices", f"{device.name}: {error}") from error
    return copy


def _check_names(chain: Chain, targets: Sequence[Target]) -> None:
    names = [target.definition["name"] for target in targets]
    owners: dict[str, tuple[str, str]] = {
        name: (stored.get("copy_of", ""), stored.get("attachment", ""))
        for name, stored in Chain.objects.filter(name__in=names).values_list("name", "definition")
    }
    for name, target in zip(names, targets, strict=True):
        owner = (chain.name, target.device)
        if name != chain.name and owners.setdefault(name, owner) != owner:
            raise InvalidInputError("devices", f"{target.device}: the name {name} belongs to another chain")


def rollout_run(job: JobHandle) -> dict[str, Any]:
    """Roll ``params["version"]`` of ``params["chain"]`` out to ``params["devices"]``."""
    params = job.params
    chain = Chain.objects.filter(name=str(params["chain"]), version=params["version"]).first()
    if chain is None:
        raise InvalidInputError("chain", "was edited or deleted after the rollout was requested")
    targets = rollout_targets(chain, params["devices"])
    current = _live_definitions(targets)
    due = [target for target in targets if current.get(target.definition["name"]) != target.definition]
    stages = stages_of(due, params["stage_size"])
    for number, stage in enumerate(stages, 1):
        with stage_of(job, number, len(stages), [target.device for target in stage]):
            stage_watch(job, _deploy(job, chain, stage), params["pause_s"])
    job.progress(1.0, f"live at {len(targets)} attachment points")
    return {"deployed": len(due), "unchanged": len(targets) - len(due), "stages": len(stages)}


def rollout_changes(chain: Chain, patterns: Sequence[str]) -> list[Diff]:
    """Return what a rollout would change at each attachment point that is not up to date.

    Raises:
        InvalidInputError: see ``rollout_targets``.
    """
    targets = rollout_targets(chain, patterns)
    live = _live_definitions(targets)
    pairs = ((target, live.get(target.definition["name"])) for target in targets)
    return [
        Diff(
            f"{'Change' if old else 'Deploy'} the chain at {target.device}",
            definition_changes(old, target.definition),
        )
        for target, old in pairs
        if old != target.definition
    ]


def _live_definitions(targets: Sequence[Target]) -> Mapping[str, Definition]:
    rows = ChainRevision.objects.filter(
        chain__name__in=[target.definition["name"] for target in targets],
        chain__deployments__status=DeploymentStatus.LIVE,
        chain__deployments__is_active=True,
        chain__deployments__plan__chain_version=F("version"),
    )
    return {row.chain.name: definition_of(row) for row in rows.select_related("chain")}


def _deploy(job: JobHandle, origin: Chain, stage: Sequence[Target]) -> dict[str, Deployment]:
    """Install a stage on all its devices at once, then switch them one by one; return the deployments by device."""
    rows: dict[str, Deployment] = {}
    device = ""
    try:
        for target in stage:
            device = target.device
            rows[device] = _begin(job, origin, target)
        for device in rows:  # ``device`` is read below
            deployment_carry(rows[device], lambda *_: None, job.checkpoint)
    except (InvalidInputError, deployments.ChainBusyError) as error:
        raise InvalidInputError(device, str(error).removeprefix(f"{device}: ")) from error
    finally:
        for row in rows.values():
            deployments.deployment_fail(row, "the rollout stopped")  # leaves live ones alone
    return rows


def _begin(job: JobHandle, origin: Chain, target: Target) -> Deployment:
    name, note = target.definition["name"], f"rollout of {origin.name} version {origin.version}"
    if name == origin.name:
        chain = origin
    elif Chain.objects.filter(name=name).exists():
        chain = chain_update(name=name, definition=target.definition, actor=job.user, note=note)
    else:
        chain = chain_create(definition=target.definition, actor=job.user, note=note)
    job_id = uuid.UUID(job.id)
    plan = plan_make(chain=chain, actor=job.user, reason=note, job_id=uuid.uuid5(job_id, name))
    if plan.chain_version != chain.version:
        raise InvalidInputError("", f"{name} was edited during the rollout")
    return deployments.deployment_begin(plan_id=plan.pk, job_id=job_id, actor=job.user, reason=note)


def stage_watch(job: JobHandle, rows: Mapping[str, Deployment], pause_s: float) -> None:
    """Wait, and then fail if traffic does not pass at one of a stage's sites."""
    watch(job, pause_s)
    for device, row in rows.items():
        if alarm := traffic_alarm(row):
            raise InvalidInputError(device, alarm.words)


def traffic_alarm(row: Deployment) -> Alarm | None:
    """Return an alarm which shows that traffic does not pass through a deployment's chain."""
    causes = Alarm.objects.filter(kind__in=(PACKETS_LOST, NOT_ATTACHED, FUNCTION_SILENT), lasts=True)
    return causes.filter(about_filter(key_of(row.chain))).first()
