"""What the parts of a site's page share: its gateways, and the links to their forms."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any, Final
from weakref import WeakKeyDictionary

from django.db.models import Case, QuerySet, When
from django.http import HttpRequest
from django.shortcuts import get_object_or_404

from apps.wan.lan.portal.selectors import LanStatus, Status
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.accounts.access import Role, has_role, within_sites
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.site_tabs import FOCUS

MAX_GATEWAYS: Final = 4
# The gateways of each site, for all blocks of one page.
_read: Final = WeakKeyDictionary[HttpRequest, dict[int, list[Device]]]()


def focus_of(request: HttpRequest) -> str:
    """Return the name of the site pair or gateway that the page's address asks for."""
    return request.GET.get(FOCUS, "").replace("\0", "").strip()


def gateways_at(request: HttpRequest, site: Site) -> list[Device]:
    """Return a site's first gateways, without standbys. It usually has one; one that is in focus comes first."""
    known = _read.setdefault(request, {})
    if site.pk not in known:
        known[site.pk] = list(_gateways_at(request, site))
    return known[site.pk]


def _gateways_at(request: HttpRequest, site: Site) -> QuerySet[Device]:
    rows = site.devices.filter(roles__contains=["wan.gateway"], stands_by=None).defer("capabilities", "note")
    rows = rows.select_related("standby__device", "lan_settings__zone_policy", "lan_report")
    return rows.order_by(Case(When(name=focus_of(request), then=0), default=1), "name")[:MAX_GATEWAYS]


def numbered_gateways(request: HttpRequest, site: Site) -> Iterator[dict[str, Any]]:
    """Yield the context of a block for each gateway: ``suffix`` keeps its IDs unique, and ``of`` its headings."""
    gateways = gateways_at(request, site)
    for at, gateway in enumerate(gateways):
        yield {
            "gateway": gateway,
            "suffix": f"-{at}" if at else "",
            "of": f" of {gateway}" if gateways[1:] else "",
        }


def visible_gateway(request: HttpRequest, name: str) -> Device:
    """Return a gateway that the user may see, or the one that it stands by for. Raises ``Http404``."""
    devices = within_sites(Device.objects.filter(roles__contains=["wan.gateway"]), request.user, "site")
    device: Device = get_object_or_404(devices, name=name)
    return device.stands_by.gateway if hasattr(device, "stands_by") else device


def editable_gateway(name: str, *, is_branch: bool = False) -> Device:
    """Return the gateway of a form: one that is no standby. Raises ``Http404``."""
    rows = Device.objects.filter(roles__contains=["wan.gateway"], stands_by=None)
    return get_object_or_404(rows.exclude(pairs_a=None) if is_branch else rows, name=name)


def gateway_focus(gateway: Device) -> str:
    """Return the focus that puts a gateway first on its site's page; none if it is the only one."""
    others = gateway.site.devices.filter(roles__contains=["wan.gateway"], stands_by=None).exclude(
        pk=gateway.pk
    )
    return gateway.name if others.exists() else ""


class GatewayPanels:
    """What the panels of one gateway are built from. Only administrators get links to the forms."""

    def __init__(self, gateway: Device, *, can_edit: bool) -> None:
        self.gateway, self.can_edit = gateway, can_edit
        self.status = LanStatus(gateway)

    def link(self, text: str, path: str) -> Cell:
        """Return a cell that leads to one of the gateway's forms."""
        return Cell(text, f"/wan/gateways/{self.gateway.name}/{path}" if self.can_edit else "")

    def actions(self, *links: tuple[str, str]) -> list[Cell]:
        """Return a panel's buttons."""
        return [self.link(*each) for each in links if self.can_edit]


def gateway_panels(
    request: HttpRequest, site: Site, *builders: Callable[[GatewayPanels], SitePanel | None]
) -> Iterator[SitePanel]:
    """Yield the panels of each gateway of a site. Where there are several, the titles name them."""
    gateways = gateways_at(request, site)
    for gateway in gateways:
        own = GatewayPanels(gateway, can_edit=has_role(request.user, Role.ADMIN))
        for panel in filter(None, (build(own) for build in builders)):
            yield replace(panel, title=f"{panel.title} of {gateway}") if len(gateways) > 1 else panel


def status_row(first: Cell, status: Status, *texts: str) -> list[Cell]:
    """Return a row with its state in the second column, and what is wrong in the last."""
    return [first, Cell(status.label, state=status.state), *map(Cell, texts), Cell(status.message)]
