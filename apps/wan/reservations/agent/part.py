"""Bandwidth reservations on a gateway: installs them, fails them over, and reports on them."""

import asyncio
import contextlib
import itertools
import logging
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final, Protocol

from apps.wan.formats.batches import BatchKind
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.reservations.agent.probes import TICK_S, ReservationProbes
from apps.wan.reservations.agent.routes import ReservationRoutes
from apps.wan.reservations.agent.rules import TABLE, guard_text, rules_text
from apps.wan.shared.agent.marks import mark_of
from apps.wan.shared.agent.part import GatewayState, LinkHealth, Part
from nfvportal.agent.guard import Guard
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.nftables import NftTable
from nfvportal.datapath.linux.trace_records import Trace

logger = logging.getLogger(__name__)
REPORT_EVERY_S: Final = 2.0
ROWS_PER_BATCH: Final = 400
MAX_PROBLEM_LENGTH: Final = 300


class Queues(Protocol):
    """What reservations need of the links' queues. Its methods block."""

    def regrant(self, numbers: Collection[int]) -> None:
        """Apply the current grants to the queues of some site pairs."""

    def problem_of(self, pair: PairSpec) -> str:
        """Return why a link of a site pair has no queues; empty if all have them."""

    def reserved_traffic(self) -> Mapping[int, Mapping[str, int]]:
        """Return the counters of each reservation since the last call."""


