"""Forwarding as a part of a gateway: on once the site is protected, and off again before that protection ends."""

import asyncio
from collections.abc import Iterable

from apps.wan.formats.lan_spec import NO_LAN
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.sysctls import (
    FORWARDING,
    forward_ipv4,
    forward_ipv6,
    read_sysctl,
    restore_sysctls,
)


class ForwardingPart(Part):
    """Keeps forwarding on. A file names the switches that it found off, so that a later run can restore them."""

    name = "forwarding"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._record = context.state_dir / "forwarding.json"

    async def reconcile(self) -> None:
        """Turn forwarding on, unless protecting rules are missing. The part that lacks them reports why."""
        settings = self.state.settings
        is_router = settings.lan != NO_LAN or settings.internet or settings.standby or settings.bgp.neighbours
        if not (self.state.described or is_router or settings.ipsec_peers):
            await self.withdraw()  # only the firewall is left
        elif not self.state.unprotected:
            await asyncio.to_thread(self._turn_on)

    def users(self) -> Iterable[PairSpec]:
        """Return the running pairs."""
        return self.state.running

    def serves_site(self) -> bool:
        """Whether the gateway routes to the Internet."""
        return self.state.settings.internet is not None

    async def withdraw(self) -> None:
        """Turn off what it turned on."""
        restore_sysctls(read_json(self._record, {}))
        self._record.unlink(missing_ok=True)

    def _turn_on(self) -> None:
        links = [link for pair in self.state.running for link in pair.links]
        settings = self.state.settings
        has_own_ipv6 = self.state.delegations or (
            settings.internet and any(each.address6 for each in settings.lan.networks)
        )
        versions = (4, 6) if has_own_ipv6 or any(link.peer6 for link in links) else (4,)
        off = {FORWARDING[each]: "0" for each in versions if read_sysctl(FORWARDING[each]) == "0"}
        forward_ipv4({link.interface for link in links})
        if 6 in versions:
            forward_ipv6()
        if off and not off.keys() <= (recorded := read_json(self._record, {})).keys():
            replace_json(self._record, recorded | off)
