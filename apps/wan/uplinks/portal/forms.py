"""Guided tasks for uplinks. They also add and remove the tunnels that run over one, or end at it."""

from collections import defaultdict
from typing import Final

from django import forms
from django.db.models import Q
from django.http import QueryDict

from apps.wan.internet.portal.specs import is_internet_link
from apps.wan.pairs.portal.forms import branch_pairs, endpoint_choices
from apps.wan.pairs.portal.lines import (
    TunnelEdits,
    endpoints_of,
    is_private,
    missing_tunnel_edits,
    other_lines,
)
from apps.wan.pairs.portal.mapping import end_at
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.routing.portal.models import GatewayRouting
from apps.wan.uplinks.portal.models import PROVIDER_FIELDS
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.portal.config.changes.fields import form_fields
from nfvportal.portal.config.changes.forms import ChangeForm, SectionForm
from nfvportal.portal.config.section import Data, Edit, object_url, section_named
from nfvportal.portal.inventory.guided_form import port_input
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.web.pages.form_layout import Step

MANUAL: Final = "wan/guide.md#add-or-remove-an-uplink"


def _public_address_field(initial: str = "") -> forms.Field:
    return forms.CharField(
        label="Public address",
        max_length=253,
        required=False,
        initial=initial,
        help_text="For a headquarters behind NAT: the address or DNS name at which branches reach this line. "
        "Its modem must forward the UDP ports from 40000 on.",
    )


def _public_addresses(gateway: Device) -> tuple[int | None, dict[str, str]]:
    """Return the key of a gateway's routing settings, and port -> public address. The empty port is any."""
    routing = GatewayRouting.objects.filter(gateway=gateway).first()
    items = routing.public_addresses if routing else ()
    return routing.pk if routing else None, dict(item.rpartition("=")[::2] for item in items)


def _public_address_edits(gateway: Device, port: str, address: str) -> list[Edit]:
    pk, hosts = _public_addresses(gateway)
    if hosts.get(port, "") == address:
        return []
    items = [f"{name}={host}".removeprefix("=") for name, host in (hosts | {port: address}).items() if host]
    return [Edit("wan.gateway_routing", pk, {"gateway": gateway.name, "public_addresses": items})]


def _served_edits(end: Interface | None, public_address: str) -> list[Edit]:
    """Return the tunnels that the branches of a headquarters lack to one of its lines, if they can reach that."""
    if end is None or not end.addresses or (is_private(end) and not public_address):
        return []
    return missing_tunnel_edits(end.device, [end])


def _tunnel_end(pair: SitePair) -> Interface | None:
    links = (row.link for row in pair.links.filter(is_spare=False) if is_internet_link(row.link))
    return next((end_at(link, pair.gateway_b_id) for link in links), None)


