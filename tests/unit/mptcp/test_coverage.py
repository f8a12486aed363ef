"""Coverage is a share: what the engine counts beyond all bytes is reported as duplicates."""

from apps.mptcp.formats.capture_files import connection_json
from tests.support.mptcp_wire import Wire

WIFI, LTE = ("10.0.0.1", 1000, "10.9.0.1", 443), ("10.0.1.1", 1001, "10.9.0.1", 443)


def test_a_fully_observed_connection_has_a_coverage_of_exactly_one() -> None:
    wire = Wire()
    for index in range(2000):
        flow = LTE if index % 2 else WIFI
        wire.data(flow, index * 0.002, (5 << 60) + index * 1000, ack=3 << 60, ssn=1 + index // 2 * 1000)
    (connection,) = wire.run().connections()
    data = connection_json(connection)
    assert connection.coverage[0] > 1, "the correction for sampling overshoots, although no byte was repeated"
    assert data["coverage_ratio"] == [1, None]
    assert 0 < data["duplicate_ratio"][0] < 0.005
