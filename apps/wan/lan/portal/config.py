"""Configuration sections for the LAN of a site."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, ClassVar

from django import forms
from django.db.models import Count, Model

from apps.wan.formats.lan_spec import HELPERS
from apps.wan.forwards.portal.checks import is_dynamic
from apps.wan.lan.portal import api as lan
from apps.wan.lan.portal.models import LanNetwork, ZonePolicy
from apps.wan.lan.portal.renumbering import renumbering_warnings
from apps.wan.lan.portal.services import lan_rows_delete, lan_rows_save
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.shared.portal import form_rows as rows
from apps.wan.shared.portal.gateway_section import GatewaySection
from apps.wan.zones.engine.rules import rules_of
from apps.wan.zones.portal import policy_names
from apps.wan.zones.portal.remarks import rule_warnings
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import BatchSection, Data, Edit
from nfvportal.portal.inventory.kernel_needs import kernel_warnings
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.notices.words import names_line
from nfvportal.portal.web.pages import widgets
from nfvportal.portal.web.pages.form_layout import Step

ENDED = "apps.wan.shared.portal.effects:ended_connections"
MAX_RULE_ROWS = 200


class _LanSection(GatewaySection, BatchSection):
    key: ClassVar[tuple[str, ...]] = ("gateway", "name")
    manual = "wan/lan.md"

    def save_all(self, changes: Sequence[tuple[Any, Data]]) -> list[Model]:
        """Create or change rows."""
        changes = [(row or self.model(), fields) for row, fields in changes]
        lan_rows_save(changes=changes, actor=self.actor)
        return [row for row, _ in changes]

    def delete_all(self, rows: Sequence[Any], *, is_undo: bool = False) -> None:
        """Delete rows."""
        lan_rows_delete(rows=rows, actor=self.actor)


class Networks(_LanSection):
    """LAN networks, with their zone and DHCP settings."""

    serializer = lan.LanNetworkSerializer
    audit = "wan.network_{}"
    tab = "lan/"
    bulk_path = "gateway__site"
    individual = ("address", "address6", "dhcp_range")
    port_fields = ("interface",)
    swappable = "interface"
    address_fields, has_local_addresses = ("dhcp_range", "dhcp_options"), True
    steps = (
        Step("Network", ["gateway", "name", "interface", "vlan", "zone", "address"]),
        Step("IPv6", ["ipv6_subnet", "address6"]),
        Step("DHCP", ["has_dhcp", "dhcp_range", "lease_minutes", "dhcp_options"]),
    )
    effects = ENDED
    form = "apps.wan.lan.portal.forms:NetworkForm"

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return rows for the options."""
        return {"dhcp_options": rows.dhcp_options()}

    def dependents(self, row: LanNetwork) -> Iterator[str]:
        """Name its hosts, reservations, forwards and rules."""
        yield f"The hosts in {' and '.join(row.prefixes)} lose their gateway, DHCP and DNS."
        for kind, names in (
            (
                "DHCP reservations",
                [
                    str(each)
                    for each in row.gateway.dhcp_reservations.all()
                    if containing(each.address, row.prefixes)
                ],
            ),
            (
                "port forwards",
                [
                    str(each)
                    for each in row.gateway.port_forwards.all()
                    if containing(each.target, row.prefixes)
                ],
            ),
            (
                "zone rules",
                [
                    str(rule)
                    for policy in ZonePolicy.objects.filter(users__gateway=row.gateway)
                    for rule in rules_of(policy.rules)
                    if row.name in rule.names("network")
                ],
            ),
        ):
            if names:
                yield f"These {kind} become inactive: {names_line(names)}."

    @classmethod
    def review(cls, records: Sequence[ChangeRecord]) -> Iterator[str]:
        """Warn of orphaned addresses, and of VLANs that a gateway cannot have."""
        yield from renumbering_warnings(records)
        if tagged := [
            each.key[0] for each in records if each.section == "wan.networks" and each.after.get("vlan")
        ]:
            yield from kernel_warnings(Device.objects.filter(name__in=tagged), ["wan.vlans"])


class DhcpReservations(_LanSection):
    """Hosts that always get the same address."""

    serializer = lan.DhcpReservationSerializer
    audit = "wan.dhcp_reservation_{}"
    key = ("gateway", "mac")
    address_fields, has_local_addresses = ("address",), True
    tab = "lan/#dhcp-reservations"
    steps = (
        Step("Host", ["gateway", "mac", "address", "name"]),
        Step("IPv6", ["ipv6_suffix", "ipv6_open_ports"]),
    )
    effects = ENDED


class PortForwards(_LanSection):
    """Ports of hosts that are published on a public address."""

    serializer = lan.PortForwardSerializer
    audit = "wan.port_forward_{}"
    tab = "security/"
    bulk_path = "gateway__site"
    individual = ("target", "only_on")
    address_fields = ("target", "sources")
    effects = ENDED


