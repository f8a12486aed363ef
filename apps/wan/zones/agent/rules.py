"""The nftables rules of zones.

Every packet is checked, and a reply against the mirrored rules, so that a change also ends open connections. A local
network is recognised by its interface, which a host cannot forge. A proxied connection passes the input and output
hooks instead of the forward hook, and has no interface on the side of the other site. ``verdicts.py`` mirrors them.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import product
from pathlib import Path
from typing import Final, NamedTuple

from apps.wan.formats.direct_spec import DIRECT_INTERFACE, DIRECT_PORT, DIRECT_PROBE_PORT
from apps.wan.formats.dns_views import running_views
from apps.wan.formats.gateway_spec import STANDBY_INTERFACE, STANDBY_PORT, SYNC_PORT
from apps.wan.formats.lan_ipv6 import openings
from apps.wan.formats.lan_spec import NO_LAN, NTP_PORT, PROTOCOLS, LanSpec, Network, is_mac
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.formats.remote_spec import HIDDEN_PREFIX, REMOTE_INTERFACE
from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.lan.engine.dhcp_options import DNS_SERVER, option_values
from apps.wan.lan.engine.name_access import covers_dns
from apps.wan.shared.agent.nft import interface_set, prefix_list, prefix_set, service_match
from apps.wan.shared.engine.addresses import of_version, version_of
from apps.wan.shared.engine.site_prefixes import PRIVATE as LOCAL_RANGES
from apps.wan.shared.engine.site_prefixes import containing, is_default_route
from apps.wan.zones.agent.counterparts import Counterparts
from apps.wan.zones.agent.dns_rules import TO_PORT, DnsRules
from apps.wan.zones.agent.group_sets import GroupSets
from apps.wan.zones.agent.host_names import Addresses
from apps.wan.zones.agent.list_sets import ListSets
from apps.wan.zones.agent.outcomes import PASSED_SET, Outcomes, is_long
from apps.wan.zones.agent.peer_zones import PeerZones
from apps.wan.zones.engine.rules import (
    INTERNET_ONLY,
    ISOLATED,
    TRUSTED,
    ZONES,
    Endpoint,
    ZoneRule,
)
from nfvportal.agent.lists import PREFIXES
from nfvportal.common.inputs.services import Service
from nfvportal.datapath.linux.nftables import FAMILIES, chain, listed, named_set, quoted
from nfvportal.datapath.linux.numbers import (
    GUARD_ZONES_FORWARD,
    GUARD_ZONES_INPUT,
    GUARD_ZONES_OUTPUT,
    PROXY_MARK,
    ZONES_FORWARD,
    ZONES_INPUT,
    ZONES_OUTPUT,
)

TABLE: Final = "nfvportal_wan_zones"
_ICMP: Final = {4: "icmp", 6: "ipv6-icmp"}
_PING: Final = {4: "icmp type echo-request", 6: "icmpv6 type echo-request"}
# DHCP, IGMP and VRRP; DHCP, MLD, ND and VRRP.
_LINK_PROTOCOLS: Final = {
    4: ("udp dport { 67, 68 }", "meta l4proto { 2, 112 }"),
    6: ("udp dport { 546, 547 }", "icmpv6 type { 130-136, 143 }", "meta l4proto 112"),
}


class _End(NamedTuple):
    """How nftables names the interface, address and port of one end of a packet."""

    interface: str
    address: str
    port: str


_SENDER, _RECEIVER = _End("iif", "saddr", "sport"), _End("oif", "daddr", "dport")


@dataclass(frozen=True, slots=True)
class Site:
    """What the rules depend on.

    Args:
        neighbours: the addresses of BGP routers.
        peer: the address of the standby.
        blocked_addresses: interface and IP address of the hosts that are blocked by their MAC address.
        lists: the folders of the block lists that the device has.
        open_ports: of UDP, for remote access and direct tunnels.
        idle: the rules that are outside their schedules.
        hosts: the addresses of the host names in rules.
        exports: whether a log server gets the denied packets.
    """

    lan: LanSpec
    pairs: Collection[PairSpec]
    neighbours: Collection[str] = ()
    peer: str = ""
    blocked_addresses: Collection[tuple[str, str]] = ()
    lists: Mapping[str, Path] = field(default_factory=dict)
    ipsec: PeerZones = field(default_factory=PeerZones)
    open_ports: Collection[int] = ()
    idle: Collection[ZoneRule] = ()
    hosts: Addresses = field(default_factory=dict)
    exports: bool = False

    @property
    def links(self) -> set[str]:
        """The interfaces that lead to other sites. That of direct tunnels counts before it exists, and after."""
        own = {link.interface for pair in self.pairs for link in pair.links}
        return own | {DIRECT_INTERFACE} if own else own

    @property
    def probe_ports(self) -> list[int]:
        """Where probes arrive on those."""
        return [
            *(pair.probe_port for pair in self.pairs),
            *[DIRECT_PROBE_PORT] * (DIRECT_PORT in self.open_ports),
        ]

    @property
    def known(self) -> list[str]:
        """The prefixes of this site and the others."""
        known = {each for pair in self.pairs for each in (*pair.branch_prefixes, *pair.remote_prefixes)}
        known.update(each for pair in self.pairs if pair.internet for each in pair.internet.remote_prefixes)
        known.update(each for network in self.lan.networks for each in network.prefixes)
        known.update(each.prefix for each in self.lan.routes)
        return [each for each in known if not is_default_route(each)]

    @property
    def inside(self) -> list[str]:
        """The prefixes that are not the Internet."""
        return [*PRIVATE, *self.known, *self.ipsec.prefixes]

    @property
    def own_servers(self) -> list[str]:
        """Where a filtered host may ask other name servers, such as a domain controller. Not at a provider's modem."""
        named = [each.partition("=")[2] for each in self.lan.dns.forwarded]
        for dhcp in (each.dhcp for each in self.lan.networks if each.dhcp):
            named += re.findall(r"[0-9.]{7,}", option_values(dhcp.options).get(DNS_SERVER, ""))
        return [*self.known, *(each for each in named if containing(each, PRIVATE))]

    def listed_prefixes(self, name: str, version: int) -> list[str]:
        """Return the prefixes of a block list; none while the device lacks it."""
        return (self.lists[name] / PREFIXES[version]).read_text().split() if name in self.lists else []


