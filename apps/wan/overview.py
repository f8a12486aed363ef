"""What ``wan`` contributes to the overview, the topology map, the site pages and the search."""

from collections import Counter
from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Any, Final, NamedTuple

from django.contrib.postgres.aggregates import ArrayAgg
from django.core.cache import cache
from django.db.models import Q, QuerySet
from django.utils import timezone

from apps.wan.engine.pair_verdict import WORKING
from apps.wan.mapping import worst_state_name
from apps.wan.models import FailoverEvent, SitePair, VirtualSubnet, WanLink
from apps.wan.selectors import FRESH, busier_bps, links_of_user, pairs_of
from apps.wan.selectors.addresses import pair_url
from apps.wan.selectors.history import total_throughput
from apps.wan.selectors.link_badges import BADGES, LOSS_RATIO
from apps.wan.selectors.pair_lines import rate_text
from apps.wan.services.leases import site_lease
from nfvportal.plugins import Cell, Chart, MapLink, Metric, SearchHit, SiteSection, State, Tile
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.inventory.models import Site

SECTION_ROWS: Final = 20
SUMMARIES_WITHIN: Final = timedelta(seconds=30)
# With more links, or without fast samples of all, the chart reads minute averages, once a minute.
MAX_SAMPLED_LINKS: Final = 20
_PAIR: Final = ("pair__name", "pair__gateway_a__site", "pair__gateway_b__site")


class LinkSummary(NamedTuple):
    """A link's current state. Without a recent measurement, any state but ``down`` is ``unknown``."""

    name: str
    pair: str
    site_ids: tuple[int, int]
    provider: str
    state: str
    capacity_bps: int
    throughput_bps: float | None
    rtt_ms: float | None
    is_reported_failed: bool  # a gateway receives no probes; ``unknown`` alone may be an old measurement


def link_summaries(links: QuerySet[WanLink]) -> list[LinkSummary]:
    """Summarise links in one query, without building model instances."""
    rows = links.values(
        *("link__name", "link__provider", "link__capacity_bps", "pair__name", "drain"),
        *("pair__gateway_a__site", "pair__gateway_b__site"),
        *("latest__at", "latest__rx_bps", "latest__tx_bps", "latest__rtt_ms", "latest__loss_ratio"),
    ).annotate(reported=ArrayAgg("states__state"))
    fresh_after = timezone.now() - FRESH
    summaries = []
    for row in rows.order_by("link__name"):
        state = worst_state_name(filter(None, row["reported"]))
        is_reported_failed = any(row["reported"]) and state not in WORKING
        if state != "down" and (row["latest__at"] is None or row["latest__at"] < fresh_after):
            state = "unknown"
        elif state == "up" and (row["latest__loss_ratio"] or 0) >= LOSS_RATIO:
            state = "lossy"
        is_working, capacity_bps = state in WORKING, row["link__capacity_bps"]
        bps = busier_bps(row["latest__rx_bps"], row["latest__tx_bps"]) if is_working else None
        summaries.append(
            LinkSummary(
                name=row["link__name"],
                pair=row["pair__name"],
                site_ids=(row["pair__gateway_a__site"], row["pair__gateway_b__site"]),
                provider=row["link__provider"],
                state="drained" if row["drain"] and is_working else state,
                capacity_bps=capacity_bps,
                # Interface counters include what the provider's queue drops.
                throughput_bps=None if bps is None else min(bps, capacity_bps),
                rtt_ms=row["latest__rtt_ms"] if is_working else None,
                is_reported_failed=is_reported_failed,
            )
        )
    return summaries


def tile() -> Tile:
    """Return the state, key numbers and total throughput of all site pairs."""
    links = link_summaries(WanLink.objects.all())
    if not links:
        return Tile("idle", "no site pairs")
    working = [link for link in links if link.state in (*WORKING, "drained")]
    pairs, connected = {link.pair for link in links}, {link.pair for link in working}
    rates = [link.throughput_bps for link in links if link.throughput_bps is not None]
    now = timezone.now()
    failovers = FailoverEvent.objects.filter(detected_at__gt=now - timedelta(days=1), is_drill=False)
    metrics = [
        Metric("Site pairs up", f"{len(connected):,} of {len(pairs):,}"),
        Metric("Links up", f"{len(working):,} of {len(links):,}"),
        Metric("Throughput", rate_text(sum(rates) if rates else None)),
        Metric("Failovers, 24 h", f"{failovers.count():,}"),
    ]
    return Tile(*_status(links), metrics, _chart(len(links), now))


