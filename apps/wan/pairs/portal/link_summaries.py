"""The current state of many links, for the overview and the pages of sites."""

from typing import Final, NamedTuple

from django.contrib.postgres.aggregates import ArrayAgg
from django.db.models import Q, QuerySet
from django.utils import timezone

from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.link_badges import BADGES, LOSS_RATIO, high_loss_ratio, is_pending
from apps.wan.pairs.portal.mapping import worst_state_name
from apps.wan.pairs.portal.models import LinkState, SitePair, WanLink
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
    rows = links.values(
        *("link__name", "link__provider", "link__capacity_bps", "pair__name", "drain"),
        *("pair__gateway_a__site", "pair__gateway_b__site"),
        *("pair__gateway_a__status", "pair__gateway_b__status"),
        *("latest__at", "latest__rx_bps", "latest__tx_bps", "latest__rtt_ms", "latest__mean_loss_ratio"),
    ).annotate(reported=ArrayAgg("states__state"))
    fresh_after = timezone.now() - FRESH
    summaries = []
    for row in rows.order_by("link__name"):
        state = worst_state_name(filter(None, row["reported"]))
        is_reported_failed = any(row["reported"]) and state not in WORKING
        if is_pending(state, row["pair__gateway_a__status"], row["pair__gateway_b__status"]):
            state, is_reported_failed = "pending", False
        elif state != "down" and (row["latest__at"] is None or row["latest__at"] < fresh_after):
            state = "unknown"
        elif state == "up" and high_loss_ratio(row["latest__mean_loss_ratio"]):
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


def link_faults(sites: QuerySet[Site]) -> dict[int, str]:
    """Return the worst impaired link of each branch, and of each headquarters that has one in every site pair."""
    at_sites = WanLink.objects.filter(Q(pair__gateway_a__site__in=sites) | Q(pair__gateway_b__site__in=sites))
    suspects = at_sites.filter(
        Q(pk__in=LinkState.objects.filter(state__in=IMPAIRED).values("wan_link"))
        | Q(latest__mean_loss_ratio__gte=LOSS_RATIO)
        | Q(drain__isnull=False)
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
