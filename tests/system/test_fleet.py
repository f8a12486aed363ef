"""The simulated fleet of ``bench fleet``, at a small size: a whole portal, and a second server that is killed."""

import pytest

from tests.benchmarks.fleet.bed import fleet_bed
from tests.benchmarks.fleet.suite import live_after_s, server_loss

pytestmark = pytest.mark.long


def test_a_page_gets_live_values_and_a_killed_server_loses_no_event():
    with fleet_bed(10) as bed:
        second, url = bed.add_server()
        bed.join(url)
        assert live_after_s(bed, "b1")
        assert [row.ok for row in server_loss(bed, second)] == [True, True]
        bed.wait(lambda: bed.count("wan_linkminute WHERE is_summary") >= 20, "summaries are stored")
