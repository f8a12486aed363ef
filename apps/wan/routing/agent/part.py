"""BGP as a part of a gateway."""

from collections.abc import Mapping

from apps.wan.routing.agent.bgp import Bgp
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.role import RoleContext


class BgpPart(Part):
    """Peers with the LAN's routers. Its errors are reported for each session."""

    name = "bgp"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._bgp = Bgp(context.state_dir, state.pass_due.set)

    async def reconcile(self) -> None:
        """Keep the sessions, while this gateway is active."""
        state, before = self.state, self._bgp.report
        neighbours = state.settings.bgp.neighbours if state.is_active else ()
        try:
            await self._bgp.ensure(neighbours, state.running, state.shared_addresses)
        finally:
            state.has_news |= self._bgp.report != before

    def report(self) -> Mapping[str, object]:
        """Return the state and the prefixes of each session."""
        return {"bgp": self._bgp.report} if self._bgp.report else {}

    async def withdraw(self) -> None:
        """End BIRD, and remove the learned routes."""
        await self._bgp.ensure(())

    async def close(self) -> None:
        """Stop watching BIRD."""
        await self._bgp.close()
