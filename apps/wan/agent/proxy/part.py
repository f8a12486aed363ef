"""The TCP proxy as a part of a gateway."""

from collections.abc import Mapping

from apps.wan.agent.proxy.interception import TcpProxy, listens_at
from apps.wan.agent.shared.part import GatewayState, Part
from apps.wan.engine.site_prefixes import containing
from apps.wan.formats.pair_spec import PairSpec
from nfvportal.agent.role import RoleContext
from nfvportal.linux.trace_records import Packet, Trace


class ProxyPart(Part):
    """Keeps the proxy's rules and process."""

    name = "tcp_proxy"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._proxy = TcpProxy(context.sample)

    async def reconcile(self) -> None:
        """Intercept what the pairs ask for. Open connections go on until they end."""
        try:
            await self._proxy.reconcile(self.users())
        finally:
            self.state.is_proxying = self._proxy.is_intercepting

    def users(self) -> list[PairSpec]:
        """Return the pairs with a proxy."""
        return [pair for pair in self.state.running if pair.proxy]

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the site pair whose proxy takes a packet, here or at the other site."""
        event = trace.last("tproxy")
        for pair in self.users():
            if event and event.value == listens_at(pair.number):
                links = [link.name for link in pair.links]
                return {"proxy": {"pair": pair.name, "links": links, "has_classes": bool(pair.classes)}}
            if self._proxy.is_intercepting and not trace.is_to_device and _is_from_peer(pair, trace.packet):
                return {"proxy_peer": pair.name}
        return {}

    async def withdraw(self) -> None:
        """End the process, and remove its rules."""
        await self._proxy.close()
        await self._proxy.reconcile([])

    async def close(self) -> None:
        """End the process."""
        await self._proxy.close()


def _is_from_peer(pair: PairSpec, packet: Packet) -> bool:
    """Whether the other gateway's proxy may have taken the connection."""
    return bool(
        pair.proxy
        and (packet.version, packet.protocol) == (4, "tcp")
        and packet.destination_port not in pair.proxy.bypass_ports
        and packet.interface in {link.interface for link in pair.links}
        and containing(packet.source, pair.proxy.peer_hosts)
    )
