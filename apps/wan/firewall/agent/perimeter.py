"""Finds where a gateway's site ends: the interfaces towards providers, and the networks on either side of them."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from ipaddress import ip_interface

from apps.wan.formats.gateway_spec import GatewaySettings
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.uplinks import held_networks, lan_interfaces, look_around, wireguard_underlays
from apps.wan.shared.engine.site_prefixes import containing, is_default_route
from apps.wan.zones.engine.rules import ZONES
from nfvportal.datapath.linux.netlink import Netlink
from nfvportal.datapath.linux.numbers import BGP_PROTOCOL
from nfvportal.datapath.linux.uplinks import ports, with_default_route


@dataclass(frozen=True, slots=True)
class Perimeter:
    """The uplinks of a gateway. Unlike ``shared.uplinks.Uplinks``, they include those without a tunnel.

    Args:
        tunnel_uplinks: those that the spec names, and those that carry or have carried a WireGuard tunnel.
        nearby: the prefixes of the uplinks.
        behind: networks of a headquarters that it reaches through an uplink, as a cloud VM does.
        lans: if there are any such, the networks on its other interfaces.
        portal: address and TCP port of a portal that runs on this gateway, and is known by an uplink's address.
    """

    uplinks: frozenset[str]
    tunnel_uplinks: frozenset[str]
    nearby: frozenset[str]
    behind: frozenset[str]
    lans: frozenset[str]
    portal: frozenset[tuple[str, int]] = frozenset()


def find_perimeter(
    pairs: Collection[PairSpec],
    settings: GatewaySettings,
    known: Iterable[str],
    portal: Iterable[tuple[str, int]] = (),
) -> Perimeter:
    """Return the perimeter. A ``known`` uplink needs no default route, and stays one until it carries a LAN."""
    firewall = settings.firewall
    inner = {link.interface for pair in pairs for link in pair.links} | settings.lan.devices(*ZONES)
    own = [prefix for network in settings.lan.networks for prefix in network.prefixes]
    others = [port for port in ports() if port.name not in inner]
    held = {port.name: held_networks(port.addresses) for port in others}
    named = [each.name for each in settings.uplinks]
    underlays = wireguard_underlays(pairs).union(firewall.former_uplinks, named) - inner
    routed = with_default_route(port for port in others if not port.is_tunnel)
    candidates = underlays.union(routed, known) - inner

    subnets = [prefix for pair in pairs if pair.side == "a" for prefix in pair.subnets.values()]
    subnets += firewall.former_subnets
    policies = [pair.internet for pair in pairs if pair.internet]
    remote = [
        *firewall.served_prefixes,
        *(prefix for policy in policies for prefix in policy.remote_prefixes),
    ]
    served = {prefix for prefix in remote if not is_default_route(prefix)}
    # A headquarters' tunnels may end in one of its remote prefixes, so these do not make an underlay a LAN.
    uplinks = underlays - lan_interfaces(underlays, held, subnets, own)
    uplinks |= candidates - underlays - lan_interfaces(candidates, held, [*subnets, *served], own)
    uplinks -= _towards_lan_routers(uplinks - underlays, held, subnets, settings)

    outer = {network: address for name in uplinks for network, address in held.get(name, {}).items()}
    behind, lans = _sides(served, uplinks, outer, own) if served and uplinks else ((), ())
    return Perimeter(
        frozenset(uplinks),
        frozenset(uplinks & underlays),
        frozenset(outer),
        frozenset(behind),
        frozenset(lans),
        frozenset(each for each in portal if each[0] in outer.values()),
    )


def _towards_lan_routers(
    candidates: Collection[str],
    held: Mapping[str, Mapping[str, str]],
    subnets: Collection[str],
    settings: GatewaySettings,
) -> set[str]:
    """Return the candidates that lead to a BGP neighbour, or by a static route to a subnet of the branch."""
    routers = [each.address for each in settings.bgp.neighbours]
    found = {name for name in candidates if any(containing(each, held.get(name, ())) for each in routers)}
    if candidates and subnets:
        with Netlink() as kernel:
            around = look_around(kernel)
        indexes = {index for prefix, index in around.routed if _is_site_route(prefix, subnets)}
        found.update(name for name in candidates if around.interfaces.get(name) in indexes)
    return found


def _is_site_route(prefix: str, subnets: Iterable[str]) -> bool:
    return not is_default_route(prefix) and any(containing(each, [prefix]) for each in subnets)


def _sides(
    served: Collection[str], uplinks: Collection[str], outer: Mapping[str, str], own: Collection[str]
) -> tuple[set[str], set[str]]:
    """Return the networks of a headquarters that are behind its uplinks, and those in front of them.

    A remote prefix that overlaps a LAN, such as ``10.0.0.0/8``, stands for that LAN, unless an uplink is in it too.
    """
    with Netlink() as kernel:
        around = look_around(kernel, uplinks)
        learned = {(route.prefix, route.oif) for route in kernel.routes(BGP_PROTOCOL) if route.oif}
    routed = {(prefix, index) for prefix, index in around.routed | learned if not is_default_route(prefix)}
    lans = {*own, *around.connected, *(prefix for prefix, index in routed if index not in around.uplinks)}
    # A single address, as on a dummy interface, has no hosts.
    networks = [prefix for prefix in lans if ip_interface(prefix).network.num_addresses > 1]
    behind = {
        prefix
        for prefix in served
        if any(containing(address, [prefix]) for address in outer.values())
        or not any(containing(prefix, [lan]) or containing(lan, [prefix]) for lan in networks)
    }
    behind.update(
        prefix
        for prefix, index in routed
        if index in around.uplinks and ((prefix, index) in learned or containing(prefix, served))
    )
    return behind, lans
