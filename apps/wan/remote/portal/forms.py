"""The guided tasks of remote access."""

from collections.abc import Sequence
from ipaddress import ip_interface
from typing import Final

from django import forms
from django.contrib.auth.models import User
from django.http import QueryDict

from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.lan.portal.models import LanSettings, ZonePolicy
from apps.wan.lan.portal.services import lan_save
from apps.wan.pairs.portal.lines import reachable_lines
from apps.wan.remote.portal.config import MANUAL
from apps.wan.remote.portal.devices import Issued, device_add
from apps.wan.remote.portal.models import RemoteAccess
from apps.wan.shared.portal.ownership import site_networks
from apps.wan.zones.engine.rules import ISOLATED, parse_rule
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.notations import with_prefix_length
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.config.changes.forms import SectionForm
from nfvportal.portal.config.outcome import Problem
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.pages.form_layout import PageForm, Step
from nfvportal.portal.web.pages.widgets import SuggestingInput

NETWORK_NAME: Final = "remote"
_DESTINATIONS: Final = "Give one address such as 10.11.1.20, a prefix, network:NAME or site:NAME."
MAX_SUGGESTED: Final = 500


class AccessForm(SectionForm):
    """Remote access, together with the network of its devices."""

    def __init__(self, *args: object, gateway: Device) -> None:
        self._gateway = gateway
        self._network = gateway.lan_networks.filter(interface=REMOTE_INTERFACE).first()
        super().__init__(*args)  # type: ignore[arg-type]

    def extend(self) -> None:
        """Suggest the public address, and ask for the network."""
        if self.row is None:
            self.heading, self.submit = f"Set up remote access at {self._gateway.site}", "Set up"
            self.fields["endpoint"].initial = _public_host(self._gateway)
        if self._network is None:
            address = forms.CharField(
                label="Gateway address",
                max_length=43,
                initial=_free_address(),
                help_text=f"Devices get addresses in its network, which is named {NETWORK_NAME}.",
            )
            self.add_step("Network of the devices", address=address)

    def edits(self) -> list[Edit]:
        """Also add the network."""
        if self._network:
            return super().edits()
        network = {"gateway": self._gateway.name, "name": NETWORK_NAME, "interface": REMOTE_INTERFACE}
        network["address"] = with_prefix_length(self.cleaned_data["address"])
        return [
            *super().edits(),
            Edit("wan.networks", None, {**network, "zone": ISOLATED, "has_dhcp": False}),
        ]

    def show_problem(self, problem: Problem) -> None:
        """Leave out that the network is missing, which follows from its own problem."""
        if self._network or REMOTE_INTERFACE not in problem.message:
            super().show_problem(problem)

    def deletion(self) -> list[Edit]:
        """Also delete the network."""
        return [*super().deletion(), Edit("wan.networks", self.row.network.pk, None)]


def _public_host(gateway: Device) -> str:
    if name := getattr(gateway, "dynamic_dns", None):
        return str(name.name)
    routing = getattr(gateway, "routing", None)
    for line in reachable_lines(gateway):
        return str((routing and routing.public_address_of(line.name)) or ip_interface(line.addresses[0]).ip)
    return ""


def _free_address() -> str:
    """Return one in a network for 4,000 devices that no site has. Few homes and hotels use this range."""
    networks = (ip_interface(prefix).network for _, prefix in site_networks())
    used = [each for each in networks if each.version == 4 and each.prefixlen > 8]
    candidates = (
        ip_interface(f"10.{second}.{third}.1/20") for second in range(240, 250) for third in range(0, 256, 16)
    )
    return str(next((each for each in candidates if not any(map(each.network.overlaps, used))), ""))


def _name_field() -> forms.Field:
    return forms.CharField(label="Device", max_length=63, help_text="A name for it, e.g. laptop.")


