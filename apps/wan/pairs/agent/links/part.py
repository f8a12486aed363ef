"""Links as parts of a gateway: one probes them and fails over, the other keeps the routes between the sites."""

import asyncio
import socket
import time
from collections.abc import Callable, Iterable, Mapping
from operator import attrgetter
from typing import Final

from apps.wan.formats.batches import BatchKind
from apps.wan.formats.gateway_spec import AskedPair
from apps.wan.formats.link_feedback import Feedback, feedback_of
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.agent.links.arrival_history import ArrivalHistory
from apps.wan.pairs.agent.links.carried_data import CarriedData
from apps.wan.pairs.agent.links.link_samples import LinkSamples
from apps.wan.pairs.agent.links.peer_pings import PeerPings
from apps.wan.pairs.agent.links.prober import Prober
from apps.wan.pairs.agent.links.replayer import Replayer
from apps.wan.pairs.agent.links.rerouter import Rerouter
from apps.wan.pairs.agent.links.site_pair import SitePair, Surface
from apps.wan.pairs.agent.links.site_routes import carrier_rules
from apps.wan.pairs.agent.links.stall_profiles import StallProfiles
from apps.wan.reservations.engine.grants import Rates
from apps.wan.shared.agent.exits import exit_of
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.neighbours import make_room_for_neighbours
from nfvportal.datapath.linux.numbers import CARRIER_MARKS, STEERING_PROTOCOL
from nfvportal.datapath.linux.policy_routes import PolicyRoutes
from nfvportal.datapath.linux.sysctls import loosen_filters
from nfvportal.datapath.linux.trace_records import Trace

SILENT_PASSES: Final = 5


