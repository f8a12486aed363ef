"""A client for the portal's events, queries and actions."""

import json
import math
import os
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, fields
from typing import Any, Final, TypeVar
from urllib.parse import quote, urlencode, urlsplit

from nfvportal.sdk import errors
from nfvportal.sdk.results import ActionRun, Event

POLL_S: Final = 0.25
_ERRORS: Final[dict[int, type[errors.PortalError]]] = {
    400: errors.InvalidRequestError,
    401: errors.PermissionDeniedError,
    403: errors.PermissionDeniedError,
    404: errors.NotFoundError,
    409: errors.ConflictError,
    **dict.fromkeys((502, 503, 504), errors.UnreachableError),
}
Result = TypeVar("Result", ActionRun, Event)


class Client:
    """Calls one portal. Threads may share it. A failed request raises ``PortalError`` or a subclass.

    Args:
        url: such as ``https://portal.example.org``. Redirects are not followed, so the token goes nowhere else.
        token: an API token; actions need one with write access.
        ca_file: PEM certificates to trust instead of the system's.
    """

    def __init__(
        self, url: str, token: str, *, timeout_s: float = 30, ca_file: str | os.PathLike[str] | None = None
    ) -> None:
        # Imported late, like http.client: every NF process imports this package.
        from nfvportal.sdk.tls import client_context

        self._url, self._token, self._timeout_s = urlsplit(url.strip().rstrip("/")), token.strip(), timeout_s
        if self._url.scheme not in ("http", "https") or not self._url.hostname or self._url.username:
            raise ValueError("url must be like https://HOST or http://HOST:PORT")
        if not (self._token and self._token.isascii() and self._token.isprintable()):
            raise ValueError("token must be an API token of the portal")
        self._tls = client_context(ca_file=ca_file) if self._url.scheme == "https" else None

    def interfaces(self) -> dict[str, Any]:
        """Return ``events``, ``queries`` and ``actions``, each by name and with JSON Schemas."""
        return self.request("GET", "interfaces/")

    def query(self, name: str, /, **arguments: Any) -> dict[str, Any]:
        """Return the output of a query."""
        return self.request("POST", f"interfaces/queries/{quote(name, safe='')}/", arguments)

    def action(self, name: str, /, *, idempotency_key: str = "", **arguments: Any) -> ActionRun:
        """Run an action. A repeated call with the same ``idempotency_key`` returns the first run."""
        path, headers = f"interfaces/actions/{quote(name, safe='')}/", {"Idempotency-Key": idempotency_key}
        return _result(ActionRun, self.request("POST", path, arguments, headers))

    def undo(self, run: ActionRun | int) -> ActionRun:
        """Undo a run, given as an object or by its ID."""
        run_id = run.id if isinstance(run, ActionRun) else run
        return _result(ActionRun, self.request("POST", f"interfaces/runs/{run_id:d}/undo/"))

    def wait(self, run: ActionRun, timeout_s: float = 300) -> None:
        """Wait for the job that an action started, if any. Raises ``JobFailedError`` or ``TimeoutError``."""
        if not (job_id := run.output.get("job")):
            return
        deadline_s = time.monotonic() + timeout_s
        while (job := self.request("GET", f"jobs/{job_id}/"))["state"] in ("queued", "running"):
            if time.monotonic() >= deadline_s:
                raise TimeoutError(f"the job of {run.action} is still {job['state']} after {timeout_s:g} s")
            time.sleep(POLL_S)
        if job["state"] != "succeeded":
            raise errors.JobFailedError(f"{run.action}: {job['error'] or job['state']}")

    def events(self, *types: str, cursor: str = "", timeout_s: float = math.inf) -> "EventStream":
        """Follow events of these types, or of all, from this call on or after a stored ``cursor``."""
        stream = EventStream(self, types, cursor, timeout_s)
        if not cursor:
            stream.poll()
        return stream

    def request(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] | None = None
    ) -> dict[str, Any]:
        """Call any JSON route below ``/api/v1/``."""
        from http.client import HTTPConnection, HTTPException, HTTPSConnection

        host = self._url.netloc
        connection = (
            HTTPSConnection(host, timeout=self._timeout_s, context=self._tls)
            if self._tls
            else HTTPConnection(host, timeout=self._timeout_s)
        )
        sent = {
            "Authorization": f"Bearer {self._token}",
            "Content-Type": "application/json",
            **(headers or {}),
        }
        payload = None if body is None else json.dumps(body)
        try:
            with closing(connection):
                connection.request(method, f"{self._url.path}/api/v1/{path}", payload, sent)
                response = connection.getresponse()
                return _decoded(response.status, response.read())
        except (OSError, HTTPException) as error:
            raise errors.UnreachableError(f"the portal at {host} is unreachable: {error}") from error


@dataclass(slots=True)
class EventStream:
    """Iterate over it to get events until ``timeout_s`` has passed. It waits while the portal is unreachable.

    ``cursor`` advances after each page has been consumed, so resuming from it may repeat events but skips none.
    """

    client: Client
    types: Sequence[str]
    cursor: str
    timeout_s: float = math.inf

    def poll(self) -> list[Event]:
        """Return the next page of events without waiting, and advance the cursor."""
        events, self.cursor, _ = self._page()
        return events

    def __iter__(self) -> Iterator[Event]:
        deadline_s = time.monotonic() + self.timeout_s
        while True:
            try:
                events, cursor, has_more = self._page()
            except errors.UnreachableError:
                if time.monotonic() >= deadline_s:
                    raise
                time.sleep(POLL_S)
                continue
            yield from events
            self.cursor = cursor
            if not has_more:
                if time.monotonic() >= deadline_s:
                    return
                time.sleep(POLL_S)

    def _page(self) -> tuple[list[Event], str, bool]:
        query = urlencode({"cursor": self.cursor, "type": self.types}, doseq=True)
        page = self.client.request("GET", f"interfaces/events/?{query}")
        return [_result(Event, event) for event in page["events"]], page["cursor"], page["has_more"]


def _decoded(status: int, content: bytes) -> dict[str, Any]:
    body = None
    with suppress(ValueError):
        body = {} if status == 204 else json.loads(content)
    error = _ERRORS.get(status, errors.PortalError)
    if not isinstance(body, dict):
        raise error(f"HTTP status {status} without a JSON object; check the portal's URL", status)
    if status < 300:
        return body
    causes = [cause for cause in body.get("errors", ()) if cause["field"]]
    message = "; ".join(f"{cause['field']}: {cause['limit']}" for cause in causes) or body.get("detail")
    raise error(message or f"HTTP status {status}", status, causes[0]["field"] if causes else "")


def _result(kind: type[Result], data: Mapping[str, Any]) -> Result:
    """Ignore the fields that a newer portal adds."""
    return kind(**{field.name: data[field.name] for field in fields(kind)})
