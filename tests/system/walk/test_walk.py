"""The fixed part of the walk: its saved failures, and configurations in which every pair of features meets."""

import itertools
from pathlib import Path

import pytest

from tests.support.split_marker import needs_suricata
from tests.system.walk.pairwise import configurations
from tests.system.walk.session import read_steps
from tests.system.walk.state import BRANCHES
from tests.system.walk.steps import SPARES


@pytest.mark.parametrize(
    "path", sorted(Path(__file__).parent.glob("saved/*.jsonl")), ids=lambda path: path.stem
)
def test_a_saved_failure_stays_fixed(walk, path):
    for step in read_steps(path):
        assert not walk.take(step)


@needs_suricata
def test_every_pair_of_features(walk):
    untried = list(SPARES)
    for state in configurations():
        changed = {key: value for key, value in state.items() if value != walk.state[key]}
        assert not walk.take({"set": changed, "by": "file"})
        for kind, site in itertools.product(SPARES, BRANCHES):
            step = {"fault": kind, "at": site}
            if kind in untried and state[f"{site}.internet"] == "headquarters" and walk.can_take(step):
                assert not walk.take(step)
                untried.remove(kind)
    assert not untried
