"""An empty portal. Each scenario adds the machines that run its chains."""

import pytest

from tests.bed.agents import new_bed


@pytest.fixture(scope="package")
def whole_bed():
    with new_bed() as bed:
        yield bed
