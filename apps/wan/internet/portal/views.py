"""The Internet access of a site pair and the state of its providers, on the tab WAN."""

from typing import Final

from django.http import HttpRequest

from apps.wan.events import InternetData, ProviderData
from apps.wan.internet.portal.selectors import internet_data
from apps.wan.pairs.portal.mapping import at_work
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.pair_choice import edit_action, kernel_lacks
from nfvportal.plugins import Cell, SiteBlock
from nfvportal.portal.inventory.models import DeviceStatus
from nfvportal.portal.overview.site_blocks import table_block
from nfvportal.portal.web.pages.listing import Column
from nfvportal.portal.web.pages.tables import Badge, Table, time_html

MODES: Final = {"local": "local break-out", "headquarters": "via headquarters", "off": "off"}
SUMMARIES: Final = {
    "local": "Local break-out: hosts use the active provider, with NAT and failover.",
    "headquarters": "Through the headquarters: hosts use its public address.",
    "off": "Off: hosts reach only the other sites.",
    "unmanaged": "Unmanaged: the gateway's own routes and firewall apply.",
}


def internet_block(request: HttpRequest, pair: SitePair) -> SiteBlock:
    """Return the policy in force, and the providers."""
    data, lacks = internet_data(pair), kernel_lacks(pair)
    is_stale = at_work(pair.gateway_a).status == DeviceStatus.OFFLINE
    columns = (
        Column("Uplink", cell=lambda row: Cell(row["link"], detail=row["provider"])),
        Column("State", cell=lambda row: Badge("stale") if is_stale else _badge(row)),
        Column("Role", cell=_role),
        Column("Since", cell=lambda row: row["since_s"] and time_html(row["since_s"])),
        Column(
            "Details",
            cell=lambda row: (
                f"The gateway is offline. Last state: {row['state']}." if is_stale else row["message"]
            ),
        ),
    )
    warnings = [*lacks.get("internet", ()), *lacks.get("backhaul", ())]
    if proxy := lacks.get("tcp_proxy"):
        warnings.append(f"Access through the headquarters uses the TCP proxy. {' '.join(proxy)}")
    return table_block(
        "internet",
        "Internet access",
        Table(
            "providers",
            "Internet providers",
            columns,
            data["providers"],
            "No provider serves local break-out.",
        ),
        note=_summary(data),
        warnings=warnings,
        actions=edit_action(
            request, pair, "Edit Internet access", "internet", f"{request.get_full_path()}#internet"
        ),
    )


def _summary(data: InternetData) -> str:
    classes = [] if data["mode"] == "unmanaged" else [each.split("=") for each in data["classes"]]
    exceptions = (f"{name.capitalize()} traffic: {MODES[mode]}." for name, mode in classes)
    return " ".join([SUMMARIES[data["mode"]], *exceptions])


def _badge(row: ProviderData) -> Badge:
    if row["impairment"]:
        return Badge("degraded", row["impairment"])
    return Badge("info" if row["state"] == "unverified" else row["state"], row["state"])


def _role(row: ProviderData) -> str:
    if row["state"] == "down" or not row["since_s"]:
        return ""
    return "Active" if row["is_active"] else "Backup"
