"""Game days as files: ours predict what they expect, and a broken one names its field."""

from dataclasses import replace
from itertools import combinations

import pytest

from apps.cluster.engine.diagnosis import diagnose
from apps.cluster.engine.values import FindingKind, PathState
from apps.cluster.formats.gameday import LETTERS, gameday_read, gamedays
from nfvportal.common.errors import InvalidInputError
from tests.unit.cluster.engine.worlds import cluster

# No single moment shows the first, only logs the second, and only terms the third.
OVER_TIME = {FindingKind.FLAPPING_MEMBER, FindingKind.STALE_LOG_DEADLOCK, FindingKind.TERM_INFLATION}


@pytest.mark.parametrize("name", [name for name, day in gamedays().items() if day.finds not in OVER_TIME])
def test_engine_predicts_what_the_game_day_expects(name: str) -> None:
    day = gamedays()[name]
    members = dict(zip(LETTERS, ("m1", "m2", "m3", "m4", "m5"), strict=True))
    faults = next((step.faults for step in reversed(day.steps) if step.faults), {})
    paths = {}
    for link in combinations(LETTERS, 2):
        kind = faults.get(frozenset(link), ("", None))[0]
        ends = members[link[0]], members[link[1]]
        state = {"": PathState.UP, "loss": PathState.LOSSY}.get(kind, PathState.DOWN)
        paths[ends] = paths[ends[::-1]] = state
    found = diagnose(replace(cluster(), paths=paths))
    assert (found[0].kind if found else None) is day.finds


@pytest.mark.parametrize(
    ("step", "field"),
    [
        ("cut: [L-X]", "steps.0.cut"),
        ("loss: 2", "steps.0.loss"),
        ("flap: {pairs: [L-A], every_s: 0}", "steps.0.flap.every_s"),
        ("{cut: [L-A], loss: 0.1}", "steps.0"),
        ("explode: 1", "steps.0.explode"),
    ],
)
def test_broken_step_is_named(step: str, field: str) -> None:
    with pytest.raises(InvalidInputError) as caught:
        gameday_read("x", f"title: x\nsteps:\n  - {step}\n")
    assert str(caught.value).startswith(f"x.yml: line 3: {field}: ")
