"""Reads NetBox's REST API.

Every request goes to the configured URL. Neither redirects nor the ``next`` links of pages are followed: behind a
reverse proxy they often name the wrong scheme or host, and they could take the token elsewhere.
"""

import json
import ssl
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from typing import Any, Final
from urllib.parse import urlsplit

import requests
from requests.adapters import HTTPAdapter
from urllib3.exceptions import HTTPError

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.fields import LostSecret
from nfvportal.sdk.tls import client_context

PAGE_SIZE: Final = 1000  # NetBox lowers it to its MAX_PAGE_SIZE
CONNECT_TIMEOUT_S: Final = 10.0
RESPONSE_TIMEOUT_S: Final = 120.0
MAX_RESPONSE_BYTES: Final = 64 * 2**20
MAX_OBJECTS: Final = 200_000
LIST_ATTEMPTS: Final = 3
V2_PREFIX: Final = "nbt_"
Row = dict[str, Any]


class NetBoxError(InvalidInputError):
    """NetBox could not be read. The message names the cause and never contains the token."""

    def __init__(self, message: str) -> None:
        super().__init__("", message)


def api_url(url: str) -> str:
    """Return the root of the API below NetBox's URL, which may end in ``/api`` itself.

    Raises:
        InvalidInputError: of the field ``url``.
    """
    try:
        parts = urlsplit(url)
        is_plain = url.isascii() and url.isprintable() and not set(url) & set(" ?#@")
        if parts.scheme in ("http", "https") and parts.hostname and parts.port != 0 and is_plain:
            parts.hostname.encode("idna")  # fails for an empty or overlong label
            path = parts.path.rstrip("/").removesuffix("/api")
            return f"{parts.scheme}://{parts.netloc}{path}/api"
    except ValueError:
        pass
    raise InvalidInputError("url", "must look like https://netbox.example.net, without a user or a query")


def authorization(token: str) -> str:
    """Return the header value for a token, which may have been copied together with its keyword.

    >>> authorization("0123abcd"), authorization("Bearer nbt_key.secret")
    ('Token 0123abcd', 'Bearer nbt_key.secret')

    Raises:
        InvalidInputError: of the field ``token``.
    """
    if isinstance(token, LostSecret):
        raise InvalidInputError("token", LostSecret.ADVICE)
    words = token.split()
    if len(words) == 2 and words[0].lower() in ("token", "bearer"):
        del words[0]
    if len(words) != 1 or not words[0].isascii() or not words[0].isprintable():
        raise InvalidInputError("token", "must be a NetBox API token" if words else "is required")
    if not words[0].startswith(V2_PREFIX):
        return f"Token {words[0]}"
    if "." not in words[0]:
        raise InvalidInputError("token", f"is incomplete; a v2 token looks like {V2_PREFIX}KEY.SECRET")
    return f"Bearer {words[0]}"


def tls_context(ca_certificate: str) -> ssl.SSLContext:
    """Return a context that trusts the given PEM certificates, or else the system's.

    Raises:
        InvalidInputError: of the field ``ca_certificate``.
    """
    try:
        if "PRIVATE KEY" not in ca_certificate:  # the field is exported in clear
            return client_context(ca_certificate)
    except ValueError:
        pass
    raise InvalidInputError("ca_certificate", "must be certificates in PEM format, without a private key")


class _OwnTrust(HTTPAdapter):
    """Verifies servers with one TLS context, to which requests must not add its own CAs."""

    def __init__(self, tls: ssl.SSLContext) -> None:
        super().__init__()
        self.poolmanager.connection_pool_kw["ssl_context"] = tls

    def cert_verify(self, *_: Any, **__: Any) -> None:
        """Leave the context as it is."""


