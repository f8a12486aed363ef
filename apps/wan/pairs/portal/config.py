"""Configuration sections of ``wan``: site pairs and standby gateways."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import count
from operator import itemgetter
from typing import Any

from django import forms
from django.db.models import QuerySet
from rest_framework import serializers

from apps.wan.formats.pair_spec import MAX_SUBNETS
from apps.wan.internet.engine.policy import HEADQUARTERS
from apps.wan.internet.portal.models import GATEWAY_SETTINGS
from apps.wan.internet.portal.specs import pair_access, uses_mode
from apps.wan.pairs.portal.default_subnets import defaults_choose
from apps.wan.pairs.portal.models import PAIR_SETTINGS, SitePair
from apps.wan.pairs.portal.serializers import SitePairSerializer, StandbySerializer
from apps.wan.pairs.portal.services import (
    alternatives_of,
    edited_pairs,
    pair_change,
    pair_fields,
    pairs_delete,
    pairs_save,
)
from apps.wan.shared.portal import form_rows as rows
from apps.wan.shared.portal.columns import steps_of
from apps.wan.shared.portal.gateway_section import GatewaySection
from apps.wan.shared.portal.kernel_warnings import enabling_warnings, pair_needs
from apps.wan.standby.portal.models import Standby
from apps.wan.standby.portal.services import standby_delete, standby_save
from nfvportal.common.checks import fields_of, list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import parse_flag, parse_whole
from nfvportal.portal.accounts.access import Role
from nfvportal.portal.config.schema import object_schema
from nfvportal.portal.config.section import BatchSection, Data
from nfvportal.portal.inventory.guided_form import port_input
from nfvportal.portal.inventory.services import with_fields
from nfvportal.portal.web.pages import widgets
from nfvportal.portal.web.pages.form_layout import Step

MAX_INDEX = 255
ROUTER_IDS = range(128, 256)


class SitePairs(BatchSection):
    """Site pairs with their links, virtual subnets and options."""

    serializer = SitePairSerializer
    audit = "wan.pair_{}"
    unordered = ("links",)
    covers = ("wan.WanLink", "wan.VirtualSubnet")
    reads = Role.VIEWER
    site_paths = ("gateway_a__site", "gateway_b__site")
    by_site = "read"
    bulk_path = "gateway_a__site"
    individual = (
        "virtual_subnets",
        "headquarters_rank",
        "name_servers",
        *(name for name, each in PAIR_SETTINGS.items() if each.is_individual),
    )
    manual = "wan/options.md"
    fixed = ("gateway_a", "gateway_b", "links")
    labels = {"gateway_a": "Branch gateway", "gateway_b": "Headquarters gateway"}
    steps = (
        Step(
            "Routes",
            ["name", *fixed, "remote_prefixes", "headquarters_rank", "name_servers", "virtual_subnets"],
        ),
        *steps_of({**GATEWAY_SETTINGS, **PAIR_SETTINGS}.values()),
    )
    effects = "apps.wan.shared.portal.effects:ended_connections"
    effect_fields = ("internet_access", "internet_classes")
    address_fields, has_local_addresses = ("class_matches", "tcp_bypass"), True
    loses = "failover history and bandwidth reservations"

    def rows(self) -> QuerySet[SitePair]:
        """Return all site pairs."""
        return edited_pairs()

    def expand(self, row: SitePair | None, data: Data) -> Data:
        """Complete the virtual subnets, which may be plain prefixes."""
        if "virtual_subnets" not in data and (row is None or "links" not in data):
            return data
        stored = pair_fields(row) if row else {"links": [], "virtual_subnets": []}
        links = data.get("links", stored["links"])
        given = data.get("virtual_subnets", [subnet["prefix"] for subnet in stored["virtual_subnets"]])
        subnets = subnets_complete(given, stored["virtual_subnets"], links if isinstance(links, list) else [])
        return {**data, "virtual_subnets": subnets}

    def normalise(self, name: str, value: Any) -> Any:
        """Order the virtual subnets as they are stored."""
        if name == "virtual_subnets":
            return sorted(value, key=itemgetter("index"))
        return super().normalise(name, value)

    def save_all(self, changes: Sequence[tuple[SitePair | None, Data]]) -> list[SitePair]:
        """Save pairs with their links and subnets, and warn of new options that a gateway cannot provide."""
        needed_before = [pair_needs(row) if row else () for row, _ in changes]
        wanted = [pair_change(row or SitePair(), fields) for row, fields in changes]
        pairs = pairs_save(changes=wanted, actor=self.actor)
        self.warnings += enabling_warnings(zip(pairs, needed_before, strict=True))
        return pairs

    def delete_all(self, rows: Sequence[SitePair], *, is_undo: bool = False) -> None:
        """Delete pairs."""
        pairs_delete(pairs=rows, actor=self.actor)

    def schema(self) -> Data:
        """Also allow plain prefixes as virtual subnets."""
        schema = object_schema(self)
        subnets = schema["properties"]["virtual_subnets"]
        subnets["type"] = ["array", "string"]
        subnets["items"] |= {"type": ["object", "string"], "required": ["prefix"]}
        return schema

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return rows for the lists."""
        return rows.pair_rows(data.get("links", ()))

    def page_of(self, row: SitePair) -> str:
        """Return the branch's page."""
        return f"/sites/{row.gateway_a.site_id}/wan/"

    def dependents(self, row: SitePair) -> Iterator[str]:
        """Name the connection, and its reservations."""
        yield f"{row.gateway_a} loses its tunnels and routes to {row.gateway_b}. Its uplinks, networks and rules stay."
        if uses_mode(row, HEADQUARTERS) and not alternatives_of(row):
            outcome = "breaks out locally" if pair_access(row).falls_back else "is turned off"
            yield f"Its Internet traffic through the headquarters {outcome}."
        if row.carries_internet and row.gateway_a.port_forwards.filter(via=HEADQUARTERS).exists():
            yield "Its port forwards at this headquarters stop."
        yield from (
            f"The bandwidth reservation {each.name} ends."
            for each in row.reservations.filter(released_at=None)
        )


