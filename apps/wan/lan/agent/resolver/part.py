"""Block lists and the resolver's views as parts of a gateway."""

import asyncio
import contextlib
import socket
from collections.abc import Mapping
from typing import Any, Final

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.formats.batches import BatchKind
from apps.wan.formats.dns_views import running_views, view_of
from apps.wan.formats.lan_spec import LanSpec
from apps.wan.formats.tools import HostLookup, HostResolution
from apps.wan.lan.agent.resolver.blocked_names import BlockedNames, reason_of
from apps.wan.lan.agent.resolver.layout import (
    CANARIES,
    Front,
    Policy,
    Stage,
    filter_stages,
    front_of,
    public_stage,
)
from apps.wan.lan.agent.resolver.processes import ResolverProcesses
from apps.wan.lan.engine.name_access import Access
from apps.wan.shared.agent.name_servers import (
    RESOLVER_ADDRESS,
    Upstream,
    asks_inside,
    general_lines,
    upstream_of,
)
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.agent.rows import batches_of
from apps.wan.shared.engine.addresses import version_of
from apps.wan.zones.engine.rules import PRESET_DENIALS
from nfvportal.agent.lists import ListStore
from nfvportal.agent.log_spool import LogSpool
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import read_record, write_record
from nfvportal.common.name_lists import is_allowed
from nfvportal.datapath.linux.commands import ProgramMissingError, find_program
from nfvportal.datapath.linux.dns import (
    DNS_PORT,
    RESPONSE_CODES,
    address_query,
    aliases_in,
    answered_addresses,
)

LOOKUP_WITHIN_S: Final = 2.0
_ONLY_IPV4: Final = "this address may resolve no names; the rules judge its host by its IPv4 address"
_NO_UNBOUND: Final = Result(
    "lan",
    "failed",
    "The resolver does not block names behind a CNAME, because Unbound is missing.",
    "Install the package unbound.",
)


class ListsPart(Part):
    """Downloads block lists in the background. Until a version has arrived, the previous one applies."""

    name = "lists"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._store = ListStore(context)
        self._download: asyncio.Task[None] | None = None
        self._problem = ""

    @property
    def has_arrivals(self) -> bool:
        """Whether a download has ended since the last pass."""
        return self._download is not None and self._download.done()

    async def reconcile(self) -> None:
        """Offer the versions that the device has, and start to fetch the others."""
        wanted = self.state.settings.lan.lists or {}
        if self.has_arrivals or self.state.is_new:
            await self.close()
        self.state.lists = {name: folder for name, folder in self._store.folders.items() if name in wanted}
        if not self._store.lacks(wanted):
            self._problem = ""
            self._store.prune(wanted)
        elif self.state.is_new:  # the agent applies a spec again after a failure
            self._download = asyncio.create_task(self._fetch(wanted), name="wan block lists")
        if self._problem:
            raise InvalidInputError(self.name, self._problem)

    async def _fetch(self, wanted: Mapping[str, str]) -> None:
        self._problem = await self._store.fetch(wanted)

    async def settle(self) -> None:
        """Wait for the download."""
        if self._download:
            await asyncio.wait([self._download])

    async def withdraw(self) -> None:
        """Delete the lists."""
        await self.close()
        self._store.prune({})

    async def close(self) -> None:
        """Stop downloading."""
        await end_task(self._download)
        self._download = None


