"""Internet access as a part of a gateway."""

from collections.abc import Iterable, Mapping

from apps.wan.formats.batches import BatchKind
from apps.wan.formats.gateway_spec import GatewaySettings
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.internet.agent.access import InternetAccess
from apps.wan.internet.engine.policy import FALLBACK, HEADQUARTERS, LOCAL
from apps.wan.shared.agent.marks import HEADQUARTERS_MARK, LEAST_PORT
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.agent.uplinks import Uplinks
from apps.wan.uplinks.engine.provider_health import DOWN
from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.numbers import INTERNET_CONNECTIONS
from nfvportal.datapath.linux.trace_records import Trace


class InternetPart(Part):
    """Applies the Internet policies, also of pairs whose links cannot run."""

    name = "internet_access"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._access = InternetAccess(state, context.state_dir, self.sampler(BatchKind.UPLINKS))
        state.down_providers = lambda: {
            str(row["uplink"]) for row in self._access.providers.report if row["state"] == DOWN
        }
        state.provider_mtus = lambda: {
            str(row["uplink"]): size
            for row in self._access.providers.report
            if isinstance(size := row.get("mtu_bytes"), int)
        }

    async def tighten(self) -> None:
        """Install the rules before a new default route, which also leads to private networks that are denied."""
        if (
            self.state.running
            and _adds_default_route(self.users())
            and not _adds_default_route(self.state.running)
        ):
            await self.reconcile()

    async def reconcile(self) -> None:
        """Install the policies. Without a valid spec, what an earlier run installed stays."""
        state = self.state
        if (pairs := state.specs_of(state.asked)) or not state.asked or state.settings.internet:
            with self.protecting():
                await self._access.reconcile(state.settings, pairs, state.uplinks, is_active=state.is_active)

    def users(self) -> list[PairSpec]:
        """Return the managed pairs."""
        return [pair for pair in self.state.specs_of(self.state.asked) if pair.internet]

    def serves_site(self) -> bool:
        """Whether the gateway has uplinks or a policy of its own."""
        return bool(self.state.settings.uplinks or self.state.settings.internet)

    def report(self) -> Mapping[str, object]:
        """Return the health of the providers."""
        report = self._access.providers.report
        return {"providers": report} if report else {}

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the Internet access mode that applies to a packet."""
        if trace.ct_mark == HEADQUARTERS_MARK:
            return {"internet_mode": HEADQUARTERS}
        is_local = trace.mark == trace.ct_mark and trace.mark in INTERNET_CONNECTIONS[LEAST_PORT:]
        is_fallback = self.state.is_headquarters_lost and any(
            pair.internet and pair.internet.falls_back for pair in self.users()
        )
        return {"internet_mode": FALLBACK if is_fallback else LOCAL} if is_local else {}

    async def withdraw(self) -> None:
        """Remove the rules and routes."""
        await self._access.close()
        await self._access.reconcile(GatewaySettings(), [], Uplinks())

    async def close(self) -> None:
        """Stop the health checks."""
        await self._access.close()


def _adds_default_route(pairs: Iterable[PairSpec]) -> bool:
    return any(pair.internet and pair.internet.adds_default_route for pair in pairs)
