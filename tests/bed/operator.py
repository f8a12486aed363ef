"""Forms, REST calls and jobs of a running portal, as an operator uses them."""

import html
import json
import re
from typing import Any
from urllib.parse import urlencode

from nfvportal.supervise.check import Browser
from tests.support.waiting import wait_until


class PortalClient:
    JOB_WITHIN_S = 300.0

    def __init__(self, browser: Browser) -> None:
        """The browser must be logged in."""
        self.browser = browser

    def add_site(self, path: str = "/wan/sites/add/", **fields: str) -> str:
        """Fill in the form that adds a site; return the line that its page shows."""
        status, _, page = self.browser.request(
            "POST", path, urlencode(fields).encode(), "application/x-www-form-urlencoded"
        )
        line = re.search(r'id="join-line">([^<]+)<', page.decode())
        assert status == 200, page.decode()
        assert line, page.decode()
        return html.unescape(line[1])

    def submit(self, path: str, **fields: object) -> None:
        """Send a form, which must be accepted."""
        status, _, page = self.browser.request(
            "POST", path, urlencode(fields).encode(), "application/x-www-form-urlencoded"
        )
        assert status == 302, re.findall(r'(?:field-error|"error")"?>([^<]+)', page.decode()) or page

    def call(self, path: str, **body: Any) -> Any:
        """Post to the API and return the response."""
        return json.loads(self.post(f"/api/v1/{path}/", body)[1])

    def change(self, table: str, key: dict[str, str], **fields: object) -> None:
        """Change the row that has some values."""
        (row,) = [row for row in self.browser.rows(f"/api/v1/{table}/") if key.items() <= row.items()]
        path, body = f"/api/v1/{table}/{row['id']}/", json.dumps(fields).encode()
        status, _, answer = self.browser.request("PATCH", path, body, "application/json", etag="*")
        assert status == 200, answer

    def enter(self, table: str, text: str) -> None:
        """Import CSV into a table and wait until it is there."""
        self.run_job(f"{table}/import", {"csv": text})

    def run_job(self, path: str, body: dict[str, Any] | None = None) -> Any:
        """Start a job, wait until it has succeeded, and return its result."""
        headers, _ = self.post(f"/api/v1/{path}/", body or {})
        return self.job_result(headers, path)

    def job_result(self, headers: dict[str, str], path: str) -> Any:
        """Wait until the job of a response has succeeded, and return its result."""
        ended = ("succeeded", "failed", "cancelled")
        # Hundreds of rows take minutes on a busy machine, and each question takes from its time.
        wait_until(
            lambda: self._job(headers["location"])["state"] in ended,
            f"the job of {path} has ended",
            every_s=0.2,
            within_s=self.JOB_WITHIN_S,
        )
        job = self._job(headers["location"])
        assert job["state"] == "succeeded", job["error"]
        return job["result"]

    def _job(self, path: str) -> dict[str, Any]:
        job: dict[str, Any] = self.browser.get_json(path)
        return job

    def post(self, path: str, body: dict[str, Any]) -> tuple[Any, Any]:
        """Send a JSON body; return headers and body of an answer that says yes."""
        status, headers, answer = self.browser.request(
            "POST", path, json.dumps(body).encode(), "application/json"
        )
        assert status < 300, (path, status, answer)
        return headers, answer

    def states(self) -> dict[str, str]:
        """Return link -> state."""
        return {row["name"]: row["state"] for row in self.browser.rows("/api/v1/wan/links/")}
