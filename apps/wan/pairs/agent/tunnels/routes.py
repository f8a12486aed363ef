"""Keeps the outer packets of each tunnel on its own provider, whatever the main routing table prefers.

WireGuard marks them, and a rule for the mark selects a table with the provider's router. At a branch that table ends in
an unreachable route, or two tunnels would fail with one provider. A second rule, after the main table, selects it by
address: VXLAN and reverse-path filters look routes up without a mark.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from ipaddress import ip_network
from typing import Final

from apps.wan.formats.pair_spec import Tunnel
from apps.wan.shared.agent.marks import LEAST_PORT
from apps.wan.shared.engine.addresses import EVERYWHERE, version_of
from nfvportal.datapath.linux.netlink import ROUTE_THROW, ROUTE_UNREACHABLE, Link, Netlink, Route, Rule
from nfvportal.datapath.linux.numbers import (
    STEERING_PROTOCOL,
    TUNNEL_FALLBACK_RULE,
    TUNNEL_MARKS,
    TUNNEL_RULE,
)
from nfvportal.datapath.linux.policy_routes import PolicyRoutes, main_routes
from nfvportal.datapath.linux.uplinks import INTERNET, KnownUplinks, Uplink, interface_addresses

UNREACHABLE_METRIC: Final = 4_278_198_272


@dataclass(slots=True)
class TunnelPath:
    """How a tunnel reaches its provider; ``problem`` says why it does not, ``is_new`` that it was just installed."""

    mark: int = 0
    routes: list[Route] = field(default_factory=list)
    rules: list[Rule] = field(default_factory=list)
    problem: str = ""
    is_new: bool = False


class TunnelRoutes:
    """The routes and rules of all tunnels of a gateway."""

    def __init__(self) -> None:
        self._routes = PolicyRoutes("tunnel", STEERING_PROTOCOL, TUNNEL_MARKS)
        self._uplinks = KnownUplinks()

    def ensure(self, tunnels: Collection[Tunnel], interfaces: Mapping[str, Link]) -> dict[Tunnel, TunnelPath]:
        """Install the paths of these tunnels, and no others.

        Raises:
            OSError: the kernel did not respond.
        """
        addresses = interface_addresses() if any(tunnel.endpoint for tunnel in tunnels) else {}
        listening, default_uplink, paths = cache(_listening_path), cache(self._uplinks.find), {}
        for tunnel in tunnels:
            own = addresses.get(tunnel.underlay, [])
            problem = _interface_problem(tunnel, interfaces.get(tunnel.underlay), own)
            if (
                tunnel.source
            ):  # VXLAN is bound to its interface, so any default route in the main table will do
                uplink = default_uplink(tunnel.underlay, INTERNET[version_of(tunnel.endpoint)], tunnel.router)
                path = (
                    _calling_path(tunnel, uplink)
                    if uplink and uplink.origin != "main table"
                    else TunnelPath()
                )
            elif tunnel.endpoint:
                uplink = self._uplinks.find(tunnel.underlay, tunnel.endpoint, tunnel.router)
                path = _calling_path(tunnel, None if problem else uplink)
            else:
                path = replace(listening(default_uplink(tunnel.underlay, INTERNET[4], tunnel.router)))
            path.problem = problem or path.problem
            paths[tunnel] = path
        changes = self._routes.ensure(
            (route for path in paths.values() for route in path.routes),
            (rule for path in paths.values() for rule in path.rules),
        )
        for tunnel, path in paths.items():
            path.is_new = path.mark in changes.changed
            if reason := changes.refused.get(path.mark):
                path.problem = f"the kernel rejected the route over {tunnel.underlay}: {reason}"
        return paths


def _interface_problem(tunnel: Tunnel, interface: Link | None, addresses: Collection[str]) -> str:
    name = tunnel.underlay
    if interface is None:
        return f"interface {name} does not exist: connect it, or correct the inventory"
    if not interface.is_up:
        return f"interface {name} is down: enable it in the network configuration"
    if not interface.has_carrier:
        return f"interface {name} has no carrier: check the cable and the modem"
    if tunnel.endpoint:
        version = version_of(tunnel.endpoint)
        if not any(version_of(each) == version and not each.startswith("fe80:") for each in addresses):
            return f"interface {name} has no IPv{version} address: check DHCP or its static configuration"
    return ""


def _calling_path(tunnel: Tunnel, uplink: Uplink | None) -> TunnelPath:
    """Return the path of a tunnel to a known endpoint."""
    table, everywhere = TUNNEL_MARKS[tunnel.port], EVERYWHERE[version_of(tunnel.endpoint)]
    path = TunnelPath(table)
    if not tunnel.source:
        path.routes.append(
            Route(everywhere, table, 0, STEERING_PROTOCOL, UNREACHABLE_METRIC, ROUTE_UNREACHABLE)
        )
        path.rules.append(Rule(everywhere, table, TUNNEL_RULE, STEERING_PROTOCOL, mark=table))
    if uplink is None:
        path.problem = (
            f"interface {tunnel.underlay} has no router towards {tunnel.endpoint}: "
            "set the interface's router in the inventory, or add a default route over it"
        )
        return path
    source, target = (str(ip_network(each)) for each in (tunnel.source or uplink.source, tunnel.endpoint))
    path.routes.append(_route(target, table, uplink))
    path.rules.append(Rule(source, table, TUNNEL_FALLBACK_RULE, STEERING_PROTOCOL, target=target))
    return path


def _listening_path(uplink: Uplink | None) -> TunnelPath:
    """Return the path of a headquarters' IPv4 replies. The provider of the preferred default route needs none."""
    everywhere = EVERYWHERE[4]
    if uplink is None:
        return TunnelPath()
    with Netlink() as kernel:
        main = [route for route in main_routes(kernel) if version_of(route.prefix) == 4]
    defaults = sorted((route.metric, route.oif) for route in main if route.prefix == everywhere)
    if defaults and defaults[0][1] == uplink.index:
        return TunnelPath()
    table = TUNNEL_MARKS[uplink.index % LEAST_PORT]  # the listening tunnels of an interface share it
    specific = {route.prefix for route in main if route.oif == uplink.index} - {everywhere}
    throws = [Route(prefix, table, 0, STEERING_PROTOCOL, kind=ROUTE_THROW) for prefix in specific]
    rules = [
        Rule(everywhere, table, TUNNEL_RULE, STEERING_PROTOCOL, mark=table),
        Rule(f"{uplink.source}/32", table, TUNNEL_FALLBACK_RULE, STEERING_PROTOCOL),
    ]
    return TunnelPath(table, [*throws, _route(everywhere, table, uplink)], rules)


def _route(prefix: str, table: int, uplink: Uplink) -> Route:
    return Route(
        prefix, table, 0, STEERING_PROTOCOL, oif=uplink.index, gateway=uplink.router, source=uplink.source
    )
