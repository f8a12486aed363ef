"""The fixtures of scenarios. A folder or file defines ``whole_bed`` for them."""

import pytest

from apps.wan.pairs.engine.pair_verdict import WORKING


@pytest.fixture(scope="module")
def file_bed(whole_bed):
    """For a fixture that a file's tests share. What it changes is undone after the file."""
    with whole_bed.scenario():
        yield whole_bed


@pytest.fixture
def bed(whole_bed):
    """The bed, with all links working. What the test changes is undone after it."""
    operator = whole_bed.operator
    operator.wait(lambda: set(operator.states().values()) <= set(WORKING), "all links work")
    with whole_bed.scenario():
        yield whole_bed


@pytest.fixture
def operator(bed):
    return bed.operator
