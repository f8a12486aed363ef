"""How long a link falls silent at times, learned while it runs, and what a silence that goes on is likely to cost.

Cellular links pause: hundreds of times a minute for some hundredths of a second, now and then for seconds. A fibre
never does. Both questions are answered from the same counts:

- *How much longer, when it has been silent for so long?* The mean rest of all earlier silences that lasted as long, and
  of one real failure that is always expected (``FAILURE_EVERY_S``, ``FAILURE_S``). Where silences are unknown the
  failure decides, so a steady link is left at once; where they are usual the rest is short, and waiting is cheaper.
- *Which silence is no habit any more?* Long silences follow a power law. It is drawn through the longest ones known,
  ``TAIL_COUNT`` or more, to the length that is due once in ``RARE_S``.

Source: the question about the rest of a silence is that of accrual failure detectors (Hayashibara et al. 2004, phi);
their normal distribution is replaced by counts, since pauses have heavy tails. The tail: Weissman 1978, its index after
Hill 1975 with the conjugate gamma prior. Buckets of constant relative width: Masson et al. 2019 (DDSketch).
"""

import math
from dataclasses import dataclass, field
from operator import mul
from typing import Final, NamedTuple

# What moving traffic costs, as a silence that is as bad: another delay, another rate, packets out of order.
MOVE_COST_S: Final = 0.05
# What it costs to send again what is under way: both links carry it.
RESEND_COST_S: Final = 1.5
# By then senders have done it themselves.
SENDERS_REPEAT_S: Final = 0.25

GROWTH: Final = 1.15
BUCKET_COUNT: Final = 64
LEAST_INTERVALS: Final = 1.5
MEMORY_S: Final = 600.0
FADE_EVERY_S: Final = 5.0

FAILURE_EVERY_S: Final = 86_400.0
FAILURE_S: Final = 60.0

RARE_S: Final = 86_400.0
LONGEST_S: Final = 10.0
TAIL_COUNT: Final = 5
PRIOR_INDEX: Final = 2.0
PRIOR_COUNT: Final = 4
# Fewer pauses than these say more of a bad moment than of the link.
LEARNED_COUNT: Final = 20


class Learned(NamedTuple):
    """What a ``SilenceHabit`` knows, free of any clock."""

    interval_s: float
    observed_s: float
    counts: tuple[float, ...]


class Patience(NamedTuple):
    """After how much silence traffic leaves a link, what is under way is given up, people are told."""

    late_s: float
    lost_s: float
    down_s: float


