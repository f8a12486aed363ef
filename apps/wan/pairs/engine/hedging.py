"""Which TCP segments have waited on a link for so long that a copy should take another one. Pure: no clock, no socket.

A cellular link that slows down holds seconds of data. Multipath TCP delivers in order, so once its sender's buffer is
full, all other links wait for that data. Moving the subflow does harm: new data overtakes the queue, the sender takes
the queue for lost, and the short round trip makes it load the subflow with more than the slow link will carry. A copy
of only what is overdue overtakes nothing, and the round trip stays long. What arrives twice TCP sorts out.

Source: hedged requests (Dean and Barroso 2013, The Tail at Scale). Deviation: a gateway hedges on behalf of senders,
and its patience comes from their buffers, not from a percentile. Lost copies are found as by RACK-TLP (RFC 8985).
"""

import math
from collections import deque
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Generic, NamedTuple, TypeVar

from apps.wan.bonding.engine.multipath_switches import SENDER_BYTES
from apps.wan.pairs.engine.map_planner import LinkWeight, plan_map
from apps.wan.pairs.engine.packet_repair import as_on_wire, stamped, stamps_of
from apps.wan.pairs.engine.silence_habit import SilenceHabit
from apps.wan.pairs.engine.unacknowledged import (
    Flow,
    acknowledgement_of,
    blocks_of,
    data_acks_of,
    data_of,
    is_delivered,
    is_reached,
)

# Of the time in which all links together empty a sender's buffer. The rest is for the copies' way, and their losses.
PATIENCE_SHARE: Final = 0.3
# Sooner, all that an ordinary queue holds would travel twice.
LEAST_PATIENCE_S: Final = 0.25
MOST_PATIENCE_S: Final = 1.5
# Of the patience, for a patience after a segment has used it up. A subflow on a link that crawls sends one window per
# patience, and may have been given several.
HURRIED_SHARE: Final = 0.5
# Of the steady link's rate, for copies. Its queue is nearly full: a burst would be lost there.
RATE_SHARE: Final = 0.5
BURST_S: Final = 0.01
# So often we look whether a copy was lost. Its sender would repeat it too, but into the slow link.
AGAIN_S: Final = 0.1
MAX_BLOCKS: Final = 64
WINDOW_BYTES: Final = 4 * SENDER_BYTES
# What left so long ago is copied no more, and a flow that has sent nothing for so long is forgotten.
STALE_S: Final = 5.0

Refuge = TypeVar("Refuge", bound=Hashable)


class Hedge(NamedTuple, Generic[Refuge]):
    """What is not acknowledged within ``patience_s`` goes by ``refuge`` as well, a link of ``rate_bps``."""

    refuge: Refuge
    rate_bps: int
    patience_s: float


def patience_s(rate_bps: float) -> float:
    """Return how long a segment may wait where all links together carry so much.

    >>> [round(patience_s(rate_bps), 2) for rate_bps in (10e6, 50e6, 1e9)]
    [1.5, 0.4, 0.25]
    """
    return min(MOST_PATIENCE_S, max(LEAST_PATIENCE_S, PATIENCE_SHARE * 8 * SENDER_BYTES / rate_bps))


def hedged_links(
    habits: Mapping[str, SilenceHabit], bulk: Collection[str], offered: Collection[str]
) -> tuple[frozenset[str], frozenset[str]]:
    """Return the links whose data is hedged, and the steady ones that take the copies; both empty, or neither.

    Args:
        habits: of all links of a site pair. Only those that pause all the time are hedged.
        bulk: links by which we send bulk data. All else flees a pause.
        offered: links that work and may carry copies.
    """
    pausing = frozenset(name for name, habit in habits.items() if bulk and habit.is_frequent)
    hedged, steady = pausing.intersection(bulk), frozenset(offered) - pausing
    return (hedged, steady) if hedged and steady else (frozenset(), frozenset())


