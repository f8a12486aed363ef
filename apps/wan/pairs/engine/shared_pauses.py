"""Silences that are not a link's own: a pause of ours, of the peer, or of something that all links pass. Pure.

- *We* paused if ``tick`` came late by more than half an interval. What paused us has often paused the links as well:
  patience begins anew.
- *The peer* paused if its probes left with a gap. Patience begins when a link can bring the first new one: arrival
  minus departure compares links, whatever the clocks' origins.
- *The way* stalled if a link that seldom pauses fell silent together with others. That is usual where gateways are
  virtual machines: their host takes a processor away for some 20 ms, and with it the tunnels, while the threads that
  probe go on. Links then return a few milliseconds apart, and the first would vouch against the others. So these are
  not judged for another ``multiplier`` intervals. *Together* goes by arrival where our side stalled, by departure
  where the peer's did.
"""

import math
from collections.abc import Iterable
from typing import Final

from apps.wan.pairs.engine.watched_link import WatchedLink
from nfvportal.common.probe_exchange import ProbeHeard

LATE_INTERVALS: Final = 1.5
CLOCK_JUMP_S: Final = 10.0


class SharedPauses:
    """Follows the pauses of one site pair.

    Args:
        links: all of the pair.
        interval_s: between two probes.
        multiplier: intervals of silence that make a link down, at least.
        now_s: start.

    Attributes:
        tick_s: when we last judged.
        own_end_s: when our last pause ended.
        newest_sent_s: when the peer sent the newest probe that we have, on its clock.
        resumed_sent_s: when it last began to send, on its clock; ``resumed_at_s``: when we heard that.

    Complexity: O(1) a probe, O(links) after a pause.
    """

    def __init__(
        self, links: Iterable[WatchedLink], interval_s: float, multiplier: int, now_s: float
    ) -> None:
        self._links = tuple(links)
        self._late_s = LATE_INTERVALS * interval_s
        self._least_s = multiplier * interval_s
        self._peer_pause_s = (multiplier - 0.5) * interval_s
        self._last: WatchedLink | None = None
        # The newest stall: who told of it, when the probe before it left, and how long it lasted.
        self._stalled: WatchedLink | None = None
        self._stall_sent_s, self._stall_s = -math.inf, 0.0
        self.tick_s = self.resumed_at_s = now_s
        self.own_end_s = self.newest_sent_s = self.resumed_sent_s = -math.inf

    def tick(self, now_s: float) -> None:
        """Note that we run."""
        if now_s - self.tick_s > self._late_s:
            self.own_end_s = now_s
        self.tick_s = now_s

    def hear(self, link: WatchedLink, event: ProbeHeard) -> None:
        """Take a probe, before its link does."""
        transit_s = event.at_s - event.sent_s
        if self._last is not None and abs(transit_s - self._last.transit_s) > CLOCK_JUMP_S:
            known = self._last if link.heard_s is None else link
            self._shift_peer_clock(transit_s - known.transit_s)
            # Its machine has restarted. Until that was proven, its probes arrived on all links and did not count.
            self.own_end_s = event.at_s
        self._last = link
        if event.sent_s - self.newest_sent_s > self._peer_pause_s:
            self.resumed_sent_s, self.resumed_at_s = event.sent_s, event.at_s
        self.newest_sent_s = max(self.newest_sent_s, event.sent_s)
        if (
            link.heard_s is not None
            and event.at_s - link.owed_s > self._late_s
            and not link.habit.is_frequent
        ):
            self._excuse_others(link, link.heard_s, event.at_s)
        elif abs(event.sent_s - self._stall_sent_s) < self._late_s and link is not self._stalled:
            # On a slower link the same stall is yet to come.
            link.stalled_until_s = event.at_s + self._stall_s + self._least_s

    def waiting_since_s(self, link: WatchedLink) -> float:
        """Return since when a link's silence counts: its last probe, or the end of a pause that was not its own."""
        if link.heard_s is None:
            return self.own_end_s
        return max(link.owed_s, self.own_end_s, self.resumed_sent_s + link.transit_s)

    def _excuse_others(self, first: WatchedLink, heard_s: float, at_s: float) -> None:
        """Give those links time that fell silent together with one that was not heard from ``heard_s`` to ``at_s``.

        Only a sign of life earns that, so stalls that go on cannot hide a failure.
        """
        self._stalled, self._stall_sent_s, self._stall_s = first, first.sent_s, at_s - heard_s
        for link in self._links:
            if link is first or link.heard_s is None:
                continue
            is_together = min(abs(link.heard_s - heard_s), abs(link.sent_s - first.sent_s)) < self._late_s
            was_full = link.queue.excused_until_s > heard_s  # its probes were late before, but its data came
            if is_together or was_full:
                link.stalled_until_s = at_s + self._least_s

    def _shift_peer_clock(self, shift_s: float) -> None:
        """Say all earlier departures in the peer's new clock, so that they compare with later ones."""
        for link in self._links:
            link.sent_s -= shift_s
        self.newest_sent_s -= shift_s
        self.resumed_sent_s -= shift_s
