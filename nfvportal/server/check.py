"""One scripted round trip through a running portal, as an operator and a program would do it.

``python -m nfvportal.server.check --url http://localhost:8000/``; the password of admin comes in
``NFV_CHECK_PASSWORD``. Exit code 0 when every step worked; otherwise the step that did not is named.
"""

import argparse
import http.client
import http.cookiejar
import json
import os
import sys
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from pkgutil import resolve_name
from typing import Any

from websockets.sync.client import ClientConnection, connect

from nfvportal.datapath.plane.jit.progress import progress_of
from nfvportal.environment.configuration import setting
from nfvportal.lab.topology import DEMO
from nfvportal.plugins.registry import registry
from nfvportal.sdk.tls import client_context

# A first start on a small machine compiles loops while the first password is checked.
REQUEST_TIMEOUT_S = 120.0
AGENTS_WITHIN_S = 120.0
BUILDS_EVERY_S = 15.0
SNAPSHOT_WITHIN_S = 60.0
LIVE_WITHIN_S = 600.0  # a first start compiles the kernels
# A name, and a function that returns what it found or raises ``CheckError``.
Step = tuple[str, Callable[[], str]]


class CheckError(Exception):
    """A step did not work; the message says what was expected and what came."""


class _NoRedirect(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *args: Any, **kwargs: Any) -> None:
        """Leave redirects to the caller, who wants to see them."""


class Browser:
    """A client with cookies, as far as the check needs one."""

    def __init__(self, url: str) -> None:
        self.base = url.rstrip("/")
        self.cookies = http.cookiejar.CookieJar()
        # A proxy of the environment is not for this machine's own address.
        self._opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=client_context()),
            _NoRedirect(),
            urllib.request.HTTPCookieProcessor(self.cookies),
        )

    def cookie(self, prefix: str) -> str:
        """Return the value of the cookie whose name starts with ``prefix``."""
        for cookie in self.cookies:
            if cookie.name.startswith(prefix):
                return cookie.value or ""
        raise CheckError(f"the portal set no cookie {prefix}...")

    def request(
        self, method: str, path: str, body: bytes | None = None, content_type: str = "", etag: str = ""
    ) -> tuple[int, dict[str, str], bytes]:
        """Send one request; return status, headers (lower case) and body."""
        headers = {"Origin": self.base, "Referer": self.base + "/", "Accept": "application/json, text/html"}
        if content_type:
            headers["Content-Type"] = content_type
        if etag:
            headers["If-Match"] = etag
        if method != "GET":
            headers["X-CSRFToken"] = self.cookie("nfvportal_csrf")
        request = urllib.request.Request(urllib.parse.urljoin(self.base, path), body, headers, method=method)  # noqa: S310  # our own http address
        try:
            with self._opener.open(request, timeout=REQUEST_TIMEOUT_S) as answer:
                return answer.status, {k.lower(): v for k, v in answer.headers.items()}, answer.read()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, {k.lower(): v for k, v in error.headers.items()}, error.read()
        except (OSError, http.client.HTTPException) as error:
            raise CheckError(f"{method} {path}: {error}") from error

    def get_json(self, path: str) -> Any:
        """Return the JSON behind a path that must answer 200."""
        status, _, body = self.request("GET", path)
        if status != http.HTTPStatus.OK:
            raise CheckError(f"GET {path} returned {status}: {body[:300].decode(errors='replace')}")
        return json.loads(body)

    def rows(self, path: str) -> list[dict[str, Any]]:
        """Return the rows of a REST collection."""
        content = self.get_json(path)
        rows = content if isinstance(content, list) else content.get("results", content.get("items"))
        if not isinstance(rows, list):
            raise CheckError(f"GET {path} did not return a list: {str(content)[:200]}")
        return rows

    def live(self) -> ClientConnection:
        """Open the live stream with our session."""
        cookies = "; ".join(f"{cookie.name}={cookie.value}" for cookie in self.cookies)
        address = self.base.replace("http", "ws", 1) + "/ws/live/"
        # No limit on unread frames: with a full queue the client stops reading, and its keepalive fails.
        return connect(
            address,
            additional_headers={"Cookie": cookies, "Origin": self.base},
            proxy=None,
            max_size=None,
            max_queue=None,
            ssl=client_context() if self.base.startswith("https:") else None,
        )


def poll(what: str, within_s: float, ask: Callable[[], Any]) -> Any:
    """Ask until the answer is true.

    Raises:
        CheckError: not within ``within_s`` seconds.
    """
    started_s = time.monotonic()
    while not (answer := ask()):
        if (waited_s := time.monotonic() - started_s) > within_s:
            raise CheckError(f"timed out after {within_s:.0f} s: {what}")
        time.sleep(min(2.0, 0.25 + waited_s / 10))  # each question takes CPU time from the work
    return answer


