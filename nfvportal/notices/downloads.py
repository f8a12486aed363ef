"""Fetches a URL that a user named, under the rules for webhooks: in bounded time, from no internal address."""

import http.client
import time
from typing import Final
from urllib.parse import urljoin, urlsplit

from nfvportal.lib.errors import InvalidInputError
from nfvportal.notices.webhooks import checked_connection, webhook_check

WITHIN_S: Final = 600.0
REDIRECTS_MAX: Final = 5


def download(url: str, max_bytes: int, within_s: float = WITHIN_S) -> bytes:
    """Return the body of a GET. Each redirect is checked like the URL itself.

    Raises:
        InvalidInputError: of the field ``url``; says why it failed.
    """
    deadline_s = time.monotonic() + within_s
    try:
        for _ in range(REDIRECTS_MAX + 1):
            webhook_check(url)
            parts = urlsplit(url)
            with checked_connection(parts, deadline_s) as connection:
                target = f"{parts.path or '/'}{f'?{parts.query}' if parts.query else ''}"
                connection.request("GET", target, headers={"User-Agent": "nfvportal"})
                response = connection.getresponse()
                if response.status == http.client.OK:
                    return _body(response, max_bytes, deadline_s)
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


def _body(response: http.client.HTTPResponse, max_bytes: int, deadline_s: float) -> bytes:
    body = response.read(max_bytes + 1)
    if len(body) > max_bytes:
        raise InvalidInputError("url", f"the file is larger than {max_bytes:,} bytes")
    if response.length or time.monotonic() >= deadline_s:
        raise http.client.IncompleteRead(b"")
    return body
