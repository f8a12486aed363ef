"""Whether both ends of a site pair hear each other at all. A machine: no clock, no socket.

| hearing | event | next | action |
|---|---|---|---|
| both ends | nothing on any link for ``quiet_s`` | rx | AllSilent |
| both ends | probes, but for ``quiet_s`` none that echoes a newer one of ours, on any link | tx | AllSilent |
| rx | for ``quiet_s`` probes of a peer that does not hear us, and no others | tx | AllSilent |
| rx, tx | heard and echoed | both ends | HearingAgain |

``quiet_s`` is long enough for any pause of a machine: nothing moves meanwhile, so nothing depends on speed.
"""

import math
from dataclasses import dataclass

# A peer that was never heard may just not have started yet.
FIRST_WORD_S = 10.0


@dataclass(frozen=True, slots=True)
class AllSilent:
    """One end hears nothing of the other on any link. No link changes its state.

    Args:
        direction: ``rx``: we hear nothing (the peer is dead, or we are cut off); ``tx``: the peer does not hear us.
    """

    since_s: float
    direction: str


@dataclass(frozen=True, slots=True)
class HearingAgain:
    """Both ends hear each other again after ``AllSilent``, whose direction is repeated."""

    at_s: float
    direction: str


class Hearing:
    """Judges a whole pair.

    Args:
        now_s: start, on the clock that all later times use.

    ``direction`` is that of the last ``AllSilent``, empty while both ends hear each other; ``since_s`` says since when.
    """

    def __init__(self, now_s: float) -> None:
        self.direction = ""
        self.since_s = now_s
        self._started_s = now_s
        self._heard_s = self._unproven_s = self._echo_at_s = self._echoed_s = -math.inf
        self._unheard_until_s = -math.inf
        # When last no probe came, not even an unproven one.
        self._nothing_at_s = now_s

    def hear(self, at_s: float, echoed_s: float | None) -> None:
        """Take a probe that arrived at ``at_s`` and echoes the one that we sent at ``echoed_s``."""
        self._heard_s = max(self._heard_s, at_s)
        if echoed_s is not None and echoed_s > self._echoed_s:
            self._echoed_s, self._echo_at_s = echoed_s, at_s

    def hear_unproven(self, at_s: float) -> None:
        """Take a probe whose sender has not shown that it hears us: a peer that starts, or that is deaf."""
        self._unproven_s = max(self._unproven_s, at_s)

    def is_sure(self, now_s: float, quiet_s: float) -> bool:
        """Whether an echo came so lately that ``judge`` has nothing to say."""
        return not self.direction and now_s - self._echo_at_s < quiet_s

    def judge(self, now_s: float, quiet_s: float, resumed_s: float) -> tuple[AllSilent | HearingAgain, ...]:
        """Return what has changed.

        Args:
            resumed_s: when we or the peer last went on after a pause; silence of before does not count.
        """
        if self._heard_s == -math.inf:
            quiet_s = max(quiet_s, FIRST_WORD_S)
        resumed_s = max(resumed_s, self._started_s)
        if now_s - self._unproven_s >= quiet_s:
            self._nothing_at_s = now_s
        direction, since_s = "", max(self._echo_at_s, self._started_s)
        if now_s - max(self._heard_s, resumed_s) >= quiet_s:
            # A peer that starts is unproven for one round trip, a deaf one for good.
            direction = "tx" if now_s - self._nothing_at_s >= quiet_s else self.direction or "rx"
            since_s = max(self._heard_s, self._started_s)
            self._unheard_until_s = now_s
        elif now_s - self._echo_at_s >= quiet_s:
            # Echoes end a little before silence begins, and begin a little after it has ended: neither is a deaf peer.
            is_heard = now_s - self._heard_s < quiet_s / 2
            is_overdue = now_s - max(self._echo_at_s, resumed_s, self._unheard_until_s) >= quiet_s
            direction = "tx" if is_heard and is_overdue else self.direction
        if direction == self.direction:
            return ()
        before, self.direction = self.direction, direction
        self.since_s = since_s if direction else now_s
        return (AllSilent(since_s, direction) if direction else HearingAgain(now_s, before),)
