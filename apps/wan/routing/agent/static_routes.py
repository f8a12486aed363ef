"""Static routes as a part of a gateway."""

import asyncio
import socket
from collections.abc import Collection, Mapping
from typing import Final

from apps.wan.formats.lan_spec import StaticRoute
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.agent.uplinks import held_networks
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import TABLE_MAIN, Netlink, Route
from nfvportal.datapath.linux.numbers import STATIC_PROTOCOL
from nfvportal.datapath.linux.policy_routes import LEARNED_METRIC, PolicyRoutes
from nfvportal.datapath.linux.uplinks import interface_addresses

# Before a route of BGP to the same prefix. One of the system stays, and wins.
METRIC: Final = LEARNED_METRIC - 1


class StaticRoutesPart(Part):
    """Routes the networks behind LAN routers, while this gateway is the active one."""

    name = "static_routes"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._kernel = PolicyRoutes("static", STATIC_PROTOCOL, {TABLE_MAIN})
        self._problems: Mapping[str, str] | None = None

    async def reconcile(self) -> None:
        """Install the routes whose router is in a network of the gateway."""
        routes = self.state.settings.lan.routes if self.state.is_active else ()
        if routes or self._problems != {}:
            before, self._problems = self._problems, await asyncio.to_thread(self._install, routes)
            self.state.has_news |= (before or {}) != self._problems
        if failed := [f"{prefix}: {each}" for prefix, each in (self._problems or {}).items() if each]:
            raise InvalidInputError(self.name, "; ".join(failed[:5]))

    def report(self) -> Mapping[str, object]:
        """Return each route, and why it is not installed."""
        routes = [{"name": prefix, "problem": each} for prefix, each in (self._problems or {}).items()]
        return {"routes": routes} if routes else {}

    async def withdraw(self) -> None:
        """Remove the routes."""
        self._problems = await asyncio.to_thread(self._install, ())

    def _install(self, routes: Collection[StaticRoute]) -> dict[str, str]:
        indexes = {name: index for index, name in socket.if_nameindex()}
        networks = {
            network: indexes[name]
            for name, addresses in interface_addresses().items()
            for network in held_networks(addresses)
            if name in indexes
        }
        wanted = {
            each.prefix: Route(each.prefix, TABLE_MAIN, 0, STATIC_PROTOCOL, METRIC, oif=oif, gateway=each.via)
            for each in routes
            if (oif := networks.get(containing(each.via, networks)))
        }
        refusal = self._kernel.ensure(wanted.values(), ()).refused.get(TABLE_MAIN, "")
        with Netlink() as kernel:
            held = {route.prefix for route in kernel.routes(STATIC_PROTOCOL) if route.table == TABLE_MAIN}
        problems = {
            each.prefix: f"the gateway has no address in the network of {each.via}" for each in routes
        }
        return problems | {
            prefix: "" if prefix in held else f"the kernel refused it: {refusal}" for prefix in wanted
        }