def plan_hedges(
    mapping: Mapping[int, str],
    home: Mapping[int, str],
    rates_bps: Mapping[str, int],
    hedged: Collection[str],
    steady: Collection[str],
) -> dict[tuple[int, str], Hedge[str]]:
    """Return (virtual subnet, link that it sends by) -> hedge, by the steady link to which it would fail over.

    When a hedged link fails, its subnets stay hedged on their new link, for as long as the old one counts as carrying
    bulk data. Their senders are used to round trips of seconds, and would take as long to repeat what the move loses.

    Args:
        mapping, home: index -> link on which a subnet rides, and on which it belongs.
        rates_bps: of all links of the site pair, away from us.
        hedged, steady: see ``hedged_links``.

    Complexity: O(subnets x links).

    >>> home, rates_bps = {1: "fiber", 2: "lte"}, {"fiber": 1 << 25, "lte": 1 << 25}
    >>> plan_hedges(home, home, rates_bps, {"lte"}, {"fiber"})
    {(2, 'lte'): Hedge(refuge='fiber', rate_bps=33554432, patience_s=0.3)}
    >>> sorted(plan_hedges({1: "fiber", 2: "fiber"}, home, rates_bps, {"lte"}, {"fiber"}))
    [(2, 'fiber'), (2, 'lte')]
    """
    places = {(index, name) for index, name in mapping.items() if name in hedged}
    for index, name in home.items():
        if name in hedged and name not in mapping.values():
            places |= {(index, name), (index, mapping.get(index, name))}
    weights = [LinkWeight(name, rate_bps) for name, rate_bps in rates_bps.items()]
    refuges = plan_map([index for index, _ in places], weights, steady, {}, {}).mapping
    waited_s = patience_s(sum(rates_bps.values()))
    return {place: Hedge(refuges[place[0]], rates_bps[refuges[place[0]]], waited_s) for place in places}


@dataclass(slots=True)
class _Progress:
    """What is known of one flow.

    Args:
        acknowledged: up to which sequence number all has arrived; ``blocks``: from where to where more has.
        copied: where the furthest copy ends.
        sent_s: when it last sent.
        echoed: the newest timestamp that its receiver has taken.
        proven_s: when the last copy left whose data has arrived.
    """

    acknowledged: int
    copied: int
    sent_s: float
    blocks: dict[int, int] = field(default_factory=dict)
    echoed: int | None = None
    proven_s: float = -math.inf

    def hear(self, number: int, head: bytes) -> None:
        if is_reached(number, self.acknowledged):
            self.acknowledged = number
        for first, end in blocks_of(head):
            if len(self.blocks) < MAX_BLOCKS and is_reached(end, self.blocks.get(first, first)):
                self.blocks[first] = end
        if self.blocks:
            self.blocks = {
                first: end for first, end in self.blocks.items() if not is_reached(self.acknowledged, end)
            }
        if (stamps := stamps_of(head)) and (self.echoed is None or is_reached(stamps[1], self.echoed)):
            self.echoed = stamps[1]


@dataclass(slots=True)
class _Segment:
    """A packet with the data from ``first`` to ``end``; it is looked at again at ``due_s``."""

    packet: bytes
    first: int
    end: int
    progress: _Progress
    left_s: float
    due_s: float
    copied_s: float = -math.inf
    copy_count: int = 0

    def has_arrived(self) -> bool:
        return is_reached(self.progress.acknowledged, self.end) or any(
            is_reached(self.first, first) and is_reached(end, self.end)
            for first, end in self.progress.blocks.items()
        )

    def needs_copy(self, now_s: float) -> bool:
        """Whether it has had none, or a later one has arrived, or all of its flow waits for it; ever less often."""
        if not self.copy_count or self.copied_s < self.progress.proven_s:
            return True
        is_first = is_reached(self.progress.acknowledged, self.first)
        return is_first and now_s >= self.copied_s + AGAIN_S * 2 ** (self.copy_count - 1)

    def pieces(self) -> list["_Segment"]:
        """Return what the network card makes of it. That is too dear to do for all that leaves."""
        found = ((piece, data_of(piece)) for piece in as_on_wire(self.packet))
        return [replace(self, packet=piece, first=data[1], end=data[2]) for piece, data in found if data]


@dataclass(slots=True)
class _Lane:
    """The segments of one hedge before and after they were first due, each by ``due_s``.

    Args:
        free_s: when the next copy may leave.
        overdue_s: when a segment was last copied that had waited for the whole patience.
    """

    patience_s: float
    waiting: deque[_Segment] = field(default_factory=deque)
    copied: deque[_Segment] = field(default_factory=deque)
    free_s: float = -math.inf
    overdue_s: float = -math.inf

    def next_due(self, now_s: float) -> deque[_Segment] | None:
        """Return the queue whose first segment should be copied now; forget those that need no copy any more."""
        is_hurried = 0 <= now_s - self.overdue_s < self.patience_s
        sooner_s = (1 - HURRIED_SHARE) * self.patience_s * is_hurried
        for queue, until_s in ((self.copied, now_s), (self.waiting, now_s + sooner_s)):
            while queue:
                segment = queue[0]
                if segment.has_arrived():
                    segment.progress.proven_s = max(segment.progress.proven_s, queue.popleft().copied_s)
                elif abs(now_s - segment.left_s) >= STALE_S:
                    queue.popleft()
                elif until_s < segment.due_s:
                    break
                elif segment.needs_copy(now_s):
                    return queue if self.free_s <= now_s else None
                else:  # its copy may still be on its way
                    segment.due_s = now_s + AGAIN_S
                    queue.rotate(-1)
        return None


