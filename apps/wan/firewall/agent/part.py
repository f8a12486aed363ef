"""The firewall as a part of a gateway."""

import asyncio
from collections.abc import Collection

from apps.wan.firewall.agent.perimeter import find_perimeter
from apps.wan.firewall.agent.rules import TABLE, firewall_tables
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.guard import Guard
from nfvportal.agent.portal_routes import ROUTES
from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.nftables import NftTable, has_table


class FirewallPart(Part):
    """Keeps the rules, on a standby gateway too. The guard has the same ones.

    A file names the uplinks, because a default route is missing after a boot and during an outage.
    """

    name = "firewall"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table, self._guard = NftTable(TABLE), Guard(context.state_dir, "firewall")
        self._record = context.state_dir / "uplinks.json"

    async def reconcile(self) -> None:
        """Install the rules before the networks get their addresses, and before any route changes."""
        with self.protecting():
            await asyncio.to_thread(self._install, self.state.specs_of(self.state.asked))

    async def withdraw(self) -> None:
        """Remove the rules, and forget the uplinks."""
        await asyncio.to_thread(self._table.ensure, "")
        await asyncio.to_thread(self._guard.ensure, "")
        self._record.unlink(missing_ok=True)

    def _install(self, pairs: Collection[PairSpec]) -> None:
        """Without any valid pair, what an earlier run installed stays."""
        settings, is_described = self.state.settings, bool(pairs) or not self.state.asked
        if not is_described and has_table(TABLE):
            return
        known = read_json(self._record, [])
        perimeter = find_perimeter(pairs, settings, known, ROUTES.servers)
        self._table.ensure(firewall_tables(pairs, settings, perimeter))
        if is_described:
            self._guard.ensure(firewall_tables(pairs, settings, perimeter, self._guard.table))
            if sorted(perimeter.uplinks) != known:
                replace_json(self._record, sorted(perimeter.uplinks))
