"""What adds sites: one by itself, a branch with its networks and links, or many as a table."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from django import forms
from django.db import transaction

from apps.wan.bonding.portal.selectors import BONDING_FIELDS
from apps.wan.gateway.portal.office_forms import MBPS, OFFICE_STEPS, office_arguments, office_fields
from apps.wan.gateway.portal.offices import office_set_up
from apps.wan.internet.engine.policy import HEADQUARTERS, OFF
from apps.wan.internet.portal.models import GATEWAY_SETTINGS, WanSettings
from apps.wan.pairs.portal.branch_table import BranchSerializer as BranchSerializer
from apps.wan.pairs.portal.branch_table import branch_arguments, branch_rows
from apps.wan.pairs.portal.branches import Uplink, branch_add, branches_add, input_of, site_add
from apps.wan.pairs.portal.lines import endpoints_of
from apps.wan.pairs.portal.models import SitePair
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.notations import list_items, with_prefix_length
from nfvportal.common.inputs.values import format_rate, parse_rate
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.inventory.services import Actor
from nfvportal.portal.web.pages.fields import RateField, TableForm
from nfvportal.portal.web.pages.form_layout import PageForm, Step

BRANCHES_TRIED = 20
BRANCHES_SHOWN = 100
_ALL = slice(None)

# A comma separates uplinks, unless it is the decimal mark of a rate.
_BETWEEN_UPLINKS = re.compile(r"[;\n]|,(?![0-9])|,(?=[^\s,]+\s+[0-9])")

Added = tuple[Device, str, str]  # the gateway, the address of the page to watch, the code to join with


class SiteForm(PageForm):
    """What the forms that add a site share.

    Args:
        gateways: those that a branch can have as its headquarters.
    """

    manual, submit = "wan/guide.md", "Add site"
    intro = "This form creates the site and its gateway, and shows the gateway's enrolment command."

    name = forms.CharField(
        max_length=60, help_text="Short and lowercase, e.g. lyon. Its gateway is named lyon-gw."
    )
    title = forms.CharField(label="Display name", max_length=200, required=False, help_text="Optional.")

    def __init__(self, gateways: Sequence[Device], data: Mapping[str, Any] | None) -> None:
        super().__init__(data)
        self.gateways = gateways

    def save(self, actor: Actor) -> Added | None:
        """Add the site; ``None`` when a field breaks a limit, which the form then says."""
        try:
            return self.add(actor)
        except InvalidInputError as error:
            field = self._field_of(error.field)
            self.add_error(field, error.limit if field else str(error))
            return None

    def add(self, actor: Actor) -> Added:
        """Add the site, or raise what is wrong."""
        raise NotImplementedError

    def _field_of(self, path: str) -> str | None:
        name = input_of(path)
        name = {"networks.prefix": "address", "links": "internet_links"}.get(name, name)
        return name if name in self.fields else None


class OfficeSiteForm(SiteForm):
    """A site by itself. Without lines, its gateway is set up after its enrolment."""

    heading = "Add a site"
    steps = (
        Step(
            "Site",
            ["name", "title"],
            "If you do not know the gateway's ports, fill in only these. It reports its ports when it enrols.",
        ),
        *OFFICE_STEPS,
    )

    def __init__(self, gateways: Sequence[Device], data: Mapping[str, Any] | None) -> None:
        super().__init__(gateways, data)
        self.fields |= office_fields()

    def add(self, actor: Actor) -> Added:
        """Add the site, or raise what is wrong."""
        fields = self.cleaned_data
        with journal(actor):
            gateway, code = site_add(name=fields["name"], title=fields["title"], actor=actor)
            office_set_up(gateway=gateway, **office_arguments(fields), actor=actor)
        return gateway, gateway.site.get_absolute_url(), code


class BranchForm(SiteForm):
    """A branch: for each interface of the headquarters' gateway, whether a link leads there."""

    heading, page_links = "Add a branch", [("Add a site without a headquarters", "?standalone")]

    headquarters = forms.ChoiceField(
        label="Headquarters gateway", widget=forms.Select({"data-refreshes": ""})
    )
    interface = forms.CharField(
        label="LAN interface", max_length=15, required=False, help_text="The gateway's LAN port, e.g. lan0."
    )
    address = forms.CharField(
        label="LAN address",
        max_length=43,
        required=False,
        help_text="The gateway's, e.g. 10.12.1.1/24. It creates this network, named lan, with DHCP and DNS.",
    )
    networks = forms.CharField(
        label="Existing subnets",
        max_length=500,
        required=False,
        help_text="Instead, if the gateway's system configures the LAN. Ideally one per link, comma-separated.",
    )
    remote_networks = forms.CharField(
        label="Remote prefixes",
        max_length=500,
        required=False,
        help_text="Comma-separated prefixes that the branch can reach, in addition to the trusted networks there.",
    )
    internet_links = forms.CharField(
        label="Internet uplinks",
        max_length=500,
        required=False,
        help_text="Branch interface and bandwidth of each, in Mbit/s or with a unit, e.g. eth1 1G, wwan0 20.",
    )
    internet_end = forms.ChoiceField(
        label="Tunnel endpoint",
        required=False,
        help_text="The headquarters interface with a public address. Its other uplinks get spare tunnels.",
    )
    internet_access = forms.ChoiceField(
        label="Internet access",
        required=False,
        choices=[("", "Local break-out"), (HEADQUARTERS, "Through the headquarters"), (OFF, "Off")],
    )
    internet_fallback = WanSettings._meta.get_field("internet_fallback").formfield()

    def __init__(self, gateways: Sequence[Device], data: Mapping[str, Any] | None) -> None:
        super().__init__(gateways, data)
        for name in BONDING_FIELDS:
            model = WanSettings if name in GATEWAY_SETTINGS else SitePair
            self.fields[name] = model._meta.get_field(name).formfield()  # type: ignore[union-attr,assignment]
        by_name = {gateway.name: gateway for gateway in gateways}
        self.fields["headquarters"].choices = [(name, name) for name in by_name]  # type: ignore[attr-defined]
        chosen = by_name.get(str((data or {}).get("headquarters", "")), gateways[0])
        # Shown with what was chosen, or not yet filled in at all: another choice needs other interfaces.
        self.ends = [end for end in chosen.interfaces.all() if end.addresses]
        public_first = endpoints_of([chosen])
        ends = [(end.name, f"{end.name}, {', '.join(end.addresses)}") for end in public_first]
        self.fields["internet_end"].choices = ends  # type: ignore[attr-defined]
        self.steps = (
            Step(
                "Site",
                ["name", "title", "headquarters", "remote_networks", "interface", "address", "networks"],
            ),
            Step(
                "Internet links",
                ["internet_links", "internet_end", "internet_access", "internet_fallback"],
                "Each gets a WireGuard tunnel. With managed Internet access, SSH from providers is closed.",
            ),
            Step(
                "Direct links",
                [f"{name}_{end.pk}" for end in self.ends for name in ("rate", "provider")],
                "Private lines to a headquarters interface; leave the others empty.",
            ),
            Step("Use all links", BONDING_FIELDS),
        )
        for end in self.ends:
            self.fields[f"rate_{end.pk}"] = RateField(
                label=f"Bandwidth to {end.name} (Mbit/s)",
                required=False,
                unit_bps=MBPS,
                help_text=", ".join(end.addresses),
            )
            self.fields[f"provider_{end.pk}"] = forms.CharField(
                label=f"Provider to {end.name}", max_length=100, required=False
            )

    def clean_internet_links(self) -> list[tuple[str, int]]:
        """Return interface and bit/s of each."""
        links = []
        for item in filter(str.strip, _BETWEEN_UPLINKS.split(self.cleaned_data["internet_links"])):
            name, *rate = item.split(maxsplit=1)
            if not rate:
                raise forms.ValidationError("Enter an interface and its Mbit/s, for example: eth1 50")
            try:
                links.append((name, parse_rate(name, rate[0], unit_bps=MBPS)))
            except InvalidInputError as error:
                raise forms.ValidationError(str(error)) from error
        if links and not self.ends:
            raise forms.ValidationError(
                "Add the public address to an interface of the headquarters gateway first."
            )
        return links

    def clean(self) -> dict[str, Any]:
        """Refuse a branch without links."""
        is_linked = any(self.cleaned_data.get(f"rate_{end.pk}") for end in self.ends)
        if (
            not is_linked
            and not self.cleaned_data.get("internet_links")
            and "internet_links" not in self.errors
        ):
            raise forms.ValidationError("Add at least one Internet uplink or direct link.")
        if not any(self.cleaned_data.get(name) for name in ("interface", "address", "networks")):
            self.add_error("address", "Give the LAN interface and address, or the existing subnets.")
        return self.cleaned_data

    def add(self, actor: Actor) -> Added:
        """Add the branch, or raise what is wrong."""
        fields = self.cleaned_data
        lan = {"interface": fields["interface"], "address": with_prefix_length(fields["address"])}
        pair, code = branch_add(
            name=fields["name"],
            title=fields["title"],
            headquarters=next(one for one in self.gateways if one.name == fields["headquarters"]),
            networks=list_items(fields["networks"]),
            remote_networks=list_items(fields["remote_networks"]),
            uplinks=[self._uplink(end) for end in self.ends if fields[f"rate_{end.pk}"]] + self._tunnels(),
            actor=actor,
            lan={"name": "lan", **lan} if any(lan.values()) else None,
            settings={
                "internet_access": fields["internet_access"],
                "internet_fallback": fields["internet_fallback"] and bool(fields["internet_links"]),
                **{name: fields[name] for name in BONDING_FIELDS},
            },
        )
        return pair.gateway_a, pair.gateway_a.site.get_absolute_url(), code

    def _uplink(self, end: Interface) -> Uplink:
        rate_bps = self.cleaned_data[f"rate_{end.pk}"]
        return Uplink(end, rate_bps, self.cleaned_data[f"provider_{end.pk}"])

    def _tunnels(self) -> list[Uplink]:
        chosen = [end for end in self.ends if end.name == self.cleaned_data["internet_end"]] or self.ends
        return [
            Uplink(chosen[0], rate_bps, over=name) for name, rate_bps in self.cleaned_data["internet_links"]
        ]