class Outstanding(Generic[Refuge]):
    """The segments that left lately. Overdue ones are copied in their order, and again when a copy is lost.

    Complexity: O(1) a packet, and as much every ``AGAIN_S`` for a copy without answer. Space: what is under way.
    """

    def __init__(self) -> None:
        self._flows: dict[Flow, _Progress] = {}
        self._lanes: dict[Hedge[Refuge], _Lane] = {}
        self._swept_s = -math.inf

    def leave(self, packet: bytes, at_s: float, hedge: Hedge[Refuge]) -> None:
        """Take a whole IP packet that left."""
        if (data := data_of(packet)) is None:
            return
        flow, first, end = data
        progress = self._flows.get(flow)
        # Data far from what is acknowledged belongs to a new connection with the same ports.
        if progress is None or (first - progress.acknowledged + WINDOW_BYTES) % (1 << 32) > 2 * WINDOW_BYTES:
            progress = self._flows[flow] = _Progress(first, first, at_s)
        progress.sent_s = at_s
        if (lane := self._lanes.get(hedge)) is None:
            lane = self._lanes[hedge] = _Lane(hedge.patience_s)
        lane.waiting.append(_Segment(packet, first, end, progress, at_s, at_s + hedge.patience_s))

    def arrive(self, head: bytes) -> None:
        """Take the head of an IP packet that came, in any order."""
        if (found := acknowledgement_of(head)) and (progress := self._flows.get(found[0])):
            progress.hear(found[1], head)

    def due(self, now_s: float) -> list[Hedge[Refuge]]:
        """Return the hedges that have something to copy now. Complexity: O(hedges), and O(flows) now and then."""
        if abs(now_s - self._swept_s) >= STALE_S:
            self._swept_s = now_s
            self._flows = {
                flow: each for flow, each in self._flows.items() if abs(now_s - each.sent_s) < STALE_S
            }
            self._lanes = {hedge: lane for hedge, lane in self._lanes.items() if lane.waiting or lane.copied}
            for lane in self._lanes.values():
                lane.free_s = min(lane.free_s, now_s)  # the clock may have been set back
        return [hedge for hedge, lane in self._lanes.items() if lane.next_due(now_s)]

    def take(self, hedge: Hedge[Refuge], now_s: float, heads: Sequence[bytes] = ()) -> Iterator[bytes]:
        """Yield what to copy now by a hedge that is due, as much as ``RATE_SHARE`` allows.

        Args:
            heads: of the newest packets on all links. Acknowledgements may have left the silent link; where they
                have not, other subflows tell that the data has arrived.
        """
        for head in heads:
            self.arrive(head)
        data_acks = data_acks_of(heads)
        lane = self._lanes[hedge]
        while queue := lane.next_due(now_s):
            segment = queue.popleft()
            progress = segment.progress
            # The connection may have it from another subflow. Then this one still lacks it, before all later data.
            if not is_reached(progress.copied, segment.end) and is_delivered(segment.packet, data_acks):
                segment.due_s = now_s + AGAIN_S
                lane.copied.append(segment)
                continue
            if (pieces := segment.pieces())[0].packet != segment.packet:
                queue.extendleft(reversed(pieces))
                continue
            segment.copied_s, segment.due_s = now_s, now_s + AGAIN_S
            if not segment.copy_count and now_s >= segment.left_s + hedge.patience_s:
                lane.overdue_s = now_s
            segment.copy_count += 1
            if is_reached(segment.end, progress.copied):
                progress.copied = segment.end
            lane.copied.append(segment)
            lasts_s = 8 * len(segment.packet) / (RATE_SHARE * hedge.rate_bps)
            lane.free_s = max(lane.free_s, now_s - BURST_S) + lasts_s
            # A sender's own repeat may have arrived meanwhile: the receiver takes nothing older than that.
            yield stamped(segment.packet, progress.echoed)