class StandbyConfigSerializer(StandbySerializer):
    """An HA pair with its VRRP router ID."""

    router_id = serializers.IntegerField(
        required=False,
        min_value=1,
        max_value=255,
        help_text="VRRP router ID on the LAN. Allocated if omitted.",
    )

    class Meta(StandbySerializer.Meta):
        fields = (*StandbySerializer.Meta.fields, "router_id")  # type: ignore[assignment]


class StandbyGateways(GatewaySection):
    """Standby gateways and the addresses that they share with their primary."""

    serializer = StandbyConfigSerializer
    audit = "wan.standby_{}"
    key = ("gateway",)
    title = "standby gateway"
    manual = "wan/options.md#standby-gateway"
    port_fields = ("addresses",)
    labels = {"device": "Standby", "addresses": "Shared addresses", "router_id": "Router ID"}

    def represent(self, row: Standby) -> Data:
        """Return the HA pair with the router ID that is in use."""
        return {**super().represent(row), "router_id": row.vrrp_id}

    def save(self, row: Standby | None, fields: Data) -> Standby:
        """Save the HA pair."""
        standby = with_fields(row or Standby(), fields)
        if row is None and standby.router_id is None:
            # The default follows from the row's ID, which differs between a diff and the apply.
            taken = {each.vrrp_id for each in Standby.objects.filter(gateway__site=standby.gateway.site_id)}
            standby.router_id = max(set(ROUTER_IDS) - taken, default=None)
        return standby_save(standby=standby, actor=self.actor)

    def delete(self, row: Standby) -> None:
        """Delete the HA pair. Once VRRP has run, the standby must leave first, or it would claim the addresses."""
        if row.device is not None:
            if row.told:
                raise InvalidInputError(
                    "device", f"{row.device} is in service: apply `device: null` first, then prune"
                )
            self.save(row, {"device": None})
        standby_delete(standby=row, actor=self.actor)

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return rows for the addresses."""
        port = widgets.Input("Interface", suggestions=list(port_input(data.get("gateway")).suggestions))
        help_text = "LAN first. A change interrupts the site for a few seconds."
        return {
            "addresses": widgets.RowsField(
                port, widgets.Input("Address", example="10.1.1.1/24"), is_ordered=True, help_text=help_text
            )
        }


def subnets_complete(given: object, stored: Sequence[Data], links: Collection[Any]) -> list[Data]:
    """Return virtual subnets with all their fields, in the order given.

    A stored subnet keeps what the document omits. A new one gets the lowest free index. The first subnet of an IP
    version becomes the default if that version is new or has lost its default.

    Raises:
        InvalidInputError: names the subnet and the field.
    """
    items = list_of(
        "virtual_subnets", [given] if isinstance(given, str) else given, 0, MAX_SUBNETS, "subnets"
    )
    wanted = [_subnet(f"virtual_subnets[{at}]", item) for at, item in enumerate(items)]
    taken = {subnet["index"] for subnet in wanted if "index" in subnet}
    by_prefix = {subnet["prefix"]: subnet for subnet in stored}
    by_index = {subnet["index"]: subnet for subnet in stored}
    subnets = []
    for subnet in wanted:
        known = by_prefix.get(subnet["prefix"]) or by_index.get(subnet.get("index"), {})
        kept = {
            "index": None if known.get("index") in taken else known.get("index"),
            "prefix": subnet["prefix"],
            "is_default": known.get("is_default", False),
            "home": known.get("home") if known.get("home") in links else None,
        }
        subnets.append(kept | subnet)
    taken |= {subnet["index"] for subnet in subnets}
    free = (index for index in count(1) if index not in taken)
    for subnet in subnets:
        subnet["index"] = subnet["index"] or next(free)
    defaults_choose(subnets, wanted, stored)
    return subnets


def _subnet(field: str, item: object) -> Data:
    """Return the fields that a document gives for one subnet."""
    subnet = fields_of(
        field,
        {"prefix": item} if isinstance(item, str) else item,
        required=("prefix",),
        optional=("index", "is_default", "home"),
    )
    if not isinstance(subnet["prefix"], str):
        raise InvalidInputError(f"{field}.prefix", "must be a prefix such as 10.1.1.0/24")
    if "index" in subnet:
        subnet["index"] = parse_whole(f"{field}.index", subnet["index"], 1, MAX_INDEX)
    if "is_default" in subnet:
        subnet["is_default"] = parse_flag(f"{field}.is_default", subnet["is_default"])
    return subnet
