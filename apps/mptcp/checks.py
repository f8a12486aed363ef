"""The steps of ``nfvportal up --check`` for MPTCP."""

from collections.abc import Iterator
from typing import Any

from nfvportal.server.check import LIVE_WITHIN_S, RoundTrip, Step, poll


def steps(trip: RoundTrip) -> Iterator[Step]:
    """Yield the test that the demo's subflows are associated."""

    def multipath() -> list[dict[str, Any]]:
        return [row for row in trip.browser.rows("/api/v1/mptcp/connections/") if row["subflow_count"] > 1]

    def associated() -> str:
        connection = poll("a connection with several subflows", LIVE_WITHIN_S, multipath)[0]
        return f"a connection with {connection['subflow_count']} subflows"

    if trip.is_demo:
        yield "MPTCP", associated
