"""Zones as a part of a gateway."""

import asyncio
import contextlib
import socket
import time
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache, partial
from typing import Final

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.formats.batches import BatchKind
from apps.wan.formats.dns_views import VIEW_PORTS, View, view_of
from apps.wan.formats.lan_spec import NO_LAN, EndedConnections, LanSpec
from apps.wan.formats.pair_spec import InternetPolicy
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.agent.rows import batches_of
from apps.wan.zones.agent.blocked_addresses import BlockedAddresses
from apps.wan.zones.agent.blocked_frames import BlockedFrames
from apps.wan.zones.agent.clock import idle_rules, local_time
from apps.wan.zones.agent.firewall_log import FirewallLog
from apps.wan.zones.agent.group_sets import HOST_SETS, private_of
from apps.wan.zones.agent.host_names import Addresses, HostNames, server_of
from apps.wan.zones.agent.list_sets import LIST_SETS
from apps.wan.zones.agent.peer_zones import PeerZones
from apps.wan.zones.agent.preview import ended_connections
from apps.wan.zones.agent.rules import TABLE, Site, host_updates, zone_tables
from nfvportal.agent.guard import Guard
from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.conntrack import Connection, connections, forget
from nfvportal.datapath.linux.dns import DNS_PORT
from nfvportal.datapath.linux.nftables import NftTable, nft
from nfvportal.datapath.linux.trace_records import Trace

MAX_EXPLAINED: Final = 300


class ZonesPart(Part):
    """Keeps the rules, on a standby gateway too. The guard has the same ones."""

    name = "zones"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table, self._guard = NftTable(TABLE, LIST_SETS | HOST_SETS), Guard(context.state_dir, "zones")
        self._texts = "", ""
        self._log: FirewallLog | None = None
        self._blocked, self._frames = BlockedAddresses(), BlockedFrames()
        self._live: Site | None = None
        self._names = HostNames(context.state_dir, state.pass_due.set)
        self._installed_hosts: Addresses = {}

    async def reconcile(self) -> None:
        """Install the rules before the networks get their addresses."""
        state = self.state
        if self._log:  # first: new rules start with empty counters
            await asyncio.to_thread(self._report, self._log)
        has_moved = await asyncio.to_thread(self._blocked.follow, state.settings.lan.blocked_hosts)
        state.blocked_addresses = [address for _, address in self._blocked.addresses]
        if state.is_new:
            await self._names.watch(state.settings.lan)
        site, live = self._site(), self._live
        is_due = live is None or (live.lists, live.idle) != (site.lists, site.idle)
        if state.is_new or has_moved or is_due or (live and private_of(live.hosts) != private_of(site.hosts)):
            self._live = replace(site, blocked_addresses=self._blocked.addresses)
            # The guard's rules outlast a reboot, after which other hosts may have these addresses.
            guarded = replace(site, hosts=private_of(site.hosts))
            self._texts = (
                await asyncio.to_thread(zone_tables, self._live),
                await asyncio.to_thread(zone_tables, guarded, self._guard.table),
            )
        state.set_findings(self, list(self._findings()) if state.is_active else [])
        with self.protecting():
            await asyncio.to_thread(self._install, site)

    async def withdraw(self) -> None:
        """Remove the rules."""
        self._texts, self._live = ("", ""), None
        await self._names.watch(NO_LAN)
        await asyncio.to_thread(self._install)

    async def close(self) -> None:
        """Stop looking up host names."""
        await self._names.close()

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the text of the rule that decides on a packet."""
        rules, reasons = (
            self.state.settings.lan.rules,
            {each.reason for each in trace.events if each.table == TABLE},
        )
        deciding = (each for at, each in enumerate(rules, 1) if f"zone rule {at}" in reasons)
        return {"zone_rule": rule.text[:MAX_EXPLAINED]} if (rule := next(deciding, None)) else {}

    async def preview(self, lan: LanSpec, internet: InternetPolicy | None) -> EndedConnections:
        """Return the open connections that other LAN settings would end."""
        return await asyncio.to_thread(ended_connections, self._site(), lan, internet)

    def _site(self) -> Site:
        state = self.state
        neighbours = [each.address for each in state.settings.bgp.neighbours]
        peer = state.settings.standby.peer_address if state.settings.standby else ""
        pairs, ports = state.specs_of(state.described), state.settings.open_ports
        return Site(
            state.settings.lan,
            pairs,
            neighbours,
            peer,
            lists=state.lists,
            open_ports=ports,
            ipsec=PeerZones(state.settings.ipsec_peers),
            idle=idle_rules(state.settings.lan, time.time()),
            hosts=self._names.addresses,
            exports=bool(state.settings.log_server),
        )

    def _findings(self) -> Iterator[Result]:
        lan = self.state.settings.lan
        if any(each.schedule for each in lan.rules) and local_time(lan, time.time()) is None:
            fix = "Install tzdata on the gateway." if lan.time_zone else "Give the site a time zone."
            words = "The local time is unknown, so of the rules with a schedule only the denials apply, at all times."
            yield Result("lan", "failed", words, fix)
        if names := self._names.unresolved:
            fix = "Check the name." if server_of(lan) else "Add a network, or set the site's name servers."
            more = f" and {len(names) - 1} more" * (len(names) > 1)
            yield Result("lan", "failed", f"Zone rules find no address for {names[0]}{more}.", fix)

    def _install(self, site: Site | None = None) -> None:
        if self._table.ensure(self._texts[0]):
            self._installed_hosts = self._live.hosts if self._live else {}
            self._log = FirewallLog(self.state.settings.lan.rules) if self._texts[0] else None
            self._forget_queries()
        if site and site.hosts != self._installed_hosts:
            nft("-f", "-", text=host_updates(site))
            self._installed_hosts = site.hosts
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