def zone_tables(site: Site, table: str = TABLE) -> str:
    """Return the tables. Under another name they are the guard's, and count nothing.

    A guard must stay small and never be stricter. So it has no lists: it allows the Internet in their place, and
    in that of the public addresses of host names. Of the rules with a schedule, it has those that allow.
    """
    lan = site.lan
    has_rules = lan.rules or lan.blocked_hosts or lan.devices(INTERNET_ONLY, ISOLATED) or running_views(lan)
    if not (has_rules or site.ipsec.peers):
        # The first rule must know who has opened each connection. Any use of conntrack starts the tracking.
        is_tracking = site.lan != NO_LAN and table == TABLE
        return f"table inet {table} {{\n{chain('track', '', 'ct state new')}\n}}\n" * is_tracking
    return "".join(
        "\n".join(
            [f"table {family} {table} {{", *_Table(site, version, counts=table == TABLE).parts(), "}\n"]
        )
        for version, family in FAMILIES.items()
    )


def host_updates(site: Site) -> str:
    """Return the commands that give the installed tables other addresses of host names."""
    commands = []
    for version, family in FAMILIES.items():
        for name, elements in GroupSets(site.lan, version).host_elements(site.hosts).items():
            commands.append(f"flush set {family} {TABLE} {name}")
            commands += [f"add element {family} {TABLE} {name} {listed(elements)}"] if elements else []
        commands += [f"flush set {family} {TABLE} {PASSED_SET}"] if is_long(site.lan) else []
    return "\n".join([*commands, ""])


