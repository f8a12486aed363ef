"""IPsec peers as parts of a gateway."""

import asyncio
from collections.abc import Mapping
from typing import Final

from apps.wan.formats.ipsec_spec import peer_prefixes
from apps.wan.ipsec.agent.rules import TABLE, ipsec_tables
from apps.wan.ipsec.agent.tunnels import Surroundings, Tunnels
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.agent.guard import Guard
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.inputs.records import write_record
from nfvportal.datapath.linux.nftables import NftTable
from nfvportal.datapath.linux.trace_records import Trace

POLL_S: Final = 0.5


class IpsecGuardPart(Part):
    """Keeps the rules against unencrypted traffic, on a standby gateway too. The guard has the same ones."""

    name = "ipsec_rules"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table, self._guard = NftTable(TABLE), Guard(context.state_dir, "ipsec")

    async def reconcile(self) -> None:
        """Install them before forwarding is turned on."""
        peers, modems = self.state.settings.ipsec_peers, _modems(self.state)
        with self.protecting():
            await asyncio.to_thread(self._table.ensure, ipsec_tables(peers, modems))
            await asyncio.to_thread(self._guard.ensure, ipsec_tables(peers, modems, self._guard.table))

    async def withdraw(self) -> None:
        """Remove the rules."""
        await asyncio.to_thread(self._table.ensure, "")
        await asyncio.to_thread(self._guard.ensure, "")


class IpsecPart(Part):
    """Runs the tunnels while this gateway is active."""

    name = "ipsec_peers"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._tunnels = Tunnels(context.state_dir)
        self._around = Surroundings()
        self._watcher: asyncio.Task[None] | None = None
        self._report: Mapping[str, object] = {}
        self._is_removed = False

    async def reconcile(self) -> None:
        """Negotiate on the best uplink, and route into the tunnels that are up."""
        state, peers = self.state, self.state.settings.ipsec_peers
        if self._is_removed and not peers:
            return
        self._around, self._is_removed = self._surroundings(), False
        if not peers:
            await self.close()
        elif self._watcher is None:
            self._watcher = asyncio.create_task(self._watch(), name="wan-ipsec")
        # Decrypted packets must not arrive before the rules can deny them.
        is_exposed = not state.unprotected.isdisjoint(("zones", IpsecGuardPart.name))
        around = Surroundings(modems=self._around.modems) if is_exposed else self._around
        try:
            await asyncio.to_thread(self._tunnels.ensure, peers, around)
            self._is_removed = not peers
        finally:
            statuses = list(map(write_record, self._tunnels.statuses))
            report = {"ipsec": statuses} if statuses and state.is_active else {}
            state.has_news |= report != self._report
            self._report = report

    def serves_site(self) -> bool:
        """Whether the gateway has peers."""
        return bool(self.state.settings.ipsec_peers)

    def report(self) -> Mapping[str, object]:
        """Return the state of each tunnel."""
        return self._report

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the peer that a packet is for."""
        for peer in self.state.settings.ipsec_peers:
            if containing(trace.leaving.destination, peer.prefixes):
                return {
                    "ipsec_peer" if trace.interface in peer.interfaces else "closed_ipsec_peer": peer.name
                }
        return {}

    async def withdraw(self) -> None:
        """End the tunnels, and remove their interfaces and routes."""
        await self.close()
        self._report = {}
        await asyncio.to_thread(self._tunnels.ensure, (), Surroundings())

    async def close(self) -> None:
        """Stop watching. strongSwan keeps the tunnels."""
        await end_task(self._watcher)
        self._watcher = None
        await asyncio.to_thread(self._tunnels.close)

    async def _watch(self) -> None:
        while True:
            await asyncio.sleep(POLL_S)
            if self._surroundings() != self._around or await asyncio.to_thread(self._tunnels.has_changed):
                self.state.pass_due.set()

    def _surroundings(self) -> Surroundings:
        state, down = self.state, _down_uplinks(self.state)
        uplinks = sorted(
            state.settings.uplinks if state.is_active else (),
            key=lambda each: (each.name in down, each.is_drained, each.is_metered),
        )
        own = [network.address.partition("/")[0] for network in state.settings.lan.networks]
        return Surroundings(uplinks, state.shared_uplinks, _modems(state), own)


def _down_uplinks(state: GatewayState) -> set[str]:
    """A branch without local break-out checks its providers only through its tunnels."""
    links = [link for pair in state.running if pair.side == "a" for link in pair.links if link.uplink]
    working = {link.uplink for link in links if state.link_states.get(link.name) != "down"}
    return state.down_providers() | ({link.uplink for link in links} - working if working else set())


def _modems(state: GatewayState) -> list[str]:
    """Return the networks of uplinks that overlap a peer's."""
    prefixes = peer_prefixes(state.settings.ipsec_peers)
    return [
        network
        for networks in state.uplinks.networks.values()
        for network in networks
        if containing(network, prefixes) or any(containing(each, [network]) for each in prefixes)
    ]
