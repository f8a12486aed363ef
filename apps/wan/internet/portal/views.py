"""The Internet access and the QoS classes of a site's gateways."""

from collections.abc import Iterable, Iterator
from copy import copy
from functools import partial
from operator import itemgetter
from typing import Final
from urllib.parse import urlencode

from django.http import HttpRequest

from apps.wan.internet.engine.policy import HEADQUARTERS
from apps.wan.internet.portal.models import WanSettings, wan_settings_of
from apps.wan.internet.portal.specs import enabled_classes, gateway_access, uses_mode
from apps.wan.internet.settings import INTERNET
from apps.wan.lan.portal.selectors import LanStatus
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.pair_choice import kernel_lacks
from apps.wan.qos.engine.traffic_classes import TrafficClass
from apps.wan.shared.portal.columns import setting_rows
from apps.wan.shared.portal.gateway_panels import numbered_gateways
from apps.wan.shared.portal.kernel_warnings import gateway_warnings
from nfvportal.plugins import Cell, SiteBlock
from nfvportal.portal.accounts.access import Role, has_role
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.site_blocks import table_block
from nfvportal.portal.web.pages.listing import Column
from nfvportal.portal.web.pages.tables import Table
from nfvportal.portal.web.pages.units import percent_text

SUMMARIES: Final = {
    "local": "Local break-out: hosts use the active uplinks, with NAT and failover.",
    "headquarters": "Through the headquarters: hosts use its public address.",
    "off": "Off: hosts reach no address on the Internet.",
    "unmanaged": "Unmanaged: the gateway's own routes and NAT apply, and its own ports are not filtered.",
}
COLUMNS: Final = (Column("Setting", cell=itemgetter(0)), Column("Value", cell=itemgetter(1)))


def internet(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the policy in force at each gateway, and its settings."""
    for context in numbered_gateways(request, site):
        gateway, suffix = context["gateway"], context["suffix"]
        settings, pairs = wan_settings_of(gateway), list(gateway.pairs_a.select_related("settings"))
        access = gateway_access(settings, pairs)
        shown = [each for each in INTERNET.values() if each.name != "internet_access" and settings.is_managed]
        shown = [each for each in shown if pairs or each.name != "internet_fallback"]
        values = copy(settings)
        values.internet_targets = settings.effective_targets
        yield table_block(
            f"internet{suffix}",
            f"Internet access{context['of']}",
            Table(
                f"internet-settings{suffix}", "Internet settings", COLUMNS, setting_rows(values, shown), ""
            ),
            note=SUMMARIES[access.mode],
            warnings=[*gateway_warnings(gateway, settings), *_backhaul_warnings(pairs)],
            actions=_edit_action(request, gateway, "Edit Internet access", "internet", f"#internet{suffix}"),
        )


def _backhaul_warnings(pairs: Iterable[SitePair]) -> Iterator[str]:
    for pair in (pair for pair in pairs if uses_mode(pair, HEADQUARTERS)):
        lacks = kernel_lacks(pair)
        yield from lacks.get("backhaul", ())
        if proxy := lacks.get("tcp_proxy"):
            yield f"Access through the headquarters uses the TCP proxy. {' '.join(proxy)}"


def classes(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the traffic classes of each managed gateway that is no branch. A branch's are shown by link."""
    for context in numbered_gateways(request, site):
        gateway, suffix = context["gateway"], context["suffix"]
        settings = wan_settings_of(gateway)
        if not settings.is_managed or gateway.pairs_a.exists():
            continue
        columns = (
            Column("Class", cell=lambda row: Cell(row.name.capitalize(), detail=row.words)),
            Column("Guaranteed share", cell=lambda row: percent_text(row.share), is_number=True),
            Column("Matches", cell=partial(_matches, settings)),
        )
        empty = "QoS is disabled: a call waits behind the transfers that fill its line."
        status = LanStatus(gateway)
        yield table_block(
            f"uplink-qos{suffix}",
            f"Traffic classes on the uplinks{context['of']}",
            Table(f"uplink-classes{suffix}", "Traffic classes", columns, enabled_classes(settings), empty),
            warnings=[
                *gateway_warnings(gateway, settings),
                status.unconfirmed.message if status.unconfirmed else status.error,
            ],
            actions=_edit_action(request, gateway, "Edit QoS", "qos", ""),
        )


def _matches(settings: WanSettings, row: TrafficClass) -> str:
    return ", ".join((*settings.matches_of(row.name), *row.match))


def _edit_action(request: HttpRequest, gateway: Device, text: str, part: str, anchor: str) -> list[Cell]:
    query = urlencode({"part": part, "back": request.get_full_path() + anchor})
    url = f"/wan/gateways/{gateway.name}/wan-settings/?{query}"
    return [Cell(text, url)] if has_role(request.user, Role.ADMIN) else []
