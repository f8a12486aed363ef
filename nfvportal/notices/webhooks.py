"""The portal's one sender of webhooks: a signed POST of JSON, over within a stated time, to no internal address.

``X-Nfvportal-Signature`` is ``sha256=`` and the HMAC-SHA256, in hexadecimal, of the timestamp in
``X-Nfvportal-Timestamp``, a dot and the body. An answer of 2xx takes the message. Redirects are not followed: they
would carry the signed body to a place that nobody named.
"""

import hashlib
import hmac
import http.client
import ipaddress
import socket
import ssl
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from datetime import datetime, timedelta
from functools import cache
from threading import Timer
from typing import Final
from urllib.parse import SplitResult, urlsplit

from django.conf import settings
from django.utils import timezone

from nfvportal.lib.errors import InvalidInputError
from nfvportal.sdk.tls import client_context

TAKEN_WITHIN_S: Final = 10.0
RETRY_FIRST_S: Final = 1.0
RETRY_CAP_S: Final = 300.0
# Who sends has marked its row until then: longer than any message takes, so that nobody sends it twice.
CLAIM: Final = timedelta(seconds=60)
URL_LIMIT: Final = (
    "must be http:// or https:// with a host, no user, and a port from 1 to 65535 if any, in at most 500 characters, "
    "e.g. https://hooks.example:8443/alarms"
)


def webhook_check(url: str) -> None:
    """Refuse what can be no webhook; where a name leads to is looked up when something is sent.

    Raises:
        InvalidInputError: of the field ``url``.
    """
    try:
        parts = urlsplit(url)
        is_good = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:  # a port beyond 65535, half an IPv6 address
        is_good = False
    if not is_good or parts.username or len(url) > 500 or not url.isprintable() or " " in url:
        raise InvalidInputError("url", URL_LIMIT)
    try:
        ipaddress.ip_address(parts.hostname or "")
    except ValueError:
        return
    if not _is_allowed(parts.hostname or ""):
        raise InvalidInputError("url", _forbidden(parts.hostname or ""))


def webhook_post(url: str, secret: str, body: bytes, within_s: float = TAKEN_WITHIN_S) -> str:
    """Send a message; return why it was not taken, empty when it was.

    Never in a transaction. The whole of it, from the look-up of the name to the answer, takes at most ``within_s``
    seconds. What was answered is not told: it may be of somebody whom only the portal can reach.
    """
    at, deadline_s = str(int(time.time())), time.monotonic() + within_s
    headers = {
        "Content-Type": "application/json",
        "User-Agent": "nfvportal",
        "X-Nfvportal-Timestamp": at,
        "X-Nfvportal-Signature": signature(secret, at, body),
    }
    try:
        webhook_check(url)  # rows may be older than a check
        parts = urlsplit(url)
        target = f"{parts.path or '/'}{f'?{parts.query}' if parts.query else ''}"
        with checked_connection(parts, deadline_s) as connection:
            connection.request("POST", target, body, headers)
            status = connection.getresponse().status
    except InvalidInputError as error:
        return error.limit
    except (OSError, http.client.HTTPException, ValueError) as error:  # ValueError: a name that cannot be
        if time.monotonic() >= deadline_s:
            return f"no response within {within_s:g} s"
        is_plain = isinstance(error, OSError) and not isinstance(error, http.client.HTTPException)
        return f"{type(error).__name__}: {error}" if is_plain else "the response is not HTTP"
    return "" if 200 <= status < 300 else f"HTTP status {status}"


def signature(secret: str, at: str, body: bytes) -> str:
    """Return what the header says, so that a receiver can compare."""
    digest = hmac.new(secret.encode(), at.encode() + b"." + body, hashlib.sha256)
    return f"sha256={digest.hexdigest()}"


def retry_at(failure_count: int) -> datetime:
    """Return when to try again: after a pause that doubles with each failure, up to a limit."""
    return timezone.now() + timedelta(
        seconds=min(RETRY_CAP_S, RETRY_FIRST_S * 2.0 ** min(failure_count - 1, 16))
    )


@contextmanager
def checked_connection(parts: SplitResult, deadline_s: float) -> Iterator[http.client.HTTPConnection]:
    """Connect to an address that was checked; whatever the other end does, the connection is dead at the deadline."""
    host, is_tls = parts.hostname or "", parts.scheme == "https"
    kind = http.client.HTTPSConnection if is_tls else http.client.HTTPConnection
    port = parts.port or kind.default_port
    plain = _socket(host, port, deadline_s)
    with closing(kind(host, port)) as connection, closing(plain), closing(plain.dup()) as guarded:
        # A time-out of the socket begins anew with each byte.
        guard = Timer(max(0.0, deadline_s - time.monotonic()), guarded.shutdown, [socket.SHUT_RDWR])
        guard.start()
        try:
            connection.sock = _tls().wrap_socket(plain, server_hostname=host) if is_tls else plain
            yield connection
        finally:
            guard.cancel()
            guard.join()


def _socket(host: str, port: int, deadline_s: float) -> socket.socket:
    """Look a name up once and connect to what was checked, not to what the name says a moment later."""
    asked = _resolver().submit(socket.getaddrinfo, host, port, type=socket.SOCK_STREAM)
    found = [str(row[4][0]) for row in asked.result(max(0.0, deadline_s - time.monotonic()))]
    allowed = [address for address in found if _is_allowed(address)]
    if not allowed:
        raise InvalidInputError("url", _forbidden(found[0]))
    for address in allowed:
        try:
            return socket.create_connection((address, port), max(0.001, deadline_s - time.monotonic()))
        except OSError:
            if address == allowed[-1]:
                raise
    raise AssertionError


def _is_allowed(address: str) -> bool:
    """Whether an address is of the public internet, or of a network that the settings name."""
    ip = ipaddress.ip_address(address.partition("%")[0])
    ip = getattr(ip, "ipv4_mapped", None) or ip
    return (ip.is_global and not ip.is_multicast) or any(
        ip in network for network in settings.WEBHOOK_NETWORKS
    )


def _forbidden(address: str) -> str:
    return (
        f"{address} is an internal address. To allow it, add "
        f'"webhook_networks": "{address}" to settings.json and restart the portal, '
        f"or set WEBHOOK_NETWORKS={address} in its environment"
    )


@cache
def _resolver() -> ThreadPoolExecutor:
    """Look-ups cannot be ended from outside; they end by themselves after the resolver's own time."""
    return ThreadPoolExecutor(thread_name_prefix="names")


@cache
def _tls() -> ssl.SSLContext:
    return client_context()
