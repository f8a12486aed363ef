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
from contextlib import closing, contextmanager, suppress
from datetime import datetime, timedelta
from functools import cache
from itertools import chain, zip_longest
from threading import Timer
from typing import Final, NamedTuple
from urllib.parse import SplitResult, urlsplit

from django.conf import settings
from django.utils import timezone

from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.tls import client_context

TAKEN_WITHIN_S: Final = 10.0
# For an address that is not the host's last. It allows for two lost SYNs.
CONNECT_WITHIN_S: Final = 4.0
RETRY_FIRST_S: Final = 1.0
RETRY_CAP_S: Final = 300.0
# Who sends has marked its row until then: longer than any message takes, so that nobody sends it twice.
CLAIM: Final = timedelta(seconds=60)
_INTERNAL_DOMAINS: Final = (".localhost", ".local", ".localdomain", ".internal", ".home.arpa")
URL_LIMIT: Final = (
    "must be http:// or https:// with a host, no user, and a port from 1 to 65535 if any, in at most 500 characters, "
    "e.g. https://hooks.example:8443/alarms"
)


class Proxy(NamedTuple):
    """An HTTP proxy that the portal's administrator has set, and the headers that it needs."""

    host: str
    port: int
    headers: dict[str, str]


def webhook_check(url: str, length_max: int = 500) -> None:
    """Refuse what can be no webhook; where a name leads to is looked up when something is sent.

    Raises:
        InvalidInputError: of the field ``url``.
    """
    try:
        parts = urlsplit(url)
        is_good = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:  # a port beyond 65535, half an IPv6 address
        is_good = False
    if not is_good or parts.username or len(url) > length_max or not url.isprintable() or " " in url:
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
def checked_connection(
    parts: SplitResult, deadline_s: float, proxy: Proxy | None = None
) -> Iterator[http.client.HTTPConnection]:
    """Connect to an address that was checked; whatever the other end does, the connection is dead at the deadline."""
    host, is_tls = parts.hostname or "", parts.scheme == "https"
    kind = http.client.HTTPSConnection if is_tls else http.client.HTTPConnection
    port = parts.port or kind.default_port
    if proxy:
        plain = _connect(_addresses(proxy.host, proxy.port, deadline_s), proxy.port, deadline_s)
    else:
        plain = _socket(host, port, deadline_s)
    with closing(kind(host, port)) as connection, closing(plain), closing(plain.dup()) as guarded:
        # A time-out of the socket begins anew with each byte.
        guard = Timer(max(0.0, deadline_s - time.monotonic()), guarded.shutdown, [socket.SHUT_RDWR])
        guard.start()
        try:
            if proxy and is_tls:
                _tunnel(plain, f"[{host}]:{port}" if ":" in host else f"{host}:{port}", proxy)
            connection.sock = _tls().wrap_socket(plain, server_hostname=host) if is_tls else plain
            yield connection
        finally:
            guard.cancel()
            guard.join()


def _tunnel(link: socket.socket, target: str, proxy: Proxy) -> None:
    headers = "".join(f"{name}: {value}\r\n" for name, value in {"Host": target, **proxy.headers}.items())
    link.sendall(f"CONNECT {target} HTTP/1.1\r\n{headers}\r\n".encode("ascii"))
    with closing(http.client.HTTPResponse(link, method="CONNECT")) as response:
        response.begin()
        if response.status != http.client.OK:
            raise InvalidInputError("url", f"the proxy responded with HTTP status {response.status}")


def is_external(host: str, deadline_s: float) -> bool:
    """Whether a proxy may be asked for a host: it has only public addresses, or a full name that is unknown here."""
    try:
        return all(_parsed(address).is_global for address in _addresses(host, 0, deadline_s))
    except socket.gaierror:
        name = host.rstrip(".")
        return "." in name and not name.endswith(_INTERNAL_DOMAINS)


def _addresses(host: str, port: int, deadline_s: float) -> list[str]:
    asked = _resolver().submit(socket.getaddrinfo, host, port, type=socket.SOCK_STREAM)
    return [str(row[4][0]) for row in asked.result(max(0.0, deadline_s - time.monotonic()))]


def _parsed(address: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    ip = ipaddress.ip_address(address.partition("%")[0])
    return getattr(ip, "ipv4_mapped", None) or ip


def _socket(host: str, port: int, deadline_s: float) -> socket.socket:
    """Look a name up once and connect to what was checked, not to what the name says a moment later."""
    found = _addresses(host, port, deadline_s)
    allowed = [address for address in found if _is_allowed(address)]
    if not allowed:
        raise InvalidInputError("url", _forbidden(found[0]))
    return _connect(allowed, port, deadline_s)


def _connect(addresses: list[str], port: int, deadline_s: float) -> socket.socket:
    """Connect to the first address that responds. A broken path often drops silently, so none gets all the time.

    The families alternate, as in RFC 8305, section 4.
    """
    preferred = [address for address in addresses if (":" in address) == (":" in addresses[0])]
    others = [address for address in addresses if address not in preferred]
    *earlier, last = filter(None, chain.from_iterable(zip_longest(preferred, others)))
    for address in earlier:
        with suppress(OSError):
            link = socket.create_connection((address, port), min(CONNECT_WITHIN_S, _left_s(deadline_s) / 2))
            link.settimeout(_left_s(deadline_s))
            return link
    return socket.create_connection((last, port), _left_s(deadline_s))


def _left_s(deadline_s: float) -> float:
    return max(0.001, deadline_s - time.monotonic())


def _is_allowed(address: str) -> bool:
    """Whether an address is of the public internet, or of a network that the settings name."""
    ip = _parsed(address)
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
