"""The uplinks of a site on its tabs Summary and WAN, and those of all sites on the page WAN."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from django.http import HttpRequest
from django.template.defaultfilters import pluralize
from django.utils.html import format_html

from apps.wan.history.portal.leases import site_lease
from apps.wan.internet.portal.models import wan_settings_of
from apps.wan.pairs.portal.lines import missing_tunnels, reachable_lines
from apps.wan.pairs.portal.pair_lines import rate_text
from apps.wan.shared.portal.gateway_panels import numbered_gateways
from apps.wan.uplinks.engine.provider_health import DOWN, UNVERIFIED
from apps.wan.uplinks.portal.selectors import (
    NOT_CHECKED,
    PENDING,
    UplinkStatus,
    untunnelled_uplinks,
    uplink_list,
    uplink_status,
)
from nfvportal.common.inputs.values import format_rate
from nfvportal.plugins import Cell, SiteBlock
from nfvportal.portal.accounts.access import AnyUser, Role, has_role, within_sites
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.site_blocks import table_block
from nfvportal.portal.overview.site_tabs import tab_url
from nfvportal.portal.web.pages.listing import Column
from nfvportal.portal.web.pages.tables import Badge, Table, time_html
from nfvportal.portal.web.pages.units import milliseconds_text

MAX_SHOWN: Final = 50
BADGE_STATES: Final = {UNVERIFIED: "info", NOT_CHECKED: "idle", PENDING: "queued"}


def summary(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the uplinks of the gateways that are no branch. A branch has a card for each link instead."""
    for context in numbered_gateways(request, site):
        gateway = context["gateway"]
        if not gateway.pairs_a.exists() and (gateway.uplinks.exists() or not gateway.pairs_b.exists()):
            yield _block(request, **context)


def uplinks(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the uplinks of each gateway."""
    for context in numbered_gateways(request, site):
        yield _block(request, **context)


def _block(request: HttpRequest, gateway: Device, suffix: str, of: str) -> SiteBlock:
    site_lease(gateway.site)
    statuses = list(map(uplink_status, uplink_list().filter(gateway=gateway)))
    base, can_edit = f"/wan/gateways/{gateway.name}/", has_role(request.user, Role.ADMIN)

    def port(row: UplinkStatus) -> Cell:
        return Cell(
            row.uplink.interface.name,
            f"{base}uplinks/{row.uplink.pk}/" * can_edit,
            detail=row.uplink.provider,
        )

    columns = [
        Column("Port", cell=port),
        Column("State", cell=_badge),
        Column("Role", cell=_role),
        Column("Bandwidth", cell=_bandwidth),
        *(MEASURED if any(not each.uplink.has_tunnel for each in statuses) else ()),
        Column("Since", cell=lambda row: row.since_s and time_html(row.since_s)),
        Column("Details", cell=lambda row: row.message),
        *[Column("Actions", cell=lambda row: Cell("Remove", f"{base}uplinks/{row.uplink.pk}/?delete"))]
        * can_edit,
    ]
    is_paired = gateway.pairs_a.exists() or gateway.pairs_b.exists()
    actions = [
        Cell("Add uplink", f"{base}uplinks/add/")
        if statuses or is_paired
        else Cell("Set up lines and LAN", f"{base}set-up/")
    ]
    empty = (
        "None. Add the lines to check and report each of them."
        if is_paired
        else "No uplinks yet, so no host reaches the Internet through this gateway."
    )
    warnings, can_add = _tunnel_warnings(gateway, statuses)
    actions += [Cell("Add tunnels", f"{base}tunnels/add/")] * can_add
    table = Table(f"uplink-rows{suffix}", f"Uplinks{of}", columns, statuses, empty, lambda row: row.uplink.pk)
    return table_block(
        f"uplinks{suffix}", f"Uplinks{of}", table, warnings=warnings, actions=actions * can_edit
    )


def _tunnel_warnings(gateway: Device, statuses: Sequence[UplinkStatus]) -> tuple[list[str], bool]:
    """Return which lines of a headquarters cannot take over its branches, and whether tunnels can be added."""
    if len(statuses) < 2:
        return [], False
    missing = missing_tunnels(gateway, [each.uplink.interface for each in statuses])
    counts = Counter(name for own in missing.values() for name in {line.name for _, line in own})
    reachable = {each.name for each in reachable_lines(gateway)} if counts else set()
    warnings = [
        f"{name} cannot take over {count:,} branch{pluralize(count, 'es')}, which {pluralize(count, 'lacks,lack')} a "
        "tunnel to it." + " First give it a public address: select the port." * (name not in reachable)
        for name, count in sorted(counts.items())
    ]
    return warnings, not reachable.isdisjoint(counts)


def _badge(row: UplinkStatus) -> Badge:
    if row.impairment:
        return Badge("degraded", row.impairment)
    return Badge(BADGE_STATES.get(row.state, row.state), row.state)


def _role(row: UplinkStatus) -> str:
    if row.state == DOWN or not row.since_s or not wan_settings_of(row.uplink.gateway).is_managed:
        return ""
    return "Active" if row.is_active else "Backup"


def _bandwidth(row: UplinkStatus) -> Cell:
    uplink, latest = row.uplink, row.latest
    arrows = {"down_bps": "↓", "up_bps": "↑"}
    measured = " ".join(
        f"{arrow} {rate_text(latest[name])}" for name, arrow in arrows.items() if latest.get(name)
    )
    upload = f", ↑ {format_rate(uplink.upload_bps)}" if uplink.upload_bps else ""
    return Cell(format_rate(uplink.capacity_bps) + upload, detail=measured and f"measured {measured}")


def _traffic(row: UplinkStatus) -> str:
    if not row.latest:
        return ""
    down, up = (rate_text(row.latest[name]) for name in ("rx_bps", "tx_bps"))
    return format_html('<span class="both-ways">↓ {}<br>↑ {}</span>', down, up)


MEASURED: Final = (
    Column("Traffic", cell=_traffic),
    Column(
        "RTT",
        cell=lambda row: milliseconds_text(row.latest.get("rtt_ms") if row.works else None),
        is_number=True,
    ),
)


def sites_table(user: AnyUser) -> Table | None:
    """Return the uplinks of a user's single sites and headquarters, those that do not work first."""
    rows = within_sites(untunnelled_uplinks(), user, "gateway__site").order_by("gateway__site__name", "pk")
    statuses = sorted(map(uplink_status, rows), key=lambda each: (each.state != DOWN, each.works))

    def site(row: UplinkStatus) -> Cell:
        own = row.uplink.gateway.site
        return Cell(own.title or own.name, tab_url(own.pk, "wan"))

    columns = [
        Column("Site", cell=site),
        Column("Port", cell=lambda row: Cell(row.uplink.interface.name, detail=row.uplink.provider)),
        Column("State", cell=_badge),
        Column("Bandwidth", cell=_bandwidth),
        *MEASURED,
    ]
    label = "Uplinks" if len(statuses) <= MAX_SHOWN else f"Uplinks, {MAX_SHOWN} of {len(statuses):,}"
    return (
        Table("uplink-rows", label, columns, statuses[:MAX_SHOWN], key=lambda row: row.uplink.pk)
        if statuses
        else None
    )
