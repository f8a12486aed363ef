"""Forms that add attachment points and chain servers, and that roll a chain out."""

from collections.abc import Sequence
from copy import deepcopy
from typing import Any
from urllib.parse import urlencode

from django import forms
from django.urls import reverse

from apps.chains.coverage import mode_of
from apps.chains.models import AttachmentMode, AttachmentPoint, FailurePolicy
from apps.chains.services import rollouts
from apps.chains.services.attachments import (
    EDITABLE,
    attachment_needs,
    attachment_save,
    default_lan_interface,
    roles_remove,
)
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, attachment_of
from nfvportal.portal.config.changes.forms import SectionForm
from nfvportal.portal.inventory.guided_form import (
    Added,
    GuidedForm,
    Step,
    device_with_roles,
    port_input,
    site_field,
)
from nfvportal.portal.inventory.models import Device, DeviceKind
from nfvportal.portal.inventory.services import Actor
from nfvportal.portal.inventory.site_networks import routed_networks
from nfvportal.portal.jobs.stages import pause_field, stage_size_field
from nfvportal.portal.web.pages.widgets import Input, ListField, MappingField

_FABRIC = "Name the interface towards the {} “fabric” and bring it up."


class ServerForm(GuidedForm):
    """Adds a chain server."""

    heading = "Add a chain server"
    intro = (
        "A chain server runs network functions for a classifier on another machine. "
        "Both must be on the same Ethernet segment."
    )
    manual = "chains/deployment.md#run-nfs-on-separate-servers"
    steps = (Step("Device", ["site", "name"], _FABRIC.format("classifier")),)

    site = site_field()
    name = forms.CharField(max_length=64, help_text="A new device, or an existing one at this site.")

    def kernel_needs(self) -> list[str]:
        """Return those of the role."""
        return [SERVER_ROLE]

    def add(self, actor: Actor) -> Added:
        """Create or extend the device."""
        device = _device(self.cleaned_data, [SERVER_ROLE], actor)
        notes = [] if CLASSIFIER_ROLE in device.roles else [_FABRIC.format("classifier")]
        return Added(
            f"Chain server {device.name} added", [device], reverse("chain-devices"), "Show status", notes
        )