class ViewsPart(Part):
    """Runs the views, on a standby too, before the zones redirect hosts to them. It reports blocked queries."""

    name = "resolver"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._processes, self._log = ResolverProcesses(context.state_dir), BlockedNames()
        self._spool = LogSpool(context.state_dir)
        self._source: object = None
        self._policies: dict[int, Policy] = {}
        self._stages: list[Stage] = []
        self._fronts: list[Front] = []

    async def reconcile(self) -> None:
        """Keep the processes."""
        await asyncio.to_thread(self._reconcile, self.state.settings.lan, upstream_of(self.state))

    def _reconcile(self, lan: LanSpec, upstream: Upstream) -> None:
        with contextlib.suppress(OSError):  # blocking matters more than its log
            if rows := self._log.read(self._policies if lan.counts_usage else {}):
                self._spool.append("blocked_name", rows)
            for columns in batches_of(rows):
                self.sampler(BatchKind.BLOCKED)(columns)
        has_unbound = not lan.filters or _has_unbound()
        if self._source != (source := (lan, upstream, self.state.lists, has_unbound)):
            self._lay_out(lan, upstream, follows_cnames=has_unbound)
            self._source = source
        self._processes.ensure(self._stages, self._fronts)
        rejected = {each for front in self._fronts for each in self._processes.rejected.get(front.port, ())}
        findings = [
            Result("lan", "failed", f"dnsmasq runs without {each}.", "Install dnsmasq 2.90 or later.")
            for each in sorted(rejected)
        ]
        self.state.set_findings(self, findings + [_NO_UNBOUND] * (bool(self._policies) and not has_unbound))

    def _lay_out(self, lan: LanSpec, upstream: Upstream, *, follows_cnames: bool) -> None:
        stages, fronts, policies = [], [], {}
        for view in running_views(lan):
            policy, public_hop = Policy(view, self.state.lists), ""
            own = filter_stages(policy, follows_cnames=follows_cnames)
            stages += own
            if view.access is Access.PUBLIC and lan.dns.forwarded and not asks_inside(lan, upstream):
                stages.append(public_stage(list(general_lines(lan, upstream))))
                public_hop = stages[-1].hop
            hop = own[-1].hop if own else RESOLVER_ADDRESS
            fronts.append(front_of(view, lan, upstream, policy, hop, public_hop))
            if view.filters:
                policies[view.port] = policy
        self._stages, self._fronts, self._policies = stages, fronts, policies

    def resolve(self, arguments: Mapping[str, Any]) -> Mapping[str, object]:
        """Ask for a name where a host would: the tool of *Explain a packet*. It blocks."""
        asked, lan = read_record(HostLookup, "", arguments), self.state.settings.lan
        view = view_of(lan, asked.source)
        if asked.source in {*lan.blocked_hosts, *self.state.blocked_addresses}:
            return write_record(HostResolution("refused", rule=PRESET_DENIALS["blocked"]))
        if view and not view.access:
            rule = _ONLY_IPV4 if version_of(asked.source) == 6 else PRESET_DENIALS["names"]
            return write_record(HostResolution("refused", rule=rule))
        port = view.port if view else 0
        query = address_query(asked.name, version_of(asked.source))
        try:
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as opened:
                opened.settimeout(LOOKUP_WITHIN_S)
                opened.sendto(query, ("127.0.0.1", port) if port else (RESOLVER_ADDRESS, DNS_PORT))
                response = opened.recv(4096)
            status, names = RESPONSE_CODES.get(response[3] & 0xF, "an error"), aliases_in(response)
            addresses = answered_addresses(query, response)
        except (OSError, ValueError):
            return write_record(HostResolution("no response"))
        if addresses or view is None:
            return write_record(HostResolution(status, next(iter(addresses), "")))
        entry = reason_of(self._policies[port], names) if port in self._policies else ""
        rule = {
            Access.PUBLIC: "it does not exist, or is internal and so hidden from this host",
            Access.INTERNAL: "this host gets only internal names",
        }.get(view.access, "")
        if view.filters and is_allowed(asked.name, CANARIES):
            rule = "browsers would use it to get around the filter"
        return write_record(HostResolution(status, entry=entry, rule=rule))

    async def withdraw(self) -> None:
        """End the processes."""
        await self.close()
        self._source = None
        await asyncio.to_thread(self._processes.remove)

    async def close(self) -> None:
        """Stop reading the log."""
        self._log.close()


def _has_unbound() -> bool:
    try:
        return bool(find_program("unbound"))
    except ProgramMissingError:
        return False
