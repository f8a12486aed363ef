"""The steps of ``nfvportal up --check`` for the WAN: a link is cut, traffic fails over, and the link returns."""

import http
import json
import time
from collections.abc import Iterator
from typing import Any

from nfvportal.server.check import CheckError, RoundTrip, Step, poll

LINKS_WITHIN_S = 120.0
FAILOVER_WITHIN_S = 60.0
RESTORE_WITHIN_S = 120.0
JOB_WITHIN_S = 60.0
FAULT_DURATION_S = 2
FINAL_JOB_STATES = {"succeeded", "failed", "cancelled"}


def steps(trip: RoundTrip) -> Iterator[Step]:
    """Yield the failover test, if the lab has WAN links."""
    if trip.browser.rows("/api/v1/wan/links/") and trip.has_lab:
        test = FailoverTest(trip)
        yield "WAN links", test.links
        yield "fault as a job", test.fault
        yield "failover", test.failover
        yield "job with progress", test.job
        yield "restore", test.restored


class FailoverTest:
    """The steps share the link that was cut and the job that cut it."""

    def __init__(self, trip: RoundTrip) -> None:
        self.trip = trip
        self.browser = trip.browser
        self.fault_link = ""
        self.job_path = ""
        self.progress: set[float] = set()

    def links(self) -> str:
        """Wait until the gateways report every link up."""

        def all_up() -> list[str]:
            rows = self.browser.rows("/api/v1/wan/links/")
            return [row["name"] for row in rows] if all(row["state"] == "up" for row in rows) else []

        names = poll("all WAN links up", LINKS_WITHIN_S, all_up)
        self.trip.subscribe("wan", "events")
        return f"{len(names)} up ({', '.join(names)})"

    def fault(self) -> str:
        """Black-hole a link that carries traffic."""
        mapping = self.browser.get_json("/api/v1/wan/map/")["mapping"]
        self.fault_link = sorted(mapping.values())[0]
        body = json.dumps(
            {"link": self.fault_link, "kind": "blackhole", "duration_s": FAULT_DURATION_S}
        ).encode()
        status, headers, answer = self.browser.request(
            "POST", "/api/v1/lab/faults/", body, "application/json"
        )
        if status != http.HTTPStatus.ACCEPTED:
            raise CheckError(
                f"POST /api/v1/lab/faults/ returned {status}: {answer[:300].decode(errors='replace')}"
            )
        self.job_path = headers.get("location", "")
        if not self.job_path:
            raise CheckError("the response has no Location header for the job")
        return f"black hole on {self.fault_link}"

    def failover(self) -> str:
        """Wait for the failover on the live stream, then for its record."""
        deadline_s = time.monotonic() + FAILOVER_WITHIN_S
        while True:
            frame = self.trip.frame(deadline_s, f"wan.link_failed of {self.fault_link}")
            if frame.get("topic") == "events" and frame.get("event") == "wan.link_failed":
                break
        self.trip.subscribe("events")  # the demo sends at full rate for as long as the WAN is watched

        def record() -> dict[str, Any] | None:
            rows = self.browser.rows("/api/v1/wan/failovers/")
            return next((row for row in rows if row["link"] == self.fault_link), None)

        found = poll(f"a failover record of {self.fault_link}", FAILOVER_WITHIN_S, record)
        return f"detected in {found['detection_ms']} ms, acted in {found['action_ms']} ms"

    def job(self) -> str:
        """Follow the job of the fault to its end."""

        def final() -> dict[str, Any] | None:
            job: dict[str, Any] = self.browser.get_json(self.job_path)
            self.progress.add(job["progress_ratio"])
            return job if job["state"] in FINAL_JOB_STATES else None

        job = poll("the job's end", JOB_WITHIN_S, final)
        if job["state"] != "succeeded" or job["progress_ratio"] != 1:
            raise CheckError(
                f"the job ended {job['state']} at {job['progress_ratio']}: {job.get('error', '')}"
            )
        return f"succeeded, progress {', '.join(f'{ratio:.2f}' for ratio in sorted(self.progress))}"

    def restored(self) -> str:
        """Wait until the link carries traffic again."""

        def is_up() -> bool:
            rows = self.browser.rows("/api/v1/wan/links/")
            return any(row["name"] == self.fault_link and row["state"] == "up" for row in rows)

        poll(f"{self.fault_link} up again", RESTORE_WITHIN_S, is_up)
        return f"{self.fault_link} is up again"
