"""Guided forms that add the devices of a first chain."""

from typing import ClassVar

from django import forms
from django.urls import reverse

from apps.chains.selectors.devices import ROLE_TITLES, devices_with_role
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE
from nfvportal.inventory.guided_form import Added, GuidedForm, Step, device_with_roles, site_field
from nfvportal.inventory.models import DeviceKind
from nfvportal.inventory.services import Actor
from nfvportal.lib.errors import InvalidInputError

_SOFTWARE = "Install numba on the machine first (Debian: apt-get install python3-numba)."


class ChainDeviceForm(GuidedForm):
    """Gives a new or existing device one role of the data plane."""

    manual = "chains/guide.md#prepare-the-machines"
    role: ClassVar[str]
    interfaces_note: ClassVar[str]

    site = site_field()
    name = forms.CharField(max_length=64, help_text="A new device, or an existing one at this site.")

    def add(self, actor: Actor) -> Added:
        """Create or extend the device."""
        name, site = self.cleaned_data["name"], self.cleaned_data["site"]
        other_role = SERVER_ROLE if self.role == CLASSIFIER_ROLE else CLASSIFIER_ROLE
        if devices_with_role(other_role).filter(name=name).exists():
            limit = f"{name} is a {ROLE_TITLES[other_role].lower()}. One agent cannot have both roles."
            raise InvalidInputError("name", limit)
        device = device_with_roles(
            name=name, site=site, kind=DeviceKind.SERVER, roles=[self.role], actor=actor
        )
        title = f"{ROLE_TITLES[self.role]} {name} added"
        return Added(
            title, [device], reverse("chain-devices"), "Show status", [_SOFTWARE, self.interfaces_note]
        )


class ServerForm(ChainDeviceForm):
    """Adds a chain server."""

    role = SERVER_ROLE
    heading = "Add a chain server"
    intro = (
        "A chain server runs network functions. It must be on the same Ethernet segment as the classifier."
    )
    interfaces_note = "Before enrolment, name the interface towards the classifier “fabric” and bring it up."
    steps = (Step("Device", ["site", "name"], interfaces_note),)


class ClassifierForm(ChainDeviceForm):
    """Adds the classifier."""

    role = CLASSIFIER_ROLE
    heading = "Add a classifier"
    intro = (
        "The classifier sits inline between a LAN and its router, and sends matching traffic through chains."
    )
    interfaces_note = (
        "Before enrolment, name the interfaces “ingress” (to the LAN), “egress” (to the router) and “fabric” "
        "(to the chain servers), and bring them up."
    )
    steps = (Step("Device", ["site", "name"], interfaces_note),)

    def add(self, actor: Actor) -> Added:
        """Reject a second classifier, which no chain would use."""
        first = devices_with_role(CLASSIFIER_ROLE).first()
        if first is not None and first.name != self.cleaned_data["name"]:
            raise InvalidInputError(
                "name", f"{first.name} is already the classifier. A portal supports only one."
            )
        return super().add(actor)
