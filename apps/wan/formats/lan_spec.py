"""What a gateway should do for its own site: networks, DHCP, DNS, zones and port forwards."""

import contextlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Annotated, Final

from apps.wan.formats.pair_spec import MAX_NAME_SERVERS, MAX_ROUTED, MAX_SUBNETS
from apps.wan.lan.engine.dhcp_options import parse_option
from apps.wan.lan.engine.values import (
    network_of,
    parse_domain,
    parse_forwarded_domain,
    parse_gateway_address,
    parse_label,
    parse_suffix,
)
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.zones.engine.rules import MAX_RULES, PEOPLE, TRUSTED, ZONES, Endpoint, ZoneRule, parse_rule
from nfvportal.common.checks import flag_of, object_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.common.inputs.groups import Groups, parse_groups, prefixes_in
from nfvportal.common.inputs.records import (
    OMIT,
    address,
    choice,
    items,
    or_empty,
    pattern,
    prefix,
    record,
    whole,
    word,
)
from nfvportal.common.inputs.services import Service, parse_services, ports_text
from nfvportal.common.inputs.values import parse_mac
from nfvportal.common.name_lists import NameFilter, parse_list_versions

MAX_NETWORKS: Final = 16
MAX_BLOCKED = MAX_FILTERS = 256
MAX_HOSTS: Final = 2000
MAX_OPTIONS = MAX_DOMAINS = MAX_SOURCES = 32
# Of a port forward, with the members of its groups.
MAX_SOURCE_PREFIXES: Final = 1024
MAX_ROUTES = MAX_PUBLIC_ADDRESSES = 256
# Of one gateway, including those that a headquarters has for its branches.
MAX_FORWARDS: Final = 2048
# Hosts, and destinations, in one usage report.
MAX_TALKERS: Final = 50
MAX_VLAN: Final = 4094
# The size of the IPv6 prefix that a gateway asks its providers for, and the last of its subnets.
REQUESTED_LENGTH, MAX_IPV6_SUBNET = 56, 255
MAX_OPEN_PORTS: Final = 16
NTP_PORT: Final = 123
LEASE_MINUTES: Final = (2, 43_200)
PROVIDERS, HEADQUARTERS = "providers", "headquarters"
PROTOCOLS: Final = {"tcp": ("tcp",), "udp": ("udp",), "both": ("tcp", "udp")}
# The kernel's connection helpers, with the protocols and port of their control connections.
HELPERS: Final = {"ftp": ("tcp", 21), "tftp": ("udp", 69), "sip": ("both", 5060), "pptp": ("tcp", 1723)}
_TIME_ZONE: Final = re.compile(r"(?:[\w+-]{1,30}(?:/[\w+-]{1,30}){0,2})?", re.ASCII)
_IPV4_OR_NONE: Final = or_empty(address(4))
_PORT: Final = whole(1, 65_535)
_GATEWAY_6: Final = or_empty(partial(parse_gateway_address, version=6))


def _site_prefixes(path: str, value: object) -> dict[str, tuple[str, ...]]:
    read = items(prefix(4, 6), 0, MAX_ROUTED)
    return {name: read(f"{path}.{name}", each) for name, each in object_of(path, value).items()}


def parse_host(field: str, value: object) -> str:
    """Return an IP or MAC address in its canonical form."""
    for parse in (address(4, 6), parse_mac):
        with contextlib.suppress(InvalidInputError):
            return parse(field, value)
    raise InvalidInputError(field, f"{str(value)[:50]!r} must be a MAC or IP address")


def is_mac(host: str) -> bool:
    """Whether a result of ``parse_host`` is a MAC address."""
    return host.count(":") == 5 and "::" not in host


def parse_open_ports(field: str, value: object) -> str:
    """Return TCP and UDP services in their canonical form."""
    return " ".join(map(str, parse_services(field, str(value), MAX_OPEN_PORTS, without_ports=())))


def device_name(interface: str, vlan: int | None) -> str:
    """Return the interface that carries a network's untagged packets."""
    return f"{interface}.{vlan}" if vlan else interface


@dataclass(frozen=True, slots=True)
class Dhcp:
    """The dynamic range of a network, and the options of its leases."""

    first: Annotated[str, address(4)]
    last: Annotated[str, address(4)]
    lease_minutes: Annotated[int, whole(*LEASE_MINUTES)]
    options: Annotated[tuple[str, ...], items(parse_option, 0, MAX_OPTIONS), OMIT] = ()


