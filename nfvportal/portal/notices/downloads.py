"""Fetches a URL that a user named, under the rules for webhooks: in bounded time, from no internal address."""

import http.client
import time
from base64 import b64encode
from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import SplitResult, unquote, urljoin, urlsplit
from urllib.request import getproxies, proxy_bypass

from django.conf import settings

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.notices.webhooks import Proxy, checked_connection, is_external, webhook_check

WITHIN_S: Final = 600.0
REDIRECTS_MAX: Final = 5
# Signed URLs, to which release downloads redirect, are far longer than what users enter.
REDIRECT_LENGTH_MAX: Final = 8000
_CONDITIONS: Final = {"ETag": "If-None-Match", "Last-Modified": "If-Modified-Since"}


class Download(NamedTuple):
    """``validators``: the headers with which to ask whether it has changed."""

    body: bytes
    validators: dict[str, str]


def download(
    url: str, max_bytes: int, validators: Mapping[str, str], within_s: float = WITHIN_S
) -> Download | None:
    """Return the result of a GET; ``None`` if it has not changed. Each redirect is checked like the URL itself.

    Raises:
        InvalidInputError: of the field ``url``; says why it failed.
    """
    deadline_s = time.monotonic() + within_s
    try:
        for _ in range(REDIRECTS_MAX + 1):
            webhook_check(url, REDIRECT_LENGTH_MAX)
            parts, headers = urlsplit(url), {"User-Agent": "nfvportal", **validators}
            target, proxy = (
                f"{parts.path or '/'}{f'?{parts.query}' if parts.query else ''}",
                _proxy(parts, deadline_s),
            )
            if proxy and parts.scheme == "http":
                target, headers = f"http://{parts.netloc}{target}", headers | proxy.headers
            with checked_connection(parts, deadline_s, proxy) as connection:
                connection.request("GET", target, headers=headers)
                response = connection.getresponse()
                if response.status == http.client.OK:
                    found = {name: response.getheader(given, "") for given, name in _CONDITIONS.items()}
                    usable = {name: value for name, value in found.items() if value and value.isprintable()}
                    return Download(_body(response, max_bytes, deadline_s), usable)
                if response.status == http.client.NOT_MODIFIED and validators:
                    return None
                if response.status not in (301, 302, 303, 307, 308) or not response.getheader("Location"):
                    raise InvalidInputError("url", f"HTTP status {response.status}")
                url = urljoin(url, response.getheader("Location"))
            if parts.scheme == "https" and urlsplit(url).scheme != "https":
                raise InvalidInputError("url", "it redirects from HTTPS to HTTP")
    except InvalidInputError:
        raise
    except (OSError, http.client.HTTPException, ValueError) as error:
        is_plain = isinstance(error, OSError) and not isinstance(error, http.client.HTTPException)
        cause = f"{type(error).__name__}: {error}" if is_plain else "the response is incomplete, or not HTTP"
        raise InvalidInputError(
            "url", f"no complete response within {within_s:g} s" if time.monotonic() >= deadline_s else cause
        ) from error
    raise InvalidInputError("url", f"more than {REDIRECTS_MAX} redirects")


def _proxy(parts: SplitResult, deadline_s: float) -> Proxy | None:
    """Return the proxy for a URL. Internal hosts are reached directly, where their addresses are checked."""
    url, host = settings.DOWNLOAD_PROXY or getproxies().get(parts.scheme), parts.hostname or ""
    if not url or proxy_bypass(host) or not is_external(host, deadline_s):
        return None
    proxy = urlsplit(url if "://" in url else f"http://{url}")
    if proxy.scheme != "http" or not proxy.hostname:
        raise InvalidInputError("url", "the portal's proxy must be set as http://HOST:PORT")
    login = b64encode(f"{unquote(proxy.username or '')}:{unquote(proxy.password or '')}".encode()).decode()
    return Proxy(
        proxy.hostname, proxy.port or 80, {"Proxy-Authorization": f"Basic {login}"} if proxy.username else {}
    )


def _body(response: http.client.HTTPResponse, max_bytes: int, deadline_s: float) -> bytes:
    body = response.read(max_bytes + 1)
    if len(body) > max_bytes:
        raise InvalidInputError("url", f"the file is larger than {max_bytes:,} bytes")
    if response.length or time.monotonic() >= deadline_s:
        raise http.client.IncompleteRead(b"")
    return body
