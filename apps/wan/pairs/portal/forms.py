"""Guided tasks that connect two sites, and disconnect them."""

from collections.abc import Iterable
from itertools import islice

from django import forms
from django.http import QueryDict

from apps.wan.formats.pair_spec import MAX_RANK
from apps.wan.pairs.portal.headquarters import headquarters_add
from apps.wan.pairs.portal.lines import (
    TunnelEdits,
    endpoints_of,
    headquarters_offered,
    missing_tunnel_edits,
    other_lines,
    provider_values,
    reachable_lines,
)
from apps.wan.pairs.portal.mapping import end_at
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import alternatives_of
from apps.wan.uplinks.portal.models import Uplink
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.config.changes.edits import Applied
from nfvportal.portal.config.changes.fields import MAX_CHOICES
from nfvportal.portal.config.changes.forms import ChangeForm, SectionForm
from nfvportal.portal.config.section import Edit, object_url
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.web.pages.widgets import ListField


def branch_pairs(gateway: Device) -> list[SitePair]:
    """Return the pairs of a branch, that of its first headquarters first."""
    pairs = gateway.pairs_a.all()
    return sorted(pairs, key=lambda pair: (pair.headquarters_rank or MAX_RANK + 1, not pair.carries_internet))


def endpoint_choices(ends: Iterable[Interface]) -> dict[str, str]:
    """Return the choices among some interfaces."""
    return {str(end.pk): f"{end}, {', '.join(end.addresses)}" for end in islice(ends, MAX_CHOICES)}


class ConnectForm(ChangeForm):
    """Makes a site that has uplinks the branch of another. Both keep all their settings."""

    manual, submit = "wan/guide.md#connect-two-sites", "Connect"
    intro = "Each uplink of the branch gets a tunnel to each line of the headquarters. Nothing else changes."

    def __init__(self, data: QueryDict | None, gateway: Device, *, is_headquarters: bool) -> None:
        super().__init__(data)
        self.heading = (
            f"Connect {'a branch to ' if is_headquarters else ''}{gateway.site}"
            + " to a headquarters" * (not is_headquarters)
        )
        single = Device.objects.filter(pk__in=Uplink.objects.values("gateway"), pairs_a=None, pairs_b=None)
        branches = list(single.exclude(pk=gateway.pk)[:MAX_CHOICES]) if is_headquarters else [gateway]
        hubs = [gateway] if is_headquarters else [each for each in headquarters_offered() if each != gateway]
        ends = endpoints_of(hubs)
        self.fields = {
            "branch": forms.ChoiceField(
                label="Branch gateway", choices={each.name: each.name for each in branches}
            ),
            "endpoint": forms.ChoiceField(
                label="Tunnel endpoint",
                choices=endpoint_choices(ends),
                help_text="The headquarters' line to the Internet. Behind NAT, first give it a public address on the "
                "WAN tab. Its other lines get spare tunnels.",
            ),
            "remote_prefixes": ListField(
                label="Remote prefixes",
                required=False,
                help_text="What the branch reaches there, in addition to the headquarters' trusted networks.",
            ),
            "virtual_subnets": ListField(
                label="Existing subnets",
                required=False,
                help_text="Only those of the branch that its gateway's own system configures.",
            ),
        }
        if not (branches and ends):
            self.notices = [
                "There is no site to connect. Add one under WAN > Add a site, and enrol its gateway."
            ]

    def edits(self) -> list[Edit]:
        """Add the tunnels and the site pair."""
        branch = Device.objects.get(name=self.cleaned_data["branch"])
        end, tunnels, links = Interface.objects.get(pk=self.cleaned_data["endpoint"]), TunnelEdits(), []
        lines = [end, *other_lines(end)]
        for uplink in branch.uplinks.select_related("interface"):
            links += tunnels.add_to_lines(branch, uplink.interface.name, lines, provider_values(uplink))
        if not links:
            raise InvalidInputError("branch", f"{branch} has no uplink yet. Add one on its WAN tab.")
        stem = branch.site.name.replace(".", "-")
        pair = {
            "name": f"{stem[:50]}-{branch.pk}" if SitePair.objects.filter(name=stem).exists() else stem,
            "gateway_a": branch.name,
            "gateway_b": end.device.name,
            "links": links,
            **{name: self.cleaned_data[name] for name in ("remote_prefixes", "virtual_subnets")},
        }
        return [*tunnels.edits, Edit("wan.site_pairs", None, pair)]


class HeadquartersForm(SectionForm):
    """A branch's connection to one of its headquarters."""

    def extend(self) -> None:
        """Offer all settings, and the removal."""
        self.heading = f"Edit the connection to {self.row.gateway_b.site}"
        self.deletion_heading = f"Disconnect {self.row.gateway_a.site} from {self.row.gateway_b.site}"
        self.page_links = [
            *self.page_links,
            ("All settings", object_url(self.section.name, self.row.pk)),
            ("Disconnect", "?delete"),
        ]

    def deletion(self) -> list[Edit]:
        """Delete the pair with its links."""
        others = alternatives_of(self.row)
        last = [Edit(self.section.name, others[0].pk, {"headquarters_rank": 0})] if len(others) == 1 else []
        return [
            *super().deletion(),
            *(Edit("links", each.link_id, None) for each in self.row.links.all()),
            *last,
        ]


class PrivateLineForm(SectionForm):
    """Changes or removes a link of a branch that has no uplink below it."""

    def extend(self) -> None:
        """Link to its interface."""
        port = end_at(self.row, self.row.wan.pair.gateway_a_id)
        self.heading, self.manual = f"Edit link {self.row}", "wan/guide.md#add-or-remove-an-uplink"
        self.page_links = [
            *self.page_links,
            ("Address and router", object_url("interfaces", port.pk)),
            ("Remove", "?delete"),
        ]

    def dependents(self) -> list[str]:
        """Say where its traffic goes."""
        return ["Its traffic moves to the other links."]

    def deletion(self) -> list[Edit]:
        """Take it out of its site pair, and delete it."""
        tunnels = TunnelEdits()
        tunnels.change_pair(self.row.wan.pair, removed=[self.row.name])
        return tunnels.edits


class MissingTunnelsForm(ChangeForm):
    """Connects the branches of a headquarters to those of its lines that they have no tunnel to."""

    always_previews, manual = True, "wan/guide.md#a-headquarters-with-several-lines"

    def __init__(self, data: QueryDict | None, gateway: Device) -> None:
        super().__init__(data)
        self._gateway, self.heading = gateway, f"Add tunnels to each line of {gateway}"

    def edits(self) -> list[Edit]:
        """Add them."""
        return missing_tunnel_edits(self._gateway, reachable_lines(self._gateway))


class BackupForm(ChangeForm):
    """Adds a backup headquarters."""

    heading, manual = "Add a backup headquarters", "wan/routing.md"

    def __init__(self, data: QueryDict | None, gateway: Device) -> None:
        super().__init__(data)
        self._first, *_ = pairs = branch_pairs(gateway)
        ends = Interface.objects.filter(
            device__roles__contains=["wan.gateway"], device__pairs_a=None, device__stands_by=None
        )
        choices = endpoint_choices(
            ends.exclude(device__in=[pair.gateway_b_id for pair in pairs])
            .exclude(addresses=[])
            .select_related("device")
        )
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
