"""Brings the rows of a LAN into their canonical form, and checks them against the rest of their site.

Each function raises ``InvalidInputError``, which names the field.
"""

import re
from collections.abc import Callable, Iterable
from ipaddress import IPv4Address, IPv4Interface, ip_address, ip_network
from typing import Any

from django.db.models import QuerySet

from apps.wan.formats.gateway_spec import parse_unicast
from apps.wan.formats.lan_spec import (
    HELPERS,
    MAX_BLOCKED,
    MAX_DOMAINS,
    MAX_HOSTS,
    MAX_NETWORKS,
    MAX_OPTIONS,
    MAX_SOURCES,
    is_mac,
    parse_host,
    parse_open_ports,
)
from apps.wan.formats.pair_spec import MAX_NAME_SERVERS
from apps.wan.formats.remote_spec import HIDDEN_PREFIX, REMOTE_INTERFACE
from apps.wan.forwards.portal.checks import exits_clean, forward_groups_check, only_on_clean, target_check
from apps.wan.internet.engine.policy import MAX_INBOUND, parse_inbound
from apps.wan.lan.engine import values
from apps.wan.lan.engine.dhcp_options import check_option
from apps.wan.lan.portal.models import DhcpReservation, LanNetwork, LanSettings, PortForward, ZonePolicy
from apps.wan.lan.portal.site_rows import SiteRows
from apps.wan.pairs.portal.models import VirtualSubnet, prefix_overlaps
from apps.wan.remote.portal.models import PeopleGroup
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.standby.portal.shared_addresses import shared_addresses
from apps.wan.zones.engine.rules import (
    ISOLATED,
    MAX_LISTS,
    MAX_RULES,
    ZONES,
    ZoneRule,
    is_comment,
    named_ipv6,
    names_in,
    parse_rule,
    rules_of,
)
from apps.wan.zones.portal.delegated import undelegated_check
from apps.wan.zones.portal.groups import policy_groups_check
from nfvportal.common.checks import choice_of, list_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import INTERFACE_MAX_BYTES, interface_of
from nfvportal.common.inputs.groups import ADDRESSES, REFERENCE, split_port_groups
from nfvportal.common.inputs.notations import list_items
from nfvportal.common.inputs.records import address, prefix
from nfvportal.common.inputs.values import parse_mac, parse_port_ranges, quoted
from nfvportal.plugins import PortUse
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.inventory.ports import ports_check
from nfvportal.portal.lists.groups import groups_named
from nfvportal.portal.lists.models import Kind
from nfvportal.portal.lists.selectors import lists_check


def network_clean(row: LanNetwork, site: SiteRows) -> None:
    """Check a network. Whether it overlaps another branch's shows when it becomes a virtual subnet."""
    row.name, row.interface = values.parse_label("name", row.name), interface_of("interface", row.interface)
    row.address = values.parse_gateway_address("address", row.address, 4)
    row.address6 = row.address6 and values.parse_gateway_address("address6", row.address6, 6)
    row.dhcp_range = row.dhcp_range and "-".join(
        values.parse_range("dhcp_range", row.dhcp_range, row.address)
    )
    row.dhcp_options = _each("dhcp_options", row.dhcp_options, check_option, MAX_OPTIONS)
    if len(row.device.encode()) > INTERFACE_MAX_BYTES:
        raise InvalidInputError(
            "interface", f"the VLAN's name {row.device} exceeds {INTERFACE_MAX_BYTES} characters"
        )
    gateway, device = row.gateway, row.device
    if port := next((each for each in site.wan_ports[gateway.pk] if each.name == device), None):
        use = f"the uplink of {port.link}" if port.link else "an Internet uplink"
        raise InvalidInputError("interface", f"{device} is {use}; select a LAN port")
    if device == "lo":
        raise InvalidInputError("interface", "must be a LAN port, not the loopback")
    _remote_network_check(row, site.networks[gateway.pk])
    ports_check("interface", gateway, [PortUse(row.interface), PortUse(device)], app="wan")
    others = _others(row, site.networks[gateway.pk], MAX_NETWORKS)
    _unique("name", row, others)
    for other in others:
        if row.ipv6_subnet is not None and other.ipv6_subnet == row.ipv6_subnet:
            raise InvalidInputError("ipv6_subnet", f"{row.ipv6_subnet} is already used by network {other}")
        if other.device == device and other.zone != row.zone:
            limit = f"{device} also carries {other} ({ZONES[other.zone]}); another zone needs its own VLAN or port"
            raise InvalidInputError("zone", limit)
    known = [(each, f"network {other}") for other in others for each in other.prefixes]
    if gateway.pk in site.headquarters:
        branches = VirtualSubnet.objects.filter(prefix_overlaps(row.prefixes), pair__gateway_b=gateway)
        known += [(each, f"site pair {name}") for each, name in branches.values_list("prefix", "pair__name")]
    known += [(each, f"IPsec peer {peer}") for peer in site.peers[gateway.pk] for each in peer.prefixes]
    uplinks = site.wan_ports[gateway.pk]
    known += [(values.network_of(each), f"uplink {end.name}") for end in uplinks for each in end.addresses]
    for field, own in zip(("address", "address6"), map(ip_network, row.prefixes), strict=False):
        if clash := next((each for each in known if ip_network(each[0]).overlaps(own)), None):
            raise InvalidInputError(field, f"{own} overlaps {clash[0]} of {clash[1]}")


