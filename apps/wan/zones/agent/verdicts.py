"""What the rules of ``rules.py`` decide for a connection, without installing them."""

from collections.abc import Iterable
from functools import cache
from typing import Final, NamedTuple

from apps.wan.formats.dns_views import filters_of, view_of
from apps.wan.formats.gateway_spec import STANDBY_INTERFACE, STANDBY_PORT, SYNC_PORT
from apps.wan.formats.lan_ipv6 import openings
from apps.wan.formats.lan_spec import NTP_PORT, PROTOCOLS, Forward
from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.shared.engine.addresses import of_version, version_of
from apps.wan.shared.engine.site_prefixes import containing, supernets
from apps.wan.zones.agent.counterparts import Counterparts
from apps.wan.zones.agent.dns_rules import DOT_PORT
from apps.wan.zones.agent.rules import Site
from apps.wan.zones.engine.rules import INTERNET_ONLY, ISOLATED, PEOPLE, TRUSTED, Endpoint, ZoneRule
from nfvportal.common.inputs.groups import host_names_in
from nfvportal.common.inputs.services import Service
from nfvportal.datapath.linux.dns import DNS_PORT

# In place of an interface; no real one has such a name.
GATEWAY, LINK = "the gateway", "a WAN link"
_DHCP_PORTS: Final = (67, 68, 546, 547)


class End(NamedTuple):
    """A host, and the interface behind which it is."""

    address: str
    interface: str
    mac: str = ""


class Opened(NamedTuple):
    """A connection after destination NAT. ``public_port`` is the port before that, or 0 without it."""

    client: End
    server: End
    protocol: str
    port: int
    public_port: int = 0


def reaches(forward: Forward, opened: Opened) -> bool:
    """Whether a connection is one to the target of a forward."""
    services = (Service(each, forward.target_ports) for each in PROTOCOLS[forward.protocol])
    return opened.server.address == forward.target and _is_among(services, opened)


def _is_among(services: Iterable[Service], opened: Opened) -> bool:
    ranges = ((ports or "0-65535").split("-") for protocol, ports in services if protocol == opened.protocol)
    return any(int(ends[0]) <= opened.port <= int(ends[-1]) for ends in ranges)


