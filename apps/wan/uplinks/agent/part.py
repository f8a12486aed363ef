"""Uplinks as a part of a gateway."""

import asyncio
from collections.abc import Iterator, Mapping
from itertools import product

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.shared.agent.part import Part
from apps.wan.shared.agent.uplinks import find_uplinks
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.datapath.linux.trace_records import Trace


class UplinksPart(Part):
    """Finds the uplinks' networks, once the LAN has its addresses."""

    name = "uplinks"
    is_site_wide = True

    async def reconcile(self) -> None:
        """Offer them to the other parts, and report those that overlap the LAN."""
        state = self.state
        pairs = state.specs_of(state.asked)
        state.uplinks = await asyncio.to_thread(find_uplinks, pairs, state.settings.uplinks)
        # The checks of a branch's site pair cover its own networks.
        is_branch = any(pair.side == "a" for pair in pairs)
        state.set_findings(self, [] if is_branch else list(self._overlaps()))

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the uplink by which a packet leaves."""
        return {"uplink": trace.interface} if trace.interface in self.state.uplinks.networks else {}

    def _overlaps(self) -> Iterator[Result]:
        lans = [each for network in self.state.settings.lan.networks for each in network.prefixes]
        fix = "Give the modem another network. Until then, some of these addresses are unreachable."
        for uplink, networks in self.state.uplinks.networks.items():
            for network, lan in product(networks, lans):
                if containing(lan, [network]) or containing(network, [lan]):
                    message = f"{uplink} is in the network {network}, which overlaps the LAN {lan}."
                    yield Result("lan", "failed", message, fix)
