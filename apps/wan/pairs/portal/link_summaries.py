"""The current state of many links, for the overview and the pages of sites."""

from typing import Any, Final, NamedTuple

from django.contrib.postgres.expressions import ArraySubquery
from django.db.models import BooleanField, ExpressionWrapper, OuterRef, Q, QuerySet
from django.utils import timezone

from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.link_badges import BADGES, LOSS_RATIO, high_loss_ratio, is_pending
from apps.wan.pairs.portal.mapping import worst_state_name
from apps.wan.pairs.portal.models import LinkLatest, LinkState, SitePair, WanLink
from apps.wan.pairs.portal.pair_lines import rate_text
from apps.wan.pairs.portal.selectors import FRESH, busier_bps, links_of_user
from apps.wan.shared.portal.host_addresses import pair_url
from nfvportal.plugins import Cell, SiteSection
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.inventory.models import Site

SECTION_ROWS: Final = 20
# As for a site pair, stalls do not count: they are normal for a cellular link.
IMPAIRED: Final = ("down", "lossy", "hold_down", "drained")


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
    reported = LinkState.objects.filter(wan_link=OuterRef("pk")).order_by().values("state")
    rows = links.order_by().values_list(
        *("link__name", "pair__name", "link__provider", "link__capacity_bps", "drain"),
        *("pair__gateway_a__site", "pair__gateway_b__site"),
        *("pair__gateway_a__status", "pair__gateway_b__status"),
        *("latest__rx_bps", "latest__tx_bps", "latest__rtt_ms", "latest__mean_loss_ratio"),
        ExpressionWrapper(Q(latest__at__gte=timezone.now() - FRESH), BooleanField()),
        ArraySubquery(reported),
    )
    return sorted(map(_summary, rows))


def _summary(row: tuple[Any, ...]) -> LinkSummary:
    name, pair, provider, capacity_bps, drain, site_a, site_b, status_a, status_b, *rest = row
    rx_bps, tx_bps, rtt_ms, mean_loss_ratio, is_fresh, reported = rest
    state = worst_state_name(reported)
    is_reported_failed = bool(reported) and state not in WORKING
    if is_pending(state, status_a, status_b):
        state, is_reported_failed = "pending", False
    elif state != "down" and not is_fresh:
        state = "unknown"
    elif state == "up" and high_loss_ratio(mean_loss_ratio):
        state = "lossy"
    is_working = state in WORKING
    bps = busier_bps(rx_bps, tx_bps) if is_working else None
    return LinkSummary(
        name=name,
        pair=pair,
        site_ids=(site_a, site_b),
        provider=provider,
        state="drained" if drain and is_working else state,
        capacity_bps=capacity_bps,
        # Interface counters include what the provider's queue drops.
        throughput_bps=None if bps is None else min(bps, capacity_bps),
        rtt_ms=rtt_ms if is_working else None,
        is_reported_failed=is_reported_failed,
    )


def link_faults(sites: QuerySet[Site]) -> dict[int, str]:
    """Return the worst impaired link of each branch, and of each headquarters that has one in every site pair."""
    at_sites = WanLink.objects.filter(Q(pair__gateway_a__site__in=sites) | Q(pair__gateway_b__site__in=sites))
    suspects = at_sites.filter(
        pk__in=LinkState.objects.filter(state__in=IMPAIRED)
        .order_by()
        .values("wan_link")
        .union(
            LinkLatest.objects.filter(mean_loss_ratio__gte=LOSS_RATIO).order_by().values("wan_link"),
            WanLink.objects.filter(drain__isnull=False).order_by().values("pk"),
        )
    )
    impaired = [link for link in link_summaries(suspects) if link.state in IMPAIRED]
    if not impaired:
        return {}
    others = SitePair.objects.exclude(name__in={link.pair for link in impaired})
    served = set(others.order_by().values_list("gateway_b__site", flat=True).distinct())
    faults: dict[int, str] = {}
    for link in sorted(impaired, key=lambda link: IMPAIRED.index(link.state)):
        branch, headquarters = link.site_ids
        for site_id in (branch,) if headquarters in served else link.site_ids:
            faults.setdefault(site_id, f"Link {link.name}: {BADGES[link.state][1]}.")
    return faults


def links_section(site: Site, user: AnyUser) -> SiteSection:
    """Return the WAN links that end at a site, worst first. Those of a site's only pair have cards instead."""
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
