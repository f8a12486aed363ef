"""What a gateway is connected to: which interfaces lead to Internet providers, and which networks are its own."""

import re
import socket
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import ip_interface
from typing import Final

from apps.wan.formats.gateway_spec import GatewaySettings
from apps.wan.formats.pair_spec import GatewayLink, InternetPolicy, PairSpec
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.shared.engine.site_prefixes import containing, is_default_route
from nfvportal.datapath.linux.netlink import PROTOCOL_KERNEL, Netlink
from nfvportal.datapath.linux.policy_routes import main_routes
from nfvportal.datapath.linux.uplinks import interface_addresses

# Bridges of containers and virtual machines, whose own rules accept their traffic.
NOT_LAN: Final = re.compile("docker|br-[0-9a-f]{12}|virbr|podman|cni|lx[cd]br")


@dataclass(frozen=True, slots=True)
class Uplinks:
    """The interfaces that lead to a provider and to nothing else: those of the spec's uplinks, and below tunnels.

    Args:
        networks: uplink -> its own prefixes, where the modem is.
        links: link -> its uplink. Of a branch's links on one uplink, the one that its other traffic counts for.
        lans: prefix -> interface and address, of the gateway's other networks.
    """

    networks: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    links: Mapping[str, str] = field(default_factory=dict)
    lans: Mapping[str, tuple[str, str]] = field(default_factory=dict)

    def overlaps(self, pair: PairSpec) -> Iterator[tuple[str, str, str]]:
        """Yield uplink, its prefix, and a prefix of the pair's sites that overlaps it."""
        for uplink, networks in self.networks.items():
            for network in networks:
                for prefix in (*pair.branch_prefixes, *site_prefixes(pair)):
                    if containing(prefix, [network]) or containing(network, [prefix]):
                        yield uplink, network, prefix


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What routes depend on.

    Args:
        interfaces: name -> index of those that exist.
        connected: prefixes of the networks that the gateway is in, apart from its uplinks.
        routed: (prefix, index of the interface) of what others have routed in the main table.
        nearby: prefixes of the networks that a branch's uplinks are in.
        uplinks: the indexes of those uplinks.
    """

    interfaces: Mapping[str, int]
    connected: frozenset[str]
    routed: frozenset[tuple[str, int]]
    nearby: frozenset[str] = frozenset()
    uplinks: frozenset[int] = frozenset()


def site_prefixes(pair: PairSpec) -> list[str]:
    """Return a branch's remote prefixes without default routes."""
    return [prefix for prefix in pair.remote_prefixes if not is_default_route(prefix)]


def wireguard_underlays(pairs: Iterable[PairSpec]) -> set[str]:
    """Return the interfaces that carry the WireGuard tunnels of these site pairs."""
    return {link.uplink for pair in pairs for link in pair.links if link.uplink}


def managed_branches(pairs: Iterable[PairSpec]) -> list[PairSpec]:
    """Return the pairs that may carry this gateway's Internet traffic, in an order that no failover changes."""
    return sorted(
        (pair for pair in pairs if pair.side == "a" and pair.internet), key=lambda pair: pair.number
    )


def own_uplinks(settings: GatewaySettings, pairs: Iterable[PairSpec]) -> Sequence[UplinkSpec]:
    """Return the uplinks of a spec. One that an agent before 0.13 has saved has them only below its tunnels."""
    found = {each.name: each for each in settings.uplinks}
    for pair in () if settings.internet else managed_branches(pairs):
        for link in pair.links:
            if link.tunnel and link.uplink and link.uplink not in found:
                found[link.uplink] = UplinkSpec(
                    link.tunnel.port,
                    link.uplink,
                    link.rate_bps,
                    link.upload_bps,
                    link.tunnel.router,
                    is_metered=bool(link.idle_s),
                    is_drained=link.name in pair.drained,
                )
    return list(found.values())


def own_policy(settings: GatewaySettings, pairs: Iterable[PairSpec]) -> InternetPolicy | None:
    """Return the gateway's Internet policy. Only the pair to the headquarters in use knows of its default route."""
    best = min(managed_branches(pairs), key=lambda pair: pair.rank, default=None)
    carried = best.internet if best else None
    if settings.internet and carried:
        return replace(settings.internet, adds_default_route=carried.adds_default_route)
    return settings.internet or carried


def held_networks(addresses: Iterable[str]) -> dict[str, str]:
    """Return prefix -> address, for the addresses of an interface."""
    return {str(each.network): str(each.ip) for each in map(ip_interface, addresses)}


def lan_interfaces(
    candidates: Collection[str],
    held: Mapping[str, Mapping[str, str]],
    subnets: Iterable[str],
    networks: Iterable[str] = (),
) -> set[str]:
    """Return the candidates that carry the LAN: they have an address in a subnet that no other interface is in.

    Args:
        held: the ``held_networks`` of each interface.
        networks: prefixes on further interfaces.
    """
    inner = [*networks, *(own for name in held if name not in candidates for own in held[name].values())]
    unserved = [each for each in subnets if not any(containing(own, [each]) for own in inner)]
    return {
        name for name in candidates if any(containing(own, unserved) for own in held.get(name, {}).values())
    }


def find_uplinks(pairs: Collection[PairSpec], own: Iterable[UplinkSpec] = ()) -> Uplinks:
    """Return the gateway's own uplinks, and those of some site pairs."""
    links = [(pair, link) for pair in pairs for link in pair.links]
    interfaces, underlays = {link.interface for _, link in links}, wireguard_underlays(pairs)
    underlays.update(each.name for each in own)
    if not underlays:
        return Uplinks()
    held = {
        name: held_networks(addresses)
        for name, addresses in interface_addresses().items()
        if name not in interfaces
    }
    lans = {
        network: (name, address)
        for name in held.keys() - underlays
        for network, address in held[name].items()
    }
    subnets = [prefix for pair in pairs if pair.side == "a" for prefix in pair.subnets.values()]
    networks = {
        name: tuple(sorted(held.get(name, ())))
        for name in sorted(underlays - interfaces - lan_interfaces(underlays, held, subnets))
    }
    owners: dict[str, str] = {}
    for pair, link in sorted(links, key=lambda each: _precedence(*each)):
        if pair.side == "a" and link.uplink in networks:
            owners.setdefault(link.uplink, link.name)
    return Uplinks(networks, {link: uplink for uplink, link in owners.items()}, lans)


def _precedence(pair: PairSpec, link: GatewayLink) -> tuple[int, ...]:
    return not pair.internet, pair.number, link.name in pair.drained, -link.rate_bps


def look_around(kernel: Netlink, uplinks: Collection[str] = ()) -> Surroundings:
    """Return the device's interfaces and main table, given the names of a branch's uplinks."""
    interfaces = {name: index for index, name in socket.if_nameindex()}
    indexes = frozenset(interfaces[name] for name in uplinks if name in interfaces)
    main = main_routes(kernel)
    connected = [route for route in main if route.protocol == PROTOCOL_KERNEL]
    return Surroundings(
        interfaces,
        frozenset(route.prefix for route in connected if route.oif not in indexes),
        frozenset(
            (route.prefix, route.oif) for route in main if route.protocol != PROTOCOL_KERNEL and route.oif
        ),
        frozenset(route.prefix for route in connected if route.oif in indexes),
        indexes,
    )
