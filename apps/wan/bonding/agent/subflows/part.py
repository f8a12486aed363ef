"""Subflow reports and disjoint paths as a part of a gateway."""

from collections.abc import Callable, Mapping

from apps.wan.bonding.agent.subflows.observer import Subflows
from apps.wan.formats.batches import BatchKind
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.role import RoleContext


class SubflowsPart(Part):
    """Observes MPTCP subflows, and separates them where a pair asks for it.

    Args:
        mapping_of: returns the current subnet map of a running site pair.
    """

    name = "disjoint_paths"

    def __init__(
        self, context: RoleContext, state: GatewayState, mapping_of: Callable[[int], Mapping[int, str]]
    ) -> None:
        super().__init__(context, state)
        self._subflows = Subflows(mapping_of, self.sampler(BatchKind.SUBFLOWS))

    async def reconcile(self) -> None:
        """Keep the rules of the running pairs."""
        await self._subflows.reconcile(self.state.classified)

    def users(self) -> list[PairSpec]:
        """Return the pairs with disjoint paths."""
        return [pair for pair in self.state.classified if pair.has_disjoint_paths]

    async def withdraw(self) -> None:
        """Remove the rules."""
        await self._subflows.reconcile([])

    async def close(self) -> None:
        """Stop observing."""
        await self._subflows.close()
