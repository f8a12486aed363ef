"""Role ``wan.gateway``: for every site pair, keeps the routes of the map, probes the links, fails over by itself."""

import asyncio
import gc
import logging
import socket
import sys
import time
from collections import ChainMap, Counter
from collections.abc import Awaitable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, replace
from functools import partial
from operator import attrgetter
from typing import Any

from apps.wan.agent.bgp_spec import Neighbour, parse_neighbours
from apps.wan.agent.diagnostics.runner import Diagnostics
from apps.wan.agent.failover_tests.link_cuts import LinkCuts
from apps.wan.agent.internet.access import InternetAccess
from apps.wan.agent.lan.dhcp import DhcpServer
from apps.wan.agent.links.arrival_history import ArrivalHistory
from apps.wan.agent.links.carried_data import CarriedData
from apps.wan.agent.links.prober import Prober
from apps.wan.agent.links.replayer import Replayer
from apps.wan.agent.links.rerouter import Rerouter
from apps.wan.agent.links.site_pair import QualityWindow, SitePair, Surface
from apps.wan.agent.links.site_routes import forward_ipv4, forward_ipv6, loosen_filters
from apps.wan.agent.links.stall_profiles import StallProfiles
from apps.wan.agent.proxy.interception import TcpProxy
from apps.wan.agent.qos.duplication import PacketDuplication
from apps.wan.agent.qos.queues import ClassQueues
from apps.wan.agent.qos.steering import ClassSteering
from apps.wan.agent.reservations.reconciler import Reservations
from apps.wan.agent.reservations.routes import ReservationRoutes
from apps.wan.agent.routing.bgp import Bgp
from apps.wan.agent.shared.learned_names import LearnedNames
from apps.wan.agent.standby.vrrp import Vrrp
from apps.wan.agent.subflows.observer import Subflows
from apps.wan.agent.tunnels.endpoint_names import EndpointNames
from apps.wan.agent.tunnels.interfaces import Tunnels
from apps.wan.formats.gateway_spec import (
    UNNUMBERED,
    AskedPair,
    PairSpec,
    StandbySpec,
    parse_gateway_spec,
    parse_standby_spec,
)
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux.kernel_watch import KernelWatch
from nfvportal.linux.netlink import InterfaceCounters, Netlink
from nfvportal.linux.realtime import use_realtime
from nfvportal.linux.repairs import RepairLog

logger = logging.getLogger(__name__)
RECONCILE_EVERY_S = 5.0
SILENT_LOOKS, SILENT_EVERY_S = 5, 1.0
MAIN_PRIORITY = 10
SWITCH_INTERVAL_S = 0.0005
MAX_PROBLEMS_TOLD = 5


