"""Server failover: move a live chain off its lost servers, or to another server's instance of an appliance.

The classifier's samples trigger ``failover_check``, which plans and begins a deployment; the job ``chains.failover``
completes it. While that is impossible, an alarm gives the reason and ``failovers_retry`` repeats the check.
"""

from datetime import timedelta
from typing import Any, Final

from django.db import connection, transaction
from django.db.models import QuerySet
from django.utils import timezone

from apps.chains.mapping import definition_of
from apps.chains.models import Chain, Deployment, DeploymentStatus, LatencySample
from apps.chains.selectors.appliances import lost_appliance
from apps.chains.selectors.lost_servers import ServerLoss, counter_growth, server_loss
from apps.chains.selectors.lost_state import lost_state
from apps.chains.services.alarms import key_of
from apps.chains.services.apply_job import deployment_carry
from apps.chains.services.calibration import active_deployment
from apps.chains.services.deployments import CHANGING, ChainBusyError, change_check, deployment_begin
from apps.chains.services.nf_health import APPLIANCE_DOWN
from apps.chains.services.plans import plan_without_servers
from apps.chains.specs import SERVER_ROLE
from nfvportal.celery import app
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear, alarm_report, alarms_clear_where
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.standby import active_answers
from nfvportal.portal.jobs.each import for_each
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start

JOB: Final = "chains.failover"
# Both an event and an alarm.
FAILED_OVER: Final = "chains.failed_over"
BLOCKED: Final = "chains.failover_blocked"
REASON: Final = "failover from "
# Without it, a fault in the classifier's own fabric link would move a chain back and forth between healthy servers.
HOLD_DOWN: Final = timedelta(minutes=5)
RETRY_FAILED_AFTER: Final = timedelta(minutes=1)
CHECK_EXPIRES_S: Final = 10
_LOCK: Final = 0x666F  # "fo", apart from other advisory locks


def failover_trigger(chain: Chain, before: LatencySample, after: LatencySample) -> None:
    """Queue a check if a chain with failover lost packets between two samples. Planning is too slow for the caller."""
    if not counter_growth(before, after, "timed_out") or not definition_of(chain)["fails_over"]:
        return
    if not _blocked().filter(key=key_of(chain)).exists():
        app.send_task(
            "chains.check_failover", args=[chain.pk], queue="engine", retry=False, expires=CHECK_EXPIRES_S
        )


def failovers_retry() -> None:
    """Check the chains that could not fail over, and those whose appliance has failed."""
    alarms = Alarm.objects.filter(kind__in=(BLOCKED, APPLIANCE_DOWN), lasts=True)
    for_each(Chain.objects.filter(name__in=alarms.values("subject")), failover_check, task="chains.replan")


def failover_check(chain: Chain) -> None:
    """Begin a failover if a server of the chain is lost, or report why that is impossible."""
    with transaction.atomic():
        # One chain at a time: each plan must account for the cores that the previous one took.
        with connection.cursor() as cursor:
            cursor.execute("SELECT pg_advisory_xact_lock(%s)", [_LOCK])
        Chain.objects.select_for_update().filter(pk=chain.pk).first()
        if chain.deployments.filter(status__in=CHANGING).exists():
            return
        live = active_deployment(chain.name)
        loss = server_loss(live) if live and definition_of(live.chain)["fails_over"] else None
        if live and not loss and (lost := lost_appliance(live)):
            loss = ServerLoss([lost[1]], is_fabric_fault=False, appliance=lost[0])
        if live is None or loss is None:
            alarm_clear(kind=BLOCKED, key=key_of(chain))
            return
        try:
            with transaction.atomic():
                _begin(live, loss)
        except (ChainBusyError, InvalidInputError) as error:
            cause = error.limit if isinstance(error, InvalidInputError) else str(error)
            message = f"Cannot fail over from {loss}; retrying. Cause: {cause.rstrip('.')}."
            _report(BLOCKED, chain, message)