class LinksPart(Part):
    """Runs the probing thread, and gives it the site pairs.

    Args:
        report_state: sends the gateway's whole state; the probing thread calls it.
    """

    name = "links"

    def __init__(self, context: RoleContext, state: GatewayState, report_state: Callable[[], None]) -> None:
        super().__init__(context, state)
        self.rerouter = Rerouter()
        self.threads: tuple[Prober, Replayer] | None = None
        self._report_state = report_state
        self._profiles = StallProfiles(context.state_dir)
        self._samples, self._data = LinkSamples(state), CarriedData()
        self._arrivals = ArrivalHistory(self._data, self.sampler(BatchKind.ARRIVALS))
        self._pings = PeerPings(context.emit)
        self._loop: asyncio.AbstractEventLoop
        self._reported_rates: dict[str, Rates] = {}
        state.mapping = self.rerouter.mapping

    def drop_former(self) -> None:
        """Stop probing the pairs that are no longer due, before their tunnels go."""
        if self.threads is not None:
            prober = self.threads[0]
            for number in prober.pairs.keys() - self.state.due.keys():
                self._pings.end(prober.pairs[number].spec.name)
                prober.remove(number)
                self.state.feedback.pop(number, None)
                self.state.has_news = True

    async def reconcile(self) -> None:
        """Start or update each pair. One that cannot follow its spec goes on as before."""
        state = self.state
        prober, _ = self.threads = self.threads or self._start()
        if state.is_new:
            self.problems = self._run_all(state.due)
        elif missing := self.problems.keys() - prober.pairs.keys():  # their interfaces may be there now
            others = {number: error for number, error in self.problems.items() if number not in missing}
            self.problems = others | self._run_all(missing)
        state.running = [pair.spec for pair in prober.pairs.values()]
        if self._profiles.is_due and state.is_active:
            await asyncio.to_thread(self._profiles.save, prober.habits)

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the link by which a packet leaves."""
        if (found := exit_of(self.state, trace)) is None:
            return {}
        pair, link = found
        return {
            "link": {"name": link.name, "pair": pair.name, "is_break_out": link.interface != trace.interface}
        }

    async def withdraw(self) -> None:
        """Stop probing, and remove every route, rule and nexthop of the pairs."""
        self._stop()
        await self._pings.close()
        self.problems = {}
        self.rerouter.reconcile()

    async def close(self) -> None:
        """Stop probing; the kernel goes on forwarding by the last map."""
        self._stop()
        await self._pings.close()
        self.rerouter.close()
        self._samples.close()
        self._data.close()

    def _start(self) -> tuple[Prober, Replayer]:
        self._loop = asyncio.get_running_loop()
        prober = Prober(
            self.rerouter,
            self._arrivals,
            lambda windows: self.sampler(BatchKind.LINKS)(self._samples.columns(windows)),
            self._report_state,
        )
        self.state.pair_states, self.state.report_soon = prober.states, prober.ask_state
        self.state.hearing = prober.hearing
        replayer = Replayer()
        prober.start()
        replayer.start()
        return prober, replayer

    def _stop(self) -> None:
        if self.threads is None:
            return
        (prober, replayer), self.threads = self.threads, None
        self.state.pair_states, self.state.report_soon, self.state.running = dict, lambda: None, ()
        self.state.hearing = dict
        self._profiles.save(prober.habits)
        for number in prober.pairs:
            prober.remove(number)
        prober.stop()
        replayer.stop()

    def _run_all(self, numbers: Iterable[int]) -> dict[int, InvalidInputError]:
        assert self.threads is not None
        self.threads[0].open_missing()
        errors = {}
        for number in numbers:
            try:
                self._run(self.state.asked[number], *self.threads)
            except InvalidInputError as error:
                errors[number] = error
        return errors

    def _run(self, item: AskedPair, prober: Prober, replayer: Replayer) -> None:
        """Make one pair follow what is asked.

        Raises:
            InvalidInputError: it cannot, or only over some of its links.
        """
        if item.error is not None:
            raise item.error.with_traceback(
                None
            )  # it is raised in every pass, and would keep all their frames
        if item.spec is None:
            return
        running = prober.pairs.get(item.number)
        probes = attrgetter("links", "detector", "probe_port", "probe_key")
        if running is not None and probes(running.spec) == probes(item.spec):
            if running.spec != item.spec or [link.tunnel for link in running.spec.links] != [
                link.tunnel for link in item.spec.links
            ]:
                prober.update(item.spec)
            pair = running
        else:
            surface = Surface(
                self.rerouter,
                self._emit,
                replayer,
                prober.ask_state,
                self._data,
                self._arrivals,
                self.state.set_health,
                self._samples.line_bytes,
                self.state.conditions,
                self._set_feedback,
            )
            pair = SitePair(item.spec, surface)
            pair.open({name: number for number, name in socket.if_nameindex()})
            # What works goes on until the new settings do. At the start, some links are better than none.
            if pair.problems and (running is not None or not pair.sockets):
                pair.close()
                raise pair.problems[0]
            self._profiles.hand_to(pair.habits, running.habits if running is not None else {})
            held = self.rerouter.held_mapping(item.spec)
            prober.put(pair, {**item.spec.advice, **item.spec.home, **held})
        if pair.problems:
            raise pair.problems[0]

    def _set_feedback(self, pair: PairSpec, feedback: Feedback) -> None:
        """Have queues, steering and the portal follow. Runs on the probing thread."""
        state = self.state
        before, state.feedback[pair.number] = state.feedback.get(pair.number, {}), feedback
        changes = [(feedback_of(before, link), feedback_of(feedback, link)) for link in pair.links]
        if (pair.classes or pair.reservations) and any(old != new for old, new in changes):
            state.reshape(pair.number)
        if any(old.avoided_by != new.avoided_by for old, new in changes):
            self._loop.call_soon_threadsafe(state.pass_due.set)
        for link, (_, new) in zip(pair.links, changes, strict=True) if pair.side == "a" else ():
            # Also once after the start, because the portal may still have what an earlier run measured.
            if new.rates != self._reported_rates.get(link.name, None if pair.measures_rates else link.rates):
                self._reported_rates[link.name] = new.rates
                up, down = (
                    bps if bps < most else None for bps, most in zip(new.rates, link.rates, strict=True)
                )
                row = {"at_s": round(time.time(), 3), "link": link.name, "up_bps": up, "down_bps": down}
                self.sampler(BatchKind.RATES)({name: [value] for name, value in row.items()})

    def _emit(self, event: str, data: Mapping[str, object], at_s: float) -> None:
        """Pass on an event of a pair. Runs on the probing thread."""
        self.context.emit(event, data, at_s)
        if event in ("wan.all_silent", "wan.hearing_again"):
            self._loop.call_soon_threadsafe(self._note_silence, str(data["pair"]), event == "wan.all_silent")

    def _note_silence(self, pair: str, is_silent: bool) -> None:
        """Ping a silent peer. Ask for fast passes where silence ends a failover test, or may mean a takeover."""
        self.state.silent.pop(pair, None)
        specs = [item.spec for item in self.state.asked.values() if item.spec and item.name == pair]
        if is_silent and specs and self.threads:
            used = set(self.rerouter.mapping(specs[0].number).values())
            self._pings.begin(pair, [link.peer for link in specs[0].links if link.name in used])
        else:
            self._pings.end(pair)
        if is_silent and any(spec.drill or spec.has_twin_peer for spec in specs):
            self.state.silent[pair] = SILENT_PASSES
            self.state.pass_due.set()


class SiteRoutesPart(Part):
    """Keeps the routes of the running pairs. ``LinksPart`` withdraws them.

    Attributes:
        refused: why the kernel rejected a pair's routes, by its number.
        is_reconciled: whether the last pass reached the kernel.
    """

    name = "routes"

    def __init__(self, links: LinksPart) -> None:
        super().__init__(links.context, links.state)
        self.refused: Mapping[int, str] = {}
        self.is_reconciled = False
        self._links = links
        self._carrier_rules = PolicyRoutes("carrier", STEERING_PROTOCOL, CARRIER_MARKS)
        self._has_carrier_rules = True  # an earlier run may have left some

    async def reconcile(self) -> None:
        """Bring routes, sockets and packet rings in line with the pairs."""
        try:
            await asyncio.to_thread(self._install)
        except OSError:
            self.is_reconciled = False
            raise
        self.is_reconciled = True

    def users(self) -> Iterable[PairSpec]:
        """Return the running pairs."""
        return self.state.running

    async def withdraw(self) -> None:
        """Remove the rules that the pairs share."""
        await asyncio.to_thread(self._carrier_rules.ensure, [], [])

    def _install(self) -> None:
        assert self._links.threads is not None
        state, (prober, replayer) = self.state, self._links.threads
        prober.open_missing()
        replayer.reconcile(state.running)
        self.problems = {
            pair.number: InvalidInputError("replay", problem)
            for pair in state.running
            if (problem := replayer.problem_of(pair))
        }
        kept = state.due.keys() - {pair.number for pair in state.running}
        self.refused = self._links.rerouter.reconcile(kept, state.uplinks.links.values()).refused
        rules = {rule for pair in state.running if pair.side == "b" for rule in carrier_rules(pair)}
        if rules or self._has_carrier_rules:
            self._carrier_rules.ensure([], rules)
            self._has_carrier_rules = bool(rules)
        links = [link for pair in state.running for link in pair.links]
        loosen_filters({link.interface for link in links})
        make_room_for_neighbours(sum(link.tunnel is None for link in links))