def _remote_network_check(row: LanNetwork, networks: Iterable[LanNetwork]) -> None:
    """The network of remote devices is closed until a rule opens it."""
    if row.interface.startswith(HIDDEN_PREFIX):
        raise InvalidInputError("interface", "belongs to remote access; select a LAN port")
    stored = next((each for each in networks if each.interface == REMOTE_INTERFACE), None)
    if row.interface != REMOTE_INTERFACE:
        if stored == row and hasattr(row.gateway, "remote_access"):
            raise InvalidInputError("interface", "cannot be changed while remote access uses this network")
        return
    if stored and stored != row:
        raise InvalidInputError("interface", f"the network {stored} holds the remote devices already")
    if row.zone != ISOLATED:
        raise InvalidInputError(
            "zone", "must be isolated for remote devices; zone rules then give people access"
        )
    for name in ("has_dhcp", "vlan", "address6", "ipv6_subnet"):
        if getattr(row, name) or (name == "ipv6_subnet" and row.ipv6_subnet == 0):
            raise InvalidInputError(name, "must be off or empty in the network of remote devices")


def reservation_clean(row: DhcpReservation) -> None:
    """Check a DHCP reservation."""
    row.mac, row.address = parse_mac("mac", row.mac), address(4)("address", row.address.strip())
    row.name = row.name and values.parse_label("name", row.name)
    if int(row.mac[:2], 16) & 1 or not int(row.mac.replace(":", ""), 16):
        raise InvalidInputError("mac", "must be the address of one host, not a group address")
    served = [IPv4Interface(each.address) for each in row.gateway.lan_networks.all() if each.has_dhcp]
    own = next((each for each in served if IPv4Address(row.address) in each.network), None)
    if own is None and not DhcpReservation.objects.filter(pk=row.pk, address=row.address).exists():
        known = ", ".join(str(each.network) for each in served) or "it has none"
        raise InvalidInputError("address", f"must be in a network of this site that has DHCP ({known})")
    if own and IPv4Address(row.address) in (own.ip, own.network[0], own.network[-1]):
        raise InvalidInputError(
            "address", f"must not be the gateway's address, or the first or last of {own.network}"
        )
    others = _others(row, row.gateway.dhcp_reservations.all(), MAX_HOSTS)
    for field in ("mac", "address", "name"):
        _unique(field, row, others)
    _reserved_ipv6_clean(row, others)


def _reserved_ipv6_clean(row: DhcpReservation, others: Iterable[DhcpReservation]) -> None:
    row.ipv6_open_ports = parse_open_ports("ipv6_open_ports", row.ipv6_open_ports)
    if not row.ipv6_suffix:
        if row.ipv6_open_ports:
            raise InvalidInputError("ipv6_open_ports", "needs an IPv6 suffix, like ::25")
        return
    row.ipv6_suffix = values.parse_suffix("ipv6_suffix", row.ipv6_suffix)
    for network in (
        each for each in row.gateway.lan_networks.all() if containing(row.address, each.prefixes)
    ):
        _unique("ipv6_suffix", row, (each for each in others if containing(each.address, network.prefixes)))
        own = network.address6.partition("/")[0]
        if own and values.host_address(network.prefixes[1], row.ipv6_suffix) == own:
            raise InvalidInputError("ipv6_suffix", f"is that of the gateway, {own}")


