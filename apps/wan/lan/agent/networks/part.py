"""The site's own networks as parts of a gateway."""

import asyncio
import socket
import time
from collections.abc import Mapping
from math import inf
from typing import Final

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.formats.batches import BatchKind
from apps.wan.formats.lan_spec import NO_LAN
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.lan.agent.networks.dhcp import DhcpServer
from apps.wan.lan.agent.networks.interfaces import LOOPBACK, LanInterfaces
from apps.wan.lan.agent.networks.leases import parse_leases
from apps.wan.lan.agent.networks.name_servers import NameServerWatch
from apps.wan.lan.agent.networks.old_prefixes import OldPrefixes
from apps.wan.shared.agent.name_servers import RESOLVER_ADDRESS, NameServer, name_servers, upstream_of
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.engine.addresses import EVERYWHERE, version_of
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.zones.engine.rules import TRUSTED
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import Route, Rule
from nfvportal.datapath.linux.numbers import LAN_PROTOCOL, LAN_RULE, LAN_TABLE
from nfvportal.datapath.linux.policy_routes import PolicyRoutes
from nfvportal.datapath.linux.trace_records import Trace

# Samples are lost while the portal is down, so unchanged leases are sent again.
LEASES_AGAIN_S: Final = 60.0


class NetworksPart(Part):
    """Creates the LAN networks. Of a site's two gateways, both have the VLANs and the active one the addresses."""

    name = "networks"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._interfaces = LanInterfaces(context.state_dir)
        self._report: Mapping[str, Mapping[str, object]] = {}

    async def tighten(self) -> None:
        """Take the addresses from an interface before it loses its zone, and so counts as trusted."""
        kept = {LOOPBACK, *(each.device for each in self.state.settings.lan.networks)}
        await asyncio.to_thread(self._interfaces.release_others, kept)

    async def reconcile(self) -> None:
        """Keep the interfaces and addresses. A restricted network gets none while its zone is not enforced."""
        state, lan = self.state, self.state.settings.lan
        closed = [each for each in lan.networks if each.zone != TRUSTED and "zones" in state.unprotected]
        addresses = [
            (each.device, one) for each in lan.networks if each not in closed for one in each.addresses
        ]
        addresses += [(LOOPBACK, f"{each}/32") for each in lan.proxy_addresses]
        if lan.has_resolver:  # dnsmasq accepts TCP only at an address that an interface holds
            addresses.append((LOOPBACK, f"{RESOLVER_ADDRESS}/32"))
        # keepalived moves the shared ones.
        own = [each for each in addresses if state.is_active and each not in state.shared_addresses]
        report = await asyncio.to_thread(self._interfaces.ensure, lan.networks, own, state.shared_addresses)
        for network in closed:
            report[network.name]["problem"] = "its zone is not enforced, so it stays closed"
        state.has_news |= report != self._report
        self._report = report
        if problems := [f"{name}: {each['problem']}" for name, each in report.items() if each["problem"]]:
            raise InvalidInputError(self.name, "; ".join(problems))

    def report(self) -> Mapping[str, object]:
        """Return the state of each network."""
        return {"networks": [{"name": name, **each} for name, each in self._report.items()]}

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the network within which a packet is delivered without the gateway."""
        lan, packet = self.state.settings.lan, trace.packet
        if trace.is_to_device or packet.interface == REMOTE_INTERFACE:
            return {}
        for each in (each for each in lan.networks if each.device == packet.interface):
            is_neighbour = containing(packet.source, (*each.prefixes, *lan.routed_by(each)))
            if is_neighbour and containing(packet.destination, each.prefixes):
                return {"same_network": each.name}
        return {}

    async def withdraw(self) -> None:
        """Remove the addresses and VLANs."""
        self._report = await asyncio.to_thread(self._interfaces.ensure, [], [], [])


class DhcpPart(Part):
    """Serves DHCP, router advertisements and DNS, and reports the leases."""

    name = "name_servers"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._server = DhcpServer(context.state_dir)
        self._old_prefixes, self._name_servers = OldPrefixes(context.state_dir), NameServerWatch()
        self._sent, self._sent_s = "", -inf

    async def reconcile(self) -> None:
        """Serve the site while this gateway is the active one."""
        state, server = self.state, self._server
        lan = state.settings.lan if state.is_active else NO_LAN
        upstream = upstream_of(state)
        await asyncio.to_thread(server.reconcile, self.users(), state.shared_addresses, lan, upstream)
        failed = self._name_servers.unresponsive(name_servers(lan, upstream), time.monotonic())
        state.set_findings(self, [*map(_rejection, server.rejected), *map(_no_response, failed)])
        if not state.is_active:  # the other gateway's are newer
            server.leases.clear()
            self._old_prefixes.forget()
            return
        await asyncio.to_thread(self._old_prefixes.reconcile, lan.networks, server.router_lifetimes_s)
        if self.users() or any(network.dhcp for network in lan.networks):
            await asyncio.to_thread(self._send_leases)

    def users(self) -> list[PairSpec]:
        """Return the pairs with DHCP of their own."""
        return [pair for pair in self.state.running if pair.name_servers]

    async def withdraw(self) -> None:
        """End dnsmasq."""
        await self.close()
        self._old_prefixes.forget()
        await asyncio.to_thread(self._server.reconcile, [])

    async def close(self) -> None:
        """Stop checking the name servers."""
        self._name_servers.unresponsive((), time.monotonic())

    def _send_leases(self) -> None:
        text = self._server.leases.text()
        if text != self._sent or time.monotonic() >= self._sent_s + LEASES_AGAIN_S:
            self._sent, self._sent_s, now_s = text, time.monotonic(), int(time.time())
            rows = [
                [host.mac, host.address, host.name, expiry - now_s] for host, expiry in parse_leases(text)
            ]
            self.sampler(BatchKind.LEASES)({"at_s": [round(time.time(), 3)], "leases": [rows]})


def _rejection(setting: str) -> Result:
    return Result(
        "lan", "failed", f"dnsmasq runs without {setting}.", "Correct that setting on the site's page."
    )


def _no_response(server: NameServer) -> Result:
    domain = f" of {server.domain}" if server.domain else ""
    path = f" through {server.interface}" if server.interface else ""
    fix = "Check it and its provider, or change it on the site's DHCP and DNS tab."
    return Result(
        "resolver", "failed", f"The name server {server.address}{domain} does not respond{path}.", fix
    )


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
