"""The forms behind the tabs of a site's page."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from django import forms
from django.db import transaction
from django.db.models import Model
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render

from apps.wan.formats.pair_spec import MAX_RANK
from apps.wan.models import SitePair
from apps.wan.models.lan import DhcpReservation, LanNetwork, PortForward, ZonePolicy
from apps.wan.selectors.lan import LanStatus
from apps.wan.services.headquarters import headquarters_add, headquarters_remove
from apps.wan.services.lan import TABLES, lan_delete, lan_save
from apps.wan.services.pairs import pair_fields_save
from nfvportal.accounts.access import Role, role_required
from nfvportal.inventory.kernel_needs import kernel_warnings
from nfvportal.inventory.models import Device, Interface
from nfvportal.lib.errors import InvalidInputError
from nfvportal.pages.row_forms import ListField, form_save, row_form

BY_LINE: Final = ("dhcp_options", "rules", "forwarded_domains")
MAX_ENDPOINTS: Final = 200


class Kind(NamedTuple):
    """A table with a form for each row, and the tab that lists them."""

    model: type[LanNetwork | DhcpReservation | PortForward]
    tab: str


KINDS: Final = {
    "networks": Kind(LanNetwork, "networks"),
    "reservations": Kind(DhcpReservation, "dhcp"),
    "forwards": Kind(PortForward, "firewall"),
}
# Page -> its title, tab and fields of ``LanSettings``.
SETTINGS: Final = {
    "dns": ("DNS", "dhcp", ("has_resolver", "domain", "name_servers", "forwarded_domains")),
    "policy": ("Select a zone policy", "firewall", ("zone_policy",)),
    "helpers": ("Connection helpers", "firewall", ("connection_helpers",)),
    "usage": ("Usage records", "usage", ("counts_usage",)),
}


@dataclass(frozen=True, slots=True)
class _Page:
    """A form of a gateway. ``delete`` is ``None`` if there is nothing to delete."""

    gateway: Device
    title: str
    tab: str
    form: forms.Form
    save: Callable[[dict[str, Any]], object]
    delete: Callable[[], object] | None = None
    notices: tuple[str, ...] = ()
    manual: str = "wan/lan.md"

    def respond(self, request: HttpRequest) -> HttpResponse:
        """Do what a button says and return to the site's page, or show the form."""
        back, error = f"{self.gateway.site.get_absolute_url()}#{self.tab}", ""
        if self.delete and "delete" in request.POST:
            try:
                self.delete()
            except InvalidInputError as found:
                error = f"Not deleted: {found}"
            else:
                return redirect(back)
        elif self.form.is_bound and form_save(self.form, self.save):
            return redirect(back)
        return render(
            request,
            "wan/row_form.html",
            {"page": self, "can_delete": bool(self.delete), "back": back, "error": error},
        )


def _gateway(name: str) -> Device:
    return get_object_or_404(
        Device.objects.filter(roles__contains=["wan.gateway"], stands_by=None), name=name
    )


def _form(request: HttpRequest, row: Model, names: tuple[str, ...]) -> forms.Form:
    is_saved = request.method == "POST" and "delete" not in request.POST
    return row_form(row, names, request.POST if is_saved else None, BY_LINE)


@role_required(Role.ADMIN)
def lan_row(request: HttpRequest, name: str, kind: str, pk: int | None = None) -> HttpResponse:
    """Add, change or delete a network, a DHCP reservation or a port forward. The query fills in a new one."""
    if kind not in KINDS:
        raise Http404
    gateway, (model, tab) = _gateway(name), KINDS[kind]
    row: Any = get_object_or_404(model, gateway=gateway, pk=pk) if pk else model(gateway=gateway)
    form = _form(request, row, TABLES[model].fields)
    form.initial = {**form.initial, **({} if pk else request.GET.dict())}
    return _Page(
        gateway,
        f"{'Edit' if pk else 'Add a'} {model._meta.verbose_name}",
        tab,
        form,
        lambda fields: lan_save(row=row, fields=fields, actor=request.user),
        (lambda: lan_delete(row=row, actor=request.user)) if pk else None,
        tuple(kernel_warnings([gateway], ["wan.vlans"])) if model is LanNetwork else (),
    ).respond(request)


@role_required(Role.ADMIN)
def lan_settings(request: HttpRequest, name: str, part: str) -> HttpResponse:
    """Change some of a gateway's LAN settings."""
    if part not in SETTINGS:
        raise Http404
    gateway, (title, tab, names) = _gateway(name), SETTINGS[part]
    status = LanStatus(gateway)
    row = status.settings
    form = _form(request, row, names)
    form.initial = {**form.initial, "counts_usage": status.counts_usage}
    return _Page(
        gateway, title, tab, form, lambda fields: lan_save(row=row, fields=fields, actor=request.user)
    ).respond(request)