def forward_clean(row: PortForward) -> None:
    """Check a port forward, apart from its conflicts with others."""
    row.name, row.target = values.parse_label("name", row.name), address(4)("target", row.target.strip())
    plain, groups = split_port_groups(row.ports)
    is_group = len(groups) == 1 and not plain.strip()
    row.ports = groups[0] if is_group else ",".join(parse_port_ranges("ports", row.ports, 8))
    row.sources = _each("sources", row.sources, _source, MAX_SOURCES)
    forward_groups_check(row)
    only_on_clean(row)
    if row.target_port and not row.ports.isdecimal():
        raise InvalidInputError("target_port", "must be empty for a range or list, which keeps its ports")
    target_check("target", row)
    _unique("name", row, _others(row, row.gateway.port_forwards.all(), 256))


def _source(field: str, value: object) -> str:
    text = str(value).lower()
    return text if text.startswith(ADDRESSES) and REFERENCE.fullmatch(text) else prefix(4)(field, value)


def settings_clean(row: LanSettings, site: SiteRows) -> None:
    """Check the settings of a gateway."""
    row.domain = values.parse_domain("domain", row.domain)
    row.name_servers = _each("name_servers", row.name_servers, parse_unicast, MAX_NAME_SERVERS)
    row.forwarded_domains = _each(
        "forwarded_domains",
        _one_server_each(row.forwarded_domains),
        values.parse_forwarded_domain,
        MAX_DOMAINS,
    )
    row.connection_helpers = _each("connection_helpers", row.connection_helpers, _helper, 2 * len(HELPERS))
    row.blocked_hosts = _each("blocked_hosts", row.blocked_hosts, parse_host, MAX_BLOCKED)
    row.inbound_exceptions = _each("inbound_exceptions", row.inbound_exceptions, _exception, MAX_INBOUND)
    row.exits = _each("exits", row.exits, lambda _, each: str(each), MAX_NETWORKS)
    if row.exits:
        exits_clean(row)
    _delegated_addresses_check(row)
    if row.zone_policy and any(each.schedule for each in rules_of(row.zone_policy.rules)):
        _time_zones_check("zone_policy", Site.objects.filter(pk=row.gateway.site_id))
    has_servers = row.name_servers or row.forwarded_domains
    own = {each.partition("/")[0] for each in shared_addresses(row.gateway)} if has_servers else set()
    forwarded = [each.partition("=")[2] for each in row.forwarded_domains]
    for field, servers in (("name_servers", row.name_servers), ("forwarded_domains", forwarded)):
        if looping := own.intersection(servers):
            raise InvalidInputError(field, f"{min(looping)} is the gateway itself; give another name server")
    if not row.has_resolver and not row.name_servers:
        raise InvalidInputError("name_servers", "hosts need at least one if the gateway has no resolver")
    if not row.has_resolver and row.forwarded_domains:
        raise InvalidInputError("forwarded_domains", "needs the DNS resolver")
    if site.settings.get(row.gateway_id, row) != row:
        raise InvalidInputError("gateway", f"{row.gateway} already has LAN settings")


def _delegated_addresses_check(row: LanSettings) -> None:
    """What is stored already may stay, so that the other settings can still be changed."""
    rules = rules_of(row.zone_policy.rules) if row.zone_policy else ()
    blocked = {each for each in row.blocked_hosts if ":" in each and not is_mac(each)}
    named = named_ipv6(rules, groups_named({each for rule in rules for each in rule.references}))
    if not (named or blocked):
        return
    stored = LanSettings.objects.filter(pk=row.pk).first() or LanSettings()
    if stored.zone_policy_id != row.zone_policy_id:
        undelegated_check("zone_policy", named, [row.gateway_id])
    added = sorted(blocked.difference(stored.blocked_hosts))
    undelegated_check("blocked_hosts", added, [row.gateway_id], "block the host's MAC address")


def _helper(field: str, value: object) -> str:
    return choice_of(field, str(value).lower(), tuple(HELPERS))


