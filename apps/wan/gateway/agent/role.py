"""Role ``wan.gateway``: runs the parts of a gateway in order, whenever the spec or the kernel has changed."""

import asyncio
import contextlib
import gc
import logging
import os
import sys
import time
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from typing import Any

from apps.wan.bonding.agent.proxy.part import ProxyPart
from apps.wan.bonding.agent.spreading.part import SpreadingPart
from apps.wan.bonding.agent.subflows.part import SubflowsPart
from apps.wan.diagnostics.agent.checks.part import DiagnosticsPart
from apps.wan.diagnostics.agent.tools.runner import Tools
from apps.wan.direct.agent.part import DirectPart
from apps.wan.dynamic_dns.agent.part import DynamicDnsPart
from apps.wan.export.agent.part import FlowsPart, LogsPart
from apps.wan.firewall.agent.part import FirewallPart
from apps.wan.formats.gateway_spec import SITE, GatewaySettings, parse_gateway_spec, parse_settings
from apps.wan.formats.lan_spec import LanSpec
from apps.wan.formats.pair_spec import InternetPolicy, PairSpec
from apps.wan.forwards.agent.part import ForwardsPart
from apps.wan.forwards.agent.public_addresses import PublicAddressesPart
from apps.wan.gateway.agent.forwarding.part import ForwardingPart
from apps.wan.history.agent.reporter import Reporter
from apps.wan.internet.agent.part import InternetPart
from apps.wan.ipsec.agent.part import IpsecGuardPart, IpsecPart
from apps.wan.lan.agent.connection_helpers.part import HelpersPart
from apps.wan.lan.agent.delegation.part import DelegationPart
from apps.wan.lan.agent.networks.part import DhcpPart, LanRoutesPart, NetworksPart
from apps.wan.lan.agent.resolver.part import ListsPart, ViewsPart
from apps.wan.lan.agent.time_server.part import TimePart
from apps.wan.lan.agent.usage.part import UsagePart
from apps.wan.pairs.agent.failover_tests.part import FailoverTestsPart
from apps.wan.pairs.agent.headquarters.part import HeadquartersPart
from apps.wan.pairs.agent.links.part import LinksPart, SiteRoutesPart
from apps.wan.pairs.agent.tunnels.part import TunnelsPart
from apps.wan.qos.agent.part import DuplicationPart, NamesPart, QueuesPart, SteeringPart
from apps.wan.remote.agent.part import RemotePart
from apps.wan.reservations.agent.part import ReservationReportsPart, ReservationsPart
from apps.wan.routing.agent.part import BgpPart
from apps.wan.routing.agent.static_routes import StaticRoutesPart
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.standby.agent.part import ConnectionSyncPart, StandbyPart
from apps.wan.uplinks.agent.part import UplinksPart
from apps.wan.zones.agent.part import ZonesPart
from nfvportal.agent.ports import RoutedPort, ports_of
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import record
from nfvportal.datapath.linux.kernel_watch import KernelWatch
from nfvportal.datapath.linux.realtime import PRECEDENCE, SUPPORT_PRIORITY, use_realtime
from nfvportal.datapath.linux.repairs import RepairLog
from nfvportal.datapath.linux.trace_records import Trace

logger = logging.getLogger(__name__)
RECONCILE_EVERY_S, SILENT_EVERY_S = 5.0, 1.0
SWITCH_INTERVAL_S = 0.0005
MAX_PROBLEMS_NAMED = 5
MAX_ERROR_LENGTH = 400


