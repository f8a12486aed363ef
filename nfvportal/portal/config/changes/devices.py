"""Guided tasks for the machine behind a device: replace it, or revoke it."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from django import forms
from django.contrib import messages
from django.http import HttpRequest, HttpResponse, QueryDict
from django.shortcuts import get_object_or_404, redirect, render

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.accounts.drafts import page_form
from nfvportal.portal.config.changes.edits import Applied
from nfvportal.portal.config.changes.forms import ChangeForm
from nfvportal.portal.config.changes.pages import change_page
from nfvportal.portal.config.engine import sections_for
from nfvportal.portal.config.masks import snapshot
from nfvportal.portal.config.section import Data, Edit
from nfvportal.portal.inventory.enrolment import enrolment_open, join_line, portal_url
from nfvportal.portal.inventory.guided_form import Added, port_input
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.inventory.selectors import links_of
from nfvportal.portal.inventory.services import device_revoke
from nfvportal.portal.notices.words import names_line
from nfvportal.portal.web.pages.form_layout import PageForm, Step

# A port, and what may follow it: a VLAN, and ``=value``.
_PORT: Final = re.compile(r"([^=]*?)((?:\.[0-9]+)?(?:=.*)?)", re.DOTALL)


class ReplaceForm(ChangeForm):
    """Maps the ports that a device's settings name to those of another machine."""

    manual = "devices/removal.md#replace-a-device"
    submit = "Replace"

    def __init__(self, data: QueryDict | None, device: Device, user: Any) -> None:
        super().__init__(data)
        self._device, self.back, self.heading = device, device.get_absolute_url(), f"Replace {device}"
        self.intro = "The new machine gets all settings of this device. Switch the old one off first."
        self._interfaces = {row.name: row for row in device.interfaces.all()}
        self._objects = [
            (section, row, snapshot(section, row))
            for section in sections_for(user)
            if section.port_fields
            for row in section.rows().filter(**{section.device_field: device})
        ]
        self._uses: dict[str, list[str]] = {}
        for port, use in self._used_ports():
            self._uses.setdefault(port, []).append(use)
        for port, uses in sorted(self._uses.items()):
            self.fields[f"port_{port}"] = forms.CharField(
                label=f"New port for {port}",
                max_length=15,
                initial=port,
                widget=port_input(device),
                help_text=f"Used by {names_line(uses)}.",
            )
        self.fields["enrols"] = forms.BooleanField(
            label="Generate an enrolment command",
            required=False,
            initial=True,
            help_text="Clear this if the new machine is enrolled already.",
        )
        self.steps = [
            Step("Ports", list(self.fields)[:-1], "The command ip -br link lists them."),
            Step("Enrolment", ["enrols"]),
        ]

    def _used_ports(self) -> Iterator[tuple[str, str]]:
        for link in links_of(self._device.pk):
            yield _split((link.a if link.a.device_id == self._device.pk else link.b).name)[0], f"link {link}"
        for section, _, stored in self._objects:
            for value in (stored[name] for name in section.port_fields):
                for text in value if isinstance(value, list) else [value]:
                    # Beside ``port=address``, a list may have addresses for all ports.
                    if text and re.fullmatch(r"[^.:]+", port := _split(text)[0]):
                        yield port, f"{section.noun} {stored.get('name', '')}".strip()

    def edits(self) -> list[Edit]:
        """Rename the interfaces, and the ports in all other objects."""
        ports = {port: self.cleaned_data[f"port_{port}"] for port in self._uses}
        for old, new in ports.items():
            if list(ports.values()).count(new) > 1:
                raise InvalidInputError(f"port_{old}", f"{new} is chosen twice.")
            if new != old and hasattr(self._device, "standby_device"):
                raise InvalidInputError(
                    f"port_{old}",
                    "Its standby needs the same port names. Rename the ports in the new machine's system.",
                )
        edits = list(self._interface_edits(ports))
        for section, row, stored in self._objects:
            values = {
                name: new
                for name in section.port_fields
                if (new := _mapped(stored[name], ports)) != stored[name]
            }
            edits += [Edit(section.name, row.pk, values, stored)] if values else []
        return edits

    def _interface_edits(self, ports: Mapping[str, str]) -> Iterator[Edit]:
        """An interface keeps its links. It replaces the one that the new machine has already reported."""
        for name, row in self._interfaces.items():
            if (new := _mapped(name, ports)) != name:
                values: Data = {"name": new, "mac": ""}
                if (reported := self._interfaces.get(new)) and _mapped(new, ports) == new:
                    yield Edit("interfaces", reported.pk, None)
                    if not self.cleaned_data["enrols"]:
                        values |= {
                            "mac": reported.mac,
                            "addresses": (row.is_learned and reported.addresses) or row.addresses,
                        }
                yield Edit("interfaces", row.pk, values, {"name": name})

    def finish(self, applied: Applied) -> None:
        """Addresses that the old machine kept up to date follow the new one."""
        Interface.objects.filter(
            pk__in=[row.pk for row in self._interfaces.values() if row.is_learned]
        ).update(is_learned=True)

    def done(self, request: HttpRequest, applied: Applied) -> HttpResponse:
        """Show the enrolment command."""
        response = super().done(request, applied)
        if not self.cleaned_data["enrols"]:
            return response
        command = join_line(portal_url(request), enrolment_open(device=self._device, actor=request.user))
        added = Added(f"Enrol the new {self._device}", (), self.back, "Show status")
        return render(
            request,
            "parts/guided_done.html",
            {"form": self, "added": added, "commands": [(self._device, command)]},
        )


def _split(text: str) -> tuple[str, str]:
    found = _PORT.fullmatch(text)
    assert found
    return found[1], found[2]


def _mapped(value: Any, ports: Mapping[str, str]) -> Any:
    if isinstance(value, list):
        return [_mapped(each, ports) for each in value]
    port, rest = _split(value or "")
    return ports[port] + rest if port in ports else value


class RevokeForm(PageForm):
    """The confirmation of a revocation."""

    intro = (
        "The machine loses its access to the portal, and the other sites close its encrypted tunnels. "
        "The site keeps all settings for a replacement."
    )
    manual = "security.md#revoke-a-stolen-device"
    submit = "Revoke"
    is_sure = forms.BooleanField(label="I understand that this cannot be reverted")


@role_required(Role.ADMIN)
def replace(request: HttpRequest, device_id: int) -> HttpResponse:
    """Move a device to another machine."""
    device = get_object_or_404(Device, pk=device_id)
    return change_page(request, lambda data: ReplaceForm(data, device, request.user))


@role_required(Role.ADMIN)
def revoke(request: HttpRequest, device_id: int) -> HttpResponse:
    """Lock out a machine that was stolen."""
    device, form = get_object_or_404(Device, pk=device_id), page_form(request, RevokeForm)
    form.heading, form.back = f"Revoke {device}", device.get_absolute_url()
    if request.method == "POST" and form.is_valid():
        device_revoke(device=device, actor=request.user)
        messages.success(
            request, f"{device} is revoked. Change the passwords and keys that it held, and then replace it."
        )
        return redirect(device)
    return render(request, "parts/form_page.html", {"form": form})
