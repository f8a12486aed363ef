"""Two branches on leased lines. Fast probes would take most of a core."""

from functools import partial

import pytest

from tests.bed.agents import new_bed
from tests.bed.leased_lines import leased_lines


@pytest.fixture(scope="package")
def whole_bed():
    with new_bed(partial(leased_lines, probe_interval_ms=100)) as bed:
        yield bed