class PublicAddresses(_LanSection):
    """Further public addresses of uplinks, and 1:1 NAT."""

    serializer = lan.PublicAddressSerializer
    audit = "wan.public_address_{}"
    key = ("gateway", "address")
    manual = "wan/addresses.md#further-public-addresses"
    tab = "wan/#further-public-addresses"
    address_fields, has_local_addresses = ("host",), True
    effects = ENDED

    @classmethod
    def review(cls, records: Sequence[ChangeRecord]) -> Iterator[str]:
        """Warn of a host whose address DHCP may give to another."""
        for each in records:
            host = each.after.get(
                {"wan.public_addresses": "host", "wan.port_forwards": "target"}.get(each.section, "")
            )
            if host and is_dynamic(each.key[0], host):
                yield f"DHCP at {each.key[0]} may give {host} to another host. Add a reservation for it."


class ZonePolicies(_LanSection):
    """Ordered zone rules, for any number of sites."""

    serializer = lan.ZonePolicySerializer
    audit = "wan.zone_policy_{}"
    audit_subject = "{row.name}"
    key = ("name",)
    key_lookup = ""
    site_paths = ("users__gateway__site",)
    by_site = ""
    manual = "wan/rules.md"
    address_fields = ("rules",)
    effects = ENDED
    effect_sections = ("rule_groups",)
    form = "apps.wan.lan.portal.forms:PolicyForm"

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return rows for the rules, or lines if they are many."""
        is_long = len(data.get("rules") or ()) > MAX_RULE_ROWS
        return {"rules": widgets.LinesField(required=False) if is_long else rows.zone_rules()}

    def page_of(self, row: Any) -> str:
        """Return no site, because a policy is shared."""
        return ""

    def follow_rename(self, section: str, old: Data, name: str) -> Iterable[Edit]:
        """Keep every verdict when a site or a network is renamed."""
        if section == "sites":
            return policy_names.site_edits(old["name"], name)
        return (
            policy_names.network_edits(old["gateway"], old["name"], name.lower())
            if section == "wan.networks"
            else ()
        )

    @classmethod
    def review(cls, records: Sequence[ChangeRecord]) -> Iterable[str]:
        """Warn of names that match nothing, or something else than before, and of rules that surprise."""
        return [*policy_names.name_warnings(records), *rule_warnings(records)]


class Settings(_LanSection):
    """Zone policy, DNS and usage records of gateways."""

    serializer = lan.LanSettingsSerializer
    audit = "wan.lan_settings_{}"
    key = ("gateway",)
    tab = "lan/#dns"
    bulk_path = "gateway__site"
    steps = (
        Step("Zone policy", ["gateway", "zone_policy"]),
        Step("Blocked hosts", ["blocked_hosts"]),
        Step("Inbound firewall", ["inbound_exceptions"]),
        Step("DNS", ["has_resolver", "domain", "name_servers", "forwarded_domains"]),
        Step(
            "Connection helpers",
            ["connection_helpers"],
            "A helper lets hosts open ports: enable only those that you need.",
        ),
        Step("Usage", ["counts_usage"]),
        Step("Uplink by network", ["exits"]),
        Step("Time", ["serves_time"]),
    )
    effects = ENDED
    effect_fields = ("zone_policy", "blocked_hosts")
    address_fields = ("blocked_hosts", "inbound_exceptions", "name_servers", "forwarded_domains")

    @classmethod
    def review(cls, records: Sequence[ChangeRecord]) -> Iterator[str]:
        """Warn of sources that lose their inbound exception."""
        for each in (each for each in records if each.section == "wan.lan_settings"):
            before = each.before.get("inbound_exceptions", ())
            after = each.after.get("inbound_exceptions", () if each.action == "delete" else before)
            kept = [one for one in after if "/" in one]
            if lost := [one for one in before if "/" in one and not containing(one, kept)]:
                yield f"{each.key[0]} no longer forwards connections from {names_line(lost)}; open ones end."

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return rows for the domains, and the helpers as choices."""
        domains = widgets.RowsField(
            widgets.Input("Domain", example="corp.example.com"), widgets.Input("Name server")
        )
        return {
            "forwarded_domains": domains,
            "exits": widgets.RowsField(
                widgets.Input("Network", example="guests"),
                widgets.Input("Uplink or public address", example="wan2"),
            ),
            "blocked_hosts": widgets.ListField(required=False),
            "inbound_exceptions": widgets.ListField(required=False),
            "connection_helpers": widgets.ChoicesField({name: name.upper() for name in HELPERS}),
        }

    def follow_rename(self, section: str, old: Data, name: str) -> Iterator[Edit]:
        """Keep the uplink of a network that is renamed."""
        for row in self.rows().filter(gateway__name=old["gateway"]) if section == "wan.networks" else ():
            pairs = (each.partition("=")[::2] for each in row.exits)
            exits = [f"{name.lower() if own == old['name'] else own}={way}" for own, way in pairs]
            if exits != row.exits:
                yield Edit(self.name, row.pk, {"exits": exits}, {"exits": row.exits})

    def implicit(self, site_ids: Collection[int]) -> Iterator[tuple[int, Data]]:
        """A gateway without settings records usage only if it has networks."""
        gateways = Device.objects.filter(
            site__in=site_ids, roles__contains=["wan.gateway"], stands_by=None, lan_settings=None
        )
        for site, name, count in gateways.values_list("site", "name", Count("lan_networks")):
            yield site, {"gateway": name, "counts_usage": count > 0}
