"""Guided forms that add a sensor or a collector."""

from typing import Final

from django import forms
from django.contrib.auth.models import User
from django.urls import reverse

from apps.mptcp.selectors import IPFIX_PORT, SFLOW_PORT
from apps.mptcp.services.collectors import EXPORTERS_MAX, collector_set
from apps.mptcp.services.sensors import sensor_add
from apps.mptcp.specs import COLLECTOR_ROLE, ENFORCER_ROLE, SENSOR_ROLE
from nfvportal.common.inputs.values import split_list
from nfvportal.portal.inventory.guided_form import Added, GuidedForm, Step, device_with_roles, site_field
from nfvportal.portal.inventory.models import DeviceKind
from nfvportal.portal.inventory.services import Actor
from nfvportal.portal.web.pages.fields import PortField

NOTES: Final = (
    "Wait a few minutes while the agent installs numba and compiles the packet decoders. "
    "If it may not install packages, the alarm Packages missing gives the command to run.",
)
SAMPLING_RATES: Final = {"1": "100 %", "0.1": "10 %", "0.01": "1 %", "0.001": "0.1 %"}


def _device_field() -> forms.CharField:
    return forms.CharField(
        label="Device", max_length=64, help_text="An existing device, or the name of a new one."
    )


class SensorForm(GuidedForm):
    """A device that samples one interface, and optionally enforces block rules."""

    heading = "Add a sensor"
    intro = (
        "A sensor samples the packets on one interface of a Linux machine. A device has at most one sensor."
    )
    manual = "mptcp/guide.md#add-a-sensor"
    steps = (
        Step("Machine", ["name", "site"], "Choose one that sees all subflows, usually the site's gateway."),
        Step("Sampling", ["interface", "sampling_ratio"]),
        Step("Blocking", ["is_enforcer"]),
    )

    name = _device_field()
    site = site_field()
    interface = forms.RegexField(
        r"^[^\s/:]+$",
        max_length=15,
        strip=True,
        help_text="The one that faces the hosts, such as eth1.",
        error_messages={"invalid": "Enter one interface name, without spaces, slashes or colons."},
    )
    sampling_ratio = forms.TypedChoiceField(
        label="Sampling rate",
        choices=list(SAMPLING_RATES.items()),
        coerce=float,
        initial="0.01",
        help_text="Use a higher rate for light traffic.",
    )
    is_enforcer = forms.BooleanField(
        label="Enforce block rules",
        required=False,
        help_text="Select this if the traffic is routed through the machine.",
    )

    def kernel_needs(self) -> list[str]:
        """Return those of the roles."""
        return [SENSOR_ROLE, ENFORCER_ROLE] if self.cleaned_data["is_enforcer"] else [SENSOR_ROLE]

    def add(self, actor: Actor) -> Added:
        """Give the device its roles and start sampling."""
        data = self.cleaned_data
        device = device_with_roles(
            name=data["name"],
            site=data["site"],
            kind=DeviceKind.GATEWAY if data["is_enforcer"] else DeviceKind.SERVER,
            roles=[SENSOR_ROLE, ENFORCER_ROLE] if data["is_enforcer"] else [SENSOR_ROLE],
            actor=actor,
        )
        sensor_add(
            device=device, interface=data["interface"], sampling_ratio=data["sampling_ratio"], actor=actor
        )
        return Added(
            f"Sensor added on {device.name}", [device], reverse("mptcp-sensors-page"), "View sensors", NOTES
        )


class CollectorForm(GuidedForm):
    """A device that receives sFlow and IPFIX."""

    heading = "Add a collector"
    intro = (
        "A collector receives packet samples from routers and switches. A device has at most one collector."
    )
    manual = "mptcp/guide.md#collect-sflow-or-ipfix"
    steps = (
        Step("Machine", ["name", "site"], "Choose a Linux machine at the same site as the exporters."),
        Step("Sources", ["exporters", "sflow_port", "ipfix_port"], "Clear a port to disable that protocol."),
    )

    name = _device_field()
    site = site_field()
    exporters = forms.CharField(
        max_length=EXPORTERS_MAX * 50,
        help_text="Source addresses or networks, such as 192.0.2.1, 198.51.100.0/24.",
    )
    sflow_port = PortField(label="sFlow port", required=False, initial=SFLOW_PORT)
    ipfix_port = PortField(label="IPFIX port", required=False, initial=IPFIX_PORT)

    def add(self, actor: Actor) -> Added:
        """Give the device its role and start listening."""
        assert isinstance(actor, User)
        data = self.cleaned_data
        device = device_with_roles(
            name=data["name"], site=data["site"], kind=DeviceKind.SERVER, roles=[COLLECTOR_ROLE], actor=actor
        )
        collector_set(
            device=device,
            user=actor,
            exporters=split_list(data["exporters"]),
            sflow_port=data["sflow_port"],
            ipfix_port=data["ipfix_port"],
        )
        notes = (
            *NOTES,
            "Allow the UDP ports, and configure the exporters to send 128 bytes or more of each sampled packet.",
        )
        return Added(
            f"Collector added on {device.name}",
            [device],
            reverse("mptcp-collectors-page"),
            "View collectors",
            notes,
        )