class Gateway:
    """The role; see nfvportal.agent.role.Role."""

    def __init__(self, context: RoleContext) -> None:
        self._context = context
        self._asked: dict[int, AskedPair] = {}
        self._problems: dict[int, InvalidInputError] = {}
        self._refused: Mapping[int, str] = {}
        self._is_reconciled = False
        self._rerouter = Rerouter()
        self._tunnels = Tunnels()
        self._kept = StallProfiles(context.state_dir)
        self._proxy = TcpProxy(context.sample)
        reserved = ReservationRoutes()
        self._queues = ClassQueues(lambda: reserved.grants)
        self._reservations = Reservations(reserved, self._queues, context.sample)
        self._is_sorting: bool | None = None  # an earlier life may have
        self._ways = ClassSteering()
        self._copies = PacketDuplication()
        self._names = LearnedNames()
        self._subflows = Subflows(self._rerouter.mapping, context.sample)
        self._drills = LinkCuts()
        self._internet = InternetAccess(
            lambda: self._prober.states() if self._prober else {},
            lambda: self._prober.ask_state() if self._prober else None,
        )
        self._hosts = DhcpServer(context.state_dir)
        self._twin = Vrrp(context.state_dir)
        self._twin_spec: StandbySpec | None = None
        # Part of the work -> site pair -> what this device lacks for it.
        self._lacking: dict[str, dict[int, InvalidInputError]] = {}
        # Pair whose other end has just fallen silent -> looks that are left. And what wakes the keeper.
        self._silent: Counter[str] = Counter()
        self._news = asyncio.Event()
        self._repairs = RepairLog(context.emit)
        self._bgp = Bgp(context.state_dir, self._news.set)
        self._neighbours: Sequence[Neighbour] = ()
        self._endpoints = EndpointNames(context.state_dir, self._news.set)
        self._diagnostics = Diagnostics(lambda: self._due, self._tunnels, self._endpoints, self._internet)
        self._prober: Prober | None = None
        self._replayer: Replayer | None = None
        self._keeper: asyncio.Task[None] | None = None
        # Specs, the keeper and withdrawal take turns.
        self._busy = asyncio.Lock()
        self._counters = Netlink()
        self._data = CarriedData()
        self._arrivals = ArrivalHistory(self._data, context.sample)
        self._round_trips_ms: dict[str, float] = {}
        self._carried: tuple[float, dict[str, InterfaceCounters]] = (time.monotonic(), {})

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Follow a spec, pair by pair. A pair that cannot be carried out goes on as before, the others follow.

        Raises:
            InvalidInputError: names the pairs that could not follow, the field, and what to do.
        """
        asked = parse_gateway_spec(spec, self._asked.values())
        twin_spec = parse_standby_spec(spec["twin"]) if "twin" in spec else None
        neighbours = parse_neighbours(spec)
        async with self._busy:
            self._neighbours = neighbours
            self._asked, self._twin_spec = {item.number: item for item in asked}, twin_spec
            with self._repairs.collecting():
                await self._follow(self._started(), is_new=True)
            self._diagnostics.follow(spec.get("diagnoses", []), self._started())
        if errors := self._errors():
            raise _all_of([(self._asked[number].name, error) for number, error in errors.items()])

    def snapshot(self) -> Mapping[str, object]:
        """Return links, map, epoch, whether the kernel follows the map and what is wrong, for every pair."""
        running = self._prober.states() if self._prober is not None else {}
        pairs, errors = [], self._errors()
        for number, item in self._asked.items():
            state = running.get(
                number, {"name": item.name, "links": [], "map": {}, "epoch": 0, "refused": {}}
            )
            problem = item.problem or str(errors.get(number, "")) or self._refused.get(number, "")
            is_ok = number in running and self._is_reconciled and number not in self._refused
            pairs.append({**state, "routes_ok": is_ok, "problem": problem})
        # A portal that sends one pair reads one.
        told = {**(pairs[0] if UNNUMBERED in self._asked else {}), "pairs": pairs}
        if self._bgp.report:
            told["bgp"] = self._bgp.report
        if self._internet.report:
            told["providers"] = self._internet.report
        told.update(self._diagnostics.snapshot())
        if self._twin_spec is not None:
            told["twin"] = {"is_active": self._twin.is_active, "public_key": self._twin.public_key}
        return {**told, "tunnels": [asdict(fact) for fact in self._tunnels.facts]}

    async def withdraw(self) -> None:
        """Stop probing and remove every route, rule and nexthop that we ever made.

        Raises:
            OSError: the kernel kept some of them.
        """
        async with self._busy:
            await self._stop()
            self._asked, self._problems, self._lacking = {}, {}, {}
            await asyncio.to_thread(self._twin.follow, None)
            self._rerouter.reconcile()
            await asyncio.to_thread(self._tunnels.follow, [], self._twin.key_path)
            await asyncio.to_thread(self._hosts.follow, [])
            await self._bgp.ensure(())
            await self._proxy.close()
            await self._proxy.follow([])
            await self._try("internet", (), self._internet.follow([]))
            await self._try("subflows", (), self._subflows.follow([]))
            await asyncio.to_thread(self._reservations.steer, [])
            for part in (self._queues, self._ways, self._copies, self._drills):
                await asyncio.to_thread(part.follow, [], {})

    async def close(self) -> None:
        """Stop probing; the kernel goes on forwarding by the last map."""
        async with self._busy:
            await self._stop()
            await self._proxy.close()
            await self._subflows.close()
            self._queues.close()
            self._rerouter.close()
            self._counters.close()
            self._data.close()

    def _started(self) -> Prober:
        """Return the running prober."""
        if self._prober is None:
            _prepare_process()
            self._prober = Prober(self._rerouter, self._arrivals, self._report, self._tell_state)
            self._prober.start()
            self._replayer = Replayer()
            self._replayer.start()
            self._keeper = asyncio.create_task(self._keep(self._prober), name="wan-routes")
        return self._prober

    async def _stop(self) -> None:
        if self._prober is None or self._replayer is None or self._keeper is None:
            return
        await end_task(self._keeper)
        await self._diagnostics.close()
        await self._endpoints.close()
        await self._bgp.close()
        self._names.follow([])
        await self._internet.close()
        self._kept.save(self._prober.habits)
        for number in self._prober.pairs:
            self._prober.remove(number)
        self._prober.stop()
        self._replayer.stop()
        await self._reservations.stop()
        self._prober = self._replayer = self._keeper = None

    def _carry_out(self, item: AskedPair, prober: Prober) -> None:
        """Make one pair follow what is asked.

        Raises:
            InvalidInputError: it cannot, or only over some of its links.
        """
        if item.error is not None:
            raise item.error.with_traceback(
                None
            )  # it is raised at every look, and would keep the frames of all
        if item.spec is None:
            return
        assert self._replayer is not None
        running = prober.pairs.get(item.number)
        if running is not None and _same_probes(running.spec, item.spec):
            if running.spec != item.spec:
                prober.follow(item.spec)
            pair = running
        else:
            surface = Surface(
                self._rerouter,
                self._emit,
                self._replayer,
                prober.ask_state,
                self._data,
                self._arrivals,
                self._reservations.set_health,
            )
            pair = SitePair(item.spec, surface)
            pair.open({name: number for number, name in socket.if_nameindex()})
            # What works goes on until the new settings do. At the start, some links are better than none.
            if pair.problems and (running is not None or not pair.sockets):
                pair.close()
                raise pair.problems[0]
            self._kept.hand_to(pair.habits, running.habits if running is not None else {})
            held = self._rerouter.held_mapping(item.spec)
            prober.put(pair, {**item.spec.advice, **item.spec.home, **held})
        if pair.problems:
            raise pair.problems[0]

    async def _keep(self, prober: Prober) -> None:
        """Reconcile periodically, and soon after the kernel's state changes or a peer becomes unreachable."""
        watch = KernelWatch(self._news)
        with watch.listening():
            while True:
                period_s = SILENT_EVERY_S if self._silent else RECONCILE_EVERY_S
                await watch.wait(period_s, is_urgent=lambda: bool(self._silent) or not self._twin.is_active)
                try:
                    async with self._busy:
                        with self._repairs.collecting():
                            await self._follow(prober, is_new=False)
                        if self._kept.is_due and self._twin.is_active:
                            await asyncio.to_thread(self._kept.save, prober.habits)
                except Exception:
                    logger.exception("the periodic gateway check failed")

    async def _follow(self, prober: Prober, *, is_new: bool) -> None:
        """Bring all parts in line with what is asked; with nothing, while the site's other gateway is at work.

        Args:
            is_new: whether something else is asked than before.
        """
        before, was_active = self._standing(), self._twin.is_active
        self._asked = self._endpoints.resolved(self._asked)
        described = [item.spec for item in self._asked.values() if item.spec]
        await self._try("twin", self._asked, asyncio.to_thread(self._twin.follow, self._twin_spec, described))
        gone = prober.pairs.keys() - self._due.keys()
        for number in gone:
            prober.remove(number)
        await self._follow_tunnels(prober)
        if is_new or self._twin.is_active != was_active:
            self._problems = self._carry_out_all(self._due, prober)
        elif missing := self._problems.keys() - prober.pairs.keys():  # their interfaces may be there now
            others = {number: error for number, error in self._problems.items() if number not in missing}
            self._problems = others | self._carry_out_all(missing, prober)
        await self._steer_reservations(prober)  # before the site routes, which may lead over clear links
        await asyncio.to_thread(self._reconcile, prober)
        specs = [pair.spec for pair in prober.pairs.values()]
        await self._follow_internet(specs)
        drilled = asyncio.to_thread(
            self._drills.follow, specs, prober.states() if any(spec.drill for spec in specs) else {}
        )
        await self._try("drills", [spec.number for spec in specs if spec.drill], drilled)
        await self._try("proxy", [spec.number for spec in specs if spec.proxy], self._proxy.follow(specs))
        shared = self._twin_spec.addresses if self._twin_spec else ()
        neighbours = self._neighbours if self._twin.is_active else ()
        await self._try("bgp", (), self._bgp.ensure(neighbours, specs, shared))
        served = asyncio.to_thread(self._hosts.follow, specs, shared)
        await self._try("hosts", [spec.number for spec in specs if spec.name_servers], served)
        specs = self._names.follow(specs)
        await self._follow_classes(specs, prober)
        await self._reservations.confirm()
        separating = [spec.number for spec in specs if spec.has_disjoint_paths]
        await self._try("subflows", separating, self._subflows.follow(specs))
        if gone or self._standing() != before:  # a pair that starts tells when it knows its links
            prober.ask_state()

    @property
    def _due(self) -> Mapping[int, AskedPair]:
        """What this gateway has to carry now."""
        return self._asked if self._twin.is_active else {}

    def _errors(self) -> dict[int, InvalidInputError]:
        """Return what is wrong, by site pair; of several things, what the others may follow from."""
        return dict(ChainMap(*self._lacking.values(), self._problems))

    def _standing(self) -> object:
        """Return what the portal should hear of when it changes. That hands were shaken again is no news."""
        errors = {number: str(error) for number, error in self._errors().items()}
        tunnels = [replace(each, handshake_at_s=0) for each in self._tunnels.facts]
        return errors, tunnels, self._bgp.report, self._twin.is_active, self._twin.public_key

    async def _try(self, part: str, numbers: Iterable[int], work: Awaitable[None]) -> bool:
        """Do a part of the work, and note for some pairs what the device lacks; return whether no command failed."""
        lacking: dict[int, InvalidInputError] = {}
        try:
            await work
        except InvalidInputError as error:
            lacking = dict.fromkeys(numbers, error)
        except OSError as error:
            logger.warning("could not set up %s: %s", part, error)
            return False
        finally:
            self._lacking = {**self._lacking, part: lacking}
        return True

    def _carry_out_all(self, numbers: Iterable[int], prober: Prober) -> dict[int, InvalidInputError]:
        prober.open_missing()  # what was missing may be there now
        errors = {}
        for number in numbers:
            try:
                self._carry_out(self._asked[number], prober)
            except InvalidInputError as error:
                errors[number] = error
        return errors

    async def _follow_tunnels(self, prober: Prober) -> None:
        running, tunnelled = prober.pairs, {}
        for number, item in self._due.items():
            spec = item.spec or (running[number].spec if number in running else None)
            if spec is not None and any(link.tunnel for link in spec.links):
                tunnelled[number] = spec
        renewed = [spec for spec in tunnelled.values() if spec.has_twin_peer and spec.name in self._silent]
        self._silent -= Counter(self._silent.keys())

        def follow() -> None:
            specs = tunnelled.values()
            self._tunnels.renew([link for spec in renewed for link in spec.links])
            self._tunnels.follow([link for spec in specs for link in spec.links], self._twin.key_path)

        await self._try("tunnels", tunnelled, asyncio.to_thread(follow))

    async def _steer_reservations(self, prober: Prober) -> None:
        specs = [pair.spec for pair in prober.pairs.values()]
        if specs or not self._due:  # while no pair can run, what an earlier run installed stays
            numbers = [spec.number for spec in specs if spec.reservations]
            await self._try("reservations", numbers, asyncio.to_thread(self._reservations.steer, specs))

    async def _follow_internet(self, running: Sequence[PairSpec]) -> None:
        """Apply the Internet policies, also of pairs whose links cannot run."""
        specs = {spec.number: spec for spec in running}
        specs |= {number: item.spec for number, item in self._asked.items() if item.spec}
        if specs or not self._asked:  # without a valid spec, what an earlier run installed stays
            managed = [number for number, spec in specs.items() if spec.internet]
            await self._try(
                "internet", managed, self._internet.follow(specs.values(), is_active=self._twin.is_active)
            )

    async def _follow_classes(self, specs: Sequence[PairSpec], prober: Prober) -> None:
        """Sort traffic for the pairs that ask for it, and tell what each class sends."""
        numbers = [
            spec.number for spec in specs if spec.classes or spec.reservations or spec.has_disjoint_paths
        ]
        if not numbers and self._is_sorting is False:
            return
        states = prober.states()
        self._is_sorting = bool(numbers)  # a device without nft has nothing to take back
        for part, follow in (
            ("ways", partial(self._ways.follow, specs, states)),
            ("copies", partial(self._copies.follow, specs, states)),
            ("queues", partial(self._queues.follow, specs, self._round_trips_ms)),
        ):
            if not await self._try(part, numbers, asyncio.to_thread(follow)):
                self._is_sorting = None  # look again, also when nothing is asked any more
        if rates := await asyncio.to_thread(self._queues.rates):
            rows = [asdict(rate) for rate in rates]
            columns = {name: [row[name] for row in rows] for name in rows[0]}
            self._context.sample({"at_s": [round(time.time(), 3)] * len(rows), **columns})

    def _emit(self, event: str, data: Mapping[str, object], at_s: float) -> None:
        """Pass on what a pair tells. Runs on the probing thread."""
        self._context.emit(event, data, at_s)
        if event in ("wan.all_silent", "wan.hearing_again") and self._keeper is not None:
            self._keeper.get_loop().call_soon_threadsafe(
                self._hear, str(data["pair"]), event == "wan.all_silent"
            )

    def _hear(self, pair: str, is_silent: bool) -> None:
        """Look at once where silence ends a drill, or may mean that the other site's second gateway has taken over."""
        self._silent.pop(pair, None)
        specs = (item.spec for item in self._asked.values() if item.spec and item.name == pair)
        if is_silent and any(spec.drill or spec.has_twin_peer for spec in specs):
            self._silent[pair] = SILENT_LOOKS
            self._news.set()

    def _reconcile(self, prober: Prober) -> None:
        """Bring kernel, sockets and rings in line with the pairs; what is refused is tried again next time."""
        assert self._replayer is not None
        prober.open_missing()
        pairs = prober.pairs
        self._replayer.follow([pair.spec for pair in pairs.values()])
        links = [link for pair in pairs.values() for link in pair.spec.links]
        interfaces = {link.interface for link in links}
        try:
            forward_ipv4(interfaces)
            outcome = self._rerouter.reconcile(kept=self._due.keys() - pairs.keys())
            self._refused = outcome.refused
            if any(link.peer6 for link in links):
                forward_ipv6()
            loosen_filters(interfaces)
            self._is_reconciled = True
        except OSError as error:
            self._is_reconciled = False
            logger.warning("could not reconcile routes: %s", error)

    def _tell_state(self) -> None:
        self._context.emit("wan.gateway.state", self.snapshot(), time.time())

    def _report(self, windows: list[QualityWindow]) -> None:
        """Add what the interfaces carried and hand one row per link to the agent. Runs on the probing thread."""
        now_s, counters = time.monotonic(), self._counters.counters()
        known = {window.link.name: window.rtt_ms for window in windows if window.rtt_ms is not None}
        self._round_trips_ms = {**self._round_trips_ms, **known}
        self._diagnostics.link_states.update((window.link.name, window.state) for window in windows)
        before_s, before = self._carried
        self._carried = (now_s, counters)
        rates = [
            _rates(before.get(name), counters.get(name), now_s - before_s)
            for name in (window.link.interface for window in windows)
        ]
        self._context.sample(
            {
                "at_s": [round(time.time(), 3)] * len(windows),
                "link": [window.link.name for window in windows],
                "state": [window.state for window in windows],
                "rtt_ms": [window.rtt_ms for window in windows],
                "jitter_ms": [window.jitter_ms for window in windows],
                "loss_ratio": [window.loss_ratio for window in windows],
                "rx_bps": [rx_bps for rx_bps, _ in rates],
                "tx_bps": [tx_bps for _, tx_bps in rates],
                "probe_gap_ms_max": [window.gap_ms_max for window in windows],
            }
        )