def _status(links: list[LinkSummary]) -> tuple[State, str]:
    cut_off = {link.pair for link in links} - {link.pair for link in links if link.state != "down"}
    if cut_off:
        return "down", f"{_count(len(cut_off), 'site pair')} down"
    if silent := {link.pair for link in links} - {link.pair for link in links if not link.is_reported_failed}:
        return "degraded", f"{_count(len(silent), 'site pair')} without a working link"
    counts = Counter(link.state for link in links)
    for name, (state, label) in BADGES.items():
        if counts[name] and name != "up":
            return "degraded" if state == "down" else state, f"{_count(counts[name], 'link')} {label}"
    return "up", "all links up"


def _chart(link_count: int, now: datetime) -> Chart:
    if not SitePair.objects.filter(has_fast_samples=False).exists() and link_count <= MAX_SAMPLED_LINKS:
        return Chart("Throughput, 5 min", "Mbit/s", _points(now - timedelta(minutes=5), now, "raw"))
    points = cache.get_or_set(
        "wan:throughput", lambda: _points(now - timedelta(minutes=30), now - SUMMARIES_WITHIN, "1m"), 60
    )
    return Chart("Throughput, 30 min", "Mbit/s", points or [])


def _points(since: datetime, until: datetime, resolution: str) -> list[tuple[float, float]]:
    return [(at_s, round(bps / 1e6, 2)) for at_s, bps in total_throughput(since, until, resolution)]


def map_links() -> list[MapLink]:
    """Return every WAN link for the topology map."""
    return [
        MapLink(link.name, link.site_ids, BADGES[link.state][0], pair_url(None, link.pair, link.site_ids))
        for link in link_summaries(WanLink.objects.all())
    ]


def site_links(site: Site, user: AnyUser) -> SiteSection:
    """Return the WAN links that end at a site, worst first. Those of a site's only pair have cards instead."""
    site_lease(site)
    here = list(site.devices.values_list("pk", flat=True))
    at_site = links_of_user(user).filter(Q(pair__gateway_a__in=here) | Q(pair__gateway_b__in=here))
    links = sorted(link_summaries(at_site), key=lambda link: list(BADGES).index(link.state))
    if len({link.pair for link in links}) == 1:
        links = []
    rows = [
        [
            Cell(link.name, pair_url(user, link.pair, link.site_ids)),
            Cell(BADGES[link.state][1], state=BADGES[link.state][0]),
            Cell(link.pair, pair_url(user, link.pair, link.site_ids, "wan")),
            Cell(link.provider or "–"),
            Cell(rate_text(link.throughput_bps)),
            Cell(rate_text(link.capacity_bps)),
            Cell("–" if link.rtt_ms is None else f"{link.rtt_ms:.1f} ms"),
            Cell("Troubleshoot", pair_url(user, link.pair, link.site_ids, "tools")),
        ]
        for link in links[:SECTION_ROWS]
    ]
    columns = ("Link", "State", "Site pair", "Provider", "Throughput", "Bandwidth", "RTT", "Checks")
    return SiteSection("WAN links", columns, rows, len(links), f"/wan/?find={site.name}")


def search_pairs(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find site pairs by name."""
    pairs = pairs_of(user).filter(name__icontains=text)
    rows = pairs.values_list(
        "name", "gateway_a__name", "gateway_b__name", "gateway_a__site", "gateway_b__site"
    )
    return [
        SearchHit(name, pair_url(user, name, (a, b)), f"{branch} to {hub}")
        for name, branch, hub, a, b in rows[:limit]
    ]


def search_links(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find WAN links by name or provider."""
    links = links_of_user(user).filter(Q(link__name__icontains=text) | Q(link__provider__icontains=text))
    return _hits(user, links.values_list("link__name", *_PAIR)[:limit])


def search_subnets(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find virtual subnets by a part of their prefix."""
    subnets = VirtualSubnet.objects.filter(pair__in=pairs_of(user), prefix__icontains=text)
    return _hits(user, subnets.values_list("prefix", *_PAIR)[:limit])


def _hits(user: AnyUser, rows: Iterable[tuple[Any, ...]]) -> list[SearchHit]:
    return [SearchHit(title, pair_url(user, pair, (a, b)), f"Site pair {pair}") for title, pair, a, b in rows]


def _count(number: int, noun: str) -> str:
    return f"{number:,} {noun}{'' if number == 1 else 's'}"
