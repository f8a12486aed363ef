"""What agents measure: into partitions, into the newest row per link, onto the live stream."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from operator import itemgetter
from typing import Any

from django.utils import timezone

from apps.wan.events import LINK_STATES, LinkMeasurement
from apps.wan.models import ClassRates, HostSubflows, ProxyUse, SitePair
from apps.wan.selectors import arrivals_of, busier_bps, proxy_data
from apps.wan.services.announcements import (
    announce_classes,
    announce_measurements,
    announce_proxy,
    announce_subflows,
)
from apps.wan.services.classes import volumes_add
from apps.wan.services.failovers import LinkWord, moment_of, states_take
from apps.wan.services.reports import KnownLink, known_links
from apps.wan.services.rows import ARRIVALS, CLASSES, GATEWAY, HOST, PROXY, TRAFFIC, rows_of
from apps.wan.services.samples import BIN_COLUMNS, LINK_COLUMNS, is_storable, latest_set, samples_copy
from nfvportal.inventory.models import Device
from nfvportal.southbound.sample_rows import Columns

# An event tells a change of state at once; samples only mend what an event failed to tell.
STATE_PATIENCE = timedelta(seconds=3)


def gateway_samples_ingest(*, device_id: int, columns: Columns) -> int:
    """Take one batch of a gateway's link samples; return how many rows were stored: those of side ``a``.

    Side ``b`` measures the same links; only the states that it tells count. Rows of links that do not end at the
    gateway, with times far from ours or values beyond their limits are left out.
    """
    links, now = known_links(device_id), timezone.now()
    rows = [
        row
        for row in rows_of(GATEWAY, columns) or ()
        if row["link"] in links and is_storable(row["at_s"], now)
    ]
    measures = ("rtt_ms", "jitter_ms", "loss_ratio", "rx_bps", "tx_bps", "probe_gap_ms_max")
    stored = [
        (_stamp(row["at_s"]), links[row["link"]].id, device_id, *(row[name] for name in measures))
        for row in rows
        if links[row["link"]].is_side_a
    ]
    samples_copy("wan_linksample", LINK_COLUMNS, stored)
    newest = {row["link"]: row for row in sorted(rows, key=itemgetter("at_s"))}
    seen = [(links[name], row) for name, row in newest.items()]
    _latest_set([(link, row) for link, row in seen if link.is_side_a])
    words = {row["link"]: word for link, row in seen if (word := _word_missed(link, row))}
    if words:
        states_take(device_id=device_id, words=words)
    return len(stored)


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


def class_samples_ingest(*, device_id: int, columns: Columns) -> None:
    """Take what the classes of traffic of a gateway's site pairs send; tell whoever looks at one of them."""
    now = timezone.now()
    rows = [row for row in rows_of(CLASSES, columns) or () if is_storable(row["at_s"], now)]
    if rows and Device.objects.filter(pk=device_id).exists():
        values = {"at": moment_of(max(row["at_s"] for row in rows)), "rates": rows}
        ClassRates.objects.update_or_create(device_id=device_id, defaults=values)
        volumes_add(device_id=device_id, rows=rows)
        announce_classes(device_id, {row["pair"] for row in rows})


def _latest_set(seen: list[tuple[KnownLink, Mapping[str, Any]]]) -> None:
    """Store and tell the newest measurement of each link."""
    measures = ("rtt_ms", "jitter_ms", "loss_ratio", "rx_bps", "tx_bps", "peer_rx_bps")
    latest_set((link.id, _stamp(row["at_s"]), *(row[name] for name in measures)) for link, row in seen)
    measured = []
    for link, row in seen:
        measurement: LinkMeasurement = {
            "name": row["link"],
            "at_s": row["at_s"],
            "goodput_bps": busier_bps(row["rx_bps"], row["tx_bps"]),
            "rx_bps": row["rx_bps"],
            "tx_bps": row["tx_bps"],
            "rtt_ms": row["rtt_ms"],
            "jitter_ms": row["jitter_ms"],
            "loss_ratio": row["loss_ratio"],
        }
        measured.append((link.pair, link.id, measurement))
    announce_measurements(measured)


def _word_missed(link: KnownLink, row: Mapping[str, Any]) -> LinkWord | None:
    """Return the state that a sample tells when no event told it for some time."""
    told, at = row["state"], datetime.fromtimestamp(row["at_s"], UTC)
    if told not in LINK_STATES or told == (link.state or "unknown"):
        return None
    is_hold_down = told == "hold_down" and link.state == "down"
    if link.told_at is not None and not is_hold_down and at - link.told_at < STATE_PATIENCE:
        return None
    direction = link.direction or "" if told in ("down", "hold_down") else ""
    return LinkWord(told, direction, moment_of(row["at_s"]))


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


def arrivals_ingest(*, device_id: int, columns: Columns) -> None:
    """Take what arrived at a gateway around a failover, in bins: ``failover_measure`` works out what it cost."""
    links, now = known_links(device_id), timezone.now()
    rows = [
        (
            _stamp(row["at_s"]),
            device_id,
            f"{arrivals_of(row['link'])}{device_id}:{row['cut_at_s']}",
            row["bytes"],
        )
        for row in rows_of(ARRIVALS, columns) or ()
        if row["link"] in links and is_storable(row["at_s"], now)
    ]
    samples_copy("wan_trafficbin", BIN_COLUMNS, rows)


def _stamp(at_s: float) -> str:
    return datetime.fromtimestamp(at_s, UTC).isoformat()


def _identity(flow: Mapping[str, Any]) -> tuple[Any, ...]:
    return flow["token"], flow["local"], flow["remote"], flow["index"]
