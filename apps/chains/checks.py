"""The steps of ``nfvportal up --check`` for chains."""

from collections.abc import Iterator
from typing import Any

from nfvportal.server.check import LIVE_WITHIN_S, RoundTrip, Step, poll


def steps(trip: RoundTrip) -> Iterator[Step]:
    """Yield the test that packets pass a chain of the demo."""

    def measured() -> list[dict[str, Any]]:
        return [row for row in trip.browser.rows("/api/v1/chains/chains/") if row["latency_us_p50"]]

    def live() -> str:
        chain = poll("packets pass a chain", LIVE_WITHIN_S, measured)[0]
        return f"{chain['name']} forwards traffic, median latency {chain['latency_us_p50']:.0f} µs"

    if trip.is_demo:
        yield "chains", live
