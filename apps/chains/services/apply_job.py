"""The jobs ``chains.apply`` and ``chains.remove``: carry a change through, step by step, as the devices follow.

Every step looks at the rows first, so a job whose worker was killed goes on where it stopped.
"""

import time
import uuid
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Any, Final

from django.db import transaction

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.return_path import functions_back, return_number
from apps.chains.mapping import planned_chain
from apps.chains.models import Chain, Deployment, DeploymentStatus, LatencySample
from apps.chains.services import deployments
from apps.chains.services.deployment_records import removal_record
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.standby import active_ids, standbys_with
from nfvportal.portal.jobs.runner import JobCancelled, JobHandle

# Devices answer within a second; a server that starts a dozen processes on a busy machine takes some.
INSTALL_WITHIN_S: Final = 60.0
# A server that reports progress gets longer, as for large rule sets. Its manifests limit each step.
PROGRESS_WITHIN_S: Final = 3600.0
# An agent whose portal server has failed needs up to 35 s to reach another one.
SWITCH_WITHIN_S: Final = 60.0
ANSWER_WITHIN_S: Final = 10.0
DRAIN_WITHIN_S: Final = 10.0
POLL_S: Final = 0.2
TOLD: Final = ("held_packets", "waited_ms", "lost")
Progress = Callable[[float, str], None]


class SilentError(Exception):
    """A device did not answer in time; says which and what is missing."""


def apply_run(job: JobHandle) -> dict[str, Any]:
    """Apply ``params["plan"]``: install beside the old epoch, switch the classifier, take the old epoch away."""
    return plan_apply(job, int(job.params["plan"]), str(job.params.get("reason", "")))


def plan_apply(job: JobHandle, plan_id: int, reason: str) -> dict[str, Any]:
    """Apply a plan as part of a job, and return the job's result."""
    try:
        row = deployments.deployment_begin(
            plan_id=plan_id, job_id=uuid.UUID(job.id), actor=job.user, reason=reason
        )
    except deployments.ChainBusyError as error:
        raise InvalidInputError("", str(error)) from error
    return deployment_carry(row, job.progress, job.checkpoint)


def deployment_carry(row: Deployment, progress: Progress, checkpoint: Callable[[], None]) -> dict[str, Any]:
    """Make a deployment live, and return what a job reports of it.

    Raises:
        InvalidInputError: it failed, and the previous epoch carries on.
        JobCancelled: ``checkpoint`` raised it.
    """
    try:
        _carry_through(row, progress, checkpoint)
    except JobCancelled:
        deployments.deployment_fail(row, "cancelled by an operator")
        raise
    except (InvalidInputError, SilentError) as error:
        deployments.deployment_fail(row, str(error))
        raise InvalidInputError("", str(error)) from error
    row.refresh_from_db()
    if row.status not in (DeploymentStatus.LIVE, DeploymentStatus.SUPERSEDED):
        raise InvalidInputError("", row.error or f"the deployment is {row.status}")
    return {"deployment": row.pk, "plan": row.plan_id, "epoch": row.epoch, **row.told}


def _carry_through(row: Deployment, progress: Progress, checkpoint: Callable[[], None]) -> None:
    if row.status != DeploymentStatus.APPLYING:
        return
    if not row.is_active:
        progress(0.1, f"installing on {', '.join(row.servers)} and the classifier")
        install_wait(row, partial(progress, 0.2), checkpoint)
        progress(0.5, "switching the classifier to the new epoch")
        deployments.deployment_activate(row)
    # From here on there is no way back but to fail: a cancel is too late, packets may take the new epoch.
    told = _wait(
        lambda: _switched(row),
        SWITCH_WITHIN_S,
        lambda: None,
        lambda: "the classifier did not confirm the switchover",
    )
    # Its event may overtake the devices' answers; who is silent for longer is shown as waiting, but packets flow.
    with suppress(SilentError):
        _wait(lambda: _replies_switched(row), ANSWER_WITHIN_S, lambda: None, lambda: "")
        _wait(lambda: deployments.devices_note(row), ANSWER_WITHIN_S, lambda: None, lambda: "")
    progress(0.9, "removing the old epoch")
    deployments.deployment_finish(row, told)
    progress(1.0, f"deployment {row.epoch} is live")


