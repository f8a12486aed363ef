"""Guided tasks for the uplinks of a branch. An uplink is a port, with a link to each headquarters."""

from collections.abc import Iterator
from itertools import count
from typing import Any, Final

from django import forms
from django.db.models import Q
from django.http import QueryDict

from apps.wan.formats.pair_spec import MAX_RANK
from apps.wan.internet.portal.specs import is_internet_link
from apps.wan.pairs.portal.headquarters import headquarters_add
from apps.wan.pairs.portal.models import SitePair
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.config.changes.edits import Applied
from nfvportal.portal.config.changes.fields import MAX_CHOICES, form_fields
from nfvportal.portal.config.changes.forms import ChangeForm, SectionForm
from nfvportal.portal.config.section import Edit, object_url, section_named
from nfvportal.portal.inventory.guided_form import port_input
from nfvportal.portal.inventory.models import Device, Interface, Link
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.pages.widgets import ListField

PROVIDER_FIELDS: Final = ("capacity_bps", "upload_bps", "provider", "monthly_gb", "cost_per_gb")
MANUAL: Final = "wan/guide.md#add-or-remove-an-uplink"


def end_at(link: Link, device_id: int) -> Interface:
    """Return the end of a link at one of its devices."""
    return link.a if link.a.device_id == device_id else link.b


def _pairs(gateway: Device) -> list[SitePair]:
    """Return the pairs of a branch, that of its first headquarters first."""
    return sorted(
        gateway.pairs_a.all(),
        key=lambda pair: (pair.headquarters_rank or MAX_RANK + 1, pair.internet_access == "unmanaged"),
    )


def _tunnel_end(pair: SitePair) -> Interface | None:
    return next(
        (end_at(row.link, pair.gateway_b_id) for row in pair.links.all() if is_internet_link(row.link)), None
    )


def _endpoint_choices(ends: Any) -> dict[str, str]:
    return {
        str(end.pk): f"{end}, {', '.join(end.addresses)}"
        for end in ends.exclude(addresses=[]).select_related("device")[:MAX_CHOICES]
    }


def _link_names(pair: SitePair) -> list[str]:
    return sorted(pair.links.values_list("link__name", flat=True))


class UplinkAddForm(ChangeForm):
    """Adds the interface, the links with their tunnel ports, and the links to the site pairs."""

    manual, submit = MANUAL, "Add uplink"
    intro = "Connect the port first, and give it its address or DHCP in the gateway's own system."
    steps = (Step("Connection", ["interface", "is_direct", "endpoint"]), Step("Provider", PROVIDER_FIELDS))

    def __init__(self, data: QueryDict | None, gateway: Device) -> None:
        super().__init__(data)
        self._gateway, self._pairs, self.heading = gateway, _pairs(gateway), f"Add an uplink to {gateway}"
        ends, usual = (
            Interface.objects.filter(device__in=[pair.gateway_b_id for pair in self._pairs]),
            _tunnel_end(self._pairs[0]),
        )
        self.fields = {
            "interface": forms.CharField(
                label="Port", max_length=15, widget=port_input(gateway), help_text="Such as wan2."
            ),
            "is_direct": forms.ChoiceField(
                label="Kind",
                required=False,
                choices={"": "Internet, with a tunnel", "yes": "private line, without a tunnel"},
            ),
            "endpoint": forms.ChoiceField(
                label="Headquarters interface", choices=_endpoint_choices(ends), initial=usual and usual.pk
            ),
            **form_fields(section_named("links", None), PROVIDER_FIELDS, {}),
        }
        self.fields["capacity_bps"].required = True

    def edits(self) -> list[Edit]:
        """An Internet uplink gets a tunnel to each backup headquarters too."""
        gateway, port, is_direct = (
            self._gateway,
            interface_of("interface", self.cleaned_data["interface"]),
            self.cleaned_data["is_direct"],
        )
        if network := next((each for each in gateway.lan_networks.all() if each.device == port), None):
            raise InvalidInputError("interface", f"{port} carries the network {network}.")
        near, chosen = (
            gateway.interfaces.filter(name=port).first(),
            Interface.objects.get(pk=self.cleaned_data["endpoint"]),
        )
        if is_direct and not (near and near.addresses):
            raise InvalidInputError(
                "interface", f"A private line needs an address on {port}, and {gateway} has reported none."
            )
        edits = [] if near else [Edit("interfaces", None, {"device": gateway.name, "name": port})]
        own, names = (
            next(pair for pair in self._pairs if pair.gateway_b_id == chosen.device_id),
            self._free_names(port),
        )
        given = {name: self.cleaned_data[name] for name in PROVIDER_FIELDS if self.cleaned_data[name]}
        for pair in self._pairs:
            is_backup = own.headquarters_rank and pair.headquarters_rank and not is_direct
            if far := chosen if pair == own else is_backup and _tunnel_end(pair):
                if any(near in (row.link.a, row.link.b) for row in pair.links.all()):
                    raise InvalidInputError("interface", f"{port} is an uplink already.")
                link = {"name": next(names), "kind": "wan", "a": f"{gateway}:{port}", "b": str(far), **given}
                before = _link_names(pair)
                edits.append(Edit("links", None, link | {"tunnel_port": None if is_direct else "auto"}))
                edits.append(
                    Edit("wan.site_pairs", pair.pk, {"links": [*before, link["name"]]}, {"links": before})
                )
        return edits

    def _free_names(self, port: str) -> Iterator[str]:
        stem = f"{self._gateway.site.name[:44]}-{port}".lower()
        names = (stem + f"-{number}" * (number > 1) for number in count(1))
        return (name for name in names if not Link.objects.filter(name=name).exists())


