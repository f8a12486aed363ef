"""Zones as a part of a gateway."""

import asyncio
import contextlib
import socket
from dataclasses import replace
from functools import cache, partial

from apps.wan.formats.batches import BatchKind
from apps.wan.formats.dns_views import VIEW_PORTS, View, view_of
from apps.wan.formats.lan_spec import EndedConnections, LanSpec
from apps.wan.formats.pair_spec import InternetPolicy
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.agent.rows import batches_of
from apps.wan.zones.agent.blocked_addresses import BlockedAddresses
from apps.wan.zones.agent.blocked_frames import BlockedFrames
from apps.wan.zones.agent.firewall_log import FirewallLog
from apps.wan.zones.agent.list_sets import LIST_SETS
from apps.wan.zones.agent.peer_zones import PeerZones
from apps.wan.zones.agent.preview import ended_connections
from apps.wan.zones.agent.rules import TABLE, Site, zone_tables
from nfvportal.agent.guard import Guard
from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.conntrack import Connection, connections, forget
from nfvportal.datapath.linux.dns import DNS_PORT
from nfvportal.datapath.linux.nftables import NftTable


class ZonesPart(Part):
    """Keeps the rules, on a standby gateway too. The guard has the same ones."""

    name = "zones"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table, self._guard = NftTable(TABLE, LIST_SETS), Guard(context.state_dir, "zones")
        self._texts = "", ""
        self._log: FirewallLog | None = None
        self._blocked, self._frames = BlockedAddresses(), BlockedFrames()
        self._live: Site | None = None

    async def reconcile(self) -> None:
        """Install the rules before the networks get their addresses."""
        state = self.state
        if self._log:  # first: new rules start with empty counters
            await asyncio.to_thread(self._report, self._log)
        has_moved = await asyncio.to_thread(self._blocked.follow, state.settings.lan.blocked_hosts)
        state.blocked_addresses = [address for _, address in self._blocked.addresses]
        if state.is_new or has_moved or (self._live and self._live.lists != state.lists):
            site = self._site()
            self._live = replace(site, blocked_addresses=self._blocked.addresses)
            # The guard's rules outlast a reboot, after which other hosts may have these addresses.
            self._texts = (
                await asyncio.to_thread(zone_tables, self._live),
                zone_tables(site, self._guard.table),
            )
        with self.protecting():
            await asyncio.to_thread(self._install)

    async def withdraw(self) -> None:
        """Remove the rules."""
        self._texts, self._live = ("", ""), None
        await asyncio.to_thread(self._install)

    async def preview(self, lan: LanSpec, internet: InternetPolicy | None) -> EndedConnections:
        """Return the open connections that other LAN settings would end."""
        return await asyncio.to_thread(ended_connections, self._site(), lan, internet)

    def _site(self) -> Site:
        state = self.state
        neighbours = [each.address for each in state.settings.bgp.neighbours]
        peer = state.settings.standby.peer_address if state.settings.standby else ""
        pairs, ports = state.specs_of(state.described), state.settings.open_ports
        ipsec = PeerZones(state.settings.ipsec_peers)
        return Site(
            state.settings.lan, pairs, neighbours, peer, lists=state.lists, open_ports=ports, ipsec=ipsec
        )

    def _install(self) -> None:
        if self._table.ensure(self._texts[0]):
            self._log = FirewallLog(self.state.settings.lan.rules) if self._texts[0] else None
            self._forget_queries()
        self._frames.ensure(self._live)
        self._guard.ensure(self._texts[1])

    def _forget_queries(self) -> None:
        """A host that keeps its source port would keep the view that it had."""
        lan = self.state.settings.lan
        with contextlib.suppress(OSError):
            entries = connections(family=socket.AF_UNSPEC) if lan.has_resolver else ()
            view_for = cache(partial(view_of, lan))
            queries = (each for each in entries if each.original.destination_port == DNS_PORT)
            forget([each for each in queries if _has_other_view(each, view_for(each.original.source))])

    def _report(self, log: FirewallLog) -> None:
        with contextlib.suppress(OSError):  # the rules matter more than their counters
            hits, denied = log.read(with_connections=self.state.settings.lan.counts_usage)
            for kind, rows in ((BatchKind.HITS, hits), (BatchKind.DENIED, denied)):
                for columns in batches_of(rows):
                    self.sampler(kind)(columns)


def _has_other_view(query: Connection, view: View | None) -> bool:
    port = query.reply.source_port
    return (view.port if view else 0) != (port if port in VIEW_PORTS else 0)
