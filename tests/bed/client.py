"""The operator client: forms, REST calls and jobs of a running portal."""

import contextlib
import html
import json
import re
from typing import Any
from urllib.parse import urlencode

from nfvportal.server.check import Browser, RoundTrip
from tests.support.waiting import wait_until

ENDED = ("succeeded", "failed", "cancelled")
# The check boxes that the form of an attachment point preselects.
ATTACHMENT_DEFAULTS = {"runs_functions": "on", "offloads_flows": "on"}


def api_path(path: str) -> str:
    """Expand ``wan/links?name=dsl`` to ``/api/v1/wan/links/?name=dsl``. A complete path or URL stays."""
    if path.startswith(("/", "http")):
        return path
    resource, mark, query = path.partition("?")
    return f"/api/v1/{resource.rstrip('/')}/{mark}{query}"


class Operator:
    """Logged in as ``admin``. A request that the portal rejects fails the test; ``browser`` sends raw ones."""

    WITHIN_S = 300.0

    def __init__(self, url: str, password: str, browser: Browser | None = None) -> None:
        trip = RoundTrip(url, password)
        self.browser = trip.browser = browser or trip.browser
        trip.login()

    def wait(self, condition, what: str):
        """Wait for something that the portal shows. Each question takes CPU time from the work."""
        return wait_until(condition, what, every_s=0.25, within_s=self.WITHIN_S, is_costly=True)

    def wait_all(self, ask, expected: str, what: str) -> None:
        """Wait until ``ask`` returns a mapping with only this value; a failure shows the mapping."""
        try:
            self.wait(lambda: set(ask().values()) == {expected}, f"{what}: {expected}")
        except AssertionError as error:
            raise AssertionError(f"{error}: {ask()}") from None

    # REST

    def send(self, method: str, path: str, body: Any = None, *, status: int = 0, etag: str = "*") -> Any:
        """Return the response's JSON. It must have this status, or else any of success."""
        text = None if body is None else json.dumps(body).encode()
        etag = "" if method == "POST" else etag
        code, _, response = self.browser.request(method, api_path(path), text, "application/json", etag)
        assert code == status if status else code < 300, (method, path, code, response)
        return json.loads(response or b"null")

    def get(self, path: str) -> Any:
        return self.browser.get_json(api_path(path))

    def rows(self, path: str) -> list[dict[str, Any]]:
        return self.browser.rows(api_path(path))

    def row(self, table: str, key: str | dict[str, Any]) -> dict[str, Any]:
        """Return the one row that has a name, or some values."""
        values = {"name": key} if isinstance(key, str) else key
        (found,) = [row for row in self.rows(table) if values.items() <= row.items()]
        return found

    def wait_rows(self, path: str, text: str) -> list[dict[str, Any]]:
        """Wait for rows that contain a text."""
        return self.wait(lambda: [row for row in self.rows(path) if text in str(row)], f"{path} has {text}")

    def post(self, path: str, body: Any, *, status: int = 0) -> Any:
        return self.send("POST", path, body, status=status)

    def call(self, path: str, /, **fields: Any) -> Any:
        return self.post(path, fields)

    def change(self, table: str, key: str | dict[str, Any], **fields: object) -> None:
        self.send("PATCH", f"{table}/{self.row(table, key)['id']}", fields, status=200)

    def delete(self, path: str) -> None:
        self.send("DELETE", path)

    @contextlib.contextmanager
    def created(self, table: str, **fields: Any):
        """Yield the path of a new row, which is deleted afterwards."""
        path = f"{table}/{self.call(table, **fields)['id']}"
        try:
            yield path
        finally:
            self.send("DELETE", path, status=204)

    # Pages

    def page(self, path: str) -> str:
        """Return a page, or the tab of a site that its address leads to."""
        status, headers, page = self.browser.request("GET", path)
        if status == 302 and headers["location"].startswith("/sites/"):
            return self.page(headers["location"].partition("#")[0])
        assert status == 200, (path, status)
        return page.decode()

    def fill(self, path: str, **fields: object) -> tuple[int, str]:
        """Send a form without a field error; return the status, and the redirect's target or the page."""
        body = urlencode(fields, doseq=True).encode()
        status, headers, page = self.browser.request("POST", path, body, "application/x-www-form-urlencoded")
        assert status < 400, (path, status)
        assert b"field-error" not in page, re.findall(r'field-error"?>([^<]+)', page.decode())
        return status, headers.get("location") or page.decode()

    def submit(self, path: str, **fields: object) -> str:
        """Send a form that redirects when it is accepted; return the target."""
        status, result = self.fill(path, **fields)
        assert status == 302, re.findall(r'"error">([^<]+)', result) or result
        return result

    def add_device(self, path: str, **fields: object) -> str:
        """Send a form that adds a device; return the enrolment command that it shows."""
        _, page = self.fill(path, **fields)
        found = re.search(r'(?:id="join-line"|data-enrolment="[^"]+")>([^<]+)<', page)
        assert found, page
        return html.unescape(found[1])

    # Jobs

    def start_job(self, path: str, body: dict[str, Any] | None = None) -> str:
        """Return the id of the job that a request starts."""
        return self.post(path, body or {}, status=202)["id"]

    def finish(self, job_id: str) -> Any:
        """Wait for a job, which must succeed; return its result."""
        job = self.wait_ended(f"jobs/{job_id}")
        assert job["state"] == "succeeded", job["error"]
        return job["result"]

    def wait_ended(self, path: str) -> Any:
        def ended() -> Any:
            found = self.get(path)
            return found["state"] in ENDED and found

        return self.wait(ended, f"{path} ends")

    def run_job(self, path: str, body: dict[str, Any] | None = None) -> Any:
        return self.finish(self.start_job(path, body))

    # Inventory

    def import_csv(self, table: str, text: str) -> None:
        self.run_job(f"{table}/import", {"csv": text})

    def prune_to(self, configuration: dict[str, Any]) -> None:
        """Apply a configuration, and delete what its sections omit."""
        started = self.post("config/apply?prune=true&force=true", configuration)
        run = self.wait_ended(f"config/runs/{started['id']}")
        assert run["state"] == "succeeded", f"{run['error']}: {run['errors']}"

    def device_id(self, name: str) -> int:
        return self.row("inventory/devices", name)["id"]

    def new_token(self, device_id: int) -> str:
        return self.call(f"inventory/devices/{device_id}/rotate-token")["token"]

    def role_states(self, device_id: int) -> dict[str, str]:
        """Return role -> ``applied``, or another state with its reason."""
        return {
            row["role"]: "applied"
            if row["apply_state"] == "applied"
            else f"{row['apply_state']}: {row['reason']}"
            for row in self.get(f"inventory/devices/{device_id}/desired-states")
        }

    def wait_applied(self, device: str, *roles: str) -> int:
        """Wait until a device has applied these roles, or else all that it has; return its id."""
        device_id = self.device_id(device)

        def states() -> dict[str, str]:
            found = self.role_states(device_id)
            return {role: found.get(role, "missing") for role in roles or found}

        self.wait_all(states, "applied", f"the roles of {device}")
        return device_id

    def alarms(self) -> list[str]:
        """Return the text of each open alarm."""
        return [f"{row['title']}: {row['message']}" for row in self.rows("alarms?state=open")]

    # WAN

    def add_site(self, **fields: str) -> str:
        """Return the enrolment command of the new site's gateway."""
        return self.add_device("/wan/sites/add/", **fields)

    def change_pair(self, name: str, **fields: object) -> None:
        self.change("wan/site-pairs", name, **fields)

    def states(self) -> dict[str, str]:
        """Return link -> state."""
        return {row["name"]: row["state"] for row in self.rows("wan/links")}

    def wait_up(self) -> None:
        self.wait_all(self.states, "up", "all links")

    def failovers(self) -> dict[int, str]:
        """Return the link of every failover, by its id."""
        return {row["id"]: row["link"] for row in self.rows("wan/failovers")}

    def wait_failover(self, link: str) -> dict[str, Any]:
        """Wait until the portal has recorded a failure of a link that is not over; return the record."""

        def lasting() -> list[dict[str, Any]]:
            rows = self.rows("wan/failovers")
            return [row for row in rows if row["link"] == link and row["restored_at_s"] is None]

        return self.wait(lasting, f"a failover of {link}")[0]

    def wait_standing_by(self, site: str, gateway: str = "") -> str:
        """Wait until one of a site's gateways is the standby; return the active one."""

        def active() -> str | None:
            page = self.page(f"/wan/gateways/{gateway or site + '-gw'}/")
            found = {word: name for name, word in re.findall(r">(\S+)</a>\s+<span[^>]+>([^<]+)", page)}
            return found.get("active") if "standby" in found else None

        return self.wait(active, f"{site} has a standby")

    # Chains

    def attach(self, **fields: object) -> None:
        """Add an attachment point to an enrolled device."""
        self.fill("/chains/classifiers/add/", **ATTACHMENT_DEFAULTS | fields)

    def wait_attached(self, device: str) -> int:
        """Wait until an attachment point that runs NFs is ready; return the device's id."""
        return self.wait_applied(device, "chains.classifier", "chains.server")

    def detach(self, device_id: int) -> None:
        self.fill(f"/chains/classifiers/{device_id}/remove/")

    def plan(self, chain: str) -> Any:
        """Plan a chain, and return the plan."""
        plan_id = self.run_job(f"chains/chains/{chain}/plan")["plan"]
        return self.get(f"chains/plans/{plan_id}")

    def apply(self, chain: str) -> Any:
        """Plan a chain, and deploy that plan."""
        return self.run_job(f"chains/plans/{self.plan(chain)['id']}/apply")

    def deploy(self, chain: str, device: str, nfs: dict[str, Any], rate_pps: int = 2000) -> None:
        """Create and deploy a chain; ``nfs`` maps types to their parameters."""
        rows = [{"name": kind, "type": kind, "params": params} for kind, params in nfs.items()]
        self.call("chains/chains", name=chain, attachment=device, rate_pps=rate_pps, nfs=rows)
        self.apply(chain)

    def wait_for_trials(self, count: int) -> None:
        """Wait until so many chain servers have measured their costs."""
        self.wait(
            lambda: len({row["device"] for row in self.rows("events?type=chains.trial.state")}) >= count,
            "the servers have measured themselves",
        )