def failover_run(job: JobHandle) -> dict[str, Any]:
    """Complete the deployment that ``failover_check`` began, and report what was lost: the job ``chains.failover``."""
    row = Deployment.objects.select_related("chain", "plan").filter(job_id=job.id).first()
    if row is None:
        raise InvalidInputError("chain", "no longer exists")
    result = deployment_carry(row, job.progress, job.checkpoint)
    lost, state = job.params.get("lost") or ", ".join(job.params["lost_servers"]), job.params["lost_state"]
    message = (
        f"Lost {lost}; the chain moved to {', '.join(row.servers)}. State lost: {', '.join(state) or 'none'}."
    )
    data = {name: value for name, value in job.params.items() if name != "lost"} | {"servers": row.servers}
    with transaction.atomic():
        alarms_clear_where(about=key_of(row.chain), kind=BLOCKED)
        _report(FAILED_OVER, row.chain, message)
        event_publish(
            type=FAILED_OVER,
            at_s=timezone.now().timestamp(),
            severity="warning",
            subject=row.chain.name,
            data={**data, "message": message},
        )
    return result | data


def _begin(live: Deployment, loss: ServerLoss) -> None:
    """Plan without the lost servers, install the plan, and start the job.

    Raises:
        ChainBusyError: changes are on hold.
        InvalidInputError: no plan fits, or it cannot be applied.
    """
    change_check(live.chain)
    lost = loss.servers
    avoided, reason = _avoided_servers(live.chain), f"{REASON}{loss}"
    gone = Device.objects.filter(pk__in=[] if loss.appliance else [live.device_ids[name] for name in lost])
    excluded, moved = (
        {device.name for device in (*avoided, *gone)},
        (loss.appliance, lost[0]) if loss.appliance else None,
    )
    plan = plan_without_servers(row=live, excluded=excluded, reason=reason, moved=moved)
    if not plan.is_feasible:
        notes = [f"{device.name} {why}." for device, why in avoided.items() if device.name not in lost]
        raise InvalidInputError("", " ".join([plan.content["message"], *notes]))
    state = lost_state(live.plan, plan)
    params = {
        "chain": live.chain.name,
        "lost_servers": lost,
        **({"lost": str(loss)} if loss.appliance else {}),
        "lost_state": state,
        "is_fabric_fault": loss.is_fabric_fault,
    }
    job = job_start(kind=JOB, params=params, user=None)
    reason += f"; state lost: {', '.join(state) or 'none'}"
    deployment_begin(plan_id=plan.pk, job_id=job.pk, actor=None, reason=reason)


def _avoided_servers(chain: Chain) -> dict[Device, str]:
    """Return the servers to which a chain must not fail over now, each with the reason."""
    now, avoided = timezone.now(), {}
    for event in Event.objects.filter(type=FAILED_OVER, subject=chain.name, at__gt=now - HOLD_DOWN):
        for device in Device.objects.filter(name__in=event.data["lost_servers"]):
            if not _has_recovered(device, event):
                avoided[device] = "was lost recently"
    failed = chain.deployments.filter(
        status=DeploymentStatus.FAILED, reason__startswith=REASON, ended_at__gt=now - RETRY_FAILED_AFTER
    )
    for row in failed:
        at_fault = [name for name in row.servers if not row.devices.get(name, {}).get("ok")]
        for device in Device.objects.filter(name__in=at_fault or row.servers):
            avoided[device] = f"was tried without success ({row.error})"
    return avoided


def _has_recovered(server: Device, failover: Event) -> bool:
    """Whether a lost server follows the portal again. That proves nothing after a fabric fault; a restart may."""
    if failover.data["is_fabric_fault"]:
        starts = Event.objects.filter(type="inventory.device_online", subject=server.name, at__gt=failover.at)
        return starts.exists()
    return all(answer.is_applied for answer in active_answers([server.pk], SERVER_ROLE))


def _blocked() -> QuerySet[Alarm]:
    return Alarm.objects.filter(kind=BLOCKED, lasts=True)


def _report(kind: str, chain: Chain, message: str) -> None:
    alarm_report(kind=kind, key=key_of(chain), subject=chain.name, words=message, data={"chain": chain.name})
