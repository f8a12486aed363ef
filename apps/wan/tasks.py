"""Celery tasks of ``wan``: primary keys in, service out, safe to run twice."""

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Any

from celery import shared_task
from django.db.models import Expression, Prefetch, Q
from django.utils import timezone

from apps.wan.diagnostics.portal import tool_services as tools
from apps.wan.direct.portal import services as direct
from apps.wan.gateway.portal import reactions, repairs
from apps.wan.history.portal import leases, telemetry
from apps.wan.history.portal.minutes import hours_drop, hours_roll_up, minutes_pack, minutes_roll_up
from apps.wan.history.portal.models import PeerLoss
from apps.wan.history.portal.samples import (
    partitions_drop,
    partitions_make,
)
from apps.wan.history.portal.series import recent_throughput_refresh
from apps.wan.lan.portal import host_records as lan_hosts
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal import drills, failover_costs, peer_losses
from apps.wan.pairs.portal.announcements import announce_fault, watched_pairs
from apps.wan.pairs.portal.models import FailoverEvent, LinkState, SitePair, WanLink
from apps.wan.pairs.portal.orphaned_alarms import orphaned_alarms, orphaned_alarms_clear
from apps.wan.pairs.portal.selectors import wan_link_list
from apps.wan.qos.portal import services as classes
from apps.wan.reservations.portal import services as reservations
from apps.wan.reservations.portal.models import Reservation
from apps.wan.routing.portal import site_routes
from apps.wan.standby.portal import services as standbys
from apps.wan.standby.portal.models import Standby
from apps.wan.uplinks.portal.alarms import uplink_alarms, uplink_alarms_compare
from apps.wan.uplinks.portal.models import Uplink
from nfvportal.portal.base.work import Work
from nfvportal.portal.events.bulk_reactions import is_storm
from nfvportal.portal.events.models import Event
from nfvportal.portal.jobs.turns import next_turn

# Events report what changes, so the check of all pairs is only a safety net, and takes its time.
PAIRS_PER_RUN, TROUBLED_PER_RUN = 25, 200


@shared_task(name="wan.record_failover")
def record_failover(event_id: int) -> None:
    """A gateway rerouted around a link: write that down, then plan with it."""
    reactions.gateway_events_record([Event.objects.get(pk=event_id)])


@shared_task(name="wan.record_restore")
def record_restore(event_id: int) -> None:
    """A gateway trusts a link again: write that down, then plan with it."""
    reactions.gateway_events_record([Event.objects.get(pk=event_id)])


@shared_task(name="wan.record_reachability")
def record_reachability(event_id: int) -> None:
    """A gateway has lost all links of a site pair, or has one again."""
    reactions.gateway_events_record([Event.objects.get(pk=event_id)])


@shared_task(name="wan.record_repair")
def record_repair(event_id: int) -> None:
    """An agent restored kernel state: raise an alarm if it keeps doing so."""
    repairs.repair_record(event=Event.objects.get(pk=event_id))


@shared_task(name="wan.reconcile_state")
def reconcile_state(event_id: int) -> None:
    """A gateway told its whole state."""
    reactions.gateway_events_record([Event.objects.get(pk=event_id)])


@shared_task(name="wan.reconcile_routes")
def reconcile_routes() -> None:
    """Check learned prefixes again, because inventory addresses may have changed."""
    site_routes.site_routes_refresh()


@shared_task(name="wan.review_direct")
def review_direct() -> None:
    """Bring direct tunnels in line with the configuration and the links."""
    direct.outdated_review()


def review_direct_work(now: Expression) -> Work:
    """Those whose gateways have changed."""
    return [direct.outdated(now)]


@shared_task(name="wan.delete_released")
def delete_released() -> None:
    """Delete reservations that the gateways have removed."""
    reservations.released_delete()


def delete_released_work(_now: Expression) -> Work:
    """Released reservations."""
    return [Reservation.objects.exclude(released_at=None)]


