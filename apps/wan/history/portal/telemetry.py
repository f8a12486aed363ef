"""Sorts what agents measure by kind, and stores the kinds that have no module of their own."""

from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from functools import partial
from operator import itemgetter
from typing import Any

from django.utils import timezone

from apps.wan.bonding.portal.subflow_links import subflow_links_ingest
from apps.wan.formats.batches import BatchKind, kind_of
from apps.wan.history.portal.gateway_load import load_ingest
from apps.wan.history.portal.link_samples import link_batches_ingest
from apps.wan.history.portal.measured_rates import rates_ingest
from apps.wan.history.portal.samples import BIN_COLUMNS, is_storable, samples_copy
from apps.wan.lan.portal.host_records import host_reports_ingest
from apps.wan.lan.portal.reports import site_reports_ingest
from apps.wan.pairs.portal.announcements import (
    announce_classes,
    announce_proxy,
    announce_subflows,
)
from apps.wan.pairs.portal.models import ClassRates, HostSubflows, ProxyUse, SitePair
from apps.wan.pairs.portal.reports import known_links, moment_of
from apps.wan.pairs.portal.selectors import arrivals_of, proxy_data
from apps.wan.qos.portal.services import volumes_add
from apps.wan.remote.portal.devices import reports_ingest
from apps.wan.reservations.portal.reports import reservation_samples_ingest
from apps.wan.shared.portal.ownership import gateway_ids
from apps.wan.shared.portal.rows import (
    ARRIVALS,
    CLASSES,
    HOST,
    PROXY,
    TRAFFIC,
    VOLUMES,
    DeviceBatches,
    device_rows,
    of_kind,
    rows_of,
)
from apps.wan.uplinks.portal.reports import measurements_ingest
from nfvportal.portal.fleet.southbound.sample_rows import Columns
from nfvportal.portal.inventory.models import Device

_Ingest = Callable[[DeviceBatches], None]


def gateway_batches_ingest(batches: DeviceBatches) -> None:
    """Take the samples and summaries of many gateways, kind by kind."""
    gateway_of = gateway_ids({device_id for device_id, _ in batches})
    # Always in the same order, so that two workers take their locks alike.
    by_function: dict[_Ingest, list[tuple[int, Columns]]] = {each: [] for each in INGESTS.values()}
    for device_id, columns in batches:
        if device_id in gateway_of and (function := INGESTS.get(kind_of(columns))):
            by_function[function].append((gateway_of[device_id], columns))
    for function, own in by_function.items():
        if own:
            function(own)


def _one_by_one(function: Callable[..., object], batches: DeviceBatches) -> None:
    for device_id, columns in sorted(batches, key=itemgetter(0)):
        function(device_id=device_id, columns=columns)


def proxy_samples_ingest(*, device_id: int, columns: Columns) -> None:
    """Take how many connections a branch's gateway carries for its site pairs; tell browsers when that changed."""
    now = timezone.now()
    told = {row["pair"]: row for row in rows_of(PROXY, columns) or () if is_storable(row["at_s"], now)}
    for pair in SitePair.objects.filter(name__in=told, gateway_a=device_id).select_related("proxy_use"):
        values = {
            "at": moment_of(told[pair.name]["at_s"]),
            "connection_count": told[pair.name]["connection_count"],
        }
        before = proxy_data(pair)
        pair.proxy_use, _ = ProxyUse.objects.update_or_create(pair=pair, defaults=values)
        if before != proxy_data(pair):
            announce_proxy(pair)


def class_samples_ingest(batches: DeviceBatches) -> None:
    """Store the rates and per-minute volumes of traffic classes, and publish the rates to subscribers."""
    now = timezone.now()
    volumes = device_rows(VOLUMES, of_kind(batches, BatchKind.VOLUMES))
    rates: dict[int, ClassRates] = {}
    for batch in of_kind(batches, BatchKind.CLASSES):
        if rows := [row for _, row in device_rows(CLASSES, [batch]) if is_storable(row["at_s"], now)]:
            at = moment_of(max(row["at_s"] for row in rows))
            rates[batch[0]] = ClassRates(device_id=batch[0], at=at, rates=rows)
            volumes += [(batch[0], row) for row in rows]
    ClassRates.objects.bulk_create(
        [rates[pk] for pk in sorted(rates)],
        update_conflicts=True,
        unique_fields=["device"],
        update_fields=["at", "rates"],
    )
    volumes_add(volumes)
    for device_id, each in rates.items():
        announce_classes(device_id, {row["pair"] for row in each.rates})


