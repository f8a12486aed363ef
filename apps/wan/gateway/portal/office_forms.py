"""The questions that make a gateway the router of its site: with *Add a site*, or once it has enrolled."""

import re
from collections.abc import Mapping, Sequence
from ipaddress import ip_interface
from typing import Any, Final

from django import forms
from django.http import QueryDict

from apps.wan.gateway.portal.offices import office_set_up
from apps.wan.internet.engine.policy import LOCAL, OFF, UNMANAGED
from apps.wan.qos.engine.traffic_classes import SWITCHES
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.portal.ownership import site_networks
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.notations import with_prefix_length
from nfvportal.common.inputs.values import parse_rate
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.config.changes.edits import Applied
from nfvportal.portal.config.changes.forms import ChangeForm
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.pages.widgets import Cells, ChoicesField, Input, RowsField, SuggestingInput

MBPS: Final = 10**6
# Interfaces that are neither a line nor a LAN port.
_VIRTUAL: Final = re.compile("lo$|docker|veth|br-|virbr|podman|cni|lx[cd]br|wg|tun|tap|tailscale|nfv")
OFFICE_STEPS: Final = (
    Step(
        "Internet lines",
        ["uplinks", "internet_access"],
        "Give each port its address or DHCP in the gateway's own system. Unless access is unmanaged, the gateway "
        "then closes its ports to providers, SSH too. Open sessions stay.",
    ),
    Step("LAN", ["interface", "address"], "Leave both empty if the gateway's own system configures the LAN."),
    Step("QoS", ["traffic_classes"], "With voice, calls stay clear while uploads and downloads fill a line."),
)


def office_fields(ports: Sequence[Interface] = ()) -> dict[str, forms.Field]:
    """Return the fields. Of some reported ports, those with an address are suggested as lines, and another as LAN."""
    ports = [each for each in ports if not _VIRTUAL.match(each.name)]
    lines = [each.name for each in ports if of_version(4, each.addresses)]
    spare = next((each.name for each in ports if each.name not in lines), "")
    described = {each.name: ", ".join(each.addresses) for each in ports}
    reported = "; ".join(
        f"{name} {addresses or 'without an address'}" for name, addresses in described.items()
    )
    return {
        "uplinks": RowsField(
            Input("Port", suggestions=list(described), example="wan1"),
            Input("Download (Mbit/s)", example="100"),
            Input("Upload (Mbit/s)", example="20"),
            Input("Provider"),
            join=_uplink,
            label="Lines",
            initial=[(name, "", "", "") for name in lines],
            help_text="The real bandwidths. Without an upload, it equals the download."
            + f" The gateway reports: {reported}." * bool(ports),
        ),
        "internet_access": forms.ChoiceField(
            label="Internet access",
            required=False,
            choices={"": "Local break-out, with NAT and failover", UNMANAGED: "Unmanaged", OFF: "Off"},
        ),
        "interface": forms.CharField(
            label="LAN interface",
            max_length=15,
            required=False,
            initial=spare,
            widget=SuggestingInput(described) if ports else None,
            help_text="The gateway's LAN port, e.g. lan0.",
        ),
        "address": forms.CharField(
            label="LAN address",
            max_length=43,
            required=False,
            initial=_free_address(ports) if spare else "",
            help_text="The gateway's, e.g. 10.11.1.1/24. It creates this network, named lan, with DHCP and DNS.",
        ),
        "traffic_classes": ChoicesField(SWITCHES, label="Traffic classes"),
    }


def _uplink(cells: Cells) -> dict[str, Any]:
    port, download, upload, provider = cells
    if not (port and download):
        raise forms.ValidationError(
            f"{port or 'Each line'} needs a port and a download bandwidth. Or remove its row."
        )
    try:
        rates = [parse_rate(port, each, unit_bps=MBPS) if each else None for each in (download, upload)]
    except InvalidInputError as error:
        raise forms.ValidationError(str(error)) from error
    return {"interface": port, "capacity_bps": rates[0], "upload_bps": rates[1], "provider": provider}


def _free_address(ports: Sequence[Interface]) -> str:
    """Return a gateway address in a network that no site has, so that the sites can be connected later."""
    held = [(0, address) for each in ports for address in each.addresses]
    networks = {ip_interface(prefix).network for _, prefix in (*held, *site_networks())}
    used = [each for each in networks if each.version == 4 and each.prefixlen > 8]
    candidates = (ip_interface(f"10.{number}.1.1/24") for number in range(11, 255))
    return str(next((each for each in candidates if not any(map(each.network.overlaps, used))), ""))


def office_arguments(cleaned: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of ``office_set_up`` for the values of those fields. Raises ``InvalidInputError``."""
    lan = {"interface": cleaned["interface"], "address": with_prefix_length(cleaned["address"])}
    if not all(isinstance(each, dict) for each in cleaned["uplinks"]):
        raise InvalidInputError("uplinks", "must be given as rows")
    if cleaned["traffic_classes"] and not cleaned["uplinks"]:
        raise InvalidInputError("uplinks", "QoS needs a line")
    if any(lan.values()) and not all(lan.values()):
        raise InvalidInputError(
            "address" if lan["interface"] else "interface", "Give the LAN both, or neither."
        )
    return {
        "uplinks": cleaned["uplinks"],
        "lan": lan if all(lan.values()) else None,
        "settings": {
            "internet_access": cleaned["internet_access"] or LOCAL,
            "traffic_classes": cleaned["traffic_classes"],
        },
    }


class OfficeForm(ChangeForm):
    """Sets up a gateway that exists already."""

    manual, submit, steps = "wan/guide.md", "Set up", OFFICE_STEPS

    def __init__(self, data: QueryDict | None, gateway: Device) -> None:
        super().__init__(data)
        self._gateway, self.heading = gateway, f"Set up {gateway}"
        self.fields = office_fields(list(gateway.interfaces.all()))
        if gateway.lan_networks.exists():
            self.fields["interface"].initial = self.fields["address"].initial = ""
        if not gateway.interfaces.exists():
            self.notices = [
                f"{gateway} has not reported its ports yet. Enrol it and reload this page, or type them."
            ]

    def apply(self, user: AnyUser, confirmed: str) -> Applied:
        """Set it up through its service."""
        if not self.cleaned_data["uplinks"]:
            raise InvalidInputError("uplinks", "Add at least one line.")
        with journal(user, title=self.heading) as recorder:
            office_set_up(gateway=self._gateway, **office_arguments(self.cleaned_data), actor=user)
        return Applied(recorder.records, recorder.warnings, change_set=recorder.change_set, is_saved=True)