@shared_task(name="wan.reconcile")
def reconcile() -> None:
    """Make up for whatever was missed, and do what is due."""
    everything = SitePair.objects.order_by().values_list("pk", flat=True)
    due = {
        *next_turn("wan.reconcile", everything, PAIRS_PER_RUN),
        *next_turn("wan.troubled", reactions.troubled_pairs(), TROUBLED_PER_RUN),
    }
    if not is_storm():  # the waiting events would make it outdated
        reactions.pairs_compare(due, {}, reason="periodic reconciliation", checks_settings=True)
        peer_losses.losses_settle()
        orphaned_alarms_clear()
        uplink_alarms_compare()
    limited = SitePair.objects.exclude(class_limits=[], shortfalls={})
    classes.limits_compare(
        limited.prefetch_related(Prefetch("links", WanLink.objects.select_related("link")))
    )
    standbys.standbys_compare()
    drills.drills_advance()


def reconcile_work(_now: Expression) -> Work:
    """All site pairs and standbys, failed uplinks, losses that are not settled, and alarms that may be over."""
    return [
        SitePair.objects.all(),
        Standby.objects.all(),
        orphaned_alarms(),
        uplink_alarms(),
        Uplink.objects.filter(report__state="down"),
        PeerLoss.objects.filter(Q(ended_at=None) | Q(is_estimate=True)),
    ]


@shared_task(name="wan.check_unreachable")
def check_unreachable() -> None:
    """Update the alarms of site pairs without a working link."""
    reactions.unreachable_pairs_compare()


def check_unreachable_work(_now: Expression) -> Work:
    """Links that do not work."""
    return [LinkState.objects.exclude(state__in=WORKING)]


@shared_task(name="wan.renew_leases")
def renew_leases() -> None:
    """Keep fast samples coming for the open pages."""
    leases.leases_renew()


def renew_leases_work(_now: Expression) -> Work:
    """Site pairs on open pages."""
    return [lambda: bool(watched_pairs())]


@shared_task(name="wan.measure_costs")
def measure_costs() -> None:
    """Write what recent failovers cost."""
    if not is_storm():
        failover_costs.costs_measure()


def measure_costs_work(now: Expression) -> Work:
    """Failovers whose measurement is due."""
    return [FailoverEvent.objects.filter(cost_due_at__lte=now)]


@shared_task(name="wan.refresh_agents")
def refresh_agents(event_id: int) -> None:
    """Show that an agent came or went."""
    reactions.agents_announce([Event.objects.get(pk=event_id)])


@shared_task(name="wan.refresh_faults")
def refresh_faults(event_id: int) -> None:
    """Show that the lab broke or mended a link."""
    event = Event.objects.get(pk=event_id)
    row = wan_link_list().filter(link__name=event.subject).first()
    if row is not None:
        announce_fault(row)


@shared_task(name="wan.ingest_gateway_samples")
def ingest_gateway_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """One batch of a gateway."""
    telemetry.gateway_batches_ingest([(device_id, columns)])


@shared_task(name="wan.ingest_host_samples")
def ingest_host_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Live subflows of one host."""
    telemetry.host_samples_ingest(device_id=device_id, columns=columns)


@shared_task(name="wan.ingest_traffic_samples")
def ingest_traffic_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """What the lab's receivers counted."""
    telemetry.traffic_samples_ingest(device_id=device_id, columns=columns)


@shared_task(name="wan.rollup")
def rollup() -> None:
    """Write minutes from samples, and hours from minutes; pack the minutes of past hours."""
    since = timezone.now() - timedelta(minutes=5)
    minutes_roll_up(since)
    hours_roll_up(since)
    if not is_storm():
        minutes_pack(since - timedelta(minutes=1))
        recent_throughput_refresh()


@shared_task(name="wan.prune_hosts")
def prune_hosts() -> None:
    """Delete old records of hosts."""
    lan_hosts.host_records_prune()


@shared_task(name="wan.run_tool")
def run_tool(run_id: int) -> None:
    """Run a diagnostic tool on its gateway."""
    tools.tool_run(run_id)


@shared_task(name="wan.partitions")
def partitions() -> None:
    """Make the next days' partitions, drop the oldest, and the oldest hours."""
    now = timezone.now()
    hours_drop(now)
    partitions_make(now.date())
    partitions_drop(now.date())