def host_samples_ingest(*, device_id: int, columns: Columns) -> None:
    """Take a host's list of live subflows; tell browsers only when the set changed. A broken list changes nothing."""
    device = Device.objects.filter(pk=device_id).first()
    rows = rows_of(HOST, columns)
    if device is None or rows is None:
        return
    flows = [
        {
            "token": row["token"],
            "local": f"{row['local_address']}:{row['local_port']}",
            "remote": f"{row['remote_address']}:{row['remote_port']}",
            "index": row["index"],
            "rtt_ms": row["rtt_ms"] or 0.0,
        }
        for row in rows
    ]
    flows.sort(key=lambda flow: (flow["token"], flow["index"] or 0, flow["local"]))
    known = HostSubflows.objects.filter(device=device).first()
    HostSubflows.objects.update_or_create(device=device, defaults={"at": timezone.now(), "flows": flows})
    if known is None or [_identity(flow) for flow in known.flows] != [_identity(flow) for flow in flows]:
        announce_subflows(device)


def traffic_samples_ingest(*, device_id: int, columns: Columns) -> int:
    """Take 10 ms bins of the lab's receivers; return how many were stored. Batches of other columns are ignored."""
    if not TRAFFIC.required.keys() <= columns.keys() or not Device.objects.filter(pk=device_id).exists():
        return 0
    now = timezone.now()
    rows = [
        (_stamp(row["at_s"]), device_id, row["flow"], row["bytes"])
        for row in rows_of(TRAFFIC, columns) or ()
        if is_storable(row["at_s"], now)
    ]
    samples_copy("wan_trafficbin", BIN_COLUMNS, rows)
    return len(rows)


def arrivals_ingest(batches: DeviceBatches) -> None:
    """Take what arrived at gateways around a failover, in bins: ``failover_measure`` works out what it cost."""
    told, now = device_rows(ARRIVALS, batches), timezone.now()
    links = known_links((device_id, row["link"]) for device_id, row in told)
    rows = [
        (
            _stamp(row["at_s"]),
            device_id,
            f"{arrivals_of(row['link'])}{device_id}:{row['cut_at_s']}",
            row["bytes"],
        )
        for device_id, row in told
        if (device_id, row["link"]) in links and is_storable(row["at_s"], now)
    ]
    samples_copy("wan_trafficbin", BIN_COLUMNS, rows)


def _stamp(at_s: float) -> str:
    return datetime.fromtimestamp(at_s, UTC).isoformat()


def _identity(flow: Mapping[str, Any]) -> tuple[Any, ...]:
    return flow["token"], flow["local"], flow["remote"], flow["index"]


# What takes each kind of a gateway's batches.
INGESTS: dict[str, _Ingest] = {
    BatchKind.RESERVATIONS: partial(_one_by_one, reservation_samples_ingest),
    BatchKind.PROXY: partial(_one_by_one, proxy_samples_ingest),
    **dict.fromkeys((BatchKind.CLASSES, BatchKind.VOLUMES), class_samples_ingest),
    BatchKind.ARRIVALS: arrivals_ingest,
    BatchKind.SUBFLOWS: partial(_one_by_one, subflow_links_ingest),
    **dict.fromkeys((BatchKind.LEASES, BatchKind.USAGE), site_reports_ingest),
    **dict.fromkeys(
        (BatchKind.HOSTS, BatchKind.BUSIEST, BatchKind.HITS, BatchKind.DENIED, BatchKind.BLOCKED),
        host_reports_ingest,
    ),
    BatchKind.LOAD: load_ingest,
    BatchKind.REMOTE: reports_ingest,
    BatchKind.RATES: rates_ingest,
    **dict.fromkeys((BatchKind.UPLINKS, BatchKind.UPLINK_MINUTES), measurements_ingest),
    **dict.fromkeys((BatchKind.LINKS, BatchKind.LINK_STATES, BatchKind.LINK_MINUTES), link_batches_ingest),
}