class _Table:
    """The table of one IP version."""

    def __init__(self, site: Site, version: int, *, counts: bool) -> None:
        self._counts = counts
        self._site, self._lan, self._version, self._ip = site, site.lan, version, FAMILIES[version]
        self._sites = {name: f"site{at}" for at, name in enumerate(sorted(site.lan.sites or ()))}
        self._people = {name: f"people{at}" for at, name in enumerate(sorted(site.lan.people or ()))}
        listed_names = sorted({name for rule in site.lan.rules for name in rule.names("list")})
        self._lists = {
            name: ListSets(at, version, site.listed_prefixes(name, version) if counts else ())
            for at, name in enumerate(listed_names)
        }
        self._groups, self._outcomes = (
            GroupSets(site.lan, version),
            Outcomes(site.lan, version, counts=counts, exports=site.exports),
        )
        self._rules = [(at, rule) for at, rule in enumerate(site.lan.rules, 1) if self._is_in_force(rule)]
        self._counterparts = cache(Counterparts(site.lan, site.pairs if version == 6 else ()).of)
        self._local_ranges = listed(of_version(version, LOCAL_RANGES))
        self._known_matches = cache(self._matches)
        self._reached: dict[int, ZoneRule] = {}
        self._dns = DnsRules(site.lan, version, site.own_servers, self._sent_by)

    def parts(self) -> Iterator[str]:
        """Yield its sets and chains."""
        yield from self._sets()
        chains = list(self._chains())
        yield from self._outcomes.parts(self._reached)
        yield from chains

    def _sent_by(self, network: Network) -> list[str]:
        """On an interface with several networks, a link-local address counts for each."""
        matches, whole = (
            self._matches(Endpoint("network", network.name), _SENDER),
            f'iifname "{network.device}"',
        )
        return matches + [f"{whole} ip6 saddr fe80::/10"] * (self._version == 6 and whole not in matches)

    def _is_in_force(self, rule: ZoneRule) -> bool:
        if self._counts:
            return rule not in self._site.idle
        return rule.action == "allow" or not (rule.schedule or rule.names("list"))

    def _chains(self) -> Iterator[str]:
        yield from self._dns.parts(is_guard=not self._counts)
        yield chain("queries", "", *self._queries(), "accept")
        yield chain("to_resolver", "", *self._blocks("saddr"), *self._dns.to_resolver())
        yield chain("original", "", *self._policy(_SENDER, _RECEIVER))
        yield chain("reply", "", *self._policy(_RECEIVER, _SENDER))
        yield chain(
            "transit",
            "",
            self._against_bypass(),
            *self._against_spoofing(),
            *self._blocks("saddr", "daddr"),
            "ct state related accept",
            *self._dns.in_transit(),
            "ct status expected accept" if self._lan.helpers else "",
            self._outcomes.shortcut,
            "ct direction reply goto reply",
            "goto original",
        )
        yield chain("forward", ZONES_FORWARD if self._counts else GUARD_ZONES_FORWARD, "goto transit")
        yield chain(
            "input",
            ZONES_INPUT if self._counts else GUARD_ZONES_INPUT,
            'iifname "lo" accept',
            self._against_bypass(),
            f"meta mark {PROXY_MARK:#x} fib daddr type != local goto transit",
            *self._gateway(),
        )
        yield chain(
            "output",
            ZONES_OUTPUT if self._counts else GUARD_ZONES_OUTPUT,
            'tcp flags rst ct state related accept comment "the rejection of a denied packet"',
            "meta l4proto tcp fib saddr type != local goto transit",
        )

    def _sets(self) -> Iterator[str]:
        lan, pairs, version = self._lan, self._site.pairs, self._version
        links = [link for pair in pairs for link in pair.links]
        interfaces = self._site.links
        underlays = {link.tunnel.underlay for link in links if link.tunnel}
        yield prefix_set("inside", version, self._site.inside)
        yield prefix_set(
            "own_hosts", version, [each for network in lan.networks for each in network.prefixes]
        )
        yield from (interface_set(zone, lan.devices(zone)) for zone in ZONES)
        yield interface_set("restricted", lan.devices(INTERNET_ONLY, ISOLATED))
        yield interface_set("networks", lan.devices(*ZONES))
        yield interface_set("links", interfaces)
        yield interface_set(
            "known", interfaces | underlays | lan.devices(*ZONES) | self._site.ipsec.interfaces
        )
        yield from self._site.ipsec.sets()
        yield named_set("probe_ports", "inet_service", list(map(str, self._site.probe_ports)))
        ports = [*(link.tunnel.port for link in links if link.tunnel), *self._site.open_ports]
        yield named_set("tunnel_ports", "inet_service", list(map(str, ports)))
        yield from (
            prefix_set(self._people[name], version, each) for name, each in (lan.people or {}).items()
        )
        yield prefix_set("neighbours", version, self._site.neighbours)
        yield from (prefix_set(self._sites[name], version, each) for name, each in (lan.sites or {}).items())
        for each in self._lists.values():
            yield from each.sets()
        yield from self._groups.sets(self._site.hosts)

    def _against_bypass(self) -> str:
        """A remote device's packet stays on its tunnel's interface only while the rules that pass it on are missing."""
        rule = f'iifname "{HIDDEN_PREFIX}*" drop comment "remote access is being repaired"'
        return rule if REMOTE_INTERFACE in self._lan.devices(ISOLATED) else ""

    def _against_spoofing(self) -> Iterator[str]:
        """The system may give a network more IPv6 prefixes, so only IPv4 is checked."""
        for device in sorted(self._lan.devices(INTERNET_ONLY, ISOLATED)) if self._version == 4 else ():
            networks = (each for each in self._lan.networks if each.device == device)
            behind = (prefix for each in networks for prefix in (*each.prefixes, *self._lan.routed_by(each)))
            own = prefix_list(of_version(4, behind))
            yield f'iifname "{device}" ip saddr != {own} drop comment "the source is not in this network"'

    def _blocks(self, *ends: str) -> Iterator[str]:
        """Only what a host sends has its MAC address. What is sent to it is recognised by its IP addresses."""
        hosts = self._lan.blocked_hosts
        if addresses := of_version(self._version, [each for each in hosts if not is_mac(each)]):
            yield from (f"{self._ip} {end} {listed(addresses)} goto blocked" for end in ends)
        if macs := list(filter(is_mac, hosts)):
            for lan in (
                "iifname @networks",
                "iifname != @known",
                f"iifname != @links {self._ip} saddr @inside",
            ):
                yield f"{lan} ether saddr {listed(macs)} goto blocked"
        # With the interface, a host that claims an address of another network cannot get that one blocked.
        receivers = [
            f'"{interface}" . {address}'
            for interface, address in self._site.blocked_addresses
            if version_of(address) == self._version
        ]
        if receivers and "daddr" in ends:
            yield f"oifname . {self._ip} daddr {listed(receivers)} goto blocked"

    def _policy(self, client: _End, server: _End) -> Iterator[str]:
        """Yield the rules for traffic through the gateway: the operator's, and then those of the presets."""
        for at, rule in self._rules:
            if rule.destination.kind != "gateway":
                yield from self._rule(at, rule, client, server)
        source, destination = f"{client.interface}name", f"{server.interface}name"
        accept = self._outcomes.accept
        yield from self._site.ipsec.closed(source, destination)
        yield f"{source} @{ISOLATED} goto isolated"
        for forward in self._lan.forwards if self._version == 4 else ():
            service = (
                f"meta l4proto {listed(PROTOCOLS[forward.protocol])} th {server.port} {forward.target_ports}"
            )
            target = f"ip {server.address} {forward.target} {service}"
            allowed = f'{target} {accept} comment "port forward {forward.name[:100]}"'
            if forward.sources:
                yield f"{source} != @restricted ip {client.address} {prefix_list(forward.sources)} {allowed}"
            else:
                yield from (f"{source} != @restricted {allowed}", f"ct status dnat {allowed}")
        for address, opened in openings(self._lan) if self._version == 6 else ():
            target = f"ip6 {server.address} {address} {service_match(opened, server.port)}"
            yield f'{source} != @restricted {target} {accept} comment "an open IPv6 port of this host"'
        (internet,) = self._matches(Endpoint("internet"), server)
        yield f'{source} @{INTERNET_ONLY} {internet} {accept} comment "this network reaches the Internet"'
        yield f"{source} @{INTERNET_ONLY} goto guest"
        yield f"{destination} != @restricted {accept}"
        yield from (f"{match} {accept}" for match in self._matches(Endpoint("zone", TRUSTED), client))
        yield "goto closed"

    def _gateway(self) -> Iterator[str]:
        """Yield the rules for the gateway's own ports. No rule can close those that the WAN needs."""
        yield from ("ct direction reply accept", "ct state related accept")
        yield from (f"{match} accept" for match in self._site.ipsec.needed(self._version))
        yield from self._from_ipsec_peers()
        yield from (f"{match} accept" for match in _LINK_PROTOCOLS[self._version])
        yield "iifname @links meta l4proto { tcp, udp } th dport @probe_ports accept"
        yield f"iifname @links {_PING[self._version]} accept"
        yield "iifname != @restricted udp dport @tunnel_ports accept"
        # A branch's port is random, and the headquarters counts as the client if tracking began with its packet.
        yield "iifname != @networks udp sport @tunnel_ports ct state established accept"
        yield f"{self._ip} saddr @neighbours tcp dport 179 accept"
        if self._site.peer and self._version == 4:
            yield f"ip saddr {self._site.peer} udp dport {{ {SYNC_PORT}, {STANDBY_PORT} }} accept"
            yield f'iifname "{STANDBY_INTERFACE}" accept'
        yield from self._dns.to_views()
        if self._lan.has_resolver:
            yield f"{TO_PORT} 53 jump to_resolver"
        for at, rule in self._rules:
            if rule.destination.kind == "gateway":
                yield from self._rule(at, rule, _SENDER, _RECEIVER)
        yield "iifname != @restricted accept"
        yield from (
            # Of restricted networks on one interface, an address of neither has no view.
            f"{TO_PORT} 53 {self._ip} saddr @own_hosts accept"
            if self._lan.has_resolver
            else f"{TO_PORT} 53 accept",
            f"{_PING[self._version]} accept",
            f"udp dport {NTP_PORT} accept" * self._lan.serves_time,
            "goto gateway",
        )

    def _from_ipsec_peers(self) -> Iterator[str]:
        """Yield the rules for the gateway's own ports, of which a peer gets none by default."""
        for closed in self._site.ipsec.closed("iifname"):
            for at, rule in self._rules:
                if rule.destination.kind == "gateway":
                    yield from (
                        f"iifname @peer_tunnels {each}" for each in self._rule(at, rule, _SENDER, _RECEIVER)
                    )
            yield closed

    def _queries(self) -> Iterator[str]:
        """Yield the rules for queries that were redirected to a view, and so no longer have port 53."""
        yield from self._blocks("saddr")
        for at, rule in self._rules:
            if rule.destination.kind != "gateway":
                continue
            own = self._lan.services_of(rule)
            if services := tuple(Service(each, "") for each in ("udp", "tcp") if covers_dns(own, each)):
                yield from self._rule(at, replace(rule, services=services), _SENDER, _RECEIVER)

    def _rule(self, number: int, rule: ZoneRule, client: _End, server: _End) -> Iterator[str]:
        # A site that was renamed must not escape a denial.
        ends = [
            Endpoint("sites")
            if each.kind == "site" and each.value not in self._sites and rule.action == "deny"
            else each
            for each in (rule.source, rule.destination)
        ]
        alternatives = (
            self._end_matches(rule, ends[0], client, is_source=True),
            self._end_matches(rule, ends[1], server, is_source=False),
            self._services(rule.services, server),
            [self._site.ipsec.unnamed(rule, client.interface, server.interface, self._lan)],
        )
        for matches in product(*alternatives):
            self._reached[number] = rule
            yield " ".join(filter(None, (*matches, f"goto rule{number}")))

    def _end_matches(self, rule: ZoneRule, endpoint: Endpoint, end: _End, *, is_source: bool) -> list[str]:
        is_widened = not self._counts and rule.action == "allow" and self._groups.has_hosts(endpoint)
        public = [f"{self._ip} {end.address} != {self._local_ranges}"] * is_widened
        matches = [*self._known_matches(endpoint, end), *public]
        if self._version == 6:
            implied = self._counterparts(endpoint, is_denial=rule.action == "deny", is_source=is_source)
            if implied.devices:
                matches.append(f"{end.interface}name {quoted(implied.devices)}")
            if implied.prefixes:
                spared = f" ip6 {end.address} != {listed(implied.spared)}" if implied.spared else ""
                matches.append(f"ip6 {end.address} {prefix_list(implied.prefixes)}{spared}")
        return matches

    def _services(self, services: Collection[Service], server: _End) -> list[str]:
        found = [
            f"{protocol} {server.port} {ports}"
            if ports
            else f"meta l4proto {_ICMP[self._version] if protocol == 'icmp' else protocol}"
            for service in services
            for protocol, ports in self._groups.services(service)
        ]
        return found if services else [""]

    def _matches(self, endpoint: Endpoint, end: _End) -> list[str]:
        """Return the alternatives by which a packet has an endpoint at one of its ends."""
        interface, address = f"{end.interface}name", f"{self._ip} {end.address}"
        match endpoint:
            case ("any" | "gateway", _):
                return [""]
            case ("internet", _):
                return [f"{address} != @inside {interface} != @networks"]
            case ("list", name):
                (internet,) = self._matches(Endpoint("internet"), end)
                found = [f"{each} {internet}" for each in self._lists[name].matches(address)]
                return found if self._counts else [internet]
            case ("sites", _):
                return [f"{address} @inside {interface} @links", f"{address} @inside meta {end.interface} 0"]
            case ("zone", zone):
                # A LAN that the system has configured counts as trusted.
                other = f"{address} @inside {interface} != @known meta {end.interface} != 0"
                return [f"{interface} @{zone}", *([other] if zone == TRUSTED else [])]
            case ("site", name):
                return [f"{address} @{self._sites[name]}"] if name in self._sites else []
            case ("person" | "group", _):
                own = self._people.get(str(endpoint))
                return [f'{interface} "{REMOTE_INTERFACE}" {address} @{own}'] if own else []
            case ("peer", name):
                return self._site.ipsec.matches(name, interface, address) if self._version == 4 else []
            case ("prefix" | "range", value):
                return [f"{address} {value}"] if version_of(value) == self._version else []
            case ("addresses" | "host", _):
                return self._groups.matches(endpoint, address)
        found = []
        for network in (each for each in self._lan.networks if each.name == endpoint.value):
            is_shared = sum(each.device == network.device for each in self._lan.networks) > 1
            behind = (*network.prefixes, *self._lan.routed_by(network))
            sources = [f" {address} {each}" for each in of_version(self._version, behind) if is_shared]
            found += (f'{interface} "{network.device}"{each}' for each in sources or [""])
        return found
