"""The standby gateway as a part. It comes first, because it decides whether the others have work."""

import asyncio
from collections.abc import Mapping

from apps.wan.agent.shared.part import GatewayState, Part
from apps.wan.agent.standby.vrrp import Vrrp
from apps.wan.formats.pair_spec import PairSpec
from nfvportal.agent.role import RoleContext
from nfvportal.linux.trace_records import Trace


class StandbyPart(Part):
    """Takes part in the election of a site's active gateway."""

    name = "standby"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._vrrp = Vrrp(context.state_dir)

    async def reconcile(self) -> None:
        """Offer the result of the election, and the key that tunnels must use."""
        state, before = self.state, self.report()
        needs_dnsmasq = bool(state.settings.lan.networks)
        try:
            await asyncio.to_thread(self._vrrp.reconcile, state.settings.standby, self.users(), needs_dnsmasq)
        finally:
            state.has_news |= before != self.report()
            state.is_new |= state.is_active != self._vrrp.is_active
            state.is_active, state.key_path = self._vrrp.is_active, self._vrrp.key_path

    def users(self) -> list[PairSpec]:
        """Return all pairs."""
        return self.state.specs_of(self.state.described)

    def report(self) -> Mapping[str, object]:
        """Return whether this gateway is active, and its key for the other one."""
        own = {"is_active": self._vrrp.is_active, "public_key": self._vrrp.public_key}
        return {"twin": own} if self.state.settings.standby else {}

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return whether the site's other gateway carries the traffic."""
        return {"is_standby": not self.state.is_active}

    async def withdraw(self) -> None:
        """Leave the election."""
        await asyncio.to_thread(self._vrrp.reconcile, None)