def install_wait(row: Deployment, progress: Callable[[str], None], checkpoint: Callable[[], None]) -> None:
    """Wait until a deployment's devices have applied their specs, and pass on their reports of progress.

    Raises:
        InvalidInputError: a device rejects its spec.
        SilentError: there was neither a result nor progress for ``INSTALL_WITHIN_S``.
    """
    machines = active_ids(row.device_ids.values(), SERVER_ROLE).values()
    reports = Event.objects.filter(type="chains.progress.state", device_id__in=machines)
    seen = reports.order_by("id").values_list("id", flat=True).last() or 0

    def news() -> Event | bool:
        return deployments.devices_note(row) or reports.filter(id__gt=seen).order_by("id").last() or False

    deadline_s = time.monotonic() + PROGRESS_WITHIN_S
    while isinstance(report := _wait(news, INSTALL_WITHIN_S, checkpoint, lambda: _missing(row)), Event):
        seen, message = report.pk, f"{report.device_name}: {report.data.get('message')}"[:200]
        if time.monotonic() > deadline_s:
            raise SilentError(f"gave up waiting for {message}")
        progress(message)


def remove_run(job: JobHandle) -> dict[str, Any]:
    """Remove ``params["chain"]`` from the devices: no new packets, then wait for those under way, then take it away."""
    chain = Chain.objects.filter(name=str(job.params["chain"])).first()
    if chain is None:
        raise InvalidInputError("chain", "no longer exists")
    try:
        row = deployments.removal_begin(chain=chain, actor=job.user)
    except deployments.ChainBusyError as error:
        raise InvalidInputError("", str(error)) from error
    if row is None:
        return {"deployment": None}
    job.progress(0.3, "draining packets in flight")
    try:
        _wait(lambda: _drained(row), DRAIN_WITHIN_S, lambda: None, lambda: "")
    except SilentError:
        job.progress(0.6, "draining timed out; removing the chain")
    with transaction.atomic():
        deployments.removal_finish(row)
        removal_record(row, job.user, uuid.UUID(job.id))
    job.progress(1.0, "the chain is undeployed")
    return {"deployment": row.pk}


def _switched(row: Deployment) -> dict[str, Any] | None:
    """Return what the classifier told of the switch, ``None`` while it did not."""
    deployments.devices_note(row)
    told = _said(row, row.chain.path or 0, row.epoch, row.created_at)
    if told is not None:
        return {name: told.data[name] for name in TOLD if isinstance(told.data.get(name), int | float)}
    # The event may be lost with an agent that was killed; that packets take the epoch says the same.
    samples = LatencySample.objects.filter(chain=row.chain_id, epoch=row.epoch)
    if any(sample.counters.get("out") for sample in samples[:1]):
        return {"switch": "seen in counters"}
    return None


def _replies_switched(row: Deployment) -> bool:
    """Whether replies take this epoch, or pass by where it has no way back."""
    epoch = row.epoch if functions_back(planned_chain(row.plan)) else 0
    if not epoch and (row.previous is None or not functions_back(planned_chain(row.previous.plan))):
        return True
    return _said(row, return_number(row.chain.path or 0), epoch, row.created_at) is not None


def _drained(row: Deployment) -> bool:
    """Whether the classifier said that packets pass by the chain now: then none of them is under way any more."""
    path, since = row.chain.path or 0, row.live_at or row.created_at
    paths = [path, return_number(path)] if functions_back(planned_chain(row.plan)) else [path]
    return deployments.devices_note(row) and all(_said(row, one, 0, since) for one in paths)


def _said(row: Deployment, path: int, epoch: int, since: datetime) -> Event | None:
    """Return the classifier's word that packets of a path take an epoch; 0: that they pass by."""
    told = {"path": path, "epoch": epoch}
    events = Event.objects.filter(type="chains.epoch_active", created_at__gte=since, data__contains=told)
    if standby := standbys_with(CLASSIFIER_ROLE).filter(standby_for=row.device_ids[CLASSIFIER]).first():
        events = events.filter(device_id=standby.pk if standby.has_taken_over else row.device_ids[CLASSIFIER])
    return events.order_by("-id").first()


def _missing(row: Deployment) -> str:
    silent = sorted(name for name, said in row.devices.items() if said["ok"] is None)
    return f"{', '.join(silent) or 'devices'} did not respond within {INSTALL_WITHIN_S:.0f} s"


def _wait(
    condition: Callable[[], Any],
    within_s: float,
    checkpoint: Callable[[], None],
    words: Callable[[], str],
) -> Any:
    """Return the condition's first true value (an empty answer counts).

    Raises:
        SilentError: not within ``within_s``.
    """
    deadline_s = time.monotonic() + within_s
    while True:
        checkpoint()
        value = condition()
        if value not in (None, False):
            return value
        if time.monotonic() > deadline_s:
            raise SilentError(words())
        time.sleep(POLL_S)