class OwnDeviceForm(PageForm):
    """A user's own new device."""

    heading, submit, manual = "My VPN devices", "Add device", MANUAL

    def __init__(self, data: QueryDict | None, sites: Sequence[RemoteAccess]) -> None:
        super().__init__(data)
        self._sites = {each.gateway.name: each for each in sites}
        choices = {name: str(each.gateway.site) for name, each in self._sites.items()}
        self.fields = {"name": _name_field(), "site": forms.ChoiceField(label="Site", choices=choices)}
        self.steps = [Step("Add a device", list(self.fields))]

    def save(self, user: User) -> Issued:
        """Add it. Raises ``InvalidInputError``."""
        return device_add(
            access=self._sites[self.cleaned_data["site"]],
            owner=user,
            name=self.cleaned_data["name"],
            actor=user,
        )


class DeviceForm(PageForm):
    """Any person's new device, and optionally a rule for that person."""

    submit, manual = "Add device", MANUAL
    page_links = (("Add a user", "/config/objects/users/add/?role=member"),)
    steps = (
        Step("Device", ["owner", "name"]),
        Step(
            "Access",
            ["destination", "services"],
            "Without a zone rule, a device reaches nothing. This adds one.",
        ),
    )

    def __init__(self, data: QueryDict | None, access: RemoteAccess) -> None:
        super().__init__(data)
        self._access, self.heading = access, f"Add a VPN device at {access.gateway.site}"
        users = User.objects.filter(is_active=True).order_by("username")[:MAX_SUGGESTED]
        networks = access.gateway.lan_networks.exclude(interface=REMOTE_INTERFACE)
        self.fields = {
            "owner": forms.CharField(
                label="Person",
                max_length=150,
                widget=SuggestingInput({each.username: each.get_full_name() for each in users}),
                help_text="A user of the portal. With the role member, they see nothing but their devices.",
            ),
            "name": _name_field(),
            "destination": forms.CharField(
                label="May reach",
                max_length=100,
                required=False,
                widget=SuggestingInput({f"network:{each.name}": each.prefixes[0] for each in networks}),
                help_text="A server's address, a prefix, or network:NAME. Empty: what the rules allow already.",
            ),
            "services": forms.CharField(
                label="Services", max_length=200, required=False, help_text="E.g. tcp:443. Empty: all."
            ),
        }

    def save(self, user: User) -> Issued:
        """Add both. Raises ``InvalidInputError``."""
        values = self.cleaned_data
        if (owner := User.objects.filter(username__iexact=values["owner"]).first()) is None:
            raise InvalidInputError("owner", "There is no such user. Add one first.")
        with journal(user, title=self.heading):
            if values["destination"] or values["services"]:
                self._allow(owner, user)
            return device_add(access=self._access, owner=owner, name=values["name"], actor=user)

    def _allow(self, owner: User, actor: User) -> None:
        destination, gateway = self.cleaned_data["destination"], self._access.gateway
        if len(destination.split()) != 1:
            raise InvalidInputError("destination", _DESTINATIONS)
        line = f"allow person:{owner.username} to {destination}"
        try:
            named = parse_rule("destination", line).names("network")
        except InvalidInputError as error:
            raise InvalidInputError("destination", _DESTINATIONS) from error
        for name in named:
            if not gateway.lan_networks.filter(name=name).exists():
                raise InvalidInputError("destination", f"This site has no network {name}.")
        rule = str(parse_rule("services", f"{line} {self.cleaned_data['services']}"))
        settings = LanSettings.objects.filter(gateway=gateway).first() or LanSettings(gateway=gateway)
        policy = ZonePolicy.objects.select_for_update().filter(pk=settings.zone_policy_id or 0).first()
        if policy is None:
            name = gateway.site.name.replace(".", "-")
            name = f"{name[:50]}-{gateway.pk}" if ZonePolicy.objects.filter(name=name).exists() else name
            policy = lan_save(row=ZonePolicy(), fields={"name": name, "rules": [rule]}, actor=actor)  # type: ignore[assignment]
            lan_save(row=settings, fields={"zone_policy": policy}, actor=actor)
        elif rule not in policy.rules:
            lan_save(row=policy, fields={"rules": [*policy.rules, rule]}, actor=actor)


class KeyForm(PageForm):
    """Replaces a site's key."""

    submit, manual = "Replace key", f"{MANUAL}#replace-the-key"
    keeps_former = forms.BooleanField(
        label="Keep the present key until the devices have new files",
        required=False,
        initial=True,
        help_text="The new key listens on the other of the two ports. Clear this if the present one was stolen.",
    )
