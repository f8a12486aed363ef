"""The pages of remote access: its block on a site's tab Security, a user's own devices, and a device's file."""

from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final, cast

import qrcode
from django.contrib import messages
from django.contrib.auth.models import User
from django.core.exceptions import PermissionDenied
from django.db import transaction
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.template.defaultfilters import pluralize
from django.utils.safestring import mark_safe
from django.views.decorators.cache import never_cache
from qrcode.image.svg import SvgPathFillImage

from apps.wan.lan.portal.selectors import LanStatus, Status
from apps.wan.remote.portal.config import MANUAL
from apps.wan.remote.portal.devices import Issued, device_renew, device_revoke
from apps.wan.remote.portal.forms import AccessForm, DeviceForm, KeyForm, OwnDeviceForm
from apps.wan.remote.portal.models import RemoteAccess, RemoteDevice
from apps.wan.remote.portal.selectors import (
    device_list,
    device_statuses,
    revocation_notice,
    self_service_sites,
)
from apps.wan.remote.portal.services import key_replace
from apps.wan.remote.portal.specs import has_allowing_rule
from apps.wan.shared.portal.gateway_panels import editable_gateway, numbered_gateways
from apps.wan.zones.engine.rules import rules_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import Cell, SiteBlock
from nfvportal.portal.accounts.access import Role, has_role, role_required
from nfvportal.portal.accounts.drafts import page_form
from nfvportal.portal.config.changes.pages import object_page
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.site_blocks import table_block
from nfvportal.portal.overview.site_tabs import tab_url
from nfvportal.portal.web.pages.form_layout import PageForm
from nfvportal.portal.web.pages.listing import Column, listing_of
from nfvportal.portal.web.pages.tables import Table
from nfvportal.portal.web.pages.units import size_text

OWN_PAGE: Final = "/wan/my-devices/"
MAX_SHOWN: Final = 20
# A longer file makes a code that phones cannot read from a screen.
MAX_CODE_BYTES: Final = 1500
Row = tuple[RemoteDevice, Status]


def _columns(first: Column) -> list[Column]:
    def seen(row: Row) -> Cell:
        return (
            Cell("", at_s=row[0].seen_at.timestamp(), detail=row[0].origin)
            if row[0].seen_at
            else Cell("never")
        )

    return [
        Column(
            "Device",
            cell=lambda row: Cell(row[0].name, f"/wan/vpn-devices/{row[0].pk}/", detail=row[0].address),
        ),
        first,
        Column("State", cell=lambda row: Cell(row[1].label, state=row[1].state, detail=row[1].message)),
        Column("Last seen, and from where", cell=seen),
        Column("Download", cell=lambda row: size_text(row[0].tx_bytes), is_number=True),
        Column("Upload", cell=lambda row: size_text(row[0].rx_bytes), is_number=True),
        Column("Expires", cell=lambda row: Cell("", at_s=row[0].expires_at.timestamp())),
    ]


SITE_COLUMNS: Final = _columns(Column("Person", cell=lambda row: row[0].owner.get_username()))
OWN_COLUMNS: Final = _columns(Column("Site", cell=lambda row: str(row[0].access.gateway.site)))


def _tab(access: RemoteAccess) -> str:
    return tab_url(access.gateway.site_id, "security", "remote-access")