@dataclass(slots=True)
class SilenceHabit:
    """Counts of silences in buckets that grow by ``GROWTH``; older ones fade with ``MEMORY_S``.

    Args:
        interval_s: between two probes; what is shorter than ``LEAST_INTERVALS`` of them is no silence.
        patient_s: the least patience.
        now_s: start.

    Complexity: ``add`` O(1), questions O(buckets). Space: constant.
    """

    interval_s: float
    patient_s: float
    now_s: float
    _counts: list[float] = field(default_factory=lambda: [0.0] * BUCKET_COUNT)
    _observed_s: float = 0.0
    _patience: Patience | None = None
    _edges_s: tuple[float, ...] = field(init=False)

    def __post_init__(self) -> None:
        least_s = LEAST_INTERVALS * self.interval_s
        self._edges_s = tuple(least_s * GROWTH**at for at in range(BUCKET_COUNT + 1))

    def add(self, silence_s: float) -> None:
        """Count a silence that is over, unless it is too short, or was a failure whatever the link is used to."""
        least_s = self._edges_s[0]
        if least_s <= silence_s < LONGEST_S:
            self._counts[min(BUCKET_COUNT - 1, int(math.log(silence_s / least_s) / math.log(GROWTH)))] += 1
            self._patience = None

    def learned(self) -> Learned | None:
        """Return what a successor should know; ``None`` of a link that hardly pauses."""
        return Learned(self.interval_s, self._observed_s, tuple(self._counts)) if self.is_frequent else None

    @property
    def is_frequent(self) -> bool:
        """Whether the link pauses all the time, and did not just have a bad moment. Complexity: O(buckets)."""
        return self._pause_count() >= LEARNED_COUNT

    def _pause_count(self) -> float:
        return sum(count for at, count in enumerate(self._counts) if self._edges_s[at] >= self.patient_s)

    def go_on_from(self, learned: Learned) -> None:
        """Know what a predecessor knew, unless it probed at another interval or its figures cannot be true."""
        is_sound = all(0 <= number < math.inf for number in (learned.observed_s, *learned.counts))
        if is_sound and (learned.interval_s, len(learned.counts)) == (self.interval_s, BUCKET_COUNT):
            self._counts, self._observed_s, self._patience = list(learned.counts), learned.observed_s, None

    def patience(self, now_s: float) -> Patience:
        """Return what the link deserves. Complexity: O(1) unless it has learned or forgotten something."""
        if now_s - self.now_s >= FADE_EVERY_S:
            self._fade(now_s)
        if self._patience is None:
            late_s = self.patience_s(MOVE_COST_S, self.patient_s)
            lost_s = self.patience_s(RESEND_COST_S, late_s)
            down_s = max(lost_s, self.rare_s(now_s))
            if lost_s < SENDERS_REPEAT_S and self._pause_count() < TAIL_COUNT:
                lost_s = late_s  # a few short pauses are no reason to wait
            # Who has only just met a link sends nothing twice.
            self._patience = Patience(late_s, lost_s if self._observed_s else LONGEST_S, down_s)
        return self._patience

    def _fade(self, now_s: float) -> None:
        share = math.exp((self.now_s - now_s) / MEMORY_S)
        self._counts = [count * share for count in self._counts]
        self._observed_s = self._observed_s * share + MEMORY_S * (1 - share)
        self.now_s, self._patience = now_s, None

    def patience_s(self, cost_s: float, least_s: float) -> float:
        """Return after how much silence, at least ``least_s``, another ``cost_s`` of it are to be expected."""
        failures = MEMORY_S / FAILURE_EVERY_S
        ends_s = self._edges_s[1:]
        count, total_s, usual = sum(self._counts), sum(map(mul, self._counts, ends_s)), 0.0
        for at in range(BUCKET_COUNT):
            edge_s = self._edges_s[at]
            if ends_s[at] > self.patient_s:
                # The longest one known will not stay the longest: so many are due, and last as long again.
                usual = max(usual / GROWTH**PRIOR_INDEX, min(1.0, count))
                longer = max(0.0, usual - count)
                rest_s = total_s - count * edge_s + longer * edge_s + failures * FAILURE_S
                if ends_s[at] > least_s and rest_s >= cost_s * (count + longer + failures):
                    return max(least_s, edge_s)
            # All in a bucket lasted to its end, as far as we care.
            count -= self._counts[at]
            total_s -= self._counts[at] * ends_s[at]
        return ends_s[-1]

    def rare_s(self, now_s: float) -> float:
        """Return how long a silence must last to be due only once in ``RARE_S``; 0 while nothing happened twice."""
        observed_s = max(self._observed_s + now_s - self.now_s, self.interval_s)
        count = logs = repeated_s = 0.0
        for at in reversed(range(BUCKET_COUNT)):
            logs += count * math.log(GROWTH)
            count += self._counts[at]
            if count > 1 and not repeated_s:
                repeated_s = self._edges_s[at + 1]
            if count >= TAIL_COUNT:
                index = (PRIOR_COUNT + count) / (PRIOR_COUNT / PRIOR_INDEX + logs)
                due = max(1.0, count * RARE_S / observed_s)
                return min(LONGEST_S, max(repeated_s, self._edges_s[at + 1] * math.pow(due, 1 / index)))
        return min(LONGEST_S, repeated_s)