@role_required(Role.ADMIN)
def zone_policy(request: HttpRequest, name: str, pk: int | None = None) -> HttpResponse:
    """Change a zone policy, or add one that this gateway then uses."""
    gateway = _gateway(name)
    row = get_object_or_404(ZonePolicy, pk=pk) if pk else ZonePolicy(name=gateway.site.name.replace(".", "-"))
    others = row.users.exclude(gateway=gateway).count() if pk else 0

    @transaction.atomic
    def save(fields: dict[str, Any]) -> None:
        lan_save(row=row, fields=fields, actor=request.user)
        if not pk:
            lan_save(row=LanStatus(gateway).settings, fields={"zone_policy": row}, actor=request.user)

    @transaction.atomic
    def delete() -> None:
        if (settings := LanStatus(gateway).settings).zone_policy == row:
            lan_save(row=settings, fields={"zone_policy": None}, actor=request.user)
        lan_delete(row=row, actor=request.user)

    notices = (f"A change also applies to {others:,} more gateway{'s' * (others > 1)}.",) if others else ()
    title, form = f"{'Edit' if pk else 'Add a'} zone policy", _form(request, row, TABLES[ZonePolicy].fields)
    return _Page(gateway, title, "firewall", form, save, delete if pk else None, notices).respond(request)


@role_required(Role.ADMIN)
def headquarters(request: HttpRequest, name: str, pk: int) -> HttpResponse:
    """Change a branch's Internet access, and the rank and prefixes of one of its headquarters."""
    gateway = _gateway(name)
    pair = get_object_or_404(gateway.pairs_a, pk=pk)
    rank = ("headquarters_rank",) if pair.headquarters_rank else ()
    form = _form(request, pair, ("internet_access", "internet_fallback", "remote_prefixes", *rank))
    form.fields[
        "remote_prefixes"
    ].help_text = "The networks that the branch reaches through this headquarters."
    form.fields["internet_access"].help_text = ""
    if rank:
        help_text = "The branch uses the reachable headquarters with the lowest number."
        form.fields["headquarters_rank"] = forms.IntegerField(
            label="Rank", min_value=1, max_value=MAX_RANK, help_text=help_text
        )
    return _Page(
        gateway,
        f"Edit the connection to {pair.gateway_b.site}",
        "wan",
        form,
        lambda fields: pair_fields_save(entity=pair, fields=fields, actor=request.user),
        (lambda: headquarters_remove(pair=pair, actor=request.user)) if rank else None,
        manual="wan/routing.md" if rank else "wan/internet.md",
    ).respond(request)


@role_required(Role.ADMIN)
def backup_add(request: HttpRequest, name: str) -> HttpResponse:
    """Add a backup headquarters to a branch."""
    gateway = _gateway(name)
    pairs: list[SitePair] = list(gateway.pairs_a.all())
    if not pairs:
        raise Http404
    first = min(
        pairs, key=lambda pair: (pair.headquarters_rank or MAX_RANK + 1, pair.internet_access == "unmanaged")
    )
    ends = Interface.objects.filter(
        device__roles__contains=["wan.gateway"], device__pairs_a=None, device__stands_by=None
    )
    ends = ends.exclude(addresses=[]).exclude(device__in=[pair.gateway_b_id for pair in pairs])
    offered = {
        str(end.pk): end
        for end in ends.select_related("device").order_by("device__name", "name")[:MAX_ENDPOINTS]
    }
    form = forms.Form(request.POST if request.method == "POST" else None)
    form.fields["endpoint"] = forms.ChoiceField(
        label="Tunnel endpoint",
        choices=[
            ("", "Select"),
            *((key, f"{end}, {', '.join(end.addresses)}") for key, end in offered.items()),
        ],
        help_text="The interface with a public address. Each Internet uplink of this branch gets a tunnel to it.",
    )
    form.fields["remote_prefixes"] = ListField(
        initial=first.remote_prefixes,
        required=False,
        help_text="The networks that it reaches. One that both headquarters have goes to the one in use.",
    )

    def save(fields: dict[str, Any]) -> None:
        end, prefixes = offered[fields["endpoint"]], fields["remote_prefixes"]
        headquarters_add(first=first, endpoint=end, remote_prefixes=prefixes, actor=request.user)

    notices = (
        ()
        if offered
        else ("There is no other headquarters. Add one under WAN > Add a site, and enrol its gateway.",)
    )
    return _Page(
        gateway, "Add a backup headquarters", "wan", form, save, None, notices, "wan/routing.md"
    ).respond(request)