class RoundTrip:
    """The core's steps, and the session that the apps' steps use.

    Attributes:
        has_lab: whether the demo's lab runs. Without it, an app checks only what needs no device.
    """

    def __init__(self, url: str, password: str, has_lab: bool = False) -> None:
        self.browser = Browser(url)
        self.password = password
        self.has_lab = has_lab
        self.stream: ClientConnection

    @property
    def is_demo(self) -> bool:
        """Whether the lab runs the topology ``demo``, in which every enabled app has live traffic."""
        return self.has_lab and DEMO in setting("LAB_TOPOLOGY").split("+")

    def steps(self) -> Iterator[Step]:
        """Yield the core's steps, then those of each function in the manifests' ``checks``."""
        yield "login", self.login
        yield "live stream", lambda: self.subscribe("events")
        yield "pages", self.pages
        yield "agents", self.agents
        for name in registry().checks:
            yield from resolve_name(name)(self)

    def login(self) -> str:
        """Log in through the form."""
        status, _, _ = self.browser.request("GET", "/login/")
        if status != http.HTTPStatus.OK:
            raise CheckError(f"GET /login/ returned {status}")
        form = {
            "username": "admin",
            "password": self.password,
            "csrfmiddlewaretoken": self.browser.cookie("nfvportal_csrf"),
        }
        body = urllib.parse.urlencode(form).encode()
        status, _, _ = self.browser.request("POST", "/login/", body, "application/x-www-form-urlencoded")
        if status != http.HTTPStatus.FOUND:
            raise CheckError(f"the login form returned {status}, not a redirect: wrong password?")
        return "logged in as admin"

    def subscribe(self, *topics: str) -> str:
        """Open a new live stream with these topics, and wait for their snapshots."""
        if hasattr(self, "stream"):
            self.stream.close()
        self.stream = self.browser.live()
        self.stream.send(json.dumps({"subscribe": topics}))
        missing = set(topics)
        deadline_s = time.monotonic() + SNAPSHOT_WITHIN_S
        while missing:
            frame = self.frame(deadline_s, f"snapshot of {', '.join(missing)}")
            if frame.get("type") == "error":
                raise CheckError(f"the live stream rejected a subscription: {frame}")
            if frame.get("type") == "snapshot":
                missing.discard(frame["topic"])
        return f"snapshot of {', '.join(topics)}"

    def frame(self, deadline_s: float, what: str) -> dict[str, Any]:
        """Return the next frame of the live stream; ``what`` names it in the error."""
        try:
            text = self.stream.recv(timeout=max(deadline_s - time.monotonic(), 0.001))
        except TimeoutError:
            raise CheckError(f"timed out waiting for {what} on the live stream") from None
        frame = json.loads(text)
        assert isinstance(frame, dict)
        return frame

    def pages(self) -> str:
        """Open the overview, the devices and each app's pages."""
        items = [("Overview", "/"), ("Devices", "/devices/")]
        items += [(item.title, item.url) for item in registry().navigation]
        for _, path in items:
            if (status := self.browser.request("GET", path)[0]) != http.HTTPStatus.OK:
                raise CheckError(f"GET {path} returned {status}")
        return ", ".join(title for title, _ in items)

    def agents(self) -> str:
        """Wait until every device that has a role is online."""
        if not self.has_lab:
            return "skipped: no lab is running"

        def devices() -> list[dict[str, Any]]:
            return [row for row in self.browser.rows("/api/v1/inventory/devices/") if row["roles"]]

        poll(
            "all agents online", AGENTS_WITHIN_S, lambda: all(row["status"] == "online" for row in devices())
        )
        return f"{len(devices())} online"


def _report_builds() -> None:
    """Print the progress of kernel builds for as long as the check runs, because steps wait for them."""
    hint = " (first start only; about two minutes on two cores)"
    while True:
        builds = [
            f"{app.title} {progress.done}/{progress.total or '?'}"
            for app in registry().manifests
            for module in app.kernels
            if (progress := progress_of(module))
        ]
        if builds:
            print(f"  compiling kernels{hint}: {', '.join(builds)}", flush=True)
            hint = ""
        time.sleep(BUILDS_EVERY_S if builds else 1)


def main() -> int:
    """Run all steps; return the exit code."""
    parser = argparse.ArgumentParser(description="Run a smoke test against a running portal.")
    parser.add_argument("--url", required=True)
    parser.add_argument("--lab", action="store_true", help="also test the demo's devices and traffic")
    options = parser.parse_args()
    trip = RoundTrip(options.url, os.environ.get("NFV_CHECK_PASSWORD", ""), options.lab)
    threading.Thread(target=_report_builds, daemon=True).start()
    for name, step in trip.steps():
        started_s = time.monotonic()
        try:
            found = step()
        except (CheckError, OSError, ValueError, KeyError, TypeError) as error:
            print(f"  {name:<18} FAILED after {time.monotonic() - started_s:.1f} s: {error!r}", flush=True)
            return 1
        print(f"  {name:<18} {time.monotonic() - started_s:5.1f} s  {found}", flush=True)
    trip.stream.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
