"""HTTP with members, limited to what an adapter lists: whatever else somebody asks for is not sent."""

import http.client
import json
import re
import socket
from base64 import b64encode
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.connection import ANSWER_MAX_BYTES
from apps.cluster.agent.drivers.values import Access, RefusedError


class Web:
    """Asks one member over a connection that is open.

    Args:
        allowed: matches the whole of ``METHOD PATH`` of the requests that only read.
        headers: go with each request.
    """

    def __init__(
        self, connected: socket.socket, url: str, allowed: re.Pattern[str], headers: Mapping[str, str]
    ) -> None:
        parts = urlsplit(url)
        self._connection = http.client.HTTPConnection(parts.hostname or "", parts.port)
        self._connection.sock = connected
        self._connection.auto_open = 0
        self._allowed = allowed
        self.headers = dict(headers)

    def ask(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        """Return status and content of one answer.

        Raises:
            RefusedError: the member wants something else; says what.
            ValueError: the request is not one of those allowed, or the answer is too long.
        """
        if not self._allowed.fullmatch(f"{method} {path}"):
            raise ValueError(f"{method} {path} is not among the requests that only read")
        self._connection.request(method, path, None if body is None else json.dumps(body), self.headers)
        response = self._connection.getresponse()
        content = response.read(ANSWER_MAX_BYTES + 1)
        if len(content) > ANSWER_MAX_BYTES:
            raise ValueError("the answer is too long")
        if response.status == http.client.BAD_REQUEST and b"HTTPS server" in content:
            raise RefusedError("it requires TLS: use an https:// endpoint")
        return response.status, content

    def get(self, path: str) -> Any:
        """Return what a controller tells, parsed.

        Raises:
            RefusedError, ValueError: as ``ask``; also when the answer is not JSON.
        """
        status, content = self.ask("GET", path)
        if status == http.client.UNAUTHORIZED:
            raise RefusedError("authentication failed: configure a user who may read the status")
        if status != http.client.OK:
            raise RefusedError(
                f"the status request failed (HTTP status {status}): check the port, and that the controller has started"
            )
        return json.loads(content)


def basic_login(access: Access) -> dict[str, str]:
    """Return the header that shows user and password; none without a user."""
    if not access.user:
        return {}
    return {"Authorization": f"Basic {b64encode(f'{access.user}:{access.password}'.encode()).decode()}"}