@dataclass(frozen=True, slots=True)
class Network:
    """A LAN network. The addresses are the gateway's, with their length; ``vlan`` is 0 if it is untagged.

    Args:
        ipv6_subnet: its number in the prefixes that providers delegate.
        inspected_prefix: if the site has chains, the delegated prefix that they know. It takes no other.
        delegated: the address in that subnet. Only the agent fills it in.
    """

    name: Annotated[str, parse_label]
    interface: Annotated[str, interface_of]
    address: Annotated[str, partial(parse_gateway_address, version=4)]
    zone: Annotated[str, choice(*ZONES)] = TRUSTED
    vlan: Annotated[int, whole(0, MAX_VLAN), OMIT] = 0
    address6: Annotated[str, _GATEWAY_6, OMIT] = ""
    dhcp: Annotated[Dhcp | None, record(Dhcp), OMIT] = None
    ipv6_subnet: Annotated[int | None, whole(0, MAX_IPV6_SUBNET), OMIT] = None
    inspected_prefix: Annotated[str | None, or_empty(prefix(6)), OMIT] = None
    delegated: Annotated[str, _GATEWAY_6, OMIT] = ""

    @property
    def device(self) -> str:
        """Its interface, or the VLAN on it."""
        return device_name(self.interface, self.vlan)

    @property
    def addresses(self) -> tuple[str, ...]:
        """The gateway's addresses."""
        return tuple(filter(None, (self.address, self.address6, self.delegated)))

    @property
    def prefixes(self) -> tuple[str, ...]:
        """Its prefixes, that of IPv4 first."""
        return tuple(map(network_of, self.addresses))

    @property
    def fixed_prefixes(self) -> tuple[str, ...]:
        """Those that no provider changes."""
        return tuple(network_of(each) for each in (self.address, self.address6) if each)

    @property
    def delegated_prefix(self) -> str:
        """The one that a provider has delegated; may be empty."""
        return self.delegated and network_of(self.delegated)


@dataclass(frozen=True, slots=True)
class Host:
    """A DHCP reservation or lease."""

    mac: Annotated[str, parse_mac]
    address: Annotated[str, address(4)]
    name: Annotated[str, or_empty(parse_label), OMIT] = ""
    ipv6_suffix: Annotated[str, or_empty(parse_suffix), OMIT] = ""
    ipv6_open_ports: Annotated[str, parse_open_ports, OMIT] = ""


@dataclass(frozen=True, slots=True)
class Dns:
    """The site's name service.

    Args:
        servers: the resolver's upstream servers; none: the provider's. Without the resolver, hosts get these.
        forwarded: ``domain=server``, for domains with a server of their own.
    """

    has_resolver: Annotated[bool, flag_of, OMIT] = True
    domain: Annotated[str, parse_domain, OMIT] = "lan"
    servers: Annotated[tuple[str, ...], items(address(4, 6), 0, MAX_NAME_SERVERS), OMIT] = ()
    forwarded: Annotated[tuple[str, ...], items(parse_forwarded_domain, 0, MAX_DOMAINS), OMIT] = ()


@dataclass(frozen=True, slots=True)
class Forward:
    """A port forward.

    Args:
        target_port: 0 keeps the port.
        sources: the prefixes that may connect from outside; none: all.
        via: whose uplinks it is on. With ``headquarters``, this gateway translates only for its own hosts.
        uplink: the only one that it is on; empty: all.
        address: one of the further public addresses; empty: the uplinks' own.
    """

    name: Annotated[str, word(130)]
    protocol: Annotated[str, choice(*PROTOCOLS)]
    first_port: Annotated[int, _PORT]
    last_port: Annotated[int, _PORT]
    target: Annotated[str, address(4)]
    target_port: Annotated[int, whole(0, 65_535), OMIT] = 0
    sources: Annotated[tuple[str, ...], items(prefix(4), 0, MAX_SOURCE_PREFIXES), OMIT] = ()
    via: Annotated[str, choice(PROVIDERS, HEADQUARTERS), OMIT] = PROVIDERS
    uplink: Annotated[str, or_empty(interface_of), OMIT] = ""
    address: Annotated[str, _IPV4_OR_NONE, OMIT] = ""

    @property
    def ports(self) -> str:
        """The public ports."""
        return ports_text(self.first_port, self.last_port)

    @property
    def target_ports(self) -> str:
        """The ports of the target."""
        return str(self.target_port or self.ports)


@dataclass(frozen=True, slots=True)
class StaticRoute:
    """A network behind a router of the LAN."""

    prefix: Annotated[str, prefix(4, 6)]
    via: Annotated[str, address(4, 6)]


@dataclass(frozen=True, slots=True)
class PublicAddress:
    """A further address on an uplink."""

    uplink: Annotated[str, interface_of]
    address: Annotated[str, address(4)]


@dataclass(frozen=True, slots=True)
class Exit:
    """The uplink by which some hosts break out while it works. Without ``address`` they get the uplink's own.

    A single host with an address has 1:1 NAT, and never gets another: its mail would bounce instead of wait.
    """

    source: Annotated[str, prefix(4)]
    uplink: Annotated[str, interface_of]
    address: Annotated[str, _IPV4_OR_NONE, OMIT] = ""

    @property
    def is_one_to_one(self) -> bool:
        """Whether it is that of such a host."""
        return bool(self.address) and self.source.endswith("/32")


