"""The further public addresses of uplinks.

Each is a local route and no address of the interface. The gateway then answers ARP for it, but neither it nor the
system's network manager takes it for the uplink's own.
"""

import asyncio
import socket
from collections.abc import Collection, Mapping
from typing import Final

from apps.wan.formats.lan_spec import PublicAddress
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.conntrack import connections, forget
from nfvportal.datapath.linux.neighbours import announce_address
from nfvportal.datapath.linux.netlink import ROUTE_LOCAL, Netlink, Route
from nfvportal.datapath.linux.numbers import STATIC_PROTOCOL
from nfvportal.datapath.linux.policy_routes import PolicyRoutes

TABLE_LOCAL: Final = 255


class PublicAddressesPart(Part):
    """Holds them while this gateway is the active one."""

    name = "public_addresses"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._kernel = PolicyRoutes("public address", STATIC_PROTOCOL, {TABLE_LOCAL})
        self._problems: Mapping[str, str] | None = None

    async def reconcile(self) -> None:
        """Keep the addresses. An uplink that is missing has an alarm of its own."""
        wanted = self.state.settings.lan.public_addresses if self.state.is_active else ()
        if wanted or self._problems != {}:
            before, self._problems = self._problems, await asyncio.to_thread(self._install, wanted)
            self.state.has_news |= (before or {}) != self._problems

    def report(self) -> Mapping[str, object]:
        """Return each address, and why the gateway does not hold it."""
        addresses = [{"name": name, "problem": each} for name, each in (self._problems or {}).items()]
        return {"public_addresses": addresses} if addresses else {}

    async def withdraw(self) -> None:
        """Give them up."""
        self._problems = await asyncio.to_thread(self._install, ())

    def _install(self, wanted: Collection[PublicAddress]) -> dict[str, str]:
        before, indexes = _held(), {name: index for index, name in socket.if_nameindex()}
        # The metric tells the routes of two uplinks apart.
        routes = [
            Route(f"{each.address}/32", TABLE_LOCAL, 0, STATIC_PROTOCOL, index, ROUTE_LOCAL, index)
            for each in wanted
            if (index := indexes.get(each.uplink))
        ]
        self._kernel.ensure(routes, ())
        held = _held()
        for each in wanted:
            if each.address in held - before:
                announce_address(each.uplink, each.address)
        if gone := before - held if self.state.is_active else ():
            forget([each for each in connections() if each.reply.destination in gone])
        return {
            each.address: "" if each.address in held else f"{each.uplink} is missing or down"
            for each in wanted
        }


def _held() -> set[str]:
    with Netlink() as kernel:
        routes = kernel.routes(STATIC_PROTOCOL)
    return {route.prefix.removesuffix("/32") for route in routes if route.table == TABLE_LOCAL}
