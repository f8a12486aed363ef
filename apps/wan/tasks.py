"""Celery tasks of ``wan``: primary keys in, service out, safe to run twice."""

from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from typing import Any

from celery import Task, shared_task
from django.db.models import Prefetch, QuerySet
from django.utils import timezone

from apps.wan.models import LinkState, SitePair, WanLink
from apps.wan.selectors import gateway_id_of, wan_link_list
from apps.wan.services import (
    alarms,
    bgp_sessions,
    classes,
    diagnoses,
    drills,
    failovers,
    internet,
    lan_reports,
    maps,
    repairs,
    reservation_reports,
    reservations,
    site_routes,
    standbys,
    subflow_links,
    telemetry,
    tunnels,
)
from apps.wan.services.announcements import announce_agent, announce_fault
from apps.wan.services.samples import (
    hours_roll_up,
    minutes_roll_up,
    partitions_drop,
    partitions_make,
    rolled_up_drop,
)
from apps.wan.specs.gateway import described_pairs
from nfvportal.events.models import Event
from nfvportal.inventory.models import Device
from nfvportal.jobs.turns import next_turn

PAIRS_PER_RUN = 200
MEASURE_RETRY_S = 1.5
MEASURE_RETRIES = 20
# A column that only these batches of a gateway have: what its TCP proxy carries, its classes of traffic, what arrived
# around a failover, the links of subflows, DHCP leases, usage.
TOLD_BY_COLUMN: dict[str, Callable[..., object]] = {
    "reservation": reservation_reports.reservation_samples_ingest,  # first: it also counts drops
    "connection_count": telemetry.proxy_samples_ingest,
    "dropped_count": telemetry.class_samples_ingest,
    "cut_at_s": telemetry.arrivals_ingest,
    "wan_link": subflow_links.subflow_links_ingest,
    "leases": lan_reports.leases_ingest,
    "destinations": lan_reports.usage_ingest,
}


@shared_task(name="wan.record_failover")
def record_failover(event_id: int) -> None:
    """A gateway rerouted around a link: write that down, then plan with it."""
    failover = failovers.failover_record(event=_as_of_gateway(Event.objects.get(pk=event_id)))
    if failover is not None:
        _follow(failover.wan_link.pair_id, f"{failover.wan_link.link.name} failed")


@shared_task(name="wan.record_restore")
def record_restore(event_id: int) -> None:
    """A gateway trusts a link again: write that down, then plan with it."""
    link = failovers.restore_record(event=_as_of_gateway(Event.objects.get(pk=event_id)))
    if link is not None:
        _follow(link.pair_id, f"{link.link.name} restored")
        drills.drills_advance()


@shared_task(name="wan.record_repair")
def record_repair(event_id: int) -> None:
    """An agent restored kernel state: raise an alarm if it keeps doing so."""
    repairs.repair_record(event=Event.objects.get(pk=event_id))


@shared_task(name="wan.reconcile_state")
def reconcile_state(event_id: int) -> None:
    """A gateway told its whole state."""
    event = Event.objects.get(pk=event_id)
    standbys.turn_take(event=event)
    diagnosed = diagnoses.checks_record(event=event)
    event = _as_of_gateway(event)
    lan_reports.lan_state_record(event=event)
    tunnels.tunnels_take(event=event)
    if changed := failovers.states_reconcile(event=event):
        pairs = list(_pairs_now().filter(pk__in=changed))
        maps.maps_compare(pairs, reason="a gateway reported its state", task="wan.reconcile_state")
        alarms.alarms_compare(pairs)
    reported = diagnosed.union(internet.providers_record(event=event))
    if event.data.get("headquarters"):  # the one in use decides how severe the loss of another is
        ranked = SitePair.objects.filter(gateway_a=event.device_id, headquarters_rank__gt=0)
        reported |= set(ranked.values_list("pk", flat=True))
    if reported:
        alarms.alarms_compare(_pairs_now().filter(pk__in=reported))
    failovers.sizes_take(event=event)
    bgp_sessions.sessions_record(event=event)