def blocks(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the remote access of each gateway. Only administrators see who is where."""
    is_admin = has_role(request.user, Role.ADMIN)
    for own in numbered_gateways(request, site):
        gateway, name, title = own["gateway"], f"remote-access{own['suffix']}", f"Remote access{own['of']}"
        base, access = f"/wan/gateways/{gateway.name}/remote-access/", getattr(gateway, "remote_access", None)
        if access is None:
            table = Table(
                f"{name}-rows", title, SITE_COLUMNS, [], "Off. No laptop or phone can connect to this site."
            )
            yield table_block(name, title, table, actions=[Cell("Set up remote access", base)] * is_admin)
            continue
        rows = _by_activity(device_statuses(device_list().filter(access=access)))
        connected = sum(status.label == "connected" for _, status in rows)
        note = (
            f"WireGuard at {access.endpoint}, UDP port {access.port_of(access.key_number)}. "
            f"{connected:,} of {len(rows):,} device{pluralize(rows)} connected."
        )
        actions = [
            Cell("Add a device", f"{base}devices/add/"),
            Cell("Groups", "/config/objects/wan.people_groups/"),
        ]
        actions += [Cell("Edit remote access", base), Cell("Replace key", f"{base}key/")]
        actions += [Cell("Show all", f"{base}devices/")] * (len(rows) > MAX_SHOWN)
        empty = "No devices yet." if is_admin else "Only administrators see the devices."
        table = Table(
            f"{name}-rows", title, SITE_COLUMNS, rows[:MAX_SHOWN] * is_admin, empty, lambda row: row[0].pk
        )
        yield table_block(
            name, title, table, note=note, warnings=list(_warnings(access)), actions=actions * is_admin
        )


def _by_activity(rows: Iterator[Row]) -> list[Row]:
    return sorted(rows, key=lambda row: -row[0].seen_at.timestamp() if row[0].seen_at else 0)


def _warnings(access: RemoteAccess) -> Iterator[str]:
    status = LanStatus(access.gateway)
    yield revocation_notice(access)
    if "remote_access" in status.error:
        yield f"{access.gateway} reports: {status.error}"
    policy = status.settings.zone_policy
    allowing = [rule for rule in rules_of(policy.rules if policy else ()) if rule.action == "allow"]
    if access.is_full_tunnel and not any(rule.destination.kind in ("internet", "any") for rule in allowing):
        yield f"A full tunnel reaches the Internet only by a rule: allow network:{access.network} to internet"
    if access.former_key_sealed and (
        count := access.devices.filter(key_number=access.key_number - 1).count()
    ):
        port = access.port_of(access.key_number - 1)
        yield f"The former key listens on UDP port {port}, for {count:,} device{pluralize(count)} without a new file."


def _access(name: str) -> RemoteAccess:
    return get_object_or_404(RemoteAccess.objects.select_related("gateway__site"), gateway__name=name)


@role_required(Role.ADMIN)
def settings_page(request: HttpRequest, name: str) -> HttpResponse:
    """Set up, change or end a gateway's remote access."""
    gateway = editable_gateway(name)
    back, form = tab_url(gateway.site_id, "security", "remote-access"), partial(AccessForm, gateway=gateway)
    return object_page(request, "wan.remote_access", preset={"gateway": name}, form_class=form, back=back)


@role_required(Role.ADMIN)
def key_page(request: HttpRequest, name: str) -> HttpResponse:
    """Replace a gateway's key."""
    access, form = _access(name), page_form(request, KeyForm)
    form.heading, form.back = f"Replace the remote-access key of {access.gateway.site}", _tab(access)
    if count := access.devices.filter(key_number=access.key_number - 1).count() * bool(
        access.former_key_sealed
    ):
        form.notices = [
            f"{count:,} device{pluralize(count)} with the key before the present one will stop working."
        ]
    if request.method == "POST" and form.is_valid():
        key_replace(access=access, actor=request.user, **form.cleaned_data)
        messages.success(request, "The key is replaced. Each device needs a new file.")
        return redirect(form.back)
    return render(request, "parts/form_page.html", {"form": form})


@role_required(Role.ADMIN)
def site_devices(request: HttpRequest, name: str) -> HttpResponse:
    """List all devices of a gateway."""
    access = _access(name)
    rows = _by_activity(device_statuses(device_list().filter(access=access)))
    listing = listing_of(
        request, rows, SITE_COLUMNS, find_in=[lambda row: str(row[0]), lambda row: row[0].address]
    )
    table = Table("devices", "VPN devices", SITE_COLUMNS, listing, "No devices.")
    return render(
        request,
        "wan/vpn/list.html",
        {"access": access, "listing": listing, "table": table, "back": _tab(access)},
    )


@role_required(Role.ADMIN)
@never_cache
def device_add_page(request: HttpRequest, name: str) -> HttpResponse:
    """Add any person's device."""
    access = _access(name)
    form = page_form(request, partial(DeviceForm, access=access))
    form.back = _tab(access)
    return _issued_page(request, form, form.save, form.back) or render(
        request, "parts/form_page.html", {"form": form}
    )


@role_required(Role.MEMBER, by_site=True)
@never_cache
def own_devices(request: HttpRequest) -> HttpResponse:
    """Show a user's devices, and add one."""
    sites = list(self_service_sites(request.user))
    form = page_form(request, partial(OwnDeviceForm, sites=sites))
    if issued := _issued_page(request, form, form.save, OWN_PAGE):
        return issued
    rows = list(device_statuses(device_list().filter(owner=request.user.pk)))
    table = Table("devices", "Your devices", OWN_COLUMNS, rows, "You have no devices yet.")
    context = {"form": form, "table": table, "can_add": bool(sites)}
    return render(request, "wan/vpn/own.html", context | {"notices": _without_rules(row[0] for row in rows)})


@role_required(Role.MEMBER, by_site=True)
@never_cache
def device_page(request: HttpRequest, pk: int) -> HttpResponse:
    """Show a device to its owner or an administrator, who may give it a new file or revoke it."""
    is_admin = has_role(request.user, Role.ADMIN)
    device = get_object_or_404(
        device_list() if is_admin else device_list().filter(owner=request.user.pk), pk=pk
    )
    back, notice = _tab(device.access) if is_admin else OWN_PAGE, revocation_notice(device.access)
    can_renew = is_admin or self_service_sites(request.user).filter(pk=device.access_id).exists()
    form = page_form(request, PageForm)
    if "revoke" in request.POST:
        device_revoke(device=device, actor=request.user)
        messages.add_message(
            request, messages.WARNING if notice else messages.SUCCESS, f"{device} is revoked. {notice}"
        )
        return redirect(back)
    if request.method == "POST" and not can_renew:
        raise PermissionDenied("only an administrator issues files at this site")
    if issued := _issued_page(request, form, lambda user: device_renew(device=device, actor=user), back):
        return issued
    table = Table("device", "This device", SITE_COLUMNS, device_statuses([device]))
    shown = {"device": device, "table": table, "notices": [notice] * bool(notice), "can_renew": can_renew}
    return render(request, "wan/vpn/device.html", {**shown, "form": form, "back": back})


def _issued_page(
    request: HttpRequest, form: PageForm, issue: Callable[[User], Issued], back: str
) -> HttpResponse | None:
    """Return the only page that ever shows a device's file, if a valid form asks for one."""
    if request.method != "POST" or not form.is_valid():
        return None
    try:
        with transaction.atomic():
            device, file = issue(cast(User, request.user))
    except InvalidInputError as error:
        form.show_error(error.field, error.limit)
        return None
    site = device.access.gateway.site
    context = {
        "device": device,
        "file": file,
        "file_name": f"{site.name[:15]}.conf",  # wg-quick names the interface after it
        "file_url": f"data:application/octet-stream;base64,{b64encode(file.encode()).decode()}",
        "code": _code(file) if len(file) <= MAX_CODE_BYTES else "",
        "notices": [*_delays(device.access), *_without_rules([device])],
        "back": back,
        "manual": MANUAL,
    }
    return render(request, "wan/vpn/file.html", context)


def _delays(access: RemoteAccess) -> Sequence[str]:
    return (
        []
        if LanStatus(access.gateway).is_online
        else [f"{access.gateway} is offline. This file works once it is back."]
    )


def _without_rules(devices: Iterable[RemoteDevice]) -> list[str]:
    return [
        f"{each} reaches no server at {each.access.gateway.site} until an administrator adds a zone rule for it."
        for each in devices
        if not has_allowing_rule(each)
    ]


def _code(file: str) -> str:
    image = qrcode.make(file, image_factory=SvgPathFillImage, error_correction=qrcode.ERROR_CORRECT_L)
    return mark_safe(str(image.to_string(encoding="unicode")))  # noqa: S308  # only paths, whatever the text