class ReservationsPart(Part):
    """Marks and routes reserved traffic. Once the queues are built, ``ReservationReportsPart`` confirms the result."""

    name = "reservations"

    def __init__(self, context: RoleContext, state: GatewayState, queues: Queues) -> None:
        super().__init__(context, state)
        self._routes, self._queues, self._sample = (
            ReservationRoutes(),
            queues,
            self.sampler(BatchKind.RESERVATIONS),
        )
        state.grants, state.set_health = lambda: self._routes.grants, self._set_health
        self._table, self._guard = NftTable(TABLE), Guard(context.state_dir, "reservations")
        self._pairs: Sequence[PairSpec] = ()
        self._rules = self._guard_rules = self._problem = ""
        self._is_removed = False
        self._confirmed: list[tuple[PairSpec, str]] = []
        self._task: asyncio.Task[None] | None = None
        self._changed: set[int] = set()
        # Two threads, so that a reroute never waits for tc.
        self._rerouting = ThreadPoolExecutor(1, "wan-reserved-routes")
        self._reshaping = ThreadPoolExecutor(1, "wan-reserved-queues")

    async def reconcile(self) -> None:
        """Install the marks and routes. While no pair can run, what an earlier run installed stays."""
        if self.state.running or not self.state.due:
            await asyncio.to_thread(self._steer, self.state.running)

    def users(self) -> list[PairSpec]:
        """Return the pairs with reservations."""
        return [pair for pair in self.state.running if pair.reservations]

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the reservation whose mark routes a packet. Pairs may share marks, so the chain tells the pair."""
        chains = {event.chain for event in trace.events if (event.kind, event.table) == ("mark", TABLE)}
        for pair in (pair for pair in self._pairs if f"match_{pair.number}" in chains):
            for each in pair.reservations:
                if mark_of(pair, each.slot) == trace.mark:
                    return {"reservation": each.number}
        return {}

    async def withdraw(self) -> None:
        """Remove the marks and routes."""
        await self.close()
        await asyncio.to_thread(self._steer, [])

    def _steer(self, pairs: Sequence[PairSpec]) -> None:
        if pairs != self._pairs:
            self._pairs, self._rules = pairs, rules_text(pairs)
            self._guard_rules = guard_text(pairs, self._guard.table)
        if self._is_removed and not self._rules:
            return
        self._is_removed = False
        try:
            if not self._guard_rules:
                self._guard.ensure("")
            if not self._rules:
                self._table.ensure("")
            self._routes.ensure(pairs)
            self._table.ensure(self._rules)
            self._guard.ensure(self._guard_rules)
        except (OSError, InvalidInputError) as error:
            self._problem = " ".join(f"cannot steer the traffic: {error}".split())
            raise
        self._problem, self._is_removed = "", not self._rules

    async def confirm(self) -> None:
        """Report the outcome of this pass: at once if it is new, and then periodically with measurements."""
        confirmed = [
            (pair, (self._problem or self._queues.problem_of(pair))[:MAX_PROBLEM_LENGTH])
            for pair in self._pairs
            if pair.reservations or pair.released
        ]
        before = {pair.number: (pair, problem) for pair, problem in self._confirmed}
        self._confirmed = confirmed
        self._report([each for each in confirmed if before.get(each[0].number) != each], {}, {})
        if not confirmed:
            await self.close()
        elif self._task is None or self._task.done():
            self._task = asyncio.create_task(self._measure(), name="wan-reservations")

    async def close(self) -> None:
        """Stop measuring and finish any failover. The kernel keeps its state."""
        if self._task is not None:
            await end_task(self._task)
            self._task, self._confirmed = None, []
            for executor in (self._rerouting, self._reshaping):
                await asyncio.wrap_future(executor.submit(lambda: None))

    def _set_health(self, number: int, health: LinkHealth) -> None:
        """Move the reservations of a pair whose links have changed. For the probing thread: returns at once."""
        self._routes.health[number] = health
        self._changed.add(number)
        self._rerouting.submit(self._reroute)

    def _reroute(self) -> None:
        numbers = {self._changed.pop() for _ in range(len(self._changed))}
        if numbers:
            with _logged("reroute"):
                self._routes.ensure()
                self._reshaping.submit(_logged("reshape")(self._queues.regrant), numbers)

    async def _measure(self) -> None:
        with _logged("measure"), contextlib.closing(ReservationProbes()) as probes:
            await asyncio.to_thread(self._queues.reserved_traffic)  # the first reading is only a baseline
            due_s = time.monotonic() + REPORT_EVERY_S
            for tick in itertools.count():
                probes.receive()
                probed = [pair for pair, problem in self._confirmed if pair.side == "a" and not problem]
                for pair in probed:
                    links = {link.name: link for link in pair.links}
                    for each in pair.reservations:
                        if grant := self._routes.grants.get(each.demand.number):
                            probes.send_due(tick, pair, each, links.get(grant.link or ""))
                if time.monotonic() >= due_s:
                    due_s = time.monotonic() + REPORT_EVERY_S
                    traffic = await asyncio.to_thread(self._queues.reserved_traffic)
                    self._report(self._confirmed, traffic, probes.take())
                await asyncio.sleep(TICK_S if probed else REPORT_EVERY_S)

    def _report(
        self,
        outcomes: Sequence[tuple[PairSpec, str]],
        traffic: Mapping[int, Mapping[str, int]],
        delays: Mapping[int, Mapping[str, Any]],
    ) -> None:
        at_s = round(time.time(), 3)
        rows = [
            {
                "at_s": at_s,
                "reservation": number,
                **state,
                **traffic.get(number, {}),
                **delays.get(number, {}),
            }
            for pair, problem in outcomes
            for number, state in self._states(pair, problem)
        ]
        names = {name for row in rows for name in row}
        for first in range(0, len(rows), ROWS_PER_BATCH):
            self._sample(
                {name: [row.get(name) for row in rows[first : first + ROWS_PER_BATCH]] for name in names}
            )

    def _states(self, pair: PairSpec, problem: str) -> Iterator[tuple[int, dict[str, Any]]]:
        for each in pair.reservations:
            state: dict[str, Any] = {"revision": each.revision, "problem": problem}
            if grant := self._routes.grants.get(each.demand.number):
                state |= {"link": grant.link, "granted_bps": grant.rates.sent_by(pair.side)}
            yield each.demand.number, state
        if not self._problem:
            yield from ((number, {"revision": 0}) for number in pair.released)


class ReservationReportsPart(Part):
    """Reports whether the reservations and their queues are in place."""

    name = "reservations"

    def __init__(self, reservations: ReservationsPart) -> None:
        super().__init__(reservations.context, reservations.state)
        self._reservations = reservations

    async def reconcile(self) -> None:
        """Confirm the outcome of this pass."""
        await self._reservations.confirm()

    async def withdraw(self) -> None:
        """Stop reporting, before the queues go."""
        await self._reservations.close()


@contextlib.contextmanager
def _logged(verb: str) -> Iterator[None]:
    try:
        yield
    except Exception:
        logger.exception("could not %s reservations; the next reconciliation retries", verb)
