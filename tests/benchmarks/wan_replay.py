"""Part ``replay`` of suite ``wan``: what the gateways' decisions are worth on recorded links, without a network.

Each recorded link stands beside a steady one, idle and half loaded, and either direction carries the traffic once. The
same detectors and the same planner as on devices decide; ``wan_replay_outcome.py`` says what follows. Recordings are
files ``NAME.up`` and ``NAME.down`` of the Mahimahi emulator in the folder that ``TRACES`` names, else in
``var/traces``. Links of other kinds (``MADE_UP``) keep the rules from being fitted to the recordings.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import Any

import numpy as np

from nfvportal.server.bench.rows import BenchOptions, Better, Row
from tests import CHECKOUT
from tests.benchmarks.wan_recordings import HALF, Direction, names_of, recorded, steady
from tests.benchmarks.wan_replay_outcome import BEFORE, CUT_MS, NOTHING, OURS, Outcome, World, outcome_of

MINUTES = 4
DELAY_MS = 25
CUTS = 24

GOODPUT_OF_BEST, GOODPUT_OF_NOTHING, GAP_OF_NOTHING = 0.95, 1.0, 1.0
FOUND_OF_BEFORE, ALARMS_PER_HOUR = 3.0, 1.0

Draw = Callable[[int, np.random.Generator], Direction]


def _pausing(rate_bps: float, per_minute: float, pause_ms: Callable[[np.random.Generator], float]) -> Draw:
    """Return what makes a steady link that pauses at random times."""

    def draw(duration_ms: int, rng: np.random.Generator) -> Direction:
        direction = Direction(steady(rate_bps, duration_ms), DELAY_MS)
        for from_ms in rng.uniform(0, duration_ms, int(per_minute * duration_ms / 60_000)):
            direction = direction.cut(from_ms, from_ms + pause_ms(rng))
        return direction

    return draw


# TABLE: links of other kinds: rate, pauses a minute, how long one lasts.
MADE_UP = {
    "satellite": _pausing(50e6, 4, lambda rng: rng.uniform(50, 300)),
    "crowded radio": _pausing(20e6, 30, lambda rng: rng.exponential(100)),
    "bus in a valley": _pausing(5e6, 20, lambda rng: rng.lognormal(4.6, 1.0)),
    "rare handovers": _pausing(10e6, 1, lambda rng: rng.uniform(300, 1200)),
}


def replay_rows(options: BenchOptions) -> list[Row]:
    """Return the figures of all recordings, and of links of other kinds."""
    folder = Path(os.environ.get("TRACES") or CHECKOUT / "var" / "traces")
    duration_ms = 60_000 * (2 if options.quick else MINUTES)
    rng = np.random.default_rng(options.seed)
    recordings = {name: _recording(folder, name, duration_ms) for name in names_of(folder)}
    made_up = {name: (draw(duration_ms, rng), draw(duration_ms, rng)) for name, draw in MADE_UP.items()}
    rows: list[Row] = []
    for figure, pairs, loads in (("replay", recordings, (0.0, HALF)), ("replay_made_up", made_up, (0.0,))):
        worlds = [
            World(name, pair, load, duration_ms, options.seed)
            for name, pair in pairs.items()
            for load in loads
        ]
        cut_count = CUTS // 4 if options.quick else CUTS
        rows += rows_of(figure, [outcome_of(world, cut_count) for world in worlds], options)
    return rows


def _recording(folder: Path, name: str, duration_ms: int) -> tuple[Direction, Direction]:
    up, down = (
        Direction(recorded(folder / f"{name}.{way}", duration_ms), DELAY_MS) for way in ("up", "down")
    )
    return up, down


def rows_of(figure: str, outcomes: Sequence[Outcome], options: BenchOptions) -> list[Row]:
    """Return the worst of all worlds for each figure, with every world's in the detail."""
    if not outcomes:
        return [Row(f"{figure}: not measured", None, "", goal=0.0, detail={"reason": "no recordings found"})]

    def row(
        name: str, values: Mapping[str, float], unit: str, goal: float | None, better: Better, **detail: Any
    ) -> Row:
        if not values:
            return Row(f"{figure}_{name}", None, unit, goal, better, 0, detail=detail)
        low, high = round(min(values.values()), 4), round(max(values.values()), 4)
        rounded = {label: round(value, 4) for label, value in values.items()}
        quick = {"quick": True} if options.quick else {}
        worst = high if better == "lower" else low
        return Row(
            f"{figure}_{name}", worst, unit, goal, better, len(values), (low, high), rounded | detail | quick
        )

    goodputs = {label: each.goodputs[way] for label, each, way in _ways(outcomes)}
    gaps_ms = {label: each.gaps_ms[way] for label, each, way in _ways(outcomes)}
    best = {
        label: max(count for name, count in each.items() if name not in (OURS, BEFORE))
        for label, each in goodputs.items()
    }
    found_ms = {each.world.label: [median(column) for column in zip(*each.found_ms, strict=True)]
        for each in outcomes if each.found_ms}  # fmt: skip
    alarms = {each.world.label: 3.6e6 * each.alarm_count / each.world.duration_ms for each in outcomes}
    return [
        row("goodput_of_best", {label: each[OURS] / best[label] for label, each in goodputs.items()},
            "ratio", GOODPUT_OF_BEST, "higher"),
        row("goodput_of_nothing", _against(NOTHING, goodputs), "ratio", GOODPUT_OF_NOTHING, "higher"),
        row("goodput_of_before", _against(BEFORE, goodputs), "ratio", None, "higher"),
        row("udp_gap_of_nothing", _against(NOTHING, gaps_ms), "ratio", GAP_OF_NOTHING, "lower"),
        row("found_of_before", {label: ours / before for label, (ours, before, _) in found_ms.items()},
            "ratio", FOUND_OF_BEFORE, "lower", found_ms=found_ms),
        row("bulk_left", {label: bulk for label, (*_, bulk) in found_ms.items()}, "ms", None, "lower",
            watched_for_ms=CUT_MS),
        row("alarms", alarms, "1/h", ALARMS_PER_HOUR, "lower",
            told={each.world.label: each.told_count for each in outcomes}),
    ]  # fmt: skip


def _ways(outcomes: Sequence[Outcome]) -> list[tuple[str, Outcome, int]]:
    """Return every direction of every world with its name."""
    return [
        (f"{each.world.label}, {name}", each, way)
        for each in outcomes
        for way, name in enumerate(("up", "down"))
    ]


def _against(other: str, values: Mapping[str, Mapping[str, float]]) -> dict[str, float]:
    return {label: each[OURS] / each[other] for label, each in values.items()}
