"""The state of uplinks. Pages, REST, alarms and metrics all take it from ``uplink_status``."""

import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from django.db.models import Exists, OuterRef, Q, QuerySet
from prometheus_client.core import GaugeMetricFamily, Metric

from apps.wan.internet.engine.policy import LOCAL
from apps.wan.internet.portal.models import wan_settings_of
from apps.wan.internet.portal.selectors import health_message, impairment_of
from apps.wan.internet.portal.specs import Access
from apps.wan.pairs.portal.mapping import at_work
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.pairs.portal.selectors import FRESH
from apps.wan.shared.engine.addresses import EVERYWHERE
from apps.wan.uplinks.engine.provider_health import DOWN, UNKNOWN, UNVERIFIED, UP
from apps.wan.uplinks.portal.models import Uplink
from nfvportal.portal.inventory.models import Device, DeviceStatus, Site

NOT_CHECKED, PENDING, STALE = "not checked", "pending", "stale"
# Name -> description; each name begins with ``nfvportal_``.
UPLINK_METRICS: Final = {
    "uplink_up": "1 if the uplink reaches the Internet, 0 if it fails its health checks; absent while that is unknown",
    "uplink_capacity_bytes_per_second": "Configured download bandwidth",
    "uplink_received_bytes_per_second": "Traffic received on the uplink",
    "uplink_sent_bytes_per_second": "Traffic sent on the uplink",
    "uplink_loss_ratio": "Loss of its health checks, 0 to 1",
    "uplink_round_trip_seconds": "Round-trip time of its health checks",
}


class UplinkStatus(NamedTuple):
    """``state`` is a provider's, or else why there is none. ``latest`` is empty without a recent measurement."""

    uplink: Uplink
    state: str
    message: str
    is_active: bool = False
    impairment: str = ""
    since_s: float | None = None
    latest: Mapping[str, Any] = {}

    @property
    def works(self) -> bool:
        """Whether it is known to reach the Internet, or at least a headquarters."""
        return self.state in (UP, UNVERIFIED)


def uplink_list() -> QuerySet[Uplink]:
    """Return all uplinks with what ``uplink_status`` reads. ``has_tunnel`` is about tunnels to a headquarters."""
    pairs = SitePair.objects.filter(gateway_a=OuterRef("gateway"), carries_internet=True)
    rows = Uplink.objects.select_related(
        "interface", "gateway__site", "gateway__wan_settings", "gateway__standby__device"
    )
    return rows.defer("gateway__capabilities", "gateway__note").annotate(  # type: ignore[no-redef]  # the model declares them
        has_tunnel=Exists(WanLink.objects.filter(uplink=OuterRef("pk"))),
        has_default_route=Exists(pairs.filter(remote_prefixes__contains=[EVERYWHERE[4]])),
    )


def untunnelled_uplinks() -> QuerySet[Uplink]:
    """Return those of ``uplink_list`` that no link of a site pair stands for."""
    return uplink_list().filter(tunnels=None)


def uplink_status(uplink: Uplink) -> UplinkStatus:
    """Return the state of a row of ``uplink_list``."""
    access = Access(wan_settings_of(uplink.gateway), uplink.has_default_route)
    gateway, report = at_work(uplink.gateway), uplink.report
    if uplink.has_tunnel and not (access.uses(LOCAL) or access.falls_back):
        return UplinkStatus(
            uplink, NOT_CHECKED, "It serves no local break-out. Its link shows whether it works."
        )
    if gateway.status == DeviceStatus.UNKNOWN and not report:
        return UplinkStatus(uplink, PENDING, f"{gateway} has not enrolled yet.")
    state = report.get("state", UNKNOWN)
    if gateway.status == DeviceStatus.OFFLINE:
        return UplinkStatus(uplink, STALE, f"The gateway is offline. Last state: {state}.")
    is_fresh = uplink.latest.get("at_s", 0) > time.time() - FRESH.total_seconds() and not uplink.has_tunnel
    return UplinkStatus(
        uplink,
        state,
        health_message(report, access.settings.targets_of(4)),
        bool(report.get("is_active") or report.get("is_sharing")) and access.settings.is_managed,
        impairment_of(report),
        report.get("since_s"),
        uplink.latest if is_fresh else {},
    )


def statuses_by_gateway(uplinks: Iterable[Uplink]) -> dict[Device, list[UplinkStatus]]:
    """Return the state of some rows of ``uplink_list``."""
    found: dict[Device, list[UplinkStatus]] = {}
    for uplink in uplinks:
        found.setdefault(uplink.gateway, []).append(uplink_status(uplink))
    return found


def uplink_faults(sites: QuerySet[Site]) -> dict[int, str]:
    """Return a fault of each site with an uplink that is down or impaired, or has had no reply yet."""
    own = Uplink.objects.filter(tunnels=None, gateway__site__in=sites).order_by()
    fine = Q(report__state=UP, report__impairment=None) & ~Q(report__contains={"has_failed_ipv6": True})
    ids = list(own.exclude(fine).values_list("pk", flat=True))
    suspects, faults = uplink_list().filter(pk__in=ids) if ids else (), {}
    for each in sorted(map(uplink_status, suspects), key=lambda each: each.state == DOWN):
        if each.impairment or (each.state in (DOWN, UNKNOWN) and each.uplink.report):
            faults[each.uplink.gateway.site_id] = (
                f"Uplink {each.uplink.interface.name}: {each.impairment or each.state}."
            )
    return faults


def headquarters_faults(site_ids: Collection[int]) -> dict[int, str]:
    """Return the failed line of a headquarters for each of some branches whose tunnels end at one."""
    rows = WanLink.objects.filter(pair__gateway_a__site__in=list(site_ids), hub_uplink__report__state=DOWN)
    lines = rows.values_list("pair__gateway_a__site", "pair__gateway_b__name", "hub_uplink__interface__name")
    return {site_id: f"Line {port} of its headquarters {hub}: down." for site_id, hub, port in lines}


def uplink_metrics() -> Iterator[Metric]:
    """Return the uplinks for Prometheus. Those below tunnels to a headquarters have the metrics of their links."""
    labels = ("site", "gateway", "uplink", "provider")
    families = {
        name: GaugeMetricFamily(f"nfvportal_{name}", text, labels=labels)
        for name, text in UPLINK_METRICS.items()
    }
    for status in map(uplink_status, untunnelled_uplinks()):
        uplink, latest = status.uplink, status.latest
        scales = {
            "received_bytes_per_second": ("rx_bps", 8),
            "sent_bytes_per_second": ("tx_bps", 8),
            "loss_ratio": ("loss_ratio", 1),
            "round_trip_seconds": ("rtt_ms", 1000),
        }
        values = {
            name: latest[key] / scale for name, (key, scale) in scales.items() if latest.get(key) is not None
        }
        values["capacity_bytes_per_second"] = uplink.capacity_bps / 8
        if status.works or status.state == DOWN:
            values["up"] = status.works
        place = uplink.gateway.site.name, uplink.gateway.name, uplink.interface.name, uplink.provider
        for name, value in values.items():
            families[f"uplink_{name}"].add_metric(place, value)
    yield from families.values()
