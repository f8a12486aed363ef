"""Somebody who works with chains on a whole portal whose lab is the data centre."""

import json
from typing import Any

from nfvportal.supervise.check import Browser, RoundTrip
from tests.bed.portal import WholePortal
from tests.support.rack import SERVERS
from tests.support.waiting import wait_until

API = "/api/v1/chains"


class ChainOperator:
    """Acts on chains through REST, as a person with a browser."""

    def __init__(self, portal: WholePortal) -> None:
        trip = RoundTrip(portal.url, portal.password)
        trip.login()
        self.browser: Browser = trip.browser

    def send(self, method: str, path: str, body: Any = None, *, status: int = 200) -> Any:
        """Return the answer to a request, which must have this status."""
        text = None if body is None else json.dumps(body).encode()
        code, _, answer = self.browser.request(method, f"{API}/{path}", text, "application/json")
        assert code == status, (path, code, answer)
        return json.loads(answer or b"null")

    def get(self, path: str) -> Any:
        """Return what is there."""
        return self.browser.get_json(f"{API}/{path}")

    def start(self, path: str) -> str:
        """Start a job; return its id."""
        return str(self.send("POST", path, status=202)["id"])

    def finish(self, job_id: str) -> Any:
        """Wait for a job, which must succeed; return its result."""
        job = wait_until(lambda: self._finished(job_id), f"job {job_id} ends", every_s=0.1)
        assert job["state"] == "succeeded", job
        return job["result"]

    def _finished(self, job_id: str) -> Any:
        job = self.browser.get_json(f"/api/v1/jobs/{job_id}/")
        return job if job["state"] in ("succeeded", "failed", "cancelled") else None

    def plan(self, name: str) -> Any:
        """Plan a chain and return the plan."""
        return self.get(f"plans/{self.finish(self.start(f'chains/{name}/plan/'))['plan']}/")

    def wait_for_trials(self, count: int = len(SERVERS)) -> None:
        """Wait until so many servers have told what packets cost there."""

        def tried() -> set[str]:
            return {row["device"] for row in self.browser.rows("/api/v1/events/?type=chains.trial.state")}

        wait_until(
            lambda: len(tried()) >= count, "the servers have measured themselves", every_s=0.2, within_s=300
        )
