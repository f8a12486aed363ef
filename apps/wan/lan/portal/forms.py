"""What the forms of WAN objects add to those derived from their sections."""

from dataclasses import replace
from typing import Any
from urllib.parse import urlencode

from django import forms
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect

from apps.wan.lan.portal.renumbering import renumberings
from apps.wan.lan.portal.selectors import LanStatus
from nfvportal.portal.config.changes.edits import Applied
from nfvportal.portal.config.changes.forms import SectionForm
from nfvportal.portal.config.renumbering import carrying_edits
from nfvportal.portal.config.section import Data, Edit
from nfvportal.portal.inventory.kernel_needs import kernel_warnings
from nfvportal.portal.inventory.models import Device


class NetworkForm(SectionForm):
    """Warns of a kernel without VLANs, and offers to move what names a renumbered network's addresses."""

    def extend(self) -> None:
        """Add the warning and the offer."""
        self.notices = kernel_warnings(
            Device.objects.filter(name=(self.preset | self.stored).get("gateway", "")), ["wan.vlans"]
        )
        if self.row and "address" in self.fields:
            carries = forms.BooleanField(
                label="Move reservations, port forwards and rules along",
                required=False,
                initial=True,
                help_text="If the prefix changes, each address in them keeps its place in the network.",
            )
            self.add_step("Renumbering", carries_addresses=carries)

    def edits(self) -> list[Edit]:
        """Also move those addresses. What the user or a rename changes takes precedence."""
        edits = {(each.section, each.pk): each for each in super().edits()}
        if self.cleaned_data.get("carries_addresses"):
            changes = renumberings(self.row.gateway.site_id, self.stored, self.stored | self.values())
            for each in carrying_edits(list(changes)):
                given = edits.get((each.section, each.pk), each)
                edits[each.section, each.pk] = replace(
                    each, values=(each.values or {}) | (given.values or {})
                )
        return list(edits.values())


class NeighbourForm(SectionForm):
    """A BGP neighbour, whose password is optional."""

    def extend(self) -> None:
        """Offer to remove the password."""
        if self.stored.get("password"):
            self.add_step("", remove_password=forms.BooleanField(required=False))

    def values(self) -> Data:
        """Return an empty password to remove it."""
        return ({"password": ""} if self.cleaned_data.get("remove_password") else {}) | super().values()


class PolicyForm(SectionForm):
    """A zone policy. A shared one can be saved as a copy, to which its sites then move in stages."""

    def extend(self) -> None:
        """Offer the copy."""
        if self.row and (count := self.row.users.count()) > 1:
            self.notices = [f"A change applies to {count:,} gateways at once, unless you stage it."]
            help_text = "Optional. This policy stays as it is, and the next page moves its sites to the copy in stages."
            self.add_step(
                "Stages",
                copy_name=forms.SlugField(
                    label="Save as a copy named", max_length=64, required=False, help_text=help_text
                ),
            )

    def edits(self) -> list[Edit]:
        """Create the copy, or change the policy."""
        if name := self.cleaned_data.get("copy_name"):
            return [Edit(self.section.name, None, self.stored | self.values() | {"name": name})]
        return super().edits()

    def done(self, request: HttpRequest, applied: Applied) -> HttpResponse:
        """Continue with the move to a copy."""
        if name := self.cleaned_data.get("copy_name"):
            query = {
                "what": "wan.lan_settings:zone-policy",
                "using": f"{self.section.name}:{self.row.pk}",
                "zone_policy": name,
            }
            return redirect(f"/sites/change/?{urlencode(query)}")
        return super().done(request, applied)


class GatewayPolicyForm(PolicyForm):
    """The policy of one gateway: a new one is selected for it, and a deleted one deselected."""

    def __init__(self, *args: Any, gateway: Device) -> None:
        super().__init__(*args)
        self._status = LanStatus(gateway)
        self.fields["name"].initial = gateway.site.name.replace(".", "-")
        if not gateway.site.time_zone:
            time_zone = forms.CharField(
                label="Time zone of the site",
                required=False,
                help_text="It is stored once a rule has a schedule.",
                widget=forms.TextInput({"data-local-zone": ""}),
            )
            self.add_step("Schedules", time_zone=time_zone)

    def edits(self) -> list[Edit]:
        """Also select a new policy, unless another user has selected one meanwhile."""
        edits = super().edits() + ([] if self.row else [self._selection(None, self.cleaned_data["name"])])
        has_schedule = any(
            " during " in line.partition("#")[0].lower() for line in self.cleaned_data["rules"]
        )
        if has_schedule and (time_zone := self.cleaned_data.get("time_zone")):
            edits.insert(0, Edit("sites", self._status.gateway.site_id, {"time_zone": time_zone}))
        return edits

    def deletion(self) -> list[Edit]:
        """Also deselect it."""
        is_used = self._status.settings.zone_policy == self.row
        return super().deletion() + ([self._selection(self.row.name, None)] if is_used else [])

    def _selection(self, old: str | None, new: str | None) -> Edit:
        status = self._status
        values = {"gateway": status.gateway.name, "zone_policy": new}
        return Edit("wan.lan_settings", status.settings.pk, values, {"zone_policy": old})
