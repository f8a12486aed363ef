"""Tunnels as a part of a gateway."""

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import asdict, replace

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.agent.tunnels.endpoint_names import EndpointNames
from apps.wan.pairs.agent.tunnels.guard import TABLE, guard_text
from apps.wan.pairs.agent.tunnels.interfaces import Tunnels
from apps.wan.pairs.engine.pair_verdict import RECEIVING
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.guard import Guard
from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.nftables import NftTable


class TunnelsPart(Part):
    """Keeps the tunnels."""

    name = "tunnels"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._tunnels, self._table = Tunnels(), NftTable(TABLE)
        self._guard = Guard(context.state_dir, "sites")
        self._names = EndpointNames(context.state_dir, state.pass_due.set)
        state.unresolved_names = lambda: self._names.unresolved

    async def tighten(self) -> None:
        """Delete a tunnel before the firewall and the zones forget it, and so take it for a trusted LAN."""
        links = [link for pair in self.users() for link in pair.links]
        await asyncio.to_thread(self._tunnels.release_others, links)

    async def reconcile(self) -> None:
        """Build the tunnels. Those to a silent site with a standby start a new handshake."""
        state = self.state
        state.asked = self._names.resolved(state.asked)
        pairs = self.users()
        renewed = [pair for pair in pairs if pair.has_twin_peer and pair.name in state.silent]
        state.silent -= Counter(state.silent.keys())
        links = (link for pair in pairs for link in pair.links if not link.has_ethernet)
        failed = [link.interface for link in links if state.link_states.get(link.name) not in RECEIVING]
        self._tunnels.renew([link for pair in renewed for link in pair.links], failed)
        before = [replace(each, handshake_at_s=0) for each in state.tunnels]
        try:
            await asyncio.to_thread(self._install, pairs)
        finally:
            state.tunnels = self._tunnels.facts
            state.has_news |= before != [replace(each, handshake_at_s=0) for each in state.tunnels]

    def users(self) -> list[PairSpec]:
        """Return the pairs that have a tunnel."""
        return [
            pair for pair in self.state.specs_of(self.state.due) if any(link.tunnel for link in pair.links)
        ]

    def report(self) -> Mapping[str, object]:
        """Return the state of each tunnel."""
        return {"tunnels": [asdict(facts) for facts in self.state.tunnels]}

    async def withdraw(self) -> None:
        """Delete the tunnels."""
        await self.close()
        await asyncio.to_thread(self._tunnels.reconcile, [], self.state.key_path)
        await asyncio.to_thread(self._table.ensure, "")
        await asyncio.to_thread(self._guard.ensure, "")
        self.state.tunnels = ()

    async def close(self) -> None:
        """Stop resolving names."""
        await self._names.close()

    def _install(self, pairs: Sequence[PairSpec]) -> None:
        known = self.state.specs_of(self.state.asked)
        try:
            self._tunnels.reconcile([link for pair in pairs for link in pair.links], self.state.key_path)
        finally:
            with self.protecting():
                uplinks, is_managed = self.state.uplinks.networks, bool(self.state.settings.internet)
                self._table.ensure(guard_text(known, uplinks, is_managed=is_managed))
                if known or not self.state.asked:  # without a valid spec, the last one stays
                    self._guard.ensure(guard_text(known, uplinks, self._guard.table, is_managed=is_managed))
