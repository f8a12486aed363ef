"""Reads of all site pairs at once: the list, the topic ``wan`` and the metrics.

They read plain rows and join them here. Model instances take ten times as long.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any, Final, NamedTuple, cast

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db.models import OuterRef, QuerySet, Subquery
from django.utils import timezone
from prometheus_client.core import GaugeMetricFamily, Metric

from apps.wan.events import AgentData, DrainData, LinkStateName, PairData, PairEnd, WanSnapshot
from apps.wan.pairs.engine.pair_verdict import WORKING, ToldLink, pair_verdict
from apps.wan.pairs.portal.link_badges import is_pending
from apps.wan.pairs.portal.mapping import state_rank
from apps.wan.pairs.portal.models import LinkState, MapEpoch, SitePair, WanLink
from apps.wan.pairs.portal.selectors import FRESH, busier_bps, pairs_of
from apps.wan.standby.portal.models import Standby
from apps.wan.uplinks.portal.selectors import statuses_by_gateway, untunnelled_uplinks
from nfvportal.portal.base.bulk_sql import among
from nfvportal.portal.inventory.models import Device

# Name -> description; each name begins with ``nfvportal_``.
METRICS: Final = {
    "site_up": "1 if at least one link of the site pair works or, with an empty `pair`, an uplink of a site that "
    "is no branch; absent until its gateways have enrolled",
    "link_up": "1 if both gateways receive probes over the link",
    "link_capacity_bytes_per_second": "Bandwidth configured in the inventory",
    "link_received_bytes_per_second": "Traffic received by the branch",
    "link_sent_bytes_per_second": "Traffic sent by the branch",
    "link_loss_ratio": "Probe loss, 0 to 1",
    "link_round_trip_seconds": "Round-trip time of probes",
}


class _Report(NamedTuple):
    """What one gateway last reported about a link."""

    device_id: int
    state: str
    direction: str
    since: datetime


class _Link(NamedTuple):
    name: str
    provider: str
    capacity_bps: int
    drain: DrainData | None
    tunnel_port: int | None
    at: datetime | None
    rx_bps: float | None
    tx_bps: float | None
    loss_ratio: float | None
    rtt_ms: float | None
    state: str
    since_s: float | None
    reports: list[_Report]


def _links_by_pair(pairs: QuerySet[SitePair]) -> Mapping[int, list[_Link]]:
    """Return the links of some pairs, fastest first. Two queries."""
    links, states = WanLink.objects.order_by("-link__capacity_bps", "link__name"), LinkState.objects.all()
    if pairs.query.has_filters():
        links, states = links.filter(pair__in=pairs), states.filter(wan_link__pair__in=pairs)
    reports: dict[int, list[_Report]] = defaultdict(list)
    for row in states.values_list("wan_link", "device", "state", "direction", "since"):
        reports[row[0]].append(_Report._make(row[1:]))
    found: dict[int, list[_Link]] = defaultdict(list)
    for pk, pair_id, *values in links.values_list(
        *("pk", "pair", "link__name", "link__provider", "link__capacity_bps", "drain", "link__tunnel_port"),
        *("latest__at", "latest__rx_bps", "latest__tx_bps", "latest__loss_ratio", "latest__rtt_ms"),
    ):
        worst = max(reports[pk], key=lambda report: (state_rank(report.state), report.since), default=None)
        state, since_s = (worst.state, worst.since.timestamp()) if worst else ("unknown", None)
        found[pair_id].append(_Link._make((*values, state, since_s, reports[pk])))
    return found


def pair_summaries(pairs: QuerySet[SitePair]) -> WanSnapshot:
    """Return ``pair_data`` of some pairs, and the agents of their gateways and standbys. Five queries."""
    newest = MapEpoch.objects.filter(pair=OuterRef("pk")).order_by("-number")
    fields = ("pk", "name", "gateway_a", "gateway_b", "probe_port")
    rows = list(pairs.values_list(*fields, Subquery(newest.values("mapping")[:1])))
    links = _links_by_pair(pairs)
    gateway_ids = {pk for row in rows for pk in row[2:4]}
    standbys = list(
        Standby.objects.select_related("gateway", "device").filter(gateway__in=among(gateway_ids))
    )
    active = {standby.gateway_id: standby.at_work.name for standby in standbys}
    devices = Device.objects.filter(
        pk__in=among({*gateway_ids, *(each.device_id for each in standbys if each.device_id)})
    )
    ends: dict[int, PairEnd] = {}
    agents: list[AgentData] = []
    for pk, name, status, seen_at, site, title in devices.values_list(
        "pk", "name", "status", "last_seen_at", "site__name", "site__title"
    ):
        ends[pk] = {"site": site, "site_title": title, "gateway": active.get(pk, name)}
        agents.append(
            {"device": name, "status": status, "last_seen_s": seen_at.timestamp() if seen_at else None}
        )
    summaries = [
        _pair_data(name, {a: ends[a], b: ends[b]}, port, links[pk], riding or {})
        for pk, name, a, b, port, riding in rows
        if a in ends and b in ends  # otherwise it was deleted between the queries
    ]
    return {"pairs": summaries, "agents": agents}


def _pair_data(
    name: str, ends: Mapping[int, PairEnd], port: int, links: list[_Link], riding: Mapping[str, str]
) -> PairData:
    a, b = ends.values()
    reported = [
        ToldLink(
            link.name,
            link.state,
            link.since_s,
            {
                ends[pk]["gateway"]: (state, direction)
                for pk, state, direction, _ in link.reports
                if pk in ends
            },
            bool(link.drain),
            link.tunnel_port,
        )
        for link in links
    ]
    verdict = pair_verdict((a["gateway"], b["gateway"]), port, reported, set(riding.values()))
    return {
        "name": name,
        "a": a,
        "b": b,
        "state": verdict.state,
        "message": verdict.words,
        "since_s": verdict.since_s,
        "links": [
            {
                "name": link.name,
                "state": cast(LinkStateName, link.state),
                "is_drained": bool(link.drain),
                "since_s": link.since_s,
                "capacity_bps": link.capacity_bps,
                "at_s": link.at.timestamp() if link.at else None,
                "goodput_bps": busier_bps(link.rx_bps, link.tx_bps),
            }
            for link in links
        ],
    }


def wan_snapshot(user: AbstractBaseUser | AnonymousUser, topic: str) -> dict[str, Any]:
    """Return what the topic ``wan`` starts with: the user's site pairs. Five queries, whatever their number."""
    del topic
    return dict(pair_summaries(pairs_of(user)))


