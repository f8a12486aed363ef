"""Failover tests as a part of a gateway."""

import asyncio

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.agent.failover_tests.link_cuts import LinkCuts
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.role import RoleContext


class FailoverTestsPart(Part):
    """Cuts the links that are being tested."""

    name = "drill"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._cuts = LinkCuts()

    async def reconcile(self) -> None:
        """Start and end tests."""
        pairs = self.users()
        await asyncio.to_thread(self._cuts.reconcile, pairs, self.state.pair_states() if pairs else {})

    def users(self) -> list[PairSpec]:
        """Return the pairs with a test."""
        return [pair for pair in self.state.running if pair.drill]

    async def withdraw(self) -> None:
        """End all tests."""
        await asyncio.to_thread(self._cuts.reconcile, [], {})
