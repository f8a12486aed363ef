"""A headquarters and two branches on consumer Internet lines."""

import pytest

from tests.bed.agents import new_bed
from tests.bed.internet import company


@pytest.fixture(scope="package")
def whole_bed():
    with new_bed(company, ALARM_DELAYS="wan.forwarding_blocked=2/2") as bed:
        yield bed
