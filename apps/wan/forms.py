"""What adds sites: the headquarters with its name alone, a branch with its networks and links, many as a table."""

from collections.abc import Mapping, Sequence
from typing import Any

from django import forms
from rest_framework import serializers

from apps.wan.models import SitePair
from apps.wan.services.branches import Uplink, branch_add, branches_add, site_add
from nfvportal.inventory.csv_exchange import cell_value, csv_rows
from nfvportal.inventory.models import MAX_RATE_BPS, Device, Interface
from nfvportal.inventory.services import Actor
from nfvportal.lib.errors import InvalidInputError
from nfvportal.rest.problems import field_errors
from nfvportal.rest.strict import StrictSerializer

Added = tuple[Device, str, str]  # the gateway, the address of the page to watch, the code to join with


class FirstSiteForm(forms.Form):
    """A site without links yet."""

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
        gateway, code = site_add(
            name=self.cleaned_data["name"], title=self.cleaned_data["title"], actor=actor
        )
        return gateway, gateway.get_absolute_url(), code

    def _field_of(self, path: str) -> str | None:
        name = path.partition("[")[0]
        name = {"virtual_subnets": "networks", "remote_prefixes": "remote_networks"}.get(name, name)
        return name if name in self.fields else None


class BranchForm(FirstSiteForm):
    """A branch: for each interface of the headquarters' gateway, whether a link leads there."""

    headquarters = forms.ChoiceField(label="Headquarters gateway")
    networks = forms.CharField(
        label="Branch subnets",
        max_length=500,
        help_text="Comma-separated, ideally one per link, e.g. 10.12.1.0/24, 10.12.2.0/24.",
    )

    remote_networks = forms.CharField(
        label="Headquarters subnets",
        max_length=500,
        help_text="Comma-separated prefixes that the branch can reach.",
    )
    internet_links = forms.CharField(
        label="Internet uplinks",
        max_length=500,
        required=False,
        help_text="Branch interface and Mbit/s of each, e.g. eth1 50, wwan0 20.",
    )
    internet_end = forms.ChoiceField(
        label="Tunnel endpoint", required=False, help_text="The headquarters interface with a public address."
    )

    def __init__(self, gateways: Sequence[Device], data: Mapping[str, Any] | None) -> None:
        super().__init__(gateways, data)
        by_name = {gateway.name: gateway for gateway in gateways}
        self.fields["headquarters"].choices = [(name, name) for name in by_name]  # type: ignore[attr-defined]
        chosen = by_name.get(str((data or {}).get("headquarters", "")), gateways[0])
        # Shown with what was chosen, or not yet filled in at all: another choice needs other interfaces.
        self.ends = [end for end in chosen.interfaces.all() if end.addresses]
        ends = [(end.name, f"{end.name}, {', '.join(end.addresses)}") for end in self.ends]
        self.fields["internet_end"].choices = ends  # type: ignore[attr-defined]
        for end in self.ends:
            self.fields[f"rate_{end.pk}"] = forms.FloatField(
                label=f"Bandwidth to {end.name} (Mbit/s)",
                required=False,
                min_value=0.001,
                max_value=MAX_RATE_BPS / 1e6,
                help_text=", ".join(end.addresses),
            )
            self.fields[f"provider_{end.pk}"] = forms.CharField(
                label=f"Provider to {end.name}", max_length=100, required=False
            )

    def clean_internet_links(self) -> list[tuple[str, int]]:
        """Return interface and bit/s of each."""
        links = []
        for words in map(str.split, _words(self.cleaned_data["internet_links"])):
            try:
                name, rate_mbps = words
                links.append((name, round(float(rate_mbps) * 1e6)))
            except (ValueError, OverflowError) as error:
                raise forms.ValidationError(
                    "Enter an interface and its Mbit/s, for example: eth1 50"
                ) from error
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
        return self.cleaned_data

    def uplinks(self) -> list[tuple[forms.BoundField, forms.BoundField]]:
        """Return rate and provider of each possible link, for the page."""
        return [(self[f"rate_{end.pk}"], self[f"provider_{end.pk}"]) for end in self.ends]

    def add(self, actor: Actor) -> Added:
        """Add the branch, or raise what is wrong."""
        fields = self.cleaned_data
        pair, code = branch_add(
            name=fields["name"],
            title=fields["title"],
            headquarters=next(one for one in self.gateways if one.name == fields["headquarters"]),
            networks=_words(fields["networks"]),
            remote_networks=_words(fields["remote_networks"]),
            uplinks=[self._uplink(end) for end in self.ends if fields[f"rate_{end.pk}"]] + self._tunnels(),
            actor=actor,
        )
        return pair.gateway_a, f"/wan/pairs/{pair.name}/", code

    def _uplink(self, end: Interface) -> Uplink:
        rate_bps = round(self.cleaned_data[f"rate_{end.pk}"] * 1e6)
        return Uplink(end, rate_bps, self.cleaned_data[f"provider_{end.pk}"])

    def _tunnels(self) -> list[Uplink]:
        chosen = [end for end in self.ends if end.name == self.cleaned_data["internet_end"]] or self.ends
        return [
            Uplink(chosen[0], rate_bps, over=name) for name, rate_bps in self.cleaned_data["internet_links"]
        ]