class Policy:
    """The zones and rules of a site."""

    def __init__(self, site: Site) -> None:
        self._site, self._lan, inside = site, site.lan, site.inside
        self._zones = {network.device: network.zone for network in site.lan.networks}
        self._tunnels = [link.tunnel for pair in site.pairs for link in pair.links if link.tunnel]
        self._known = {LINK, *self._zones, *(each.underlay for each in self._tunnels)}
        self.is_inside = cache(lambda address: bool(containing(address, inside)))
        self._rules = [rule for rule in site.lan.rules if rule not in site.idle]
        self._prefixes = cache(lambda endpoint: set(site.lan.prefixes_of(endpoint)))
        self._counterparts = cache(Counterparts(site.lan, site.pairs).of)
        self._openings = openings(site.lan)
        self._is = cache(self._matches)
        self._listed = cache(lambda name, version: set(site.listed_prefixes(name, version)))

    def allows(self, opened: Opened) -> bool:
        """Whether the connection's packets pass."""
        is_local = opened.server.interface == GATEWAY
        ipsec = self._site.ipsec
        has_peer = any(ipsec.name_at(end.address) for end in (opened.client, opened.server))
        if is_local and ipsec.is_needed(opened.client.address, opened.protocol, opened.port):
            return True
        if is_local and not has_peer and self._is_needed(opened):
            return True
        hosts = {opened.client.address, opened.client.mac, opened.server.address, opened.server.mac}
        if not is_local and not hosts.isdisjoint(self._lan.blocked_hosts):
            return False
        if opened.protocol in ("tcp", "udp") and self._refuses_dns(opened):
            return False
        for rule in self._rules:
            if (rule.destination.kind == "gateway") == is_local and self._applies(rule, opened):
                return rule.action == "allow"
        if has_peer:
            return False
        if is_local:
            is_time = self._lan.serves_time and (opened.protocol, opened.port) == ("udp", NTP_PORT)
            is_service = is_time or opened.port == DNS_PORT or opened.protocol == "icmp"
            return is_service or not self._is_restricted(opened.client)
        return self._preset_allows(opened)

    def is_open(self, opened: Opened) -> bool:
        """Whether a connection is one to an open IPv6 port of a host."""
        return _is_among(
            (each.service for each in self._openings if each.address == opened.server.address), opened
        )

    def _refuses_dns(self, opened: Opened) -> bool:
        client, server, _, port, _ = opened
        if port not in (DNS_PORT, DOT_PORT) or not self._lan.has_resolver:
            return False
        view = view_of(self._lan, client.address)
        if server.interface == GATEWAY:
            is_blocked = not {client.address, client.mac}.isdisjoint(self._lan.blocked_hosts)
            return port == DNS_PORT and (is_blocked or (view is not None and not view.access))
        is_filtered = view is not None and bool(filters_of(self._lan, view.network))
        return is_filtered and not containing(server.address, self._site.own_servers)

    def _preset_allows(self, opened: Opened) -> bool:
        client, server, zone = opened.client, opened.server, self._zones.get(opened.client.interface)
        if zone == ISOLATED:
            return False
        for forward in (each for each in self._lan.forwards if reaches(each, opened)):
            is_listed = not forward.sources or containing(client.address, forward.sources)
            if (zone != INTERNET_ONLY and is_listed) or (opened.public_port and not forward.sources):
                return True
        if zone == INTERNET_ONLY:
            return self._is(Endpoint("internet"), server)
        is_reachable = not self._is_restricted(server) or self.is_open(opened)
        return is_reachable or self._is(Endpoint("zone", TRUSTED), client)

    def _is_needed(self, opened: Opened) -> bool:
        """Whether it goes to a port of the gateway that no rule closes."""
        client, _, protocol, port, _ = opened
        if client.interface == LINK and (protocol == "icmp" or port in self._site.probe_ports):
            return True
        if protocol == "udp":
            ports = (*(each.port for each in self._tunnels), *self._site.open_ports)
            is_tunnel = not self._is_restricted(client) and port in ports
            is_standby = client.address == self._site.peer or client.interface == STANDBY_INTERFACE
            return is_tunnel or port in _DHCP_PORTS or (is_standby and port in (SYNC_PORT, STANDBY_PORT))
        return protocol in ("ip:2", "ip:112") or (port == 179 and client.address in self._site.neighbours)

    def _is_restricted(self, end: End) -> bool:
        return self._zones.get(end.interface) in (INTERNET_ONLY, ISOLATED)

    def _applies(self, rule: ZoneRule, opened: Opened) -> bool:
        for endpoint, end in ((rule.source, opened.client), (rule.destination, opened.server)):
            if self._site.ipsec.name_at(end.address) and not self._site.ipsec.may_match(
                rule, endpoint, self._lan
            ):
                return False
            is_gone = endpoint.kind == "site" and endpoint.value not in (self._lan.sites or ())
            implied = self._counterparts(
                endpoint, is_denial=rule.action == "deny", is_source=end is opened.client
            )
            if implied.has(end.address, end.interface):
                continue
            if not self._is(Endpoint("sites") if is_gone and rule.action == "deny" else endpoint, end):
                return False
        return not rule.services or _is_among(self._lan.services_of(rule), opened)

    def _matches(self, endpoint: Endpoint, end: End) -> bool:
        kind, value = endpoint
        if kind == "internet":
            return not self.is_inside(end.address) and end.interface not in self._zones
        if kind == "list":
            listed = self._listed(value, version_of(end.address))
            return self._is(Endpoint("internet"), end) and not listed.isdisjoint(supernets(end.address))
        if kind == "peer":
            return self._site.ipsec.name_at(end.address) == value
        if kind in ("sites", "zone", "network") and self._site.ipsec.name_at(end.address):
            return False
        if kind == "sites":
            return end.interface == LINK and self.is_inside(end.address)
        if kind == "zone":
            is_unmanaged = (
                value == TRUSTED and end.interface not in self._known and self.is_inside(end.address)
            )
            return is_unmanaged or self._zones.get(end.interface) == value
        if kind == "network":
            sharing = [each for each in self._lan.networks if each.device == end.interface]
            own = (
                of_version(version_of(end.address), (*each.prefixes, *self._lan.routed_by(each)))
                for each in sharing
                if each.name == value
            )
            return any(
                len(sharing) == 1 or not prefixes or containing(end.address, prefixes) for prefixes in own
            )
        if kind in PEOPLE and end.interface != REMOTE_INTERFACE:
            return False
        names = host_names_in(self._lan.members_of(endpoint))
        if kind in ("any", "gateway") or any(end.address in self._site.hosts.get(each, ()) for each in names):
            return True
        return not self._prefixes(endpoint).isdisjoint(supernets(end.address))
