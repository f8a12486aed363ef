"""The link cards, the throughput chart and the subnet map of a site pair, which a script draws."""

from collections.abc import Iterator
from typing import Any, Final

from django.http import HttpRequest

from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.pair_choice import STYLE, pair_in_focus
from apps.wan.pairs.portal.selectors import failover_list
from nfvportal.plugins import SiteBlock
from nfvportal.portal.accounts.access import sites_of
from nfvportal.portal.demo.services import lab_links
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.site_blocks import PLOTLY_SCRIPT, PLOTLY_STYLE
from nfvportal.portal.overview.site_tabs import tab_url
from nfvportal.portal.web.pages.units import milliseconds_text

SCRIPTS: Final = (PLOTLY_SCRIPT, "js/wan/pair_page.js")


def live_block(template: str, pair: SitePair, **context: Any) -> SiteBlock:
    """Return a block with elements that ``pair_page.js`` draws."""
    return SiteBlock(template, {"pair": pair, **context}, SCRIPTS, (STYLE, PLOTLY_STYLE))


def links(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the state of the pair in focus."""
    if (pair := pair_in_focus(request, site)) is None:
        return
    peer = pair.gateway_b.site if pair.gateway_a.site_id == site.pk else pair.gateway_a.site
    allowed = sites_of(request.user)
    latest = failover_list().filter(wan_link__pair=pair).first()
    yield live_block(
        "wan/site/links.html",
        pair,
        manual_page="wan/concepts.md",
        peer=peer,
        peer_url=tab_url(peer.pk, focus=pair.name) if allowed is None or peer.pk in allowed else "",
        has_lab=not {row.link.name for row in pair.links.all()}.isdisjoint(lab_links()),
        latest=latest,
        rerouted=latest and milliseconds_text(latest.detection_ms + latest.action_ms),
        stalled=latest and latest.stall_ms is not None and milliseconds_text(latest.stall_ms),
        failovers_url=tab_url(site.pk, "wan", "failovers", focus=pair.name),
    )
