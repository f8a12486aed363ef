"""Two gateways that live through recorded links: the detectors that also run on devices, in simulated time."""

import copy
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

import numpy as np
import numpy.typing as npt

from apps.wan.pairs.agent.links.site_pair import HEDGE_EVERY_S
from apps.wan.pairs.engine.bulk_sending import Bulk
from apps.wan.pairs.engine.detector import Action, Detector, DetectorConfig
from apps.wan.pairs.engine.hedging import hedged_links
from nfvportal.common.probe_exchange import ProbeHeard
from tests.benchmarks.wan_recordings import Times

INTERVAL_MS = 10.0
PHASE_MS = 3.5
"""How much later gateway b starts to send."""

# Link -> when the probes that gateway a sent arrive at b, and those of b at a; infinite: lost.
Arrivals = Mapping[str, tuple[Times, Times]]


def sent_ms(end: int, duration_ms: float) -> Times:
    """Return when a gateway (0: a, 1: b) sends its probes."""
    return np.arange(PHASE_MS * end, duration_ms, INTERVAL_MS)


@dataclass(frozen=True, slots=True)
class Choice:
    """What a gateway lets traffic ride on from a time on, and the links it waits for no more; see ``Detector``.

    Subflows ride on ``bulk`` where the gateway sends a transfer's data, on ``multipath`` where it receives one.
    What that data has waiting on the links ``hedged`` is copied when overdue.
    """

    at_ms: float
    bulk: frozenset[str]
    multipath: frozenset[str]
    single_path: frozenset[str]
    lost: frozenset[str]
    hedged: frozenset[str]


@dataclass(slots=True)
class End:
    """One gateway, and all that it decided."""

    detector: Detector
    is_hedging: bool
    hedged: frozenset[str] = frozenset()
    hedged_s: float = 0.0
    choices: list[Choice] = field(default_factory=list)
    told: list[tuple[float, Action]] = field(default_factory=list)
    wake_s: float = math.inf
    heard_s: dict[str, float] = field(default_factory=dict)
    said: list[tuple[dict[str, float], frozenset[str]]] = field(default_factory=list)

    def judge(self, now_s: float) -> None:
        """Do what a gateway does at the end of its turn."""
        self._tell(self.detector.tick(now_s), now_s)
        self.wake_s = self.detector.next_deadline_s(now_s) + 1e-4
        links = frozenset(self.detector.habits)
        bulk = self.detector.usable(is_multipath=True, bulk=Bulk(sent=links))
        multipath = self.detector.usable(is_multipath=True, bulk=Bulk(received=links))
        single_path = self.detector.usable(is_multipath=False)
        if self.is_hedging and now_s - self.hedged_s >= HEDGE_EVERY_S:
            self.hedged_s, (self.hedged, _) = now_s, hedged_links(self.detector.habits, links, bulk)
        if self.hedged:
            bulk |= self.hedged & self.detector.pausing & self.choices[-1].bulk
        choice = Choice(now_s * 1000, bulk, multipath, single_path, self.detector.lost, self.hedged)
        if not self.choices or replace(self.choices[-1], at_ms=choice.at_ms) != choice:
            self.choices.append(choice)

    def hear(
        self, link: str, departed_s: float, said: tuple[dict[str, float], frozenset[str]], now_s: float
    ) -> None:
        """Take a probe of the peer."""
        self.heard_s[link] = max(departed_s, self.heard_s.get(link, 0.0))
        heard = ProbeHeard(link, now_s, departed_s, said[0].get(link), said[1])
        self._tell(self.detector.step(heard, now_s), now_s)

    def _tell(self, actions: Sequence[Action], now_s: float) -> None:
        self.told.extend((now_s * 1000, action) for action in actions)


class Replay:
    """Both gateways of a site pair, from the first probe on.

    Complexity: some 10 us a probe.
    """

    def __init__(
        self,
        arrivals: Arrivals,
        duration_ms: float,
        config: DetectorConfig | None = None,
        *,
        is_hedging: bool = True,
    ) -> None:
        self._names = sorted(arrivals)
        config = config or DetectorConfig(interval_ms=INTERVAL_MS)
        self.ends = tuple(End(Detector(self._names, config, 0.0, {}), is_hedging) for _ in range(2))
        self._events = _events(arrivals, self._names, duration_ms)
        self._next = 0

    def run(self, until_ms: float) -> None:
        """Live on until a time."""
        self._next = self._live(self.ends, until_ms, frozenset())

    def cut(self, link: str, lasts_ms: float) -> tuple[End, End]:
        """Return both ends as they would be if a link turned into a black hole now; the replay goes on without."""
        a, b = (
            replace(
                end,
                detector=copy.deepcopy(end.detector),
                choices=end.choices[-1:],
                told=[],
                heard_s=dict(end.heard_s),
                said=list(end.said),
            )
            for end in self.ends
        )
        self._live((a, b), self._events[self._next][0] + lasts_ms, frozenset({link}))
        return a, b

    def _live(self, ends: Sequence[End], until_ms: float, silent: frozenset[str]) -> int:
        at = self._next
        while at < len(self._events) and self._events[at][0] < until_ms:
            now_ms, is_sent, index, link, number = self._events[at]
            at += 1
            now_s, end = now_ms / 1000, ends[int(index)]
            for each in ends:
                while each.wake_s < now_s:
                    each.judge(each.wake_s)
            if is_sent:
                end.said.append((dict(end.heard_s), end.detector.rx_down))
            elif self._names[int(link)] in silent:
                continue
            else:
                peer = 1 - int(index)
                departed_s = (PHASE_MS * peer + number * INTERVAL_MS) / 1000
                end.hear(self._names[int(link)], departed_s, ends[peer].said[int(number)], now_s)
            end.judge(now_s)
        return at


def _events(arrivals: Arrivals, names: Sequence[str], duration_ms: float) -> list[list[float]]:
    """Return (ms, is sent, end, link, number of the probe) of all that happens, in order."""

    def columns() -> Iterator[npt.NDArray[np.float64]]:
        for end in range(2):
            count = len(sent_ms(end, duration_ms))
            yield _rows(sent_ms(end, duration_ms), 1, end, 0, np.arange(count))
            for link, name in enumerate(names):
                arrived_ms = arrivals[name][end]
                numbers = np.flatnonzero(arrived_ms < duration_ms)
                yield _rows(arrived_ms[numbers], 0, 1 - end, link, numbers)

    rows = np.concatenate(list(columns()))
    ordered: list[list[float]] = rows[np.lexsort((rows[:, 1], rows[:, 0]))].tolist()
    return ordered


def _rows(at_ms: Times, is_sent: int, end: int, link: int, numbers: npt.NDArray[np.int64]) -> Times:
    constant = np.broadcast_to([is_sent, end, link], (len(at_ms), 3))
    return np.column_stack([at_ms, constant, numbers])