class Client:
    """One NetBox. ``checkpoint`` is called before each request and may raise to cancel.

    All methods raise ``NetBoxError``.
    """

    def __init__(
        self, url: str, token: str, ca_certificate: str = "", checkpoint: Callable[[], None] = lambda: None
    ) -> None:
        self._api, self._authorization = api_url(url), authorization(token)
        self._tls = tls_context(ca_certificate) if self._api.startswith("https:") else None
        self._url, self._checkpoint = url, checkpoint

    def rows(self, endpoint: str, query: Mapping[str, Any]) -> list[Row]:
        """Return all objects of an endpoint such as ``dcim/sites``, ordered by ID."""
        for _ in range(LIST_ATTEMPTS):
            if (rows := self._pages(endpoint, query)) is not None:
                return rows
        raise NetBoxError(f"the list {endpoint} changed each time that it was read; try again later")

    def get(self, endpoint: str, query: Mapping[str, Any]) -> Any:
        """Return the JSON of one response."""
        self._checkpoint()
        try:
            status, location, body = self._request(endpoint, query)
        except (requests.RequestException, HTTPError) as error:
            raise NetBoxError(self._unreadable(endpoint, error)) from error
        try:
            content = json.loads(body)
        except (ValueError, RecursionError):
            content = None
        if status != 200 or content is None:
            raise NetBoxError(f"{self._url} {self._failure(endpoint, status, location, content)}")
        return content

    def _pages(self, endpoint: str, query: Mapping[str, Any]) -> list[Row] | None:
        """Return ``None`` if the offsets shifted meanwhile. New objects come last, so they shift nothing."""
        rows: dict[int, Row] = {}
        count = 0
        while True:
            page = self.get(endpoint, {**query, "ordering": "id", "limit": PAGE_SIZE, "offset": len(rows)})
            if not _is_page(page):
                raise NetBoxError(f"the response of {self._url} for {endpoint} is not a NetBox list")
            if max(page["count"], len(rows)) > MAX_OBJECTS:
                raise NetBoxError(f"{endpoint} has more than {MAX_OBJECTS:,} objects, the limit of an import")
            expected = len(rows) + len(page["results"])
            rows |= {row["id"]: row for row in page["results"]}
            if page["count"] < count or len(rows) < expected or (page.get("next") and not page["results"]):
                return None
            if not page.get("next"):
                return list(rows.values())
            count = page["count"]

    def _request(self, endpoint: str, query: Mapping[str, Any]) -> tuple[int, str, bytes]:
        headers = {
            "Authorization": self._authorization,
            "Accept": "application/json",
            "Accept-Encoding": "gzip",
            "User-Agent": "nfvportal",
        }
        request = requests.Request("GET", f"{self._api}/{endpoint}/", headers, params=dict(query)).prepare()
        deadline_s, body = time.monotonic() + RESPONSE_TIMEOUT_S, bytearray()
        # No session: it would use the environment's proxy and .netrc, and read a redirect's body without a limit.
        with closing(_OwnTrust(self._tls) if self._tls else HTTPAdapter()) as adapter:
            response = adapter.send(request, stream=True, timeout=(CONNECT_TIMEOUT_S, RESPONSE_TIMEOUT_S))
            with response:
                while chunk := response.raw.read1(2**16, decode_content=True):
                    body += chunk
                    if time.monotonic() > deadline_s:  # the socket's timeout restarts with each byte
                        raise requests.Timeout
                    if len(body) > MAX_RESPONSE_BYTES:
                        raise NetBoxError(f"a response of {self._url} exceeds {MAX_RESPONSE_BYTES:,} bytes")
        return response.status_code, response.headers.get("Location", ""), bytes(body)

    def _unreadable(self, endpoint: str, error: BaseException) -> str:
        while inner := error.__cause__ or error.__context__:
            error = inner
        if isinstance(error, ssl.SSLCertVerificationError):
            cause = f"{error.verify_message.rstrip('.')}; check the host name, or provide the CA certificate"
            return f"the certificate of {self._url} was rejected: {cause}"
        if isinstance(error, ssl.SSLError):
            return f"TLS with {self._url} failed: {error.reason}"
        if isinstance(error, TimeoutError | requests.Timeout):
            return f"the request to {self._url} for {endpoint} timed out"
        if isinstance(error, OSError):
            return f"{self._url} is unreachable: {error.strerror or error}"
        return f"the response of {self._url} is incomplete or not HTTP"

    def _failure(self, endpoint: str, status: int, location: str, content: Any) -> str:
        if 300 <= status < 400:
            target = self._quoted(location.partition("?")[0])
            return f"redirects to {target}; redirects are not followed, so configure NetBox's final URL"
        if status in (401, 403):
            detail = content.get("detail") if isinstance(content, dict) else None
            cause = f"HTTP {status}" + (f": {self._quoted(str(detail))}" if detail else "")
            return f"denied access to {endpoint} ({cause}); check the token and its view permissions"
        if status == 400 and isinstance(content, dict):
            causes = [
                f"{name}: {self._quoted(' '.join(map(str, content[name])))}"
                for name in ("tag", "site", "tenant")
                if isinstance(content.get(name), list)
            ]
            if causes:
                return f"rejected the filter {'; '.join(causes)}"
        if status == 404:
            return f"has no /api/{endpoint}/ (HTTP 404); the URL must include NetBox's BASE_PATH, if any"
        if status == 200:
            return "returned HTML or other text instead of JSON; check the URL and any login proxy"
        return f"returned HTTP {status} for {endpoint}"

    def _quoted(self, text: str) -> str:
        """Return a server's text for a message: without the token, printable and short."""
        text = text.replace(self._authorization.partition(" ")[2], "(secret)")
        return "".join(filter(str.isprintable, text[:200])).rstrip(".")


def _is_page(page: Any) -> bool:
    return (
        isinstance(page, dict)
        and isinstance(page.get("count"), int)
        and isinstance(page.get("results"), list)
        and all(isinstance(row, dict) and isinstance(row.get("id"), int) for row in page["results"])
    )
