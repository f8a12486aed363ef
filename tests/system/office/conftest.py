"""The office of ``docs/wan/guide.md``."""

import pytest

from tests.bed.agents import new_bed
from tests.bed.offices import one_office


@pytest.fixture(scope="package")
def whole_bed():
    with new_bed(one_office, DIRECT_IDLE_S="10") as bed:
        yield bed