class UplinkSerializer(StrictSerializer):
    """A link from a new branch to an ``interface`` of the headquarters gateway.

    ``over`` is the branch gateway's Internet interface, which gets a WireGuard tunnel. Omit it for a direct link.
    """

    interface = serializers.CharField(max_length=15)
    capacity_bps = serializers.IntegerField(min_value=1, max_value=MAX_RATE_BPS)
    provider = serializers.CharField(max_length=100, default="", allow_blank=True)
    over = serializers.CharField(max_length=15, default="", allow_blank=True)


class BranchSerializer(StrictSerializer):
    """A new branch; ``headquarters`` is the name of a gateway."""

    name = serializers.CharField(max_length=60)
    title = serializers.CharField(max_length=200, default="", allow_blank=True)
    headquarters = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    networks = serializers.ListField(child=serializers.CharField(max_length=50), min_length=1)
    remote_networks = serializers.ListField(child=serializers.CharField(max_length=50), min_length=1)
    links = UplinkSerializer(many=True, allow_empty=False)

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        """Find the interfaces of the headquarters; return the arguments of ``branch_add``."""
        ends = {end.name: end for end in attrs["headquarters"].interfaces.all()}
        links = attrs.pop("links")
        if unknown := [link["interface"] for link in links if link["interface"] not in ends]:
            known = ", ".join(ends) or "none"
            raise serializers.ValidationError(
                {"links": f"{attrs['headquarters']} has no interface {', '.join(unknown)}; it has {known}"}
            )
        uplinks = [Uplink(headquarters=ends[link.pop("interface")], **link) for link in links]
        return {**attrs, "uplinks": uplinks}


class BranchTableForm(forms.Form):
    """Many branches, as a spreadsheet saves them."""

    table = forms.CharField(
        label="CSV",
        widget=forms.Textarea(attrs={"rows": 5, "spellcheck": "false"}),
        help_text="The header row lists the columns: name, headquarters, networks, remote_networks and links. "
        "Separate several networks or links with spaces.",
    )

    def save(self, actor: Actor) -> list[tuple[SitePair, str]]:
        """Add all branches; an empty list when one cannot be, which the form then says."""
        columns = BranchSerializer().fields
        required = [name for name, field in columns.items() if field.required]
        try:
            branches = []
            for line, cells in csv_rows(self.cleaned_data["table"], columns, required):
                row = BranchSerializer(data={name: cell_value(columns[name], cells[name]) for name in cells})
                if not row.is_valid():
                    error = next(iter(field_errors("", row.errors)))
                    raise InvalidInputError(f"line {line}: {error['field']}", error["limit"])
                branches.append(row.validated_data)
            return branches_add(branches=branches, actor=actor)
        except InvalidInputError as error:
            self.add_error("table", f"Nothing was added: {error}")
            return []


def _words(text: str) -> list[str]:
    return [word.strip() for word in text.split(",") if word.strip()]
