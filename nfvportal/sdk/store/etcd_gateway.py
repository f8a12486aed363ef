"""Requests to etcd's JSON gateway: login, connection reuse, and failover that never repeats a write."""

import http.client
import json
import select
import ssl
import threading
import time
from collections.abc import Generator, Mapping
from contextlib import closing, suppress
from typing import Any, Final
from urllib.parse import urlsplit

from nfvportal.common.checks import text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.store.contract import RETRY_S, StoreAccessError, StoreUnavailableError, UncertainWriteError
from nfvportal.sdk.tls import client_context

ATTEMPT_S: Final = 3.0
# A write on a connection that died silently is uncertain, whereas a new connection fails before anything is sent.
REUSE_WITHIN_S: Final = 5.0
_CREDENTIALS: Final = ("user", "password", "ca_certificate", "client_certificate", "client_key")
# Errors that prove that a request was not applied. After any other, a write is uncertain.
_TOKEN_ERRORS: Final = ("invalid auth token", "revision of auth store is old", "revision in header is old")
_BUSY_ERRORS: Final = ("etcdserver: no leader", "too many requests", "not supported for learner")
_ACCESS_ERRORS: Final = {
    "permission denied": "the key is outside the client's prefix, or the client is read-only or revoked",
    "authentication failed": "the client was revoked, its credentials were rotated, or it is only seconds old",
    "user name is empty": "the connection file needs a user and a password",
}
_TRANSPORT_ERRORS: Final = (OSError, http.client.HTTPException, ValueError)


class _RetryError(Exception):
    """A member failed, and the request may be sent again."""


