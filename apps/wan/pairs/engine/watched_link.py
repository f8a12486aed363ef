"""What the detector keeps of each link."""

import math
from dataclasses import dataclass, field
from enum import StrEnum

from apps.wan.pairs.engine.bulk_sending import Bulk
from apps.wan.pairs.engine.full_queue import FullQueue
from apps.wan.pairs.engine.probe_pace import ProbePace
from apps.wan.pairs.engine.silence_habit import SilenceHabit

# To return to a link that has become so much slower would be a gap of its own. After so long it is taken as it is.
SLOWER_MS = 100.0
SLOWER_FOR_S = 60.0


class LinkState(StrEnum):
    """Where a link stands. Pausing: too often for single-path traffic. Lossy: all traffic is better off elsewhere."""

    UNKNOWN = "unknown"
    UP = "up"
    PAUSING = "pausing"
    LOSSY = "lossy"
    DOWN = "down"
    HOLD_DOWN = "hold_down"


@dataclass(slots=True)
class WatchedLink:
    """One link, as ``Detector`` knows it.

    Args:
        state: of single-path traffic: unknown, up, down or hold_down.
        told: the state as people see it, since ``since_s``.
        is_avoided: whether the peer would rather not receive here.
        stalled_until_s: until when its silence may be the rest of one that all links had.
        is_rx_down: whether it is late on its way to us; told to the peer.
        left_s: when single-path traffic left lately.
        rtt_ms: the newest round trip, ``left_rtt_ms``: the one before that traffic left; infinite: not known.
        unheard_since_s: since when the peer says that it is late on its way there.
        is_stuck: whether it has said so for so long that not even bulk data should wait, or come back yet.
        drained_s: when the queue is gone that its last long pause left.
        crawled_s: until when it may be slow after its last long pause on the way to us.
        noticed_s: when the silence that goes on was first acted upon; ``None``: subflows may ride.
        last_heard_s: what ``heard_s`` was then.
        is_lost: whether that silence is so long that nobody should wait for what is under way.
        failures_s: when the failures began of which people were told lately.
        back_s: since when the last one seems to be over; infinite: it is not.
    """

    name: str
    habit: SilenceHabit
    queue: FullQueue
    pace: ProbePace
    since_s: float
    state: LinkState = LinkState.UNKNOWN
    told: LinkState = LinkState.UNKNOWN
    is_avoided: bool = False
    heard_s: float | None = None
    sent_s: float = -math.inf
    stalled_until_s: float = -math.inf
    clean_count: int = 0
    has_echo: bool = False
    hold_until_s: float = math.inf
    is_rx_down: bool = False
    left_s: list[float] = field(default_factory=list)
    rtt_ms: float = math.inf
    left_rtt_ms: float = math.inf
    unheard_since_s: float = math.inf
    is_stuck: bool = False
    drained_s: float = -math.inf
    crawled_s: float = -math.inf
    noticed_s: float | None = None
    last_heard_s: float | None = None
    is_lost: bool = False
    back_s: float = math.inf
    direction: str = ""
    failures_s: list[float] = field(default_factory=list)

    @property
    def is_told(self) -> bool:
        """Whether people were told that it is down, and not yet that it is back."""
        return self.told in (LinkState.DOWN, LinkState.HOLD_DOWN)

    @property
    def owed_s(self) -> float:
        """Since when the peer owes us a probe here: since the last one, or later where it sends them seldom."""
        return self.pace.owed_s(self.heard_s) if self.heard_s is not None else -math.inf

    @property
    def excused_until_s(self) -> float:
        """Until when its silence has another reason than a failure."""
        return max(self.queue.excused_until_s, self.stalled_until_s)

    @property
    def transit_s(self) -> float:
        """How long the newest probe took, plus the difference of the clocks, the same for all links."""
        assert self.heard_s is not None
        return self.heard_s - self.sent_s

    def unheard_s(self, now_s: float) -> float:
        """Return for how long the peer has not heard it: the peer says so when it is late, by the same habit."""
        return now_s - self.unheard_since_s + self.habit.patience(now_s).late_s

    def takes_subflows(self, now_s: float, bulk: Bulk) -> bool:
        """Whether subflows may ride.

        They sit out a usual pause if what we send arrives, is too much to repeat, or asks for data while it crawls.
        """
        if self.name in bulk.sent and self.is_stuck:
            return False
        if self.noticed_s is None:
            return True
        has_habit = self.habit.patience(now_s).down_s > self.habit.patient_s
        is_crawling = now_s < self.crawled_s and not self.is_lost
        is_waiting = self.name in bulk.sent or (self.name in bulk.received and is_crawling)
        return has_habit and not self.is_told and (is_waiting or self.unheard_since_s == math.inf)

    def is_held(self, now_s: float) -> bool:
        """Whether its hold-down goes on: for longer while it is stuck, or much slower than traffic knew it."""
        is_slower = self.rtt_ms > self.left_rtt_ms + SLOWER_MS
        return self.is_stuck or now_s < self.hold_until_s + (SLOWER_FOR_S if is_slower else 0.0)