def _same_probes(old: PairSpec, new: PairSpec) -> bool:
    """Whether a pair can go on with its sockets and what it knows of its links."""
    probes = attrgetter("links", "detector", "probe_port", "probe_key")
    return bool(probes(old) == probes(new))


def _all_of(errors: list[tuple[str, InvalidInputError]]) -> InvalidInputError:
    """Return one error that names every pair, or the first few of many."""
    if len(errors) == 1:
        name, error = errors[0]
        return InvalidInputError(f"{name}: {error.field}" if name else error.field, error.limit)
    words = [f"{name}: {error}" for name, error in errors[:MAX_PROBLEMS_TOLD]]
    more = len(errors) - len(words)
    return InvalidInputError("", "; ".join(words) + (f"; and {more} more site pairs" if more else ""))


def _rates(
    before: InterfaceCounters | None, now: InterfaceCounters | None, seconds: float
) -> tuple[int | None, int | None]:
    """Return (rx, tx) in bit/s; ``None`` where there are not two readings."""
    if before is None or now is None or seconds <= 0:
        return None, None
    rx, tx = now.rx_bytes - before.rx_bytes, now.tx_bytes - before.tx_bytes
    return (max(0, int(rx * 8 / seconds)), max(0, int(tx * 8 / seconds)))


def _prepare_process() -> None:
    """Make the process punctual."""
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    gc.freeze()
    if use_realtime(MAIN_PRIORITY):
        # Existing worker threads keep their normal priority, and would pass it on to wireguard-go.
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor())