def list_snapshot(user: AbstractBaseUser | AnonymousUser, topic: str) -> dict[str, Any]:
    """Return what the topic ``wan_list`` starts with: nothing. After a change, browsers fetch their page again."""
    del user, topic
    return {}


def wan_metrics() -> Iterator[Metric]:
    """Return links and sites for Prometheus, without pending pairs and old measurements. Four queries."""
    labels = ("site", "pair", "link", "provider")
    families = {
        name: GaugeMetricFamily(f"nfvportal_{name}", text, labels=labels[: 2 if name == "site_up" else 4])
        for name, text in METRICS.items()
    }
    pairs = SitePair.objects.all()
    links, fresh_after = _links_by_pair(pairs), timezone.now() - FRESH
    fields = ("pk", "gateway_a__site__name", "name", "gateway_a__status", "gateway_b__status")
    for pk, site, pair, *statuses in pairs.values_list(*fields):
        if all(is_pending(link.state, *statuses) for link in links[pk]):
            continue
        families["site_up"].add_metric((site, pair), any(link.state in WORKING for link in links[pk]))
        for link in links[pk]:
            for name, value in _link_metrics(link, fresh_after).items():
                if value is not None:
                    families[name].add_metric((site, pair, link.name, link.provider), value)
    single = statuses_by_gateway(untunnelled_uplinks().filter(gateway__pairs_a=None))
    sites: dict[str, bool] = {}
    for gateway, own in single.items():
        if any(each.works for each in own) or all(each.state == "down" for each in own):
            sites[gateway.site.name] = sites.get(gateway.site.name, False) or any(each.works for each in own)
    for name, is_up in sites.items():
        families["site_up"].add_metric((name, ""), is_up)
    yield from families.values()


def _link_metrics(link: _Link, fresh_after: datetime) -> dict[str, float | None]:
    known: dict[str, float | None] = {
        "link_up": link.state in WORKING,
        "link_capacity_bytes_per_second": link.capacity_bps / 8,
    }
    if link.at is None or link.at < fresh_after:
        return known
    return known | {
        "link_received_bytes_per_second": None if link.rx_bps is None else link.rx_bps / 8,
        "link_sent_bytes_per_second": None if link.tx_bps is None else link.tx_bps / 8,
        "link_loss_ratio": link.loss_ratio,
        "link_round_trip_seconds": None if link.rtt_ms is None else link.rtt_ms / 1000,
    }
