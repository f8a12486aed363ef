"""The IPsec peers of a site on its tab WAN, and the page of one."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render

from apps.wan.ipsec.portal import selectors
from apps.wan.ipsec.portal.models import IpsecPeer
from apps.wan.ipsec.portal.other_side import values_for_peer
from apps.wan.ipsec.portal.selectors import TunnelView, tunnel_views
from apps.wan.lan.portal.models import ZonePolicy
from apps.wan.lan.portal.selectors import LanStatus
from apps.wan.lan.portal.specs import groups_of
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.shared.portal.gateway_panels import gateways_at
from apps.wan.zones.engine.rules import ZoneRule, rules_of
from nfvportal.common.inputs.groups import prefixes_in
from nfvportal.plugins import Cell, SitePanel
from nfvportal.plugins.overview import State
from nfvportal.portal.accounts.access import Role, has_role, role_required, within_sites
from nfvportal.portal.config.section import object_url
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.site_blocks import panel_block

SECTION: Final = "wan.ipsec_peers"
BADGES: Final[dict[str, State]] = {selectors.UP: "up", selectors.PARTIAL: "degraded", selectors.DOWN: "down"}


def peers(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the tunnels of each gateway. Viewers get no empty table."""
    gateways, can_edit = gateways_at(request, site), has_role(request.user, Role.ADMIN)
    for gateway in gateways:
        rows = [
            [
                Cell(each.name, each.get_absolute_url()),
                _badge(tunnel),
                *map(Cell, (tunnel.address, ", ".join(each.prefixes), tunnel.uplink, tunnel.message)),
            ]
            for each in gateway.ipsec_peers.all()
            for tunnel in _current(each)
        ]
        if rows or can_edit:
            yield SitePanel(
                "IPsec peers" + (f" of {gateway}" if gateways[1:] else ""),
                ("Peer", "State", "Address", "Networks", "Uplink", "Details"),
                rows,
                empty="None. Add one to connect another firm's firewall or a cloud.",
                actions=[Cell("Add IPsec peer", object_url(SECTION, gateway=gateway.name))] * can_edit,
            )


@role_required(Role.VIEWER, by_site=True)
def peer(request: HttpRequest, pk: int) -> HttpResponse:
    """Show a peer's tunnels, its zone rules, and the values for the other side."""
    rows = within_sites(IpsecPeer.objects.select_related("gateway__site"), request.user, "gateway__site")
    row = get_object_or_404(rows, pk=pk)
    panels = {"tunnels": _tunnels(row), "rules": _rules(row, has_role(request.user, Role.ADMIN))}
    shown = {
        "peer": row,
        "site": row.gateway.site,
        "panels": [panel_block(name, panel).context for name, panel in panels.items()],
        "values": list(values_for_peer(row)),
    }
    return render(request, "wan/ipsec_peer.html", shown)


def _current(row: IpsecPeer) -> list[TunnelView]:
    """Return the tunnels, without what an offline gateway has reported."""
    tunnels = tunnel_views(row)
    if LanStatus(row.gateway).is_online:
        return tunnels
    offline = TunnelView("", selectors.UNKNOWN, message="The gateway is offline.")
    return [
        each if each.cause == selectors.NO_SECRET else replace(offline, address=each.address)
        for each in tunnels
    ]


def _badge(tunnel: TunnelView) -> Cell:
    return Cell(tunnel.state, state=BADGES.get(tunnel.state, "unknown"))


def _tunnels(row: IpsecPeer) -> SitePanel:
    rows = [
        [
            Cell(each.address),
            _badge(each),
            Cell("", at_s=each.since_s),
            Cell(each.uplink),
            Cell(each.message or each.algorithms, detail=_learned(row, each)),
        ]
        for each in _current(row)
    ]
    return SitePanel("Tunnels", ("Address", "State", "Since", "Uplink", "Details"), rows)


def _learned(row: IpsecPeer, tunnel: TunnelView) -> str:
    if not row.remote_as or tunnel.state != selectors.UP:
        return ""
    return f"BGP: {', '.join(tunnel.learned) or 'no prefix within the remote networks'}"


def _rules(row: IpsecPeer, can_edit: bool) -> SitePanel:
    def names_peer(rule: ZoneRule) -> bool:
        groups = groups_of([rule])
        listed = (
            each for end in (rule.source, rule.destination) for each in prefixes_in(end.members(groups))
        )
        return row.name in rule.names("peer") or any(containing(each, row.prefixes) for each in listed)

    policy = ZonePolicy.objects.filter(users__gateway=row.gateway).first()
    rules = rules_of(policy.rules if policy else ())
    return SitePanel(
        "Zone rules",
        ("Number", "Rule"),
        [[Cell(str(number)), Cell(str(rule))] for number, rule in enumerate(rules, 1) if names_peer(rule)],
        empty=f"No rule names peer:{row.name}, so no connection passes in either direction.",
        actions=[Cell("Edit rules", f"/wan/gateways/{row.gateway.name}/policies/add/")] * can_edit,
    )