def policy_clean(row: ZonePolicy) -> None:
    """Check a zone policy. A rule may name a network that only some of its sites have."""
    lines, rules = [], list[ZoneRule]()
    for text in list_of("rules", row.rules, 0, 2 * MAX_RULES, "rules and comments"):
        if _is_blank(text):
            continue
        if is_comment(text):
            lines.append(text_of("rules", " ".join(text.split()), 200))
            continue
        try:
            rules.append(parse_rule("rules", text))
        except InvalidInputError as error:
            raise InvalidInputError("rules", f"rule {len(rules) + 1}: {error.limit}") from error
        lines.append(str(rules[-1]))
    list_of("rules", rules, 0, MAX_RULES, "rules")
    members = policy_groups_check(rules)
    if row.pk and any(each.schedule for each in rules):
        _time_zones_check("rules", Site.objects.filter(devices__lan_settings__zone_policy=row))
    named = {name for rule in rules for name in rule.names("site")}
    ipv6 = set(named_ipv6(rules, members))
    if row.pk and (named or ipv6):
        stored = ZonePolicy.objects.filter(pk=row.pk).values_list("rules", flat=True).first() or ()
        added = ipv6.difference(named_ipv6(rules_of(stored), members))
        undelegated_check("rules", sorted(added), row.users.values_list("gateway", flat=True))
        named -= names_in(stored, "site")
    if unknown := named and named.difference(
        Site.objects.filter(name__in=named).values_list("name", flat=True)
    ):
        number = next(at for at, rule in enumerate(rules, 1) if min(unknown) in rule.names("site"))
        raise InvalidInputError("rules", f"rule {number}: there is no site {quoted(min(unknown))}")
    groups = {name for rule in rules for name in rule.names("group")}
    if unknown := groups and groups.difference(
        PeopleGroup.objects.filter(name__in=groups).values_list("name", flat=True)
    ):
        raise InvalidInputError(
            "rules", f"there is no group {quoted(min(unknown))}; add it under Remote access > Groups"
        )
    lists = {name for rule in rules for name in rule.names("list")}
    list_of("rules", sorted(lists), 0, MAX_LISTS, "different block lists")
    lists_check("rules", lists, Kind.ADDRESSES)
    row.rules = lines


def _time_zones_check(field: str, sites: QuerySet[Site]) -> None:
    if site := sites.filter(time_zone="").first():
        raise InvalidInputError(
            field, f"a schedule needs the time zone of site {site}; edit the site to set it"
        )


def _is_blank(line: object) -> bool:
    return isinstance(line, str) and not line.strip()


def _one_server_each(value: Any) -> Any:
    """Repeat a domain for each of its servers.

    >>> _one_server_each(["a.example=10.0.0.1, 10.0.0.2 b.example = 10.0.0.3"])
    ['a.example=10.0.0.1', 'a.example=10.0.0.2', 'b.example=10.0.0.3']
    """
    items = [value] if isinstance(value, str) else value
    if not isinstance(items, list) or not all(isinstance(item, str) for item in items):
        return value
    words, domain = [], ""
    for item in (item for item in items if not is_comment(item)):
        for word in list_items(re.sub(r" ?= ?", "=", item)):
            if "=" in word:
                domain = word.partition("=")[0]
            words.append(f"{domain}={word}" if domain and _is_address(word) else word)
    return words


def _is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def _exception(field: str, item: object) -> str:
    return parse_inbound(field, [str(item).lower()])[0].to_json()


def _each(field: str, value: object, parse: Callable[[str, object], str], most: int) -> list[str]:
    """Return the different items of a list; a single text is a list of one."""
    listed = list_of(field, [value] if isinstance(value, str) else value or [], 0, most)
    listed = [item for item in listed if not (is_comment(item) or _is_blank(item))]
    if parse is not check_option:  # its values contain commas
        words = [word for item in listed for word in list_items(re.sub(r" ?= ?", "=", str(item))) or [item]]
        listed = list_of(field, words, 0, most)
    return list(dict.fromkeys(parse(field, item) for item in listed))


def _others(row: Any, siblings: Iterable[Any], most: int) -> list[Any]:
    others = [each for each in siblings if each != row]
    if len(others) >= most:
        raise InvalidInputError("gateway", f"can have at most {most:,} {row._meta.verbose_name_plural}")
    return others


def _unique(field: str, row: Any, others: Iterable[Any]) -> None:
    value = getattr(row, field)
    if other := next((each for each in others if value and getattr(each, field) == value), None):
        raise InvalidInputError(field, f"{value} is already used by {row._meta.verbose_name} {other}")
