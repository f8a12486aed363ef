"""Two branches on leased lines. Fast probes would take most of a core."""

from functools import partial

import pytest

from tests.bed.agents import new_bed
from tests.bed.leased_lines import leased_lines


@pytest.fixture(scope="package")
def whole_bed():
    with new_bed(partial(leased_lines, probe_interval_ms=100)) as bed:
        # The lines have no router, so local break-out would be down.
        bed.operator.change_pair("b2-hq", internet_access="off")
        bed.wait_faultless()
        yield bed
