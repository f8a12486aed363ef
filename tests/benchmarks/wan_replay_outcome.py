"""What became of traffic beside a steady link: with our decisions, the rule of before, none, and the best ones.

The best are choices that nobody can make before: to leave for good, or for all silences longer than some length, from
their first moment to their last, with and without sending again what is under way; or to stay, and to
copy what has waited for some time.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Literal

import numpy as np

from apps.wan.pairs.agent.links.replay_ring import KEEP_S
from apps.wan.pairs.engine.detector import LinkDown, LinkUp
from apps.wan.pairs.engine.hedging import patience_s
from apps.wan.pairs.engine.map_planner import LinkWeight, plan_map
from nfvportal.portal.alarms.engine import Memory, judge, remember
from nfvportal.portal.alarms.kinds import KINDS
from tests.benchmarks.wan_multipath import Numbers, delivered_packets
from tests.benchmarks.wan_recordings import PACKET_BYTES, Direction, Times, probe_arrivals_ms, steady
from tests.benchmarks.wan_replay_pair import INTERVAL_MS, Choice, End, Replay, sent_ms
from tests.benchmarks.wan_silence_rule import SilenceRule

STEADY_BPS, STEADY_DELAY_MS = 10e6, 8
# A sender keeps so much more under way than a round trip takes, as loss-based congestion control does.
QUEUED_MS = 200
CUT_MS = 3000.0
# A gateway sends again only what it has kept.
KEPT_MS = round(1000 * KEEP_S)
HINDSIGHT_MS = (50, 100, 150, 200, 300, 500, 1000)
LINKS = ("recorded", "steady")
WEIGHTS = tuple(LinkWeight(name, 1) for name in LINKS)
OURS, BEFORE, NOTHING = "ours", "before", "nothing"

# At each ms: by which link traffic rides (0: recorded, its home, 1: steady), up to which age it is sent again, and
# after how long it is copied.
Plan = tuple[Numbers, Numbers, Numbers]


@dataclass(frozen=True, slots=True)
class World:
    """A link beside the steady one; its directions are from gateway a to b and back, ``load`` of it is others'."""

    name: str
    pair: tuple[Direction, Direction]
    load: float
    duration_ms: int
    seed: int

    @property
    def label(self) -> str:
        """Its name for people."""
        return f"{self.name}, half loaded" if self.load else self.name


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of one world.

    Args:
        goodputs: by direction: choice -> packets of Multipath TCP that arrived in order.
        gaps_ms: by direction: choice -> gap in a call that one in a hundred exceeds.
        found_ms: of black holes: when traffic had left, by the gateways and by the rule of before, and when bulk
            data had, at most ``CUT_MS``, where the cut ends: hedged data stays for longer.
        alarm_count: alarms that the portal would have opened.
        told_count: failures that gateways told it.
    """

    world: World
    goodputs: list[dict[str, int]]
    gaps_ms: list[dict[str, float]]
    found_ms: list[tuple[float, float, float]]
    alarm_count: int
    told_count: int


def outcome_of(world: World, cut_count: int) -> Outcome:
    """Live through a world, with black holes in copies of it."""
    rng = np.random.default_rng(world.seed)
    steady_way = Direction(steady(STEADY_BPS, world.duration_ms), STEADY_DELAY_MS)
    ways = {"recorded": world.pair, "steady": (steady_way, steady_way)}
    loads = {"recorded": world.load, "steady": 0.0}

    def probes_of(name: str, end: int) -> Times:
        return probe_arrivals_ms(ways[name][end], sent_ms(end, world.duration_ms), loads[name], rng)

    arrivals = {name: (probes_of(name, 0), probes_of(name, 1)) for name in LINKS}
    replay, cuts = Replay(arrivals, world.duration_ms), []
    for cut_ms in np.linspace(0.1, 0.95, cut_count) * world.duration_ms:
        replay.run(cut_ms)
        cuts.append((cut_ms, replay.cut("recorded", CUT_MS)))
    replay.run(world.duration_ms)
    before = [SilenceRule.of(times_ms[times_ms < world.duration_ms]) for times_ms in arrivals["recorded"]]
    plans = [
        _plans(world, way, end, before, arrivals["recorded"][way]) for way, end in enumerate(replay.ends)
    ]
    goodputs, gaps_ms = [], []
    for way, end in enumerate(replay.ends):
        acks_ms = np.stack([_acks_ms(arrivals[name][1 - way], 1 - way, world.duration_ms) for name in LINKS])
        acks = {name: route for name, (route, *_) in plans[1 - way].items()}
        acks[OURS] = _ridden(replay.ends[1 - way].choices, world.duration_ms, "multipath")
        goodputs.append(_goodputs(world, (world.pair[way], steady_way), acks_ms, plans[way], acks))
        routes = {name: route for name, (route, *_) in plans[way].items()}
        routes[OURS] = _ridden(end.choices, world.duration_ms, "single_path")
        call = [arrivals[name][way] for name in LINKS]
        gaps_ms.append({name: _gap_ms(call, way, route) for name, route in routes.items()})
    found = [_found_ms(cut_ms, ends, arrivals["recorded"], before) for cut_ms, ends in cuts]
    told = [action for end in replay.ends for _, action in end.told if isinstance(action, LinkDown)]
    return Outcome(
        world,
        goodputs,
        gaps_ms,
        [each for each in found if each],
        alarm_count(_news(replay.ends), world.duration_ms / 1000),
        len(told),
    )


def _plans(
    world: World, way: int, end: End, before: Sequence[SilenceRule], arrived_ms: Times
) -> dict[str, Plan]:
    """Return all choices that are compared, for the subflow at home on the recorded link."""
    duration_ms = world.duration_ms
    never = np.zeros(duration_ms, np.int64)
    away = _away([span for rule in before for span in rule.away_ms], duration_ms)
    ours = _ridden(end.choices, duration_ms, "bulk"), _sent_again(end.choices, duration_ms)
    plans = {
        OURS: (*ours, _patience_ms(world, way, end.choices)),
        BEFORE: (away, _leaving(away), never),
        NOTHING: (never, never, never),
        "for good": (never + 1, never, never),
    }
    heard_ms = np.sort(arrived_ms[arrived_ms < duration_ms]) - world.pair[0].delay_ms
    for least_ms in HINDSIGHT_MS:
        long = np.flatnonzero(np.diff(heard_ms) > least_ms)
        route = _away(list(zip(heard_ms[long], heard_ms[long + 1], strict=True)), duration_ms)
        plans[f"{least_ms} ms"] = route, never, never
        plans[f"{least_ms} ms, sent again"] = route, _leaving(route), never
        plans[f"copied after {least_ms} ms"] = never, never, never + least_ms
    return plans


def _ridden(
    choices: Sequence[Choice], duration_ms: int, kind: Literal["bulk", "multipath", "single_path"]
) -> Numbers:
    """Return the route that a gateway's planner gives a virtual subnet at home on the recorded link."""
    route = np.zeros(duration_ms, np.int64)
    for choice in choices:
        plan = plan_map([1], WEIGHTS, getattr(choice, kind), {1: "recorded"}, {1: "recorded"})
        route[int(choice.at_ms) :] = LINKS.index(plan.mapping[1])
    return route


