"""The part of the walk that CI takes: its saved failures, and a few steps. ``make test-walk`` takes the rest."""

import random
from pathlib import Path

import pytest

from tests.support.split_marker import needs_suricata
from tests.system.walk.pairwise import configurations, steps_through
from tests.system.walk.session import read_steps
from tests.system.walk.steps import draw_step


@pytest.mark.parametrize(
    "path", sorted(Path(__file__).parent.glob("saved/*.jsonl")), ids=lambda path: path.stem
)
@pytest.mark.long(unless=["offices"])
def test_a_saved_failure_stays_fixed(walk, path):
    for step in read_steps(path):
        assert not walk.take(step)


@needs_suricata
@pytest.mark.long
def test_a_short_walk_with_both_spares(walk):
    *_, with_standby = configurations()
    state = with_standby | {"b1.internet": "headquarters", "b1.backup": True}
    for step in steps_through([state], walk):
        assert not walk.take(step)
    dice = random.Random(1)
    for _ in range(3):
        assert not walk.take(draw_step(dice, walk.state, walk.undo))
