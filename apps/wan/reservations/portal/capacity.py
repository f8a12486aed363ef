"""What admission needs to know: the free bandwidth and quality of links, and what a link failure would do."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Any, Final

from django.db import connection
from django.db.models import QuerySet
from django.utils import timezone

from apps.wan.internet.engine.policy import LOCAL
from apps.wan.internet.portal.specs import is_internet_link, uses_mode
from apps.wan.pairs.portal.mapping import is_in_service, worst_state_name
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.pairs.portal.selectors import FRESH
from apps.wan.reservations.engine.grants import MAX_PER_PAIR, Demand, Rates, allocate, reservable
from apps.wan.reservations.portal.models import Reservation
from apps.wan.reservations.portal.specs import demand_of, is_encrypted, links_by_id
from apps.wan.routing.portal.models import GatewayRouting
from nfvportal.common.errors import InvalidInputError

QUALITY_WINDOW: Final = timedelta(seconds=60)


def bookings(without: Collection[str] = ()) -> QuerySet[Reservation]:
    """Return the reservations that hold bandwidth, except those of some names."""
    return Reservation.objects.filter(released_at=None).exclude(name__in=without)


def booked_rates(rows: Iterable[Reservation], links: Mapping[int, WanLink]) -> Mapping[str, Rates]:
    """Return the booked bandwidth by link name."""
    booked: defaultdict[str, Rates] = defaultdict(lambda: Rates(0, 0))
    for row in rows:
        for name in demand_of(row, links).links[:1]:
            booked[name] = Rates(booked[name].up_bps + row.up_bps, booked[name].down_bps + row.down_bps)
    return booked


def chosen_links(names: Sequence[str], links: Mapping[int, WanLink]) -> list[WanLink]:
    """Return some of a pair's links by name, or raise ``InvalidInputError``."""
    known = {row.link.name: row for row in links.values()}
    if not names or len(known.keys() & names) != len(names):
        raise InvalidInputError("links", f"must name one or more of {', '.join(known)}, each once")
    return [known[name] for name in names]


def capacity_of(pairs: QuerySet[SitePair], without: Collection[str]) -> dict[str, Any]:
    """Return the output of ``wan.link_capacity``, in a constant number of queries."""
    described = pairs.select_related("gateway_a__site", "gateway_b__site").prefetch_related("subnets")
    by_id = {pair.pk: pair for pair in described}
    links = links_by_id(
        WanLink.objects.filter(pair__in=by_id).select_related("link", "latest").prefetch_related("states")
    )
    rows = list(bookings(without).filter(pair__in=by_id).defer("matches"))
    booked, counts, quality = booked_rates(rows, links), Counter(row.pair_id for row in rows), _quality(links)
    transit = set(GatewayRouting.objects.filter(connects_branches=True).values_list("gateway", flat=True))
    return {
        "links": [
            _link(row, by_id[row.pair_id], booked[row.link.name]) | quality[pk] for pk, row in links.items()
        ],
        "pairs": [
            {
                **sites_of(pair),
                "gateway": pair.gateway_a.name,
                "headquarters_gateway": pair.gateway_b.name,
                "branch_prefixes": [row.prefix for row in pair.subnets.all()],
                "remote_prefixes": pair.remote_prefixes,
                "connects_branches": pair.gateway_b_id in transit,
                "free_count": MAX_PER_PAIR - counts[pk],
            }
            for pk, pair in by_id.items()
        ],
    }


def failure_preview(
    pair: SitePair, name: str, allowed: Sequence[str], rates: Rates, priority: int
) -> dict[str, Any]:
    """Return the output of ``wan.reservation_preview``."""
    links = links_by_id(pair.links.select_related("link").prefetch_related("states"))
    chosen_links(allowed, links)
    others = {row.name: demand_of(row, links) for row in bookings().filter(pair=pair)}
    newest = max((each.number for each in others.values()), default=0)
    own = Demand(others.pop(name).number if name in others else newest + 1, priority, tuple(allowed), rates)
    capacities = {
        row.link.name: reservable(row.link.capacity_bps, row.link.upload_bps) for row in links.values()
    }
    working = {row.link.name for row in links.values() if is_in_service(row)}
    failures: list[dict[str, Any]] = []
    for failed in capacities:
        grants = allocate([own, *others.values()], capacities, [working - {failed}])
        failures.append(
            {
                "failed_link": failed,
                "link": grants[own.number].link,
                "is_degraded": grants[own.number].rates != rates,
                "degraded": [
                    other for other, each in others.items() if grants[each.number].rates != each.rates
                ],
            }
        )
    return {"survives_link_failure": not any(each["is_degraded"] for each in failures), "failures": failures}


def sites_of(pair: SitePair) -> dict[str, str]:
    """Return the names of a pair and its sites."""
    return {"pair": pair.name, "site": pair.gateway_a.site.name, "headquarters": pair.gateway_b.site.name}


def _link(row: WanLink, pair: SitePair, booked: Rates) -> dict[str, Any]:
    link = row.link
    most = reservable(link.capacity_bps, link.upload_bps)
    rates = {
        "capacity": Rates(link.upload_bps or link.capacity_bps, link.capacity_bps),
        "reservable": most,
        "reserved": booked,
        "free": Rates(max(0, most.up_bps - booked.up_bps), max(0, most.down_bps - booked.down_bps)),
    }
    return {
        "link": link.name,
        **sites_of(pair),
        "state": worst_state_name(each.state for each in row.states.all()),
        "is_usable": is_in_service(row),
        "is_drained": bool(row.drain),
        "is_metered": link.monthly_gb is not None,
        "is_encrypted": is_encrypted(link),
        "has_breakout": is_internet_link(link) and uses_mode(pair, LOCAL),
        **{f"{kind}_{name}": bps for kind, each in rates.items() for name, bps in each._asdict().items()},
    }


def _quality(links: Mapping[int, WanLink]) -> dict[int, dict[str, float | None]]:
    """Return each link's quality without queueing, which the shaper removes, and without outages."""
    now = timezone.now()
    with connection.cursor() as cursor:
        cursor.execute(
            """
            SELECT wan_link_id, min(rtt_ms_min), avg(jitter_ms_avg), avg(loss_ratio_avg), false AS is_sampled
            FROM wan_linkminute
            WHERE wan_link_id = ANY(%(links)s) AND minute >= %(fresh)s AND is_summary AND loss_ratio_avg < 0.5
            GROUP BY 1
            UNION ALL
            SELECT wan_link_id, min(rtt_ms), percentile_cont(0.5) WITHIN GROUP (ORDER BY jitter_ms),
                   avg(loss_ratio), true
            FROM wan_linksample WHERE wan_link_id = ANY(%(links)s) AND at >= %(since)s AND loss_ratio < 0.5 GROUP BY 1
            ORDER BY is_sampled
            """,
            {"links": list(links), "since": now - QUALITY_WINDOW, "fresh": now - FRESH},
        )
        sampled = {pk: values for pk, *values, _ in cursor.fetchall()}
    names, quality = ("rtt_ms", "jitter_ms", "loss_ratio"), {}
    for pk, row in links.items():
        quality[pk] = dict.fromkeys(names)
        if hasattr(row, "latest") and row.latest.at > now - FRESH:
            values = sampled.get(pk) or [getattr(row.latest, name) for name in names]
            quality[pk].update(zip(names, values, strict=True))
    return quality