def _sent_again(choices: Sequence[Choice], duration_ms: int) -> Numbers:
    again = np.zeros(duration_ms, np.int64)
    for earlier, later in pairwise(choices):
        if "recorded" in later.lost - earlier.lost - later.bulk:  # only what has moved
            again[int(later.at_ms)] = KEPT_MS
    return again


def _patience_ms(world: World, way: int, choices: Sequence[Choice]) -> Numbers:
    """Return after how long a gateway copies, at each ms; 0: it does not."""
    waited_ms = round(
        1000
        * patience_s(STEADY_BPS + 8000 * PACKET_BYTES * len(world.pair[way].carried_ms) / world.duration_ms)
    )
    patience_ms = np.zeros(world.duration_ms, np.int64)
    for choice in choices:
        patience_ms[int(choice.at_ms) :] = waited_ms * ("recorded" in choice.hedged)
    return patience_ms


def _away(spans_ms: Sequence[tuple[float, float]], duration_ms: int) -> Numbers:
    route = np.zeros(duration_ms, np.int64)
    for from_ms, to_ms in spans_ms:
        route[int(max(0, from_ms)) : int(min(to_ms, duration_ms))] = 1
    return route


def _leaving(route: Numbers) -> Numbers:
    """Return when all is sent again, however old."""
    return np.where(np.diff(route, prepend=route[:1]) == 1, len(route), 0)


