"""The forms behind the tabs of a site's page."""

from functools import partial
from typing import Final

from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect

from apps.wan.gateway.portal.office_forms import OfficeForm
from apps.wan.lan.portal.forms import GatewayPolicyForm
from apps.wan.lan.portal.selectors import LanStatus
from apps.wan.pairs.portal.forms import (
    BackupForm,
    ConnectForm,
    HeadquartersForm,
    MissingTunnelsForm,
    PrivateLineForm,
)
from apps.wan.pairs.portal.models import WanLink
from apps.wan.shared.portal.gateway_panels import editable_gateway
from apps.wan.uplinks.portal.forms import UplinkAddForm
from apps.wan.uplinks.portal.models import PROVIDER_FIELDS
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.changes.pages import change_page, object_page
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.overview.site_tabs import tab_url

# Part of an address -> its section, and the tab that lists the objects.
KINDS: Final = {
    "networks": ("wan.networks", "lan"),
    "reservations": ("wan.dhcp_reservations", "lan#dhcp-reservations"),
    "forwards": ("wan.port_forwards", "security"),
    "routes": ("wan.static_routes", "lan#static-routes"),
    "addresses": ("wan.public_addresses", "wan#further-public-addresses"),
}
# Page -> its tab, and its fields of the LAN settings.
SETTINGS: Final = {
    "dns": ("lan#dns", ("has_resolver", "domain", "name_servers", "forwarded_domains")),
    "policy": ("security", ("zone_policy",)),
    "blocked": ("security", ("blocked_hosts",)),
    "inbound": ("security", ("inbound_exceptions",)),
    "helpers": ("security", ("connection_helpers",)),
    "exits": ("wan#uplink-by-network", ("exits",)),
    "time": ("lan#time", ("serves_time",)),
    "usage": ("traffic#top-hosts", ("counts_usage",)),
}


def _tab(gateway: Device, place: str) -> str:
    tab, _, anchor = place.partition("#")
    return tab_url(gateway.site_id, tab, anchor)


@role_required(Role.ADMIN)
def lan_row(request: HttpRequest, name: str, kind: str, pk: int | None = None) -> HttpResponse:
    """Add, change or delete an object of ``KINDS``."""
    if kind not in KINDS:
        raise Http404
    section, tab = KINDS[kind]
    return object_page(request, section, pk, preset={"gateway": name}, back=_tab(editable_gateway(name), tab))


@role_required(Role.ADMIN)
def lan_settings(request: HttpRequest, name: str, part: str) -> HttpResponse:
    """Change some of a gateway's LAN settings."""
    if part not in SETTINGS:
        raise Http404
    gateway, (tab, names) = editable_gateway(name), SETTINGS[part]
    preset = {"gateway": name, "counts_usage": LanStatus(gateway).counts_usage}
    return object_page(request, "wan.lan_settings", preset=preset, only=names, back=_tab(gateway, tab))


@role_required(Role.ADMIN)
def zone_policy(request: HttpRequest, name: str, pk: int | None = None) -> HttpResponse:
    """Change a zone policy, or add one that this gateway then uses."""
    gateway = editable_gateway(name)
    pk = pk or LanStatus(gateway).settings.zone_policy_id  # another user may just have added one
    return object_page(
        request,
        "wan.zone_policies",
        pk,
        form_class=partial(GatewayPolicyForm, gateway=gateway),
        back=_tab(gateway, "security"),
    )


@role_required(Role.ADMIN)
def headquarters(request: HttpRequest, name: str, pk: int) -> HttpResponse:
    """Change a branch's connection to one of its headquarters, or remove it."""
    pair = get_object_or_404(editable_gateway(name).pairs_a, pk=pk)
    names = ["internet_access", "internet_fallback", "remote_prefixes"] + ["headquarters_rank"] * bool(
        pair.headquarters_rank
    )
    return object_page(
        request,
        "wan.site_pairs",
        pk,
        only=names,
        form_class=HeadquartersForm,
        back=_tab(pair.gateway_a, "wan"),
    )


@role_required(Role.ADMIN)
def backup_add(request: HttpRequest, name: str) -> HttpResponse:
    """Add a backup headquarters to a branch."""
    gateway = editable_gateway(name, is_branch=True)
    return change_page(request, partial(BackupForm, gateway=gateway), _tab(gateway, "wan"))


@role_required(Role.ADMIN)
def set_up(request: HttpRequest, name: str) -> HttpResponse:
    """Give a gateway its lines and its LAN."""
    gateway = editable_gateway(name)
    if gateway.uplinks.exists() or gateway.pairs_a.exists() or gateway.pairs_b.exists():
        return redirect(_tab(gateway, "wan"))
    return change_page(request, partial(OfficeForm, gateway=gateway), _tab(gateway, "summary"))


@role_required(Role.ADMIN)
def wan_settings(request: HttpRequest, name: str) -> HttpResponse:
    """Change a gateway's Internet access or its QoS."""
    return object_page(
        request, "wan.wan_settings", preset={"gateway": name}, back=_tab(editable_gateway(name), "wan")
    )


@role_required(Role.ADMIN)
def uplink(request: HttpRequest, name: str, pk: int | None = None) -> HttpResponse:
    """Add, change or remove an uplink."""
    gateway = editable_gateway(name)
    if pk is None:
        return change_page(request, partial(UplinkAddForm, gateway=gateway), _tab(gateway, "wan"))
    get_object_or_404(gateway.uplinks, pk=pk)
    return object_page(request, "wan.uplinks", pk, back=_tab(gateway, "wan"))


@role_required(Role.ADMIN)
def private_line(request: HttpRequest, name: str, pk: int) -> HttpResponse:
    """Change or remove a link of a branch that has no uplink below it."""
    gateway = editable_gateway(name, is_branch=True)
    get_object_or_404(WanLink, link=pk, pair__gateway_a=gateway, uplink=None)
    return object_page(
        request, "links", pk, only=PROVIDER_FIELDS, form_class=PrivateLineForm, back=_tab(gateway, "wan")
    )


@role_required(Role.ADMIN)
def connect(request: HttpRequest, name: str, *, is_headquarters: bool) -> HttpResponse:
    """Connect a site to a headquarters, or a branch to it."""
    gateway = editable_gateway(name)
    form = partial(ConnectForm, gateway=gateway, is_headquarters=is_headquarters)
    return change_page(request, form, _tab(gateway, "wan"))


@role_required(Role.ADMIN)
def tunnels_add(request: HttpRequest, name: str) -> HttpResponse:
    """Give the branches of a headquarters a tunnel to each of its lines."""
    gateway = editable_gateway(name)
    return change_page(request, partial(MissingTunnelsForm, gateway=gateway), _tab(gateway, "wan"))