class AttachmentForm(GuidedForm):
    """Makes a device a classifier, or changes its attachment point."""

    heading = "Add an attachment point"
    intro = (
        "An attachment point is the Linux machine, and its interfaces, at which chains take a site's traffic."
    )
    manual = "chains/guide.md#add-the-attachment-point"
    steps = (
        Step("Device", ["site", "name", "runs_functions"]),
        Step("Interfaces", ["mode", "lan_interface", "wan_interface"]),
        Step("Networks", ["covers_all_networks", "skipped_networks", "other_interfaces"]),
        Step(
            "Options",
            ["on_failure", "variables", "server_prefixes", "propagates_link_state", "offloads_flows"],
        ),
    )

    site = site_field()
    name = forms.CharField(max_length=64, help_text="A new device, or an existing one at this site.")
    runs_functions = forms.BooleanField(
        label="Run network functions on this machine",
        required=False,
        initial=True,
        help_text="Otherwise they run on separate chain servers.",
    )
    mode = forms.ChoiceField(
        choices=[("", "Automatic"), *AttachmentMode.choices],
        required=False,
        help_text="Automatic: routed on a WAN gateway's ports, else transparent.",
    )
    lan_interface = forms.CharField(
        label="LAN interface",
        max_length=15,
        required=False,
        help_text="Default: a WAN gateway's LAN port, else ingress.",
    )
    wan_interface = forms.CharField(
        label="WAN interface",
        max_length=15,
        required=False,
        help_text="Transparent: to the router (default: egress). Routed: needed only for NAT.",
    )
    on_failure = forms.ChoiceField(
        label="If the agent is down", choices=FailurePolicy.choices, required=False
    )
    propagates_link_state = forms.BooleanField(
        label="Propagate link state",
        required=False,
        help_text="Transparent mode: when one interface loses its link, take the other down.",
    )
    offloads_flows = forms.BooleanField(
        label="Flow offload",
        required=False,
        initial=AttachmentPoint._meta.get_field("offloads_flows").default,
        help_text=AttachmentPoint._meta.get_field("offloads_flows").help_text,
    )
    covers_all_networks = forms.BooleanField(
        label="Inspect all networks",
        required=False,
        initial=AttachmentPoint._meta.get_field("covers_all_networks").default,
        help_text=AttachmentPoint._meta.get_field("covers_all_networks").help_text,
    )
    skipped_networks = ListField(
        label="Except",
        required=False,
        help_text=AttachmentPoint._meta.get_field("skipped_networks").help_text,
    )
    other_interfaces = ListField(
        required=False, help_text=AttachmentPoint._meta.get_field("other_interfaces").help_text
    )
    server_prefixes = ListField(
        required=False, help_text=AttachmentPoint._meta.get_field("server_prefixes").help_text
    )
    variables = MappingField(
        Input("Variable", example="lan"), Input("Value", example="10.1.0.0/24"), help_text="For rollouts."
    )

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.fields["name"].initial = self.initial.get("gateway")
        if "name" in self.initial:
            self.heading, self.submit = f"Attachment point {self.initial['name']}", "Save"
            for name in ("site", "name"):
                self.fields[name].disabled, self.fields[name].help_text = True, ""
            for name in ("lan_interface", "wan_interface"):
                self.fields[name].widget = port_input(self.initial["name"])

    @staticmethod
    def initial_of(device: Device) -> dict[str, Any]:
        """Return the values with which the form edits a classifier."""
        stored = {name: getattr(attachment_of(device), name) for name in EDITABLE}
        return {
            "site": device.site.name,
            "name": device.name,
            "runs_functions": SERVER_ROLE in device.roles,
            **stored,
        }

    def kernel_needs(self) -> list[str]:
        """Return those of the options that are newly chosen."""
        before = attachment_needs(self.initial) if "name" in self.initial else []
        return [need for need in attachment_needs(self.cleaned_data) if need not in before]

    def add(self, actor: Actor) -> Added:
        """Create or change the device and its attachment point."""
        data = self.cleaned_data
        is_local = data["runs_functions"]
        device = _device(data, [CLASSIFIER_ROLE, SERVER_ROLE] if is_local else [CLASSIFIER_ROLE], actor)
        if self.initial.get("runs_functions") and not is_local:
            roles_remove(device=device, roles=[SERVER_ROLE], actor=actor)
        fields = {name: data[name] for name in EDITABLE}
        fields["lan_interface"] = data["lan_interface"] or default_lan_interface(device, data["mode"])
        ports = {name: fields[name] for name in ("lan_interface", "wan_interface")}
        fields["mode"] = data["mode"] or mode_of(AttachmentPoint(device_id=device.pk, **ports))
        defaults = (
            AttachmentPoint(wan_interface="")
            if fields["mode"] == AttachmentMode.ROUTED
            else AttachmentPoint()
        )
        for name in ("wan_interface", "on_failure"):
            fields[name] = fields[name] or getattr(defaults, name)
        attachment_save(point=attachment_of(device), fields=fields, actor=actor)
        notes = [] if is_local else [_FABRIC.format("chain servers")]
        if unknown := ", ".join(sorted(set(data["skipped_networks"]) - routed_networks(device).keys())):
            notes.append(f"{device.name} has no network {unknown} yet, so leaving it out has no effect.")
        url, label = reverse("chain-devices"), "Show status"
        if "gateway" in self.initial:
            url, label = (
                f"{reverse('chain-new')}?{urlencode({'attachment': device.name})}",
                "Create the chain",
            )
        return Added(f"Attachment point {device.name} saved", [device], url, label, notes)


class AttachmentSectionForm(SectionForm):
    """The form under Settings. The mode and the interfaces of a new attachment point depend on its device."""

    def extend(self) -> None:
        """Leave them empty, so that the service chooses them."""
        if self.row is not None:
            return
        own = AttachmentForm.base_fields
        self.fields["mode"] = deepcopy(own["mode"])
        for name in ("mode", "lan_interface", "wan_interface"):
            self.fields[name].initial = self.preset.get(name, "")
            self.fields[name].help_text = own[name].help_text


def _device(data: dict[str, Any], roles: Sequence[str], actor: Actor) -> Device:
    return device_with_roles(
        name=data["name"], site=data["site"], kind=DeviceKind.SERVER, roles=roles, actor=actor
    )


class RolloutForm(forms.Form):
    """Where and how fast to roll a chain out."""

    devices = forms.CharField(
        label="Attachment points",
        max_length=100_000,
        help_text="Names in order, separated by spaces. branch-* selects all that start with branch-.",
    )
    stage_size = stage_size_field()
    pause_s = pause_field(rollouts.PAUSE_S, "Lost traffic in this time stops the rollout.")

    def clean_devices(self) -> list[str]:
        """Return the names and patterns."""
        names: list[str] = self.cleaned_data["devices"].replace(",", " ").split()
        if not names:
            raise forms.ValidationError("Name at least one attachment point.")
        return names