class UplinkForm(SectionForm):
    """Changes or removes a link of a branch, together with the others over its port."""

    def extend(self) -> None:
        """Find those."""
        branch = self.row.wan.pair.gateway_a
        port = end_at(self.row, branch.pk)
        self._links = list(Link.objects.filter(Q(a=port) | Q(b=port), wan__pair__gateway_a=branch))
        self.heading, self.manual = f"Edit uplink {port}", MANUAL
        self.page_links = [
            *self.page_links,
            ("Address and router", object_url("interfaces", port.pk)),
            ("Remove", "?delete"),
        ]

    def edits(self) -> list[Edit]:
        """Change all of them."""
        return [
            *super().edits(),
            *(Edit("links", link.pk, self.values()) for link in self._links if link != self.row),
        ]

    def dependents(self) -> list[str]:
        """Say where its traffic goes."""
        return ["Its traffic moves to the other uplinks. Connections that use its provider's address end."]

    def deletion(self) -> list[Edit]:
        """Take them out of their site pairs, and delete them."""
        gone, edits = (
            {link.name for link in self._links},
            [Edit("links", link.pk, None) for link in self._links],
        )
        for pair in SitePair.objects.filter(links__link__in=self._links).distinct():
            seen = {"links": _link_names(pair), "class_avoids": pair.class_avoids}
            values = {
                name: [each for each in items if each.rpartition("=")[2] not in gone]
                for name, items in seen.items()
            }
            if not values["links"]:
                raise InvalidInputError(
                    "", f"This is the only uplink to {pair.gateway_b}. Add another one first."
                )
            edits.append(Edit("wan.site_pairs", pair.pk, values, seen))
        return edits


class BackupForm(ChangeForm):
    """Adds a backup headquarters."""

    heading, manual = "Add a backup headquarters", "wan/routing.md"

    def __init__(self, data: QueryDict | None, gateway: Device) -> None:
        super().__init__(data)
        self._first, *_ = pairs = _pairs(gateway)
        ends = Interface.objects.filter(
            device__roles__contains=["wan.gateway"], device__pairs_a=None, device__stands_by=None
        )
        choices = _endpoint_choices(ends.exclude(device__in=[pair.gateway_b_id for pair in pairs]))
        self.fields["endpoint"] = forms.ChoiceField(
            label="Tunnel endpoint",
            choices={"": "Select", **choices},
            help_text="The interface with a public address. Each Internet uplink of this branch gets a tunnel to it.",
        )
        self.fields["remote_prefixes"] = ListField(
            initial=self._first.remote_prefixes,
            required=False,
            help_text="The networks that it reaches. One that both headquarters have goes to the one in use.",
        )
        if not choices:
            self.notices = [
                "There is no other headquarters. Add one under WAN > Add a site, and enrol its gateway."
            ]

    def apply(self, user: AnyUser, confirmed: str) -> Applied:
        """Add it through its service."""
        end = Interface.objects.get(pk=self.cleaned_data["endpoint"])
        with journal(user, title=self.heading) as recorder:
            headquarters_add(
                first=self._first,
                endpoint=end,
                remote_prefixes=self.cleaned_data["remote_prefixes"],
                actor=user,
            )
        return Applied(recorder.records, recorder.warnings, change_set=recorder.change_set, is_saved=True)
