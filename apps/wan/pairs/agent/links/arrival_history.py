"""What arrived around a failover, told in bins: the portal works out what it cost where no host counts.

All that the interfaces of a site pair's links received counts, packets that were sent twice included.
"""

import time
from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from apps.wan.pairs.agent.links.carried_data import CarriedData

BIN_S = 0.02
AROUND_S = 2.2
LOOK_EVERY_S = 0.01
# A failure may be sure only seconds after the link fell silent.
KEEP_S = 12.0
# Interfaces take 10 us each to read. Who has more leaves it to the other ends, and looks again at times.
INTERFACES_MAX = 16
LOOK_AGAIN_S = 1.0
# Less than this in a bin is probes that we have not read yet, or neighbours that ask for addresses.
NOISE_BYTES = 512


@dataclass(frozen=True, slots=True)
class _Question:
    """What arrived by some interfaces around the moment (monotonic) when a link was last heard?"""

    link: str
    interfaces: Sequence[int]
    cut_s: float


@dataclass(slots=True)
class _Reading:
    """When an interface was read, and how many bytes it had received by then."""

    at_s: deque[float] = field(default_factory=deque)
    counts: deque[int] = field(default_factory=deque)

    def count_at(self, at_s: float) -> float:
        """Return the bytes received by a moment, as if they came evenly between two readings."""
        after = bisect_left(self.at_s, at_s)
        if after in (0, len(self.at_s)):
            return self.counts[min(after, len(self.counts) - 1)]
        before_s, before = self.at_s[after - 1], self.counts[after - 1]
        share = (at_s - before_s) / (self.at_s[after] - before_s)
        return before + share * (self.counts[after] - before)


class ArrivalHistory:
    """Reads interfaces whenever the probing thread wakes; only that thread calls it.

    Args:
        sample: takes columns for the portal.
    """

    def __init__(self, data: CarriedData, sample: Callable[[Mapping[str, list[object]]], None]) -> None:
        self._data, self._sample = data, sample
        self._readings: dict[int, _Reading] = {}
        self._questions: list[_Question] = []
        self._next_look_s = 0.0

    def ask(self, link: str, interfaces: Sequence[int], cut_s: float) -> None:
        """Have told, two seconds after a link was last heard, what arrived by all links of its pair around that."""
        self._questions.append(_Question(link, interfaces, cut_s))

    def look(self, now_s: float, interfaces: Iterable[int]) -> None:
        """Read the interfaces, and answer what can be answered.

        Args:
            interfaces: one entry for each link: what several site pairs share tells nothing of one of them.
        """
        if now_s < self._next_look_s:
            return
        uses = Counter(interfaces)
        own = [number for number, count in uses.items() if count == 1]
        if not 0 < len(own) <= INTERFACES_MAX:
            self._readings, self._questions = {}, []
            self._next_look_s = now_s + LOOK_AGAIN_S
            return
        self._next_look_s = now_s + LOOK_EVERY_S
        self._readings = {number: self._readings.get(number) or _Reading() for number in own}
        for number, reading in self._readings.items():
            if (counts := self._data.bytes_of(number)) is not None:
                reading.at_s.append(now_s)
                reading.counts.append(counts[0])
            while reading.at_s and reading.at_s[0] < now_s - KEEP_S:
                reading.at_s.popleft()
                reading.counts.popleft()
        due = [question for question in self._questions if now_s >= question.cut_s + AROUND_S]
        for question in due:
            self._questions.remove(question)
            self._answer(question)

    def _answer(self, question: _Question) -> None:
        steps = round(AROUND_S / BIN_S)
        edges_s = [question.cut_s + step * BIN_S for step in range(-steps, steps + 1)]
        readings = [self._readings.get(number) or _Reading() for number in question.interfaces]
        if not all(reading.at_s and reading.at_s[0] <= edges_s[0] for reading in readings):
            return  # shared, or not there for long enough
        counts = [sum(reading.count_at(at_s) for reading in readings) for at_s in edges_s]
        bins = [round(after - before) for before, after in pairwise(counts)]
        offset_s = time.time() - time.monotonic()
        self._sample(
            {
                "at_s": [round(at_s + offset_s, 3) for at_s in edges_s[:-1]],
                "link": [question.link] * len(bins),
                "cut_at_s": [round(question.cut_s + offset_s, 3)] * len(bins),
                "bytes": [size if size > NOISE_BYTES else 0 for size in bins],
            }
        )