class Gateway:
    """The role; see nfvportal.agent.role.Role."""

    def __init__(self, context: RoleContext) -> None:
        self._state = state = GatewayState()
        self._context = Reporter(context, lambda: state.is_active)
        self._lists = ListsPart(context, state)  # it needs the agent's own context to download
        context = self._context
        views = ViewsPart(context, state)
        self._ports = ports_of(context)
        self._tools = Tools(state, context.state_dir, views.resolve)
        self._headquarters = HeadquartersPart(context, state)
        self._links = links = LinksPart(context, state, self._report_state)
        self._routes = SiteRoutesPart(links)
        self._zones = ZonesPart(context, state)
        self._delegation = DelegationPart(context, state)
        standby = StandbyPart(context, state)
        queues = QueuesPart(context, state)
        reservations = ReservationsPart(context, state, queues.queues)
        # In this order: a part may use what those before it have put into the state.
        self._parts: tuple[Part, ...] = (
            standby,
            self._delegation,
            self._headquarters,
            self._lists,
            LogsPart(context, state),  # before the rules that log
            views,
            self._zones,
            FirewallPart(context, state),
            RemotePart(context, state),
            NetworksPart(context, state),
            StaticRoutesPart(context, state),
            UplinksPart(context, state),
            IpsecGuardPart(context, state),
            TunnelsPart(context, state),
            LanRoutesPart(context, state),
            links,
            reservations,  # before the site routes, which may lead over unencrypted links
            self._routes,
            PublicAddressesPart(context, state),
            InternetPart(context, state),
            ForwardingPart(context, state),  # after all that protects the site, and withdrawn before it
            DirectPart(context, state),
            ForwardsPart(context, state),
            FailoverTestsPart(context, state),
            ProxyPart(context, state),
            IpsecPart(context, state),
            BgpPart(context, state),
            DhcpPart(context, state),
            TimePart(context, state),
            NamesPart(context, state),
            SteeringPart(context, state),
            SpreadingPart(context, state),
            DuplicationPart(context, state),
            queues,
            ReservationReportsPart(reservations),
            SubflowsPart(context, state, links.rerouter.mapping),
            HelpersPart(context, state),
            ConnectionSyncPart(standby),
            UsagePart(context, state),
            FlowsPart(context, state),
            DynamicDnsPart(context, state),
            DiagnosticsPart(context, state),
        )
        # Part -> site pair, or SITE -> why that part does not work for it.
        self._failures: dict[Part, dict[int, InvalidInputError]] = {}
        self._repairs = RepairLog("wan.state_repaired", context.emit)
        self._keeper: asyncio.Task[None] | None = None
        # Specs, periodic passes and withdrawal take turns.
        self._busy = asyncio.Lock()

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Follow a spec, pair by pair. A pair that cannot be carried out goes on as before, the others follow.

        Raises:
            InvalidInputError: names the pairs that could not follow, the field, and what to do.
        """
        state = self._state
        asked, settings = parse_gateway_spec(spec, state.described.values()), parse_settings(spec)
        described = {item.number: item for item in asked}
        routed = _routed_ports(state.specs_of(described), settings)
        # Other roles may take long to follow. The periodic passes go on meanwhile: they move DNS to a working line.
        await self._ports.route(self._ports.routed | routed)
        async with self._busy:
            if self._keeper is None:
                _prepare_process()
                self._keeper = asyncio.create_task(self._keep(), name="wan-routes")
            state.described, state.settings = described, settings
            self._context.configure(state.specs_of(state.described), settings)
            await self._reconcile(is_new=True)
        await self._ports.route(routed)
        for part in self._parts:
            await part.settle()
        async with self._busy:
            if self._lists.has_arrivals:
                await self._reconcile(is_new=False)
        self.verify_applied()

    def verify_applied(self) -> None:
        """Raise ``InvalidInputError`` as ``apply`` does, for what is wrong now."""
        if errors := self._errors():
            names = {number: item.name for number, item in self._state.asked.items()}
            raise _all_of([(names.get(number, ""), error) for number, error in errors.items()])

    def snapshot(self) -> Mapping[str, object]:
        """Return links, map, epoch, whether the kernel follows the map and what is wrong, for every pair."""
        asked, running, refused = self._state.asked, self._state.pair_states(), self._routes.refused
        pairs, errors = [], self._errors()
        for number, item in asked.items():
            state = running.get(
                number, {"name": item.name, "links": [], "map": {}, "epoch": 0, "refused": {}}
            )
            problem = item.problem or str(errors.get(number, "")) or refused.get(number, "")
            is_ok = number in running and self._routes.is_reconciled and number not in refused
            pairs.append({**state, "routes_ok": is_ok, "problem": problem})
        reports = {key: value for part in self._parts for key, value in part.report().items()}
        return {"pairs": pairs, **reports}

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return what the parts say about a packet's path."""
        return {key: value for part in self._parts for key, value in part.explain(trace).items()}

    async def preview(self, spec: Mapping[str, Any]) -> Mapping[str, object]:
        """Return the open connections that another ``lan``, or another policy ``internet``, would end."""
        internet = record(InternetPolicy)("internet", spec["internet"]) if spec.get("internet") else None
        lan = self._delegation.with_addresses(record(LanSpec)("lan", spec["lan"]))
        return asdict(await self._zones.preview(lan, internet))

    async def run_tool(self, tool: str, arguments: Mapping[str, Any]) -> Mapping[str, object]:
        """Return the result of a diagnostic tool."""
        return await self._tools.run(tool, arguments)

    async def withdraw(self) -> None:
        """Stop, and remove everything that the parts ever installed.

        Raises:
            OSError: the kernel kept some of it.
        """
        async with self._busy:
            await end_task(self._keeper)
            self._keeper, errors = None, []
            for part in reversed(self._parts):
                try:
                    with contextlib.suppress(InvalidInputError):  # what the device lacks was never installed
                        await part.withdraw()
                except OSError as error:
                    errors.append(error)
            state = self._state
            state.described, state.asked, state.settings, self._failures = {}, {}, GatewaySettings(), {}
            await self._ports.route(())
        if errors:
            raise errors[0]

    async def close(self) -> None:
        """Stop; the kernel goes on forwarding by the last map."""
        async with self._busy:
            await end_task(self._keeper)
            self._keeper = None
            for part in self._parts:
                await part.close()
            self._context.close()

    async def _keep(self) -> None:
        """Reconcile periodically, and soon after the kernel's state changes or a peer becomes unreachable."""
        state = self._state
        watch = KernelWatch(state.pass_due)
        with watch.listening():
            while True:
                period_s = SILENT_EVERY_S if state.silent else RECONCILE_EVERY_S
                await watch.wait(
                    period_s, is_urgent=lambda: state.is_urgent or bool(state.silent) or not state.is_active
                )
                try:
                    async with self._busy:
                        await self._reconcile(is_new=False)
                except Exception:
                    logger.exception("the periodic gateway check failed")

    async def _reconcile(self, *, is_new: bool) -> None:
        state, errors = self._state, _texts(self._errors())
        state.is_new, state.has_news, state.is_urgent = is_new, False, False
        with self._repairs.collecting():
            for part in self._parts:
                self._failures = {**self._failures, part: await _failures_of(part)}
                if part is self._headquarters:
                    self._links.drop_former()
                    await self._tighten()
        if state.has_news or errors != _texts(
            self._errors()
        ):  # a pair that starts reports once it knows its links
            state.report_soon()

    async def _tighten(self) -> None:
        for part in self._parts if self._state.is_new else ():
            with contextlib.suppress(InvalidInputError, OSError):  # ``reconcile`` reports it
                await part.tighten()

    def _errors(self) -> dict[int, InvalidInputError]:
        """Return what is wrong, by site pair; of several errors, that of the earliest part."""
        errors: dict[int, InvalidInputError] = {}
        for found in (*self._failures.values(), *(part.problems for part in self._parts)):
            errors = {**found, **errors}
        return {
            number: error for number, error in errors.items() if number in self._state.asked or number == SITE
        }

    def _report_state(self) -> None:
        self._context.emit("wan.gateway.state", self.snapshot(), time.time())