@shared_task(name="wan.reconcile_routes")
def reconcile_routes() -> None:
    """Check learned prefixes again, because inventory addresses may have changed."""
    site_routes.site_routes_refresh()


@shared_task(name="wan.delete_released")
def delete_released() -> None:
    """Delete reservations that the gateways have removed."""
    reservations.released_delete()


@shared_task(name="wan.reconcile")
def reconcile() -> None:
    """Make up for whatever was missed, and do what is due."""
    # Pairs with a link that is not up have turns of their own, so that their alarms do not wait for all others.
    everything = SitePair.objects.order_by().values_list("pk", flat=True)
    troubled = LinkState.objects.exclude(state="up").values_list("wan_link__pair", flat=True).distinct()
    due = {
        *next_turn("wan.reconcile", everything, PAIRS_PER_RUN),
        *next_turn("wan.troubled", troubled, PAIRS_PER_RUN),
    }
    pairs = list(_pairs_now().filter(pk__in=due))
    maps.maps_compare(pairs, reason="periodic reconciliation", task="wan.reconcile")
    alarms.alarms_compare(pairs)
    limited = SitePair.objects.exclude(class_limits=[], shortfalls={})
    classes.limits_compare(
        limited.prefetch_related(Prefetch("links", WanLink.objects.select_related("link")))
    )
    standbys.standbys_compare()
    drills.drills_advance()


def _as_of_gateway(event: Event) -> Event:
    """Return what a site's second gateway told as if the first had."""
    event.device_id = event.device_id and gateway_id_of(event.device_id)
    return event


def _follow(pair_id: int, reason: str) -> None:
    """Draw the conclusions from what gateways say of a pair's links."""
    maps.map_replan(pair_id=pair_id, reason=reason)
    alarms.alarms_compare(_pairs_now().filter(pk=pair_id))


def _pairs_now() -> QuerySet[SitePair]:
    return described_pairs().prefetch_related("links__states", "links__latest")


@shared_task(name="wan.measure_cost", bind=True, max_retries=MEASURE_RETRIES)
def measure_cost(self: Task, failover_id: int) -> None:
    """Write what a failover cost. Retried while the receivers' bins are late; some devices never send any."""
    if not failovers.failover_measure(failover_id=failover_id) and self.request.retries < MEASURE_RETRIES:
        raise self.retry(countdown=MEASURE_RETRY_S)


@shared_task(name="wan.refresh_agents")
def refresh_agents(event_id: int) -> None:
    """Show that an agent came or went."""
    about = Event.objects.get(pk=event_id).device_id
    device = Device.objects.filter(pk=about).first() if about else None
    if device is not None and {"wan.gateway", "wan.host"} & set(device.roles):
        announce_agent(device)


@shared_task(name="wan.refresh_faults")
def refresh_faults(event_id: int) -> None:
    """Show that the lab broke or mended a link."""
    event = Event.objects.get(pk=event_id)
    row = wan_link_list().filter(link__name=event.subject).first()
    if row is not None:
        announce_fault(row)


@shared_task(name="wan.ingest_gateway_samples")
def ingest_gateway_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Link quality of one gateway, or what one of its columns tells."""
    told = (ingest for column, ingest in TOLD_BY_COLUMN.items() if column in columns)
    next(told, telemetry.gateway_samples_ingest)(device_id=gateway_id_of(device_id), columns=columns)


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
    """Write minutes from samples, and hours from minutes."""
    since = timezone.now() - timedelta(minutes=5)
    minutes_roll_up(since)
    hours_roll_up(since)


@shared_task(name="wan.partitions")
def partitions() -> None:
    """Make the next days' partitions, drop the oldest, and the oldest minutes and hours."""
    now = timezone.now()
    rolled_up_drop(now)
    partitions_make(now.date())
    partitions_drop(now.date())
