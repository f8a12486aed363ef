"""Bandwidth reservations on a gateway: installs them, fails them over, and reports on them."""

import asyncio
import contextlib
import itertools
import logging
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from apps.wan.agent.qos.queues import ClassQueues
from apps.wan.agent.reservations.probes import TICK_S, ReservationProbes
from apps.wan.agent.reservations.routes import LinkHealth, ReservationRoutes
from apps.wan.agent.reservations.rules import TABLE, rules_text
from apps.wan.formats.gateway_spec import PairSpec
from nfvportal.agent.role import end_task
from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux.nftables import NftTable

logger = logging.getLogger(__name__)
REPORT_EVERY_S: Final = 2.0
ROWS_PER_BATCH: Final = 400
MAX_PROBLEM_LENGTH: Final = 300


class Reservations:
    """A reconciliation pass calls ``steer``, then builds the queues, then calls ``confirm``."""

    def __init__(
        self,
        routes: ReservationRoutes,
        queues: ClassQueues,
        sample: Callable[[Mapping[str, list[Any]]], None],
    ) -> None:
        self._routes, self._queues, self._sample = routes, queues, sample
        self._table = NftTable(TABLE)
        self._pairs: Sequence[PairSpec] = ()
        self._rules = self._problem = ""
        self._is_removed = False
        self._confirmed: list[tuple[PairSpec, str]] = []
        self._task: asyncio.Task[None] | None = None
        self._changed: set[int] = set()
        # Two threads, so that a reroute never waits for tc.
        self._rerouting = ThreadPoolExecutor(1, "wan-reserved-routes")
        self._reshaping = ThreadPoolExecutor(1, "wan-reserved-queues")

    def steer(self, pairs: Sequence[PairSpec]) -> None:
        """Install the marks and routes of these site pairs, and no others. Blocks; errors as of ``run_command``."""
        if pairs != self._pairs:
            self._pairs, self._rules = pairs, rules_text(pairs)
        if self._is_removed and not self._rules:
            return
        self._is_removed = False
        try:
            if not self._rules:
                self._table.ensure("")
            self._routes.ensure(pairs)
            self._table.ensure(self._rules)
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
            await self.stop()
        elif self._task is None or self._task.done():
            self._task = asyncio.create_task(self._measure(), name="wan-reservations")

    async def stop(self) -> None:
        """Stop measuring and finish any failover. The kernel keeps its state."""
        if self._task is not None:
            await end_task(self._task)
            self._task, self._confirmed = None, []
            for executor in (self._rerouting, self._reshaping):
                await asyncio.wrap_future(executor.submit(lambda: None))

    def set_health(self, number: int, health: LinkHealth) -> None:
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


@contextlib.contextmanager
def _logged(verb: str) -> Iterator[None]:
    try:
        yield
    except Exception:
        logger.exception("could not %s reservations; the next reconciliation retries", verb)
