"""Celery tasks of ``chains``: primary keys in, service out, safe to run twice."""

from collections.abc import Mapping, Sequence
from typing import Any

from celery import Task, shared_task
from django.db.models import Expression

from apps.chains.models import Chain, Deployment, DeploymentRequest, ManagedChain
from apps.chains.services import (
    alarms,
    announcements,
    attachments,
    deployment_requests,
    deployments,
    detections,
    drift,
    failover,
    losses,
    managed,
    manifest_alarms,
    minutes,
    nf_health,
    nf_reports,
    rule_set_job,
    scaling,
    setting_alarms,
    telemetry,
)
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.base.work import Work
from nfvportal.portal.events.models import Event
from nfvportal.portal.jobs.each import for_each


@shared_task(name="chains.record_undeclared_write")
def record_undeclared_write(event_id: int) -> None:
    """A network function wrote what its profile does not declare."""
    alarms.undeclared_write_record(event=Event.objects.get(pk=event_id))


@shared_task(name="chains.announce_nf_alert")
def announce_nf_alert(event_id: int) -> None:
    """A network function raised an alert, or its device suppressed some."""
    announcements.announce_nf_alert(Event.objects.get(pk=event_id))


@shared_task(name="chains.raise_alert_alarm", bind=True)
def raise_alert_alarm(self: "Task[Any, None]", event_id: int) -> None:
    """An NF raised an alert. Its alarm waits up to two seconds for the WAN links of the subflows."""
    if not detections.alert_alarm(Event.objects.get(pk=event_id), may_wait=self.request.retries < 2):
        raise self.retry(countdown=1)


@shared_task(name="chains.spread_block")
def spread_block(event_id: int) -> None:
    """An NF blocked a connection on its device."""
    detections.block_spread(Event.objects.get(pk=event_id))


@shared_task(name="chains.record_installed_types")
def record_installed_types(event_id: int) -> None:
    """A server reported its NF types."""
    for event in Event.objects.filter(pk=event_id):
        nf_reports.installed_types_record(event=event)


@shared_task(name="chains.record_nf_health")
def record_nf_health(event_id: int) -> None:
    """A server reported the versions and faults of its running NFs."""
    for event in Event.objects.filter(pk=event_id):
        nf_health.nf_health_record(event=event)


@shared_task(name="chains.update_rule_sets")
def update_rule_sets() -> None:
    """Fetch the rule sets that are due."""
    rule_set_job.rule_sets_advance()


@shared_task(name="chains.record_nf_fault")
def record_nf_fault(event_id: int) -> None:
    """A package's NF crashed, hung or broke its action profile."""
    nf_reports.nf_fault_record(event=Event.objects.get(pk=event_id))


@shared_task(name="chains.reconcile")
def reconcile() -> None:
    """End deployments that no job carries on, start those that were requested, and check the live ones."""
    deployments.deployments_reconcile()
    deployment_requests.requests_advance()
    managed.managed_reconcile()
    losses.attachments_check()
    manifest_alarms.manifest_alarms_sweep()


def reconcile_work(_now: Expression) -> Work:
    """Live, changing, requested and managed chains, and alarms about manifests."""
    return [
        Deployment.objects.filter(is_active=True),
        Deployment.objects.filter(status__in=deployments.CHANGING),
        DeploymentRequest.objects.all(),
        ManagedChain.objects.all(),
        Alarm.objects.filter(kind=manifest_alarms.MANIFEST_INVALID, lasts=True),
    ]


@shared_task(name="chains.check_settings")
def check_settings() -> None:
    """Compare attachment points and matches with their gateways' networks."""
    setting_alarms.settings_check()


def check_settings_work(_now: Expression) -> Work:
    """Transparent attachment points, live chains, failed deployments, and alarms about these."""
    return [
        setting_alarms.TRANSPARENT.all(),
        setting_alarms.LIVE.all(),
        setting_alarms.FAILED_JOBS.all(),
        Alarm.objects.filter(kind__in=setting_alarms.KINDS, lasts=True),
    ]


@shared_task(name="chains.follow_fabric")
def follow_fabric(event_id: int) -> None:
    """A classifier or server reported its state. A newer report may have replaced it already."""
    for event in Event.objects.filter(pk=event_id):
        attachments.fabric_follow(event=event)


@shared_task(name="chains.check_failover")
def check_failover(chain_id: int) -> None:
    """A chain with server failover lost packets."""
    for chain in Chain.objects.filter(pk=chain_id):
        failover.failover_check(chain)


@shared_task(name="chains.replan")
def replan() -> None:
    """Retry blocked failovers, and compare every deployed chain with its plan."""
    failover.failovers_retry()
    for_each(
        Chain.objects.filter(deployments__is_active=True).distinct(), drift.drift_check, task="chains.replan"
    )


def replan_work(_now: Expression) -> Work:
    """Live chains and blocked failovers."""
    return [
        Deployment.objects.filter(is_active=True),
        Alarm.objects.filter(kind__in=(failover.BLOCKED, nf_health.APPLIANCE_DOWN), lasts=True),
    ]


@shared_task(name="chains.check_load")
def check_load() -> None:
    """Compare the load of every deployed chain with its number of instances, and remove those that have drained."""
    for check in (scaling.drain_check, scaling.load_check):
        for_each(Chain.objects.filter(deployments__is_active=True), check, task="chains.check_load")


def check_load_work(_now: Expression) -> Work:
    """Live chains."""
    return [Deployment.objects.filter(is_active=True)]


@shared_task(name="chains.ingest_server_samples")
def ingest_server_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Counters per operator of one server."""
    telemetry.server_samples_ingest(device_id=device_id, columns=columns)


@shared_task(name="chains.ingest_classifier_samples")
def ingest_classifier_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Latency and counters per path."""
    del device_id
    telemetry.classifier_samples_ingest(columns=columns)


@shared_task(name="chains.rollup")
def rollup() -> None:
    """Sum the seconds of live chains by the minute."""
    minutes.minutes_roll_up()