def _acks_ms(arrived_ms: Times, end: int, duration_ms: int) -> Numbers:
    """Return how long an acknowledgement takes that leaves at each millisecond: as the next probe."""
    departed_ms = sent_ms(end, duration_ms)
    following = np.minimum(np.searchsorted(departed_ms, np.arange(duration_ms)), len(departed_ms) - 1)
    arrives_ms = np.minimum(arrived_ms[following], 2.0 * duration_ms)
    taken_ms: Numbers = np.maximum(1, arrives_ms - np.arange(duration_ms)).astype(np.int64)
    return taken_ms


def _goodputs(
    world: World,
    ways: tuple[Direction, Direction],
    acks_ms: Numbers,
    plans: Mapping[str, Plan],
    routes_back: Mapping[str, Numbers],
) -> dict[str, int]:
    """Return what Multipath TCP delivers over both links, one subflow at home on each.

    Args:
        acks_ms: [link, ms] how long an acknowledgement takes.
        routes_back: the other end's choices: the ways of acknowledgements.
    """
    # Half loaded: others take every second opportunity.
    taken = (ways[0].carried_ms[:: 2 if world.load else 1], ways[1].carried_ms)
    carried = np.stack(
        [np.bincount(each, minlength=world.duration_ms)[: world.duration_ms] for each in taken]
    )
    delays_ms = np.array([way.delay_ms for way in ways], np.int64)
    windows = 1 + (carried.mean(axis=1) * (2 * delays_ms + QUEUED_MS)).astype(np.int64)
    home, never = np.ones(world.duration_ms, np.int64), np.zeros(world.duration_ms, np.int64)
    return {
        name: delivered_packets(
            carried,
            delays_ms,
            np.stack([np.where(routes_back[name], acks_ms[1], acks_ms[0]), acks_ms[1]]),
            np.stack([route, home]),
            np.stack([again, never]),
            patience_ms,
            windows,
        )
        for name, (route, again, patience_ms) in plans.items()
    }


def _gap_ms(arrivals_ms: Sequence[Times], way: int, route: Numbers) -> float:
    """Return the gap of a call that sends with every second probe."""
    ridden = route[sent_ms(way, len(route)).astype(np.int64)]
    arrived_ms = np.where(ridden == 1, arrivals_ms[1], arrivals_ms[0])[::2]
    return float(np.quantile(np.diff(np.sort(arrived_ms[np.isfinite(arrived_ms)])), 0.99))


def _found_ms(
    cut_ms: float, ends: Sequence[End], arrivals: tuple[Times, Times], before: Sequence[SilenceRule]
) -> tuple[float, float, float] | None:
    """Return ``Outcome.found_ms`` of one black hole, of the later end; ``None``: nothing rode there."""
    if any("recorded" not in end.choices[0].multipath for end in ends):
        return None

    def left_ms(ridden: Callable[[Choice], frozenset[str]]) -> float:
        gone_ms = ((each.at_ms for each in end.choices if "recorded" not in ridden(each)) for end in ends)
        return max(next(times_ms, cut_ms + CUT_MS) for times_ms in gone_ms) - cut_ms

    noticed_ms = [
        times_ms[times_ms < cut_ms].max() + rule.patience_at(cut_ms) - cut_ms
        for rule, times_ms in zip(before, arrivals, strict=True)
    ]
    told_ms = min(noticed_ms) + STEADY_DELAY_MS + INTERVAL_MS / 2
    ours_ms = left_ms(lambda choice: choice.multipath | choice.single_path)
    return ours_ms, min(max(noticed_ms), told_ms), left_ms(lambda choice: choice.bulk)


def _news(ends: Sequence[End]) -> list[tuple[float, int, bool]]:
    return [
        (at_ms / 1000, number, isinstance(action, LinkDown))
        for number, end in enumerate(ends)
        for at_ms, action in end.told
        if isinstance(action, LinkDown | LinkUp)
    ]


def alarm_count(news: Sequence[tuple[float, int, bool]], until_s: float) -> int:
    """Return how many alarms the portal opens for a link, by its own rule.

    Args:
        news: when, which gateway, and whether it calls the link down.
    """
    kind, memory, down = KINDS["wan.link_down"], Memory(), frozenset[int]()
    count, is_open = 0, False
    for (at_s, number, is_down), (next_s, *_) in pairwise([*sorted(news), (until_s, 0, False)]):
        down = down | {number} if is_down else down - {number}
        memory = remember(memory, (at_s, bool(down)), at_s, kind)
        while at_s < next_s:
            verdict = judge(memory, at_s, kind)
            count += verdict.is_open and not is_open
            is_open, at_s = verdict.is_open, verdict.due_s
    return count
