"""Random runs of a few seconds; the benchmark ``cluster`` takes a million steps per variant."""

import pytest

from tests.unit.cluster.engine.raft.random_steps import VARIANTS, run_steps


@pytest.mark.parametrize("variant", VARIANTS)
def test_all_properties_hold_under_every_fault(variant: str) -> None:
    report = run_steps(VARIANTS[variant], 15_000, seed=1)
    assert report.elections > 50
    assert report.commits > 10_000
    assert report.reads > 100