def _routed_ports(pairs: Iterable[PairSpec], settings: GatewaySettings) -> set[RoutedPort]:
    links = (link for pair in pairs for link in pair.links)
    ports = {RoutedPort(link.tunnel.underlay if link.tunnel else link.interface) for link in links}
    ports.update(RoutedPort(each.name) for each in settings.uplinks)
    for network in settings.lan.networks:
        ports |= {RoutedPort(network.interface), RoutedPort(network.device, network.name)}
    return ports


async def _failures_of(part: Part) -> dict[int, InvalidInputError]:
    """Reconcile a part; return its error for each pair that uses it."""
    try:
        await part.reconcile()
    except InvalidInputError as error:
        failure = error
    except OSError as error:
        logger.warning("could not set up %s: %s", part.name, error)
        failure = InvalidInputError(
            part.name, " ".join(f"cannot be set up: {error}".split())[:MAX_ERROR_LENGTH]
        )
    else:
        return {}
    return {pair.number: failure for pair in part.users()} or ({SITE: failure} if part.serves_site() else {})


def _texts(errors: Mapping[int, InvalidInputError]) -> dict[int, str]:
    return {number: str(error) for number, error in errors.items()}


def _all_of(errors: list[tuple[str, InvalidInputError]]) -> InvalidInputError:
    """Return one error that names every pair, or the first few of many."""
    if len(errors) == 1:
        name, error = errors[0]
        return InvalidInputError(": ".join(filter(None, (name, error.field))), error.limit)
    words = [f"{name}: {error}".removeprefix(": ") for name, error in errors[:MAX_PROBLEMS_NAMED]]
    more = len(errors) - len(words)
    return InvalidInputError("", "; ".join(words) + (f"; and {more} more site pairs" if more else ""))


def _prepare_process() -> None:
    """Make the process punctual."""
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    gc.freeze()
    if use_realtime(SUPPORT_PRIORITY):
        # Probing waits for any thread that holds the interpreter lock, so new ones replace those of ordinary priority.
        # The commands that they run inherit only the niceness.
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(initializer=_prefer_commands))


def _prefer_commands() -> None:
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, PRECEDENCE)  # on Linux, of this thread alone
