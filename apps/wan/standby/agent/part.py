"""The standby gateway as a part. It comes first, because it decides whether the others have work."""

import asyncio
import contextlib
import logging
import time
from collections.abc import Mapping
from typing import Final

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.standby.agent.connection_sync import ConnectionSync
from apps.wan.standby.agent.health import Uplink, UplinkHealth, uplinks_of
from apps.wan.standby.agent.tunnel import Ends
from apps.wan.standby.agent.vrrp import Vrrp
from apps.wan.standby.agent.watchdog import Watchdog
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.agent.standby import election_of
from nfvportal.datapath.linux.trace_records import Trace

logger = logging.getLogger(__name__)
CHECK_EVERY_S: Final = 1.0


class StandbyPart(Part):
    """Takes part in the election of a site's active gateway."""

    name = "standby"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self.watchdog = Watchdog(context.state_dir)
        self.vrrp = Vrrp(context.state_dir)
        self.sync_state = self._health = ""
        self._uplinks: Mapping[str, Uplink] = {}
        self._hold_down_s = 0
        self._checks: asyncio.Task[None] | None = None

    async def reconcile(self) -> None:
        """Offer the result of the election, and the key that tunnels must use."""
        state, before = self.state, self.report()
        needs_dnsmasq = bool(state.settings.lan.networks)
        try:
            if state.settings.standby:
                self._uplinks = uplinks_of(self.users(), state.settings)
                self._hold_down_s = state.settings.standby.hold_down_s
                self.vrrp.tracking = self.watchdog.tracking(state.settings.standby.agent_timeout_s)
                with contextlib.suppress(OSError):  # the election must go on; the checks log it
                    self.watchdog.prepare(state.settings, self.users())
                self._checks = self._checks or asyncio.create_task(self._keep_checking(), name="wan-health")
            elif self._checks:
                await self.withdraw()
            await asyncio.to_thread(self.vrrp.reconcile, state.settings.standby, self.users(), needs_dnsmasq)
        finally:
            state.has_news |= before != self.report()
            state.is_new |= state.is_active != self.vrrp.is_active
            state.is_active, state.key_path = self.vrrp.is_active, self.vrrp.key_path
            election_of(self.context).is_active = state.is_active

    async def _keep_checking(self) -> None:
        state = self.state
        with contextlib.closing(UplinkHealth()) as uplinks:
            while True:
                await asyncio.sleep(CHECK_EVERY_S)
                names = (link.name for pair in state.running for link in pair.links)
                has_link = any(state.link_states.get(name) in WORKING for name in names)
                try:
                    health = uplinks.check(
                        self._uplinks, now_s := time.monotonic(), has_working_link=has_link
                    )
                    score = uplinks.score(
                        health, now_s, is_active=state.is_active, hold_down_s=self._hold_down_s
                    )
                    self.watchdog.feed(score, is_active=state.is_active)
                except OSError as error:
                    logger.warning("could not check the uplinks: %s", error)
                    continue
                if health != self._health:
                    self._health = health
                    state.report_soon()

    def users(self) -> list[PairSpec]:
        """Return all pairs."""
        return self.state.specs_of(self.state.described)

    def report(self) -> Mapping[str, object]:
        """Return whether this gateway is active, its health, and what the other one must know of it."""
        own = {
            "is_active": self.vrrp.is_active,
            "public_key": self.vrrp.public_key,
            "address": self.vrrp.address,
            "uplinks": self._health,
            "sync": self.sync_state,
            "tunnel_to": self.vrrp.tunnel.peer_key,
        }
        return {"twin": own} if self.state.settings.standby else {}

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return whether the site's other gateway carries the traffic."""
        return {"is_standby": not self.state.is_active}

    async def withdraw(self) -> None:
        """Leave the election."""
        await self.close()
        await asyncio.to_thread(self.vrrp.reconcile, None)
        self.watchdog.remove()

    async def close(self) -> None:
        """Stop the health checks. keepalived waits for the next agent."""
        await end_task(self._checks)
        self._checks = None


class ConnectionSyncPart(Part):
    """Synchronises connections where an uplink has a shared address. A takeover neither needs nor waits for it."""

    name = "connection_sync"

    def __init__(self, standby: StandbyPart) -> None:
        super().__init__(standby.context, standby.state)
        self._standby = standby
        self._sync = ConnectionSync(self.context.state_dir, standby.watchdog.folder)

    async def reconcile(self) -> None:
        """Keep conntrackd running, and report whether it hears the other gateway."""
        state, standby, found = self.state, self._standby, "waiting"
        try:
            if (spec := state.settings.standby) and state.shared_uplinks:
                lan = Ends(spec.addresses[0][0], standby.vrrp.address, spec.peer_address)
                found = await asyncio.to_thread(
                    self._sync.reconcile, lan, standby.vrrp.tunnel.ends, is_active=state.is_active
                )
            else:
                if standby.sync_state != "off":
                    await self.withdraw()
                found = "off"
        finally:
            state.has_news |= state.settings.standby is not None and found != standby.sync_state
            standby.sync_state = found

    async def withdraw(self) -> None:
        """End conntrackd."""
        await asyncio.to_thread(self._sync.stop)
