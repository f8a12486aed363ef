"""Which links are worth using although they lose packets: by the goodput to be expected, not by their loss.

A loss costs a loss-based sender its rate on the lossy link. Some losses end in a timeout, and until then a Multipath
TCP connection delivers nothing in order, so the healthy links wait, too. A link is left when it takes more than it
brings. What is lost while a link carries a good share of its rate does not count: either the link is full, or its
senders get along with the loss.

Source: Padhye et al. 1998 (PFTK), rate and share of timeouts; losses that follow each other count as one event, as in
RFC 5348. Measured of Linux 6.18, two links of 50 Mbit/s and 20 ms, 2 % loss on one: 36 to 38 Mbit/s; this predicts 35.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

SEGMENT_BITS: Final = 1428 * 8
MIN_TIMEOUT_S: Final = 0.2
MEMORY_PROBES: Final = 1000
# Who changes his mind must gain so much by it.
MIN_GAIN: Final = 1.1
DWELL_S: Final = 10.0
WEIGH_EVERY_S: Final = 1.0
CARRYING_SHARE: Final = 0.5
MAX_WAITING: Final = 0.99


@dataclass(frozen=True, slots=True)
class LossyPath:
    """A link as a sender meets it; ``loss_ratio`` counts loss events, 0..1."""

    name: str
    rate_bps: float
    rtt_s: float
    loss_ratio: float


def prospect(path: LossyPath) -> tuple[float, float]:
    """Return (goodput in bit/s, share of time that a connection waits for a timeout here).

    >>> goodput_bps, waiting_ratio = prospect(LossyPath("dsl", 47e6, 0.02, 0.02))
    >>> round(goodput_bps / 1e6, 1), round(waiting_ratio, 2)
    (3.3, 0.33)
    """
    loss = path.loss_ratio
    timeout_s = MIN_TIMEOUT_S + path.rtt_s
    timeout_share = min(1.0, 3 * math.sqrt(3 * loss / 8))
    segment_s = path.rtt_s * math.sqrt(2 * loss / 3) + timeout_s * timeout_share * loss * (1 + 32 * loss**2)
    goodput_bps = min(path.rate_bps, SEGMENT_BITS / segment_s) if segment_s else path.rate_bps
    return goodput_bps, min(MAX_WAITING, goodput_bps / SEGMENT_BITS * loss * timeout_share * timeout_s)


def worth_using(paths: Sequence[LossyPath], used: Collection[str]) -> frozenset[str]:
    """Return the links that bring a connection more than they take from the others, the worst one judged first.

    Args:
        paths: all links that work.
        used: names of those in use; the others must bring ``MIN_GAIN`` times what they take, and the other way round.

    Returns:
        At least one name, unless there is no path. Complexity: O(paths squared).

    >>> paths = [LossyPath("fibre", 47e6, 0.02, 0.0), LossyPath("dsl", 47e6, 0.02, 0.02)]
    >>> sorted(worth_using(paths, {"fibre", "dsl"}))
    ['fibre']
    """
    prospects = {path.name: prospect(path) for path in paths}
    kept = sorted(prospects, key=lambda name: (prospects[name][0], name))
    for name in tuple(kept[:-1]):
        brought_bps, waiting_ratio = prospects[name]
        # The others wait for each other anyway, and would do so for this one, too.
        others = [prospects[other] for other in kept if other != name]
        taken_bps = waiting_ratio * sum(goodput_bps / (1 - waiting) for goodput_bps, waiting in others)
        if taken_bps > brought_bps * (MIN_GAIN if name in used else 1 / MIN_GAIN):
            kept.remove(name)
    return frozenset(kept)


@dataclass(slots=True)
class _Seen:
    """What was seen of a link since it was last weighed, and the share of loss events of before."""

    rate_bps: float
    seq: int = -1
    probe_count: int = 0
    event_count: int = 0
    rtts_s: float = 0.0
    rtt_count: int = 0
    rtt_s: float = 0.0
    loss_ratio: float = 0.0
    look: tuple[float, int] | None = None
    carried_bps: float = 0.0
    is_full: bool = False

    def fold(self) -> None:
        """Let what was seen count."""
        if self.carried_bps < CARRYING_SHARE * self.rate_bps and not self.is_full:
            share = min(1.0, self.probe_count / MEMORY_PROBES)
            self.loss_ratio += self.event_count / MEMORY_PROBES - share * self.loss_ratio
            self.loss_ratio = max(0.0, self.loss_ratio)  # a late probe may be taken back after it has faded
        if self.rtt_count:
            self.rtt_s = self.rtts_s / self.rtt_count
        self.probe_count = self.event_count = self.rtt_count = 0
        self.rtts_s = 0.0


class BrownOuts:
    """Weighs the links of a site pair on their way to us, once a second. A machine: no clock, no socket.

    Args:
        rates_bps: link -> rate; one without is never left.
        now_s: start.

    ``avoided`` holds the links that senders should leave.
    """

    def __init__(self, rates_bps: Mapping[str, float], now_s: float) -> None:
        self.avoided: frozenset[str] = frozenset()
        self._seen = {name: _Seen(rate_bps) for name, rate_bps in rates_bps.items()}
        self._weighed_s = now_s
        self._changed_s = -math.inf

    def hear(self, link: str, seq: int, rtt_ms: float | None) -> None:
        """Count a probe, and whether some are missing before it."""
        if (seen := self._seen.get(link)) is None:
            return
        seen.probe_count += 1
        seen.event_count += 0 <= seen.seq < seq - 1
        seen.seq = seq
        if rtt_ms is not None:
            seen.rtts_s += rtt_ms / 1000
            seen.rtt_count += 1

    def hear_late(self, link: str) -> None:
        """Take back that a probe was lost: later ones had only overtaken it."""
        if (seen := self._seen.get(link)) is not None:
            seen.event_count -= 1

    def look(self, link: str, at_s: float, received_bytes: int) -> None:
        """Take the counter of a link's interface, without probes."""
        if (seen := self._seen.get(link)) is None:
            return
        if seen.look is None:
            seen.look = at_s, received_bytes
        elif at_s - seen.look[0] >= WEIGH_EVERY_S / 2:
            seen.carried_bps = 8 * (received_bytes - seen.look[1]) / (at_s - seen.look[0])
            seen.look = at_s, received_bytes

    def look_at_line(self, link: str, carried_bps: float, rate_bps: float) -> None:
        """Take what the line below a link brings, with break-out, and what it can bring at present."""
        if (seen := self._seen.get(link)) is not None:
            seen.is_full = carried_bps >= CARRYING_SHARE * rate_bps

    def is_due(self, now_s: float) -> bool:
        """Whether it is time for a look at all interfaces and then to weigh."""
        return now_s - self._weighed_s >= WEIGH_EVERY_S

    def weigh(self, working: Collection[str], now_s: float) -> None:
        """Decide anew which of the links that work are worth using."""
        self._weighed_s = now_s
        for seen in self._seen.values():
            seen.fold()
        paths = [
            LossyPath(name, seen.rate_bps, seen.rtt_s, seen.loss_ratio)
            for name, seen in self._seen.items()
            if name in working
        ]
        if now_s - self._changed_s < DWELL_S or not any(path.loss_ratio for path in paths):
            return
        used = {path.name for path in paths} - self.avoided
        avoided = frozenset(path.name for path in paths) - worth_using(paths, used)
        if avoided != self.avoided:
            self.avoided, self._changed_s = avoided, now_s
