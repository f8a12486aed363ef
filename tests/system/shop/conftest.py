"""The shop of ``docs/wan/guide.md``, its headquarters, and another branch."""

import pytest

from tests.bed.agents import new_bed
from tests.bed.internet import shop_company


@pytest.fixture(scope="package")
def whole_bed():
    with new_bed(shop_company) as bed:
        bed.wait_faultless()
        yield bed