class BranchTableForm(TableForm):
    """Many branches in a table. After validation, ``bodies`` holds the REST body of each."""

    dry_run = forms.BooleanField(required=False)
    bodies: list[dict[str, Any]]
    lines: list[int]

    def clean(self) -> dict[str, Any]:
        """Read and validate the rows."""
        super().clean()
        if not self.errors:
            try:
                self.lines, self.bodies = map(list, zip(*branch_rows(*self.table_input), strict=True))
            except InvalidInputError as error:
                self.add_table_error(f"Nothing was added: {error}")
        return self.cleaned_data

    def preview(self, actor: Actor) -> dict[str, Any]:
        """Try the first branches, and return what the page shows of the table; nothing if one cannot be added."""
        with transaction.atomic():
            for at in range(tried_count := min(len(self.bodies), BRANCHES_TRIED)):
                self.save(actor, slice(at, at + 1))
            transaction.set_rollback(True)
        if self.errors:
            return {}
        return {
            "kept": self.keep(),
            "count": len(self.bodies),
            "tried_count": tried_count,
            "rows": [
                body | {"line": line, "links": list(map(_uplink_text, branch_arguments(body)["uplinks"]))}
                for line, body in zip(self.lines, self.bodies[:BRANCHES_SHOWN], strict=False)
            ],
        }

    def save(self, actor: Actor, part: slice = _ALL) -> list[tuple[SitePair, str]]:
        """Add all branches, or a part; an empty list when one cannot be, which the form then says."""
        try:
            branches = [branch_arguments(body) for body in self.bodies[part]]
            return branches_add(branches=branches, actor=actor, lines=self.lines[part])
        except InvalidInputError as error:
            self.add_table_error(f"Nothing was added: {error}")
            return []


def _uplink_text(uplink: Uplink) -> str:
    way = f"tunnel from {uplink.over}" if uplink.over else "direct"
    return ", ".join(
        filter(
            None, (f"{way} to {uplink.headquarters.name}", format_rate(uplink.capacity_bps), uplink.provider)
        )
    )
