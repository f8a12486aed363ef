"""The site's own networks as parts of a gateway."""

import asyncio
import socket

from apps.wan.agent.lan.dhcp import DhcpServer
from apps.wan.agent.shared.part import GatewayState, Part
from apps.wan.engine.addresses import EVERYWHERE, version_of
from apps.wan.engine.site_prefixes import containing
from apps.wan.formats.pair_spec import PairSpec
from nfvportal.agent.role import RoleContext
from nfvportal.linux.netlink import Route, Rule
from nfvportal.linux.numbers import LAN_PROTOCOL, LAN_RULE, LAN_TABLE
from nfvportal.linux.policy_routes import PolicyRoutes


class DhcpPart(Part):
    """Serves DHCP and router advertisements."""

    name = "name_servers"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._server = DhcpServer(context.state_dir)

    async def reconcile(self) -> None:
        """Serve the subnets of the pairs that ask for it."""
        await asyncio.to_thread(self._server.reconcile, self.users(), self.state.shared_addresses)

    def users(self) -> list[PairSpec]:
        """Return the pairs with DHCP."""
        return [pair for pair in self.state.running if pair.name_servers]

    async def withdraw(self) -> None:
        """End dnsmasq."""
        await asyncio.to_thread(self._server.reconcile, [])


class LanRoutesPart(Part):
    """Keeps a LAN reachable while a modem uses the same addresses. The main table would prefer whichever came first."""

    name = "virtual_subnets"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._routes = PolicyRoutes("LAN", LAN_PROTOCOL, {LAN_TABLE})
        self._is_removed = False

    async def reconcile(self) -> None:
        """Route each such LAN by a table of its own."""
        uplinks = self.state.uplinks
        nearby = [network for networks in uplinks.networks.values() for network in networks]
        shadowed = {
            lan: own for lan, own in uplinks.lans.items() if any(containing(one, [lan]) for one in nearby)
        }
        if shadowed or not self._is_removed:
            self._is_removed = False
            indexes = {name: index for index, name in socket.if_nameindex()}
            routes = [
                Route(lan, LAN_TABLE, 0, LAN_PROTOCOL, oif=indexes[name], source=address)
                for lan, (name, address) in shadowed.items()
                if name in indexes
            ]
            rules = [
                Rule(EVERYWHERE[version_of(lan)], LAN_TABLE, LAN_RULE, LAN_PROTOCOL, target=lan)
                for lan in shadowed
            ]
            await asyncio.to_thread(self._routes.ensure, routes, rules)
            self._is_removed = not shadowed

    async def withdraw(self) -> None:
        """Remove the table."""
        await asyncio.to_thread(self._routes.ensure, [], [])