@dataclass(frozen=True, slots=True)
class LanSpec:
    """The site of a gateway.

    Args:
        leases: for a standby gateway, those of the active one.
        sites: the prefixes of each site that ``rules`` name. A site that no longer exists is missing.
        people: the prefixes of the remote devices of each ``person:NAME`` and ``group:NAME`` in ``rules``.
        proxy_addresses: further addresses of the gateway, with which its TCP proxy uses every link.
        filters: the live web filters of the site's chains.
        lists: the digests of the block lists that those and ``rules`` name. One without entries is missing.
        groups: those that ``rules`` name.
        time_zone: of the site, if a rule has a schedule.
        exits: the first that contains a host applies.
        client_id: for DHCPv6. A standby or a replacement has the same one, and so gets the same prefixes.
    """

    networks: Annotated[tuple[Network, ...], items(record(Network), 0, MAX_NETWORKS), OMIT] = ()
    reservations: Annotated[tuple[Host, ...], items(record(Host), 0, MAX_HOSTS), OMIT] = ()
    leases: Annotated[tuple[Host, ...], items(record(Host), 0, MAX_HOSTS), OMIT] = ()
    dns: Annotated[Dns, record(Dns), OMIT] = Dns()
    rules: Annotated[tuple[ZoneRule, ...], items(parse_rule, 0, MAX_RULES), OMIT] = ()
    sites: Annotated[Mapping[str, tuple[str, ...]] | None, _site_prefixes, OMIT] = None
    people: Annotated[Mapping[str, tuple[str, ...]] | None, _site_prefixes, OMIT] = None
    forwards: Annotated[tuple[Forward, ...], items(record(Forward), 0, MAX_FORWARDS), OMIT] = ()
    proxy_addresses: Annotated[tuple[str, ...], items(address(4), 0, MAX_SUBNETS), OMIT] = ()
    counts_usage: Annotated[bool, flag_of, OMIT] = False
    helpers: Annotated[tuple[str, ...], items(choice(*HELPERS), 0, len(HELPERS)), OMIT] = ()
    blocked_hosts: Annotated[tuple[str, ...], items(parse_host, 0, MAX_BLOCKED), OMIT] = ()
    filters: Annotated[tuple[NameFilter, ...], items(record(NameFilter), 0, MAX_FILTERS), OMIT] = ()
    lists: Annotated[Mapping[str, str] | None, parse_list_versions, OMIT] = None
    groups: Annotated[Groups | None, parse_groups, OMIT] = None
    time_zone: Annotated[str, pattern(_TIME_ZONE, "a time zone such as Europe/Paris"), OMIT] = ""
    routes: Annotated[tuple[StaticRoute, ...], items(record(StaticRoute), 0, MAX_ROUTES), OMIT] = ()
    public_addresses: Annotated[
        tuple[PublicAddress, ...], items(record(PublicAddress), 0, MAX_PUBLIC_ADDRESSES), OMIT
    ] = ()
    exits: Annotated[tuple[Exit, ...], items(record(Exit), 0, MAX_PUBLIC_ADDRESSES + MAX_NETWORKS), OMIT] = ()
    serves_time: Annotated[bool, flag_of, OMIT] = False
    client_id: Annotated[str, pattern(re.compile("[0-9a-f]{32}"), "32 hexadecimal digits"), OMIT] = "0" * 32

    @property
    def has_resolver(self) -> bool:
        """Whether the gateway resolves names for hosts."""
        return bool(self.networks) and self.dns.has_resolver

    def prefixes_of(self, endpoint: Endpoint) -> tuple[str, ...]:
        """Return the prefixes of an endpoint that is known by its addresses; none for any other."""
        if endpoint.kind in PEOPLE:
            return (self.people or {}).get(str(endpoint), ())
        if endpoint.kind == "site":
            return (self.sites or {}).get(endpoint.value, ())
        return prefixes_in(self.members_of(endpoint))

    def members_of(self, endpoint: Endpoint) -> tuple[str, ...]:
        """Return the addresses and host names that an endpoint lists."""
        return endpoint.members(self.groups or {})

    def services_of(self, rule: ZoneRule) -> tuple[Service, ...]:
        """Return the services of a rule, with those of its groups."""
        return rule.services_in(self.groups) if self.groups else rule.services

    @property
    def host_names(self) -> set[str]:
        """The names whose addresses the rules need."""
        return {name for rule in self.rules for name in rule.host_names(self.groups or {})}

    def routed_by(self, network: Network) -> list[str]:
        """Return the prefixes behind the routers of a network."""
        return [each.prefix for each in self.routes if containing(each.via, network.prefixes)]

    def devices(self, *zones: str) -> set[str]:
        """Return the interfaces of the networks in some zones."""
        return {network.device for network in self.networks if network.zone in zones}


NO_LAN: Final = LanSpec()
MAX_ENDED: Final = 200


@dataclass(frozen=True, slots=True)
class Ended:
    """The connections of one client to one service."""

    client: Annotated[str, address(4, 6)]
    server: Annotated[str, address(4, 6)]
    service: Annotated[str, pattern(re.compile(r"[a-z0-9:]{1,20}"), "a service such as tcp:443")]
    count: Annotated[int, whole(1, 2**31)]


@dataclass(frozen=True, slots=True)
class EndedConnections:
    """A gateway's preview of another ``LanSpec``."""

    ended: Annotated[tuple[Ended, ...], items(record(Ended), 0, MAX_ENDED)]
    is_partial: Annotated[bool, flag_of]
    lacks_list: Annotated[bool, flag_of, OMIT] = False