class Gateway:
    """Uses one member until it fails, then the next."""

    def __init__(self, fields: Mapping[str, Any]) -> None:
        self._endpoints = [_checked_endpoint(one) for one in fields["endpoints"]]
        self._endpoint = self._endpoints[0]
        self._user, self._password, *pems = (
            text_of(name, fields.get(name) or "", 1 << 20) for name in _CREDENTIALS
        )
        try:
            self._tls = client_context(*pems)
        except ValueError as error:
            raise InvalidInputError("", str(error)) from error
        self._token = ""
        self._mutex = threading.Lock()
        self._idle: list[tuple[http.client.HTTPConnection, str, float]] = []
        self._is_closed = False

    def close(self) -> None:
        """Close idle connections now, and the others when their request ends."""
        with self._mutex:
            self._is_closed = True
            while self._idle:
                self._idle.pop()[0].close()

    def call(self, path: str, body: object, deadline_s: float, *, is_write: bool = False) -> Any:
        """Return the response of the first member that serves a request, or raise ``StoreError``."""
        problems: dict[str, str] = {}
        while time.monotonic() < deadline_s:
            if self._is_closed:
                raise StoreUnavailableError("the store is closed")
            # Another thread may drop the token meanwhile, and etcd denies a request that has none.
            endpoint, token = self._endpoint, self._token
            try:
                if self._user and not token:
                    login = {"name": self._user, "password": self._password}
                    token = self._token = self._post(endpoint, "auth/authenticate", login, "", deadline_s)[
                        "token"
                    ]
                return self._post(endpoint, path, body, token, deadline_s, is_write=is_write)
            except UncertainWriteError:
                self._fail_over(endpoint)
                raise
            except _RetryError as error:
                self._fail_over(endpoint)
                if endpoint in problems:
                    time.sleep(RETRY_S)
                problems[endpoint] = str(error)
        causes = "; ".join(f"{endpoint}: {problem}" for endpoint, problem in problems.items())
        raise StoreUnavailableError(f"no member served the request ({causes or 'timed out'})")

    def stream(self, path: str, body: object, idle_s: float) -> Generator[list[Any], None, None]:
        """Yield the messages that arrive, or none after ``idle_s``. Ends with ``StoreUnavailableError``."""
        endpoint, content = self._endpoint, json.dumps(body)
        headers = {"Host": urlsplit(endpoint).netloc, "Content-Length": len(content), **_headers(self._token)}
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        with suppress(*_TRANSPORT_ERRORS), closing(self._connect(endpoint, ATTEMPT_S)) as connection:
            # http.client cannot read on after a timeout. With HTTP/1.0, the body is plain lines without chunking.
            connection.sock.sendall(f"POST /v3/{path} HTTP/1.0\r\n{head}\r\n{content}".encode())
            connection.sock.settimeout(idle_s)
            rest = b""
            while True:
                try:
                    if not (data := connection.sock.recv(1 << 16)):
                        break
                except TimeoutError:
                    data = b""
                *lines, rest = (rest + data).split(b"\n")
                yield [json.loads(line) for line in lines if line.startswith(b"{")]
        raise StoreUnavailableError(f"the connection to {endpoint} was lost")

    def _post(
        self, endpoint: str, path: str, body: object, token: str, deadline_s: float, *, is_write: bool = False
    ) -> Any:
        timeout_s = max(0.01, deadline_s - time.monotonic())
        try:
            connection = self._reuse(endpoint) or self._connect(endpoint, min(timeout_s, ATTEMPT_S))
        except _TRANSPORT_ERRORS as error:
            raise _RetryError(_described(error)) from error
        try:
            connection.sock.settimeout(timeout_s if is_write else min(timeout_s, ATTEMPT_S))
            connection.request("POST", f"/v3/{path}", json.dumps(body).encode(), _headers(token))
            content = connection.getresponse().read()
        except _TRANSPORT_ERRORS as error:
            connection.close()
            problem = _described(error)
            if isinstance(error, TimeoutError):
                # After a restore, etcd waits for the log index in an old token instead of rejecting the token.
                self._token = ""
        else:
            self._keep(connection, endpoint)
            problem = f"unexpected response {content[:100]!r}"
            with suppress(ValueError, KeyError, TypeError):
                if "header" in (response := json.loads(content)):
                    return response
                problem = str(response["message"])
            self._raise_if_rejected(problem)
        if is_write:
            raise UncertainWriteError(f"the write may or may not take effect ({endpoint}: {problem})")
        raise _RetryError(problem)

    def _raise_if_rejected(self, message: str) -> None:
        for text, cause in _ACCESS_ERRORS.items():
            if text in message:
                raise StoreAccessError(f"{text}: {cause}")
        if "lease not found" in message:
            raise StoreUnavailableError("ttl_s passed before a member served the request")
        if any(text in message for text in _TOKEN_ERRORS):
            self._token = ""
            raise _RetryError(message)
        if any(text in message for text in _BUSY_ERRORS):
            raise _RetryError(message)

    def _fail_over(self, failed: str) -> None:
        with self._mutex:
            if self._endpoint == failed:
                self._endpoints.append(self._endpoints.pop(0))
                self._endpoint = self._endpoints[0]

    def _connect(self, endpoint: str, timeout_s: float) -> http.client.HTTPConnection:
        url = urlsplit(endpoint)
        connection = (
            http.client.HTTPSConnection(url.netloc, timeout=timeout_s, context=self._tls)
            if url.scheme == "https"
            else http.client.HTTPConnection(url.netloc, timeout=timeout_s)
        )
        connection.connect()
        return connection

    def _reuse(self, endpoint: str) -> http.client.HTTPConnection | None:
        with self._mutex:
            while self._idle:
                connection, peer, used_s = self._idle.pop()
                poller = select.poll()
                poller.register(connection.sock, select.POLLIN)  # readable: the member closed it
                if peer == endpoint and time.monotonic() - used_s < REUSE_WITHIN_S and not poller.poll(0):
                    return connection
                connection.close()
        return None

    def _keep(self, connection: http.client.HTTPConnection, endpoint: str) -> None:
        with self._mutex:
            if self._is_closed or connection.sock is None:
                connection.close()
            else:
                self._idle.append((connection, endpoint, time.monotonic()))


def _headers(token: str) -> dict[str, str]:
    # A member without a leader then rejects a request at once, instead of letting it time out.
    return {"Grpc-Metadata-Hasleader": "true"} | ({"Authorization": token} if token else {})


def _checked_endpoint(endpoint: str) -> str:
    with suppress(ValueError):
        url = urlsplit(endpoint.strip())
        if url.scheme in ("http", "https") and url.hostname and url.port and url.username is None:
            return f"{url.scheme}://{url.netloc}"
    raise InvalidInputError("endpoints", "must be URLs such as https://192.0.2.1:2379")


def _described(error: Exception) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not trusted: {error.verify_message}; after a rotation, use the new connection file"
    if isinstance(error, ssl.SSLError | ConnectionResetError | BrokenPipeError):
        return "it closed the connection: it stopped, or the client's certificate is revoked or not valid"
    return getattr(error, "strerror", None) or str(error)
