"""Panels of the tab WAN on a site's page, from which all WAN settings and tasks of a branch are one click away."""

from collections.abc import Sequence

from apps.wan.forms.uplinks import end_at
from apps.wan.models import SitePair
from apps.wan.selectors import link_data, wan_link_list
from apps.wan.selectors.link_badges import BADGES
from nfvportal.common.inputs.values import format_rate
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.config.section import object_url
from nfvportal.portal.inventory.models import Device, DeviceStatus


def uplinks_panel(gateway: Device, *, can_edit: bool) -> SitePanel:
    """Return the links of a branch."""
    base, rows = f"/wan/gateways/{gateway.name}/uplinks/", []
    for row in (
        wan_link_list()
        .filter(pair__gateway_a=gateway)
        .select_related("link__a", "link__b", "pair__gateway_b")
    ):
        link, (badge, label) = row.link, BADGES[link_data(row, {})["state"]]
        texts = link.name, row.pair.gateway_b.name, link.provider, format_rate(link.capacity_bps)
        rows.append(
            [
                Cell(end_at(link, gateway.pk).name, f"{base}{link.pk}/" * can_edit),
                Cell(label, f"/wan/pairs/{row.pair.name}/", badge),
                *map(Cell, texts),
                *[Cell("Remove", f"{base}{link.pk}/?delete")] * can_edit,
            ]
        )
    rows.sort(key=lambda cells: cells[0].text)
    columns = ["Port", "State", "Link", "Headquarters", "Provider", "Bandwidth", *["Actions"] * can_edit]
    return SitePanel("Uplinks", columns, rows, actions=[Cell("Add uplink", f"{base}add/")] * can_edit)


def settings_panel(pairs: Sequence[SitePair], *, can_edit: bool) -> SitePanel:
    """Return the options of a branch's site pairs."""
    rows = []
    for pair in pairs:
        summaries = {
            "Internet": f"{pair.get_internet_access_display()}; "
            f"SSH from providers is {'allowed' if pair.internet_allows_ssh else 'dropped'}",
            "QoS": ", ".join(pair.traffic_classes) or "off",
            "Bonding": f"TCP proxy {'on' if pair.has_tcp_proxy else 'off'}, "
            f"proxy for IPv6 {'on' if pair.proxies_ipv6 else 'off'}, "
            f"disjoint paths {'on' if pair.has_disjoint_paths else 'off'}, "
            f"measured rates {'on' if pair.measures_rates else 'off'}, "
            f"flow spreading {'on' if pair.spreads_flows else 'off'}",
            "Failover": f"probe interval {pair.probe_interval_ms:g} ms, multiplier {pair.probe_multiplier}",
        }
        rows += [
            [
                Cell(title, object_url("wan.site_pairs", pair.pk, part=title.lower()) * can_edit),
                Cell(text),
                Cell(pair.name),
            ]
            for title, text in summaries.items()
        ]
    page = f"/wan/pairs/{pairs[0].name}/"
    actions = [
        Cell("Live traffic", page),
        Cell("Failovers", f"{page}#history"),
        Cell("Troubleshoot", f"{page}troubleshoot/"),
    ]
    return SitePanel("WAN settings", ("Settings", "Summary", "Site pair"), rows, actions=actions)


def gateway_panel(gateway: Device, *, can_edit: bool) -> SitePanel:
    """Return a gateway and its standby."""
    rows, page = [], f"/wan/gateways/{gateway.name}/"
    for each in filter(None, (gateway, gateway.standby.device if hasattr(gateway, "standby") else None)):
        own = each.get_absolute_url()
        tasks = [
            Cell("Edit roles", object_url("devices", each.pk, part="roles")),
            Cell("Replace", f"{own}replace/"),
            Cell("Revoke", f"{own}revoke/"),
        ]
        agent = Cell(
            "never connected" if each.status == DeviceStatus.UNKNOWN else each.status,
            state="up" if each.status == DeviceStatus.ONLINE else "unknown",
        )
        rows.append([Cell(each.name, own), agent, Cell(each.agent_version), *tasks * can_edit])
    columns = ["Device", "Agent", "Version", *["Roles", "Hardware", "Access"] * can_edit]
    return SitePanel(
        "Gateway",
        columns,
        rows,
        actions=[
            Cell("High availability", page),
            Cell("Routing and BGP", f"{page}routing/"),
            Cell("Tools", f"{page}tools/"),
        ],
    )
