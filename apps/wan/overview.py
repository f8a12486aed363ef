"""What ``wan`` contributes to the overview, the topology map, the site pages and the search."""

from collections import Counter
from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Any, Final

from django.db.models import Q, QuerySet
from django.utils import timezone

from apps.wan.history.portal.leases import site_lease
from apps.wan.history.portal.series import recent_throughput, total_throughput
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.link_badges import BADGES
from apps.wan.pairs.portal.link_summaries import LinkSummary, link_faults, link_summaries, links_section
from apps.wan.pairs.portal.models import FailoverEvent, SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.portal.pair_lines import rate_text
from apps.wan.pairs.portal.selectors import busier_bps, links_of_user, pairs_of
from apps.wan.shared.portal.host_addresses import pair_url
from apps.wan.uplinks.portal.models import UplinkOutage
from apps.wan.uplinks.portal.selectors import (
    UplinkStatus,
    headquarters_faults,
    untunnelled_uplinks,
    uplink_faults,
    uplink_status,
)
from nfvportal.plugins import Chart, MapLink, Metric, SearchHit, SiteSection, State, Tile
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.inventory.models import Site

# With more links, or without fast samples of all, the chart reads minute averages.
MAX_SAMPLED_LINKS: Final = 20
_PAIR: Final = ("pair__name", "pair__gateway_a__site", "pair__gateway_b__site")


def tile() -> Tile:
    """Return the state, key numbers and total throughput of all site pairs and uplinks."""
    links, uplinks = link_summaries(WanLink.objects.all()), list(map(uplink_status, untunnelled_uplinks()))
    if not links:
        return _uplinks_tile(uplinks) if uplinks else Tile("idle", "no uplinks")
    working = [link for link in links if link.state in (*WORKING, "drained")]
    pairs, connected = {link.pair for link in links}, {link.pair for link in working}
    rates = [link.throughput_bps for link in links if link.throughput_bps is not None]
    now = timezone.now()
    failovers = FailoverEvent.objects.filter(detected_at__gt=now - timedelta(days=1), is_drill=False)
    metrics = [
        Metric("Site pairs connected", f"{len(connected):,} of {len(pairs):,}"),
        Metric("Links up", f"{len(working):,} of {len(links):,}"),
        Metric("Throughput", rate_text(sum(rates) if rates else None)),
        Metric("Failovers, 24 h", f"{failovers.count():,}"),
    ]
    down_count = sum(each.state == "down" for each in uplinks)
    state, text = _status(links)
    if down_count and state != "down":
        state, text = "degraded", f"{_count(down_count, 'uplink')} down"
    return Tile(state, text, metrics, _chart(len(links), now))


def _uplinks_tile(uplinks: list[UplinkStatus]) -> Tile:
    working = [each for each in uplinks if each.works]
    down = [each for each in uplinks if each.state == "down"]
    rates = [busier_bps(each.latest["rx_bps"], each.latest["tx_bps"]) or 0 for each in uplinks if each.latest]
    outages = UplinkOutage.objects.filter(began_at__gt=timezone.now() - timedelta(days=1))
    metrics = [
        Metric("Uplinks up", f"{len(working):,} of {len(uplinks):,}"),
        Metric("Throughput", rate_text(sum(rates) if rates else None)),
        Metric("Failures, 24 h", f"{outages.count():,}"),
    ]
    if offline := {each.uplink.gateway for each in down} - {
        each.uplink.gateway for each in uplinks if each not in down
    }:
        return Tile("down", f"{_count(len(offline), 'site')} down", metrics)
    if down:
        return Tile("degraded", f"{_count(len(down), 'uplink')} down", metrics)
    if impaired := [each for each in working if each.impairment]:
        return Tile("degraded", f"{_count(len(impaired), 'uplink')} impaired", metrics)
    if unknown_count := len(uplinks) - len(working):
        return Tile("unknown", f"{_count(unknown_count, 'uplink')} unknown", metrics)
    return Tile("up", "all uplinks up", metrics)


def site_faults(sites: QuerySet[Site]) -> dict[int, str]:
    """Return the worst impaired link or uplink of each site that has one."""
    faults = link_faults(sites)
    return faults | headquarters_faults(faults.keys()) | uplink_faults(sites)


def _status(links: list[LinkSummary]) -> tuple[State, str]:
    pending = {link.pair for link in links if link.state == "pending"}
    links = [link for link in links if link.state != "pending"]
    cut_off = {link.pair for link in links} - {link.pair for link in links if link.state != "down"}
    if cut_off:
        return "down", f"{_count(len(cut_off), 'site pair')} down"
    if silent := {link.pair for link in links} - {link.pair for link in links if not link.is_reported_failed}:
        return "degraded", f"{_count(len(silent), 'site pair')} without a working link"
    counts = Counter(link.state for link in links)
    for name, (state, label) in BADGES.items():
        if counts[name] and name != "up":
            return "degraded" if state == "down" else state, f"{_count(counts[name], 'link')} {label}"
    return ("unknown", f"{_count(len(pending), 'site pair')} pending") if pending else ("up", "all links up")


def _chart(link_count: int, now: datetime) -> Chart:
    if not SitePair.objects.filter(has_fast_samples=False).exists() and link_count <= MAX_SAMPLED_LINKS:
        title, points = "Throughput, 5 min", total_throughput(now - timedelta(minutes=5), now, "raw")
    else:
        title, points = "Throughput, 30 min", recent_throughput()
    return Chart(title, "Mbit/s", [(at_s, round(bps / 1e6, 2)) for at_s, bps in points])


def map_links() -> list[MapLink]:
    """Return every WAN link for the topology map."""
    return [
        MapLink(link.name, link.site_ids, BADGES[link.state][0], pair_url(None, link.pair, link.site_ids))
        for link in link_summaries(WanLink.objects.all())
    ]


def site_links(site: Site, user: AnyUser) -> SiteSection:
    """Return the WAN links that end at a site, and request their fast samples."""
    site_lease(site)
    return links_section(site, user)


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