class UplinkAddForm(ChangeForm):
    """Adds an uplink. A branch may get a private line to a headquarters instead."""

    manual, submit = MANUAL, "Add uplink"
    intro = "Connect the port first, and give it its address or DHCP in the gateway's own system."
    steps = (
        Step("Connection", ["interface", "is_direct", "endpoint", "public_address"]),
        Step("Provider", PROVIDER_FIELDS),
    )

    def __init__(self, data: QueryDict | None, gateway: Device) -> None:
        super().__init__(data)
        self._gateway, self._pairs, self.heading = (
            gateway,
            branch_pairs(gateway),
            f"Add an uplink to {gateway}",
        )
        self.fields = {
            "interface": forms.CharField(
                label="Port", max_length=15, widget=port_input(gateway), help_text="Such as wan2."
            ),
            **form_fields(section_named("wan.uplinks", None), PROVIDER_FIELDS, {}),
        }
        self.fields["capacity_bps"].required = True
        if gateway.pairs_b.exists():
            self.fields["public_address"] = _public_address_field()
        if self._pairs:
            usual = _tunnel_end(self._pairs[0])
            self.fields["is_direct"] = forms.ChoiceField(
                label="Kind",
                required=False,
                choices={"": "Internet, with a tunnel", "yes": "private line, without a tunnel"},
            )
            self.fields["endpoint"] = forms.ChoiceField(
                label="Headquarters interface",
                choices=endpoint_choices(endpoints_of([pair.gateway_b for pair in self._pairs])),
                initial=usual and usual.pk,
            )

    def edits(self) -> list[Edit]:
        """Add it with its tunnels: to each headquarters of a branch, and from each branch of a headquarters."""
        gateway, port = self._gateway, interface_of("interface", self.cleaned_data["interface"])
        near = gateway.interfaces.filter(name=port).first()
        given = {name: self.cleaned_data[name] for name in PROVIDER_FIELDS if self.cleaned_data[name]}
        if network := next((each for each in gateway.lan_networks.all() if each.device == port), None):
            raise InvalidInputError("interface", f"{port} carries the network {network}.")
        is_linked = Q(link__a=near) | Q(link__b=near)
        if near and (
            hasattr(near, "uplink") or WanLink.objects.filter(is_linked, pair__gateway_a=gateway).exists()
        ):
            raise InvalidInputError("interface", f"{port} is an uplink already.")
        if self.cleaned_data.get("is_direct"):
            return self._private_line(port, near, given)
        public_address = self.cleaned_data.get("public_address", "")
        return [
            Edit("wan.uplinks", None, {"gateway": gateway.name, "interface": port, **given}),
            *self._tunnels(port, given),
            *(_public_address_edits(gateway, port, public_address) if public_address else ()),
            *_served_edits(near, public_address),
        ]

    def _chosen(self) -> tuple[Interface, SitePair]:
        end = Interface.objects.get(pk=self.cleaned_data["endpoint"])
        return end, next(pair for pair in self._pairs if pair.gateway_b_id == end.device_id)

    def _private_line(self, port: str, near: Interface | None, values: Data) -> list[Edit]:
        if not (near and near.addresses):
            limit = f"A private line needs an address on {port}, and {self._gateway} has reported none."
            raise InvalidInputError("interface", limit)
        (end, pair), links = self._chosen(), TunnelEdits()
        links.change_pair(
            pair, links.add_to_lines(self._gateway, port, [end], values | {"tunnel_port": None})
        )
        return links.edits

    def _tunnels(self, port: str, values: Data) -> list[Edit]:
        if not self._pairs:
            return []
        (chosen, own), tunnels = self._chosen(), TunnelEdits()
        for pair in self._pairs:
            is_backup = own.headquarters_rank and pair.headquarters_rank
            if end := chosen if pair == own else is_backup and _tunnel_end(pair):
                tunnels.change_pair(
                    pair, tunnels.add_to_lines(self._gateway, port, [end, *other_lines(end)], values)
                )
        return tunnels.edits


class UplinkForm(SectionForm):
    """Changes or removes an uplink."""

    def extend(self) -> None:
        """Offer the address at which branches reach it, unless its gateway is only a branch."""
        if self.row is None:
            return
        gateway, port = self.row.gateway, self.row.interface
        self.heading = f"Edit uplink {port}"
        self.page_links = [*self.page_links, ("Address and router", object_url("interfaces", port.pk))]
        if not gateway.pairs_a.exists() or gateway.pairs_b.exists():
            initial = _public_addresses(gateway)[1].get(port.name, "")
            self.add_step("Branches", public_address=_public_address_field(initial))

    def edits(self) -> list[Edit]:
        """Also change its public address. With a new one, branches can have tunnels to it."""
        if "public_address" not in self.changed_data or self["public_address"].data is None:
            return super().edits()
        end, address = self.row.interface, self.cleaned_data["public_address"]
        return [
            *super().edits(),
            *_public_address_edits(self.row.gateway, end.name, address),
            *_served_edits(end, address),
        ]

    def deletion(self) -> list[Edit]:
        """Also remove the tunnels that run over it, or end at it."""
        rows = WanLink.objects.filter(Q(uplink=self.row) | Q(hub_uplink=self.row)).select_related(
            "pair", "link"
        )
        removed, tunnels = defaultdict[SitePair, list[str]](list), TunnelEdits()
        for row in rows:
            removed[row.pair].append(row.link.name)
        for pair, names in removed.items():
            tunnels.change_pair(pair, removed=names)
        return [*tunnels.edits, *super().deletion()]
