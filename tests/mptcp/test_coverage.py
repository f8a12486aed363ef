"""Coverage is a share: what the engine counts beyond all bytes is reported as duplicates."""

import pytest

from apps.mptcp.selectors import connection_get, connection_row
from tests.support.mptcp_rows import connections_make, gateway_make
from tests.support.mptcp_scene import whole

pytestmark = pytest.mark.django_db


def test_a_fully_observed_connection_has_a_coverage_of_exactly_one() -> None:
    gateway_make()
    (stored,) = connections_make(whole(1, data_count=300))
    row = connection_row(connection_get(stored.pk))
    assert row["coverage_ab"] > 1, "the correction for sampling overshoots"
    assert row["coverage_ratio_ab"] == 1
    assert 0 < row["duplicate_ratio_ab"] < 0.05
    assert (row["coverage_ratio_ba"], row["duplicate_ratio_ba"]) == (None, None)
