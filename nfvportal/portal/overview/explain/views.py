"""The part "Explain a packet" on the tab Tools of a site."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final, cast

from django import forms
from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse

from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.trace_records import PROTOCOLS
from nfvportal.plugins import SiteBlock
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.interfaces.contract import Caller
from nfvportal.portal.interfaces.services import query_run
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.explain.queries import DEFAULT_SOURCE_PORT, devices_of
from nfvportal.portal.overview.site_blocks import is_refresh
from nfvportal.portal.overview.site_page import tab_redirect, visible_site

# Verdict -> the state that colours it.
STATES: Final = {"dropped": "down", "drop": "down", "depends": "degraded", "unknown": "unknown"}
SUMMARIES: Final = {
    "proxied": "A proxy on the device takes over the connection.",
    "local": "Delivered to the device itself.",
}


def _number(label: str, minimum: int, maximum: int, placeholder: object) -> forms.IntegerField:
    widget = forms.NumberInput({"placeholder": placeholder})
    return forms.IntegerField(
        label=label, min_value=minimum, max_value=maximum, required=False, widget=widget
    )


class PacketForm(forms.Form):
    """The input of the query ``inventory.explain_packet``."""

    source = forms.GenericIPAddressField()
    destination = forms.CharField(max_length=300, widget=forms.TextInput({"placeholder": "address or name"}))
    protocol = forms.ChoiceField(choices=[(name, name.upper()) for name in PROTOCOLS])
    destination_port = _number("Destination port", 1, 65_535, "")
    source_port = _number("Source port", 1, 65_535, DEFAULT_SOURCE_PORT)
    dscp = _number("DSCP", 0, 63, 0)
    device = forms.ChoiceField(required=False)
    interface = forms.CharField(
        label="Arrival interface", required=False, widget=forms.TextInput({"placeholder": "automatic"})
    )

    def __init__(self, data: Any, devices: Sequence[Device]) -> None:
        super().__init__(data, auto_id="packet-%s")
        choices = [("", "All"), *((each.name, each.name) for each in devices)]
        cast(forms.ChoiceField, self.fields["device"]).choices = choices

    def query(self) -> dict[str, Any]:
        """Return the input. A destination that is no address is the name."""
        destination = self.cleaned_data["destination"]
        if re.fullmatch(r"[0-9.]+|[0-9a-fA-F.]*:[0-9a-fA-F.:]*", destination):
            return dict(self.cleaned_data)
        return {**self.cleaned_data, "destination": None, "name": destination}


@role_required(Role.VIEWER, by_site=True)
def explain(request: HttpRequest, pk: int) -> HttpResponse:
    """Lead from the former page to the tab."""
    return tab_redirect(request, visible_site(request.user, pk).pk, "tools", "explain")


def site_part(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the form and, for the packet in the query string, each device's verdict and steps."""
    if is_refresh(request):
        return
    devices = {device.name: device for device in devices_of(site)}
    is_start = request.GET.keys() & PacketForm.base_fields <= {"source"}  # a host's page links here
    form, results = PacketForm(None if is_start else request.GET, list(devices.values())), []
    form.initial = request.GET.dict()
    if devices and form.is_valid():
        caller = Caller(cast(User, request.user), request=request)
        try:
            found = query_run("inventory.explain_packet", {"site": site.name, **form.query()}, caller)
            results = [_shown(entry, devices.get(entry["device"])) for entry in found["devices"]]
        except InvalidInputError as error:
            field = error.field if error.field in form.fields else {"name": "destination"}.get(error.field)
            form.add_error(field, f"{form[field].label} {error.limit}." if field else str(error))
    context: dict[str, Any] = {"form": form, "has_devices": bool(devices), "results": results}
    context["dropped_by"] = [each["device"] for each in results if each["verdict"] == "dropped"]
    yield SiteBlock("explain/packet.html", context, styles=["css/explain.css"])


def _shown(entry: dict[str, Any], device: Device | None) -> dict[str, Any]:
    """Return a device's entry with its colours and a one-line summary."""
    verdict = entry["verdict"]
    deciding = {"dropped": "drop", "depends": "depends"}.get(verdict)
    cause = next((step["message"] for step in entry["steps"] if step["verdict"] == deciding), "")
    return {
        **entry,
        "url": device.get_absolute_url() if device else "",
        "state": STATES.get(verdict, "up"),
        "summary": entry["error"] or cause or SUMMARIES.get(verdict, f"Leaves by {entry['interface']}."),
        "reply_drop": next(
            (step["message"] for step in entry["reply_steps"] if step["verdict"] == "drop"), ""
        ),
        **{
            name: [{**step, "state": STATES.get(step["verdict"], "up")} for step in entry[name]]
            for name in ("steps", "reply_steps")
        },
    }
