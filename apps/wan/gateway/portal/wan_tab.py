"""The tab WAN of a site: its connections to other sites, and the details of one site pair."""

from collections.abc import Iterator, Sequence
from typing import Any

from django.http import HttpRequest
from django.template.defaultfilters import pluralize
from django.utils.text import capfirst

from apps.wan.internet.engine.policy import HEADQUARTERS
from apps.wan.internet.portal.specs import pair_access, uses_mode
from apps.wan.internet.settings import INTERNET
from apps.wan.pairs.portal.failover_views import failover_blocks
from apps.wan.pairs.portal.link_badges import BADGES
from apps.wan.pairs.portal.link_summaries import link_summaries, links_section
from apps.wan.pairs.portal.live_links import live_block
from apps.wan.pairs.portal.mapping import end_at
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.pairs.portal.pair_choice import pair_in_focus
from apps.wan.pairs.portal.pair_settings import settings_block
from apps.wan.routing.portal.models import GatewayRouting
from apps.wan.shared.portal.gateway_panels import GatewayPanels, gateway_panels
from nfvportal.common.inputs.values import format_rate
from nfvportal.plugins import Cell, SiteBlock, SitePanel
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.site_tabs import tab_url


def connections(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the links and the headquarters of each branch gateway, and how any other gets connected."""
    return gateway_panels(request, site, _links, _headquarters, _offer)


def pair_details(request: HttpRequest, site: Site) -> Iterator[SiteBlock | SitePanel]:
    """Yield the blocks of the pair in focus; without one, the links of a headquarters that need attention most."""
    if (pair := pair_in_focus(request, site)) is None:
        section = links_section(site, request.user)
        actions = [Cell(f"Show all {section.total:,}", section.url)] if section.total else []
        if section.total:
            yield SitePanel(section.title, section.columns, section.rows, actions=actions)
        return
    yield live_block("wan/site/subnet_map.html", pair, manual_page="wan/concepts.md")
    yield from failover_blocks(request, pair)
    yield settings_block(request, pair)


def _links(own: GatewayPanels) -> SitePanel | None:
    gateway = own.gateway
    if not gateway.pairs_a.exists():
        return None
    links = WanLink.objects.filter(pair__gateway_a=gateway)
    states, rows = {each.name: each.state for each in link_summaries(links)}, []
    for row in links.select_related("link__a", "link__b", "pair__gateway_b"):
        link, (badge, label) = row.link, BADGES[states.get(row.link.name, "unknown")]
        far = f"{row.pair.gateway_b.name}:{end_at(link, row.pair.gateway_b_id).name}"
        path = f"uplinks/{row.uplink_id}/" if row.uplink_id else f"links/{link.pk}/"
        rows.append(
            [
                own.link(end_at(link, gateway.pk).name, path),
                Cell(label, tab_url(gateway.site_id, focus=row.pair.name), badge),
                Cell(link.name, detail="spare" * row.is_spare),
                *map(Cell, (far, link.provider, format_rate(link.capacity_bps))),
            ]
        )
    rows.sort(key=lambda cells: cells[0].text)
    return SitePanel("Links", ["Port", "State", "Link", "Headquarters", "Provider", "Bandwidth"], rows)


def _offer(own: GatewayPanels) -> SitePanel | None:
    gateway = own.gateway
    if gateway.pairs_a.exists() or not own.can_edit:
        return None
    count = gateway.pairs_b.count()
    can_join = not count and gateway.uplinks.exists()
    return SitePanel(
        "Other sites",
        (),
        [],
        f"This is the headquarters of {count:,} branch{pluralize(count, 'es')}."
        if count
        else "This site is not connected to another.",
        actions=own.actions(
            ("Connect a branch", "branches/add/"), *[("Connect to a headquarters", "connect/")] * can_join
        ),
    )


def _headquarters(own: GatewayPanels) -> SitePanel | None:
    pairs = list(
        own.gateway.pairs_a.select_related("gateway_b__site", "settings").order_by("headquarters_rank", "pk")
    )
    if not pairs:
        return None
    status, rows = own.status, []
    report = status.report.headquarters if status.is_online else {}
    for pair in pairs:
        role = Cell("")
        if report and (pair.headquarters_rank or report["pair"] == pair.name):
            role = (
                Cell("in use", state="up")
                if report["pair"] == pair.name
                else Cell("not in use", state="idle")
            )
        access = (INTERNET["internet_access"].choices or {})[pair_access(pair).mode]
        if uses_mode(pair, HEADQUARTERS):
            access += ", with local fallback" if pair.branch.internet_fallback else ", without fallback"
        texts = (str(pair.headquarters_rank or ""), ", ".join(pair.remote_prefixes), capfirst(access))
        name = Cell(pair.name, tab_url(own.gateway.site_id, "wan", focus=pair.name))
        rows.append(
            [own.link(pair.gateway_b.name, f"headquarters/{pair.pk}/"), role, *map(Cell, texts), name]
        )
    has_fallback = any(pair_access(pair).falls_back for pair in pairs)
    return SitePanel(
        "Headquarters",
        ("Gateway", "Role", "Rank", "Remote prefixes", "Internet access", "Site pair"),
        rows,
        note="Local fallback skips the headquarters' service chain." if has_fallback else "",
        warning=_headquarters_warning(pairs, report),
        actions=own.actions(
            ("Add backup headquarters", "headquarters/add/"),
        ),
    )


def _headquarters_warning(pairs: Sequence[SitePair], report: dict[str, Any]) -> str:
    if report.get("is_fallback"):
        return "Local fallback is active: Internet traffic breaks out here until a headquarters has been stable again."
    if report and not report["pair"]:
        return "No headquarters is reachable."
    hubs = {pair.gateway_b for pair in pairs if pair.headquarters_rank}
    connecting = set(
        GatewayRouting.objects.filter(gateway__in=hubs, connects_branches=True).values_list(
            "gateway", flat=True
        )
    )
    lacking = sorted(hub.name for hub in hubs if connecting and hub.pk not in connecting)
    return (
        f"Branch-to-branch routing is off at {', '.join(lacking)}, so other branches are unreachable there."
        if lacking
        else ""
    )
