"""The forms behind the tabs of a site's page."""

from functools import partial
from typing import Final

from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404

from apps.wan.lan.portal.forms import GatewayPolicyForm, HeadquartersForm
from apps.wan.lan.portal.selectors import LanStatus
from apps.wan.pairs.portal.models import WanLink
from apps.wan.uplinks.portal.forms import PROVIDER_FIELDS, BackupForm, UplinkAddForm, UplinkForm
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.changes.pages import change_page, object_page
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.overview.site_tabs import tab_url

# Part of an address -> its section, and the tab that lists the objects.
KINDS: Final = {
    "networks": ("wan.networks", "lan"),
    "reservations": ("wan.dhcp_reservations", "lan#dhcp-reservations"),
    "forwards": ("wan.port_forwards", "security"),
}
# Page -> its tab, and its fields of the LAN settings.
SETTINGS: Final = {
    "dns": ("lan#dns", ("has_resolver", "domain", "name_servers", "forwarded_domains")),
    "policy": ("security", ("zone_policy",)),
    "blocked": ("security", ("blocked_hosts",)),
    "inbound": ("security", ("inbound_exceptions",)),
    "helpers": ("security", ("connection_helpers",)),
    "usage": ("traffic#top-hosts", ("counts_usage",)),
}


def _gateway(name: str, *, is_branch: bool = False) -> Device:
    rows = Device.objects.filter(roles__contains=["wan.gateway"], stands_by=None)
    return get_object_or_404(rows.exclude(pairs_a=None) if is_branch else rows, name=name)


def _tab(gateway: Device, place: str) -> str:
    tab, _, anchor = place.partition("#")
    return tab_url(gateway.site_id, tab, anchor)


@role_required(Role.ADMIN)
def lan_row(request: HttpRequest, name: str, kind: str, pk: int | None = None) -> HttpResponse:
    """Add, change or delete a network, a DHCP reservation or a port forward."""
    if kind not in KINDS:
        raise Http404
    section, tab = KINDS[kind]
    return object_page(request, section, pk, preset={"gateway": name}, back=_tab(_gateway(name), tab))


@role_required(Role.ADMIN)
def lan_settings(request: HttpRequest, name: str, part: str) -> HttpResponse:
    """Change some of a gateway's LAN settings."""
    if part not in SETTINGS:
        raise Http404
    gateway, (tab, names) = _gateway(name), SETTINGS[part]
    preset = {"gateway": name, "counts_usage": LanStatus(gateway).counts_usage}
    return object_page(request, "wan.lan_settings", preset=preset, only=names, back=_tab(gateway, tab))


@role_required(Role.ADMIN)
def zone_policy(request: HttpRequest, name: str, pk: int | None = None) -> HttpResponse:
    """Change a zone policy, or add one that this gateway then uses."""
    gateway = _gateway(name)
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
    """Change a branch's Internet access, and the rank and prefixes of one of its headquarters."""
    pair = get_object_or_404(_gateway(name).pairs_a, pk=pk)
    names = ["internet_access", "internet_fallback", "remote_prefixes"] + ["headquarters_rank"] * bool(
        pair.headquarters_rank
    )
    return object_page(request, "wan.site_pairs", pk, only=names, form_class=HeadquartersForm)


@role_required(Role.ADMIN)
def backup_add(request: HttpRequest, name: str) -> HttpResponse:
    """Add a backup headquarters to a branch."""
    gateway = _gateway(name, is_branch=True)
    return change_page(request, partial(BackupForm, gateway=gateway), _tab(gateway, "wan"))


@role_required(Role.ADMIN)
def uplink(request: HttpRequest, name: str, pk: int | None = None) -> HttpResponse:
    """Add, change or remove an uplink of a branch."""
    gateway = _gateway(name, is_branch=True)
    if pk is None:
        return change_page(request, partial(UplinkAddForm, gateway=gateway), _tab(gateway, "wan"))
    get_object_or_404(WanLink, link=pk, pair__gateway_a=gateway)
    return object_page(
        request, "links", pk, only=PROVIDER_FIELDS, form_class=UplinkForm, back=_tab(gateway, "wan")
    )
