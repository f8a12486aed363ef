"""Asks one member over TCP or TLS: within a time, up to a size, and with words for whatever goes wrong."""

import http.client
import socket
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.values import Access, RefusedError, Told
from nfvportal.sdk.tls import client_context

ANSWER_WITHIN_S: Final = 2.0
ANSWER_MAX_BYTES: Final = 256_000
ENCRYPTED: Final = ("https", "ssl")
# What OpenSSL finds wrong with a certificate (X509_V_ERR_*) -> what an operator can do.
CERTIFICATE_WORDS: Final = {
    9: "its certificate is not valid yet: check the clocks of the member and the portal",
    10: "its certificate, or the CA that signed it, has expired: renew it",
    62: "its certificate is for another host name: use a name from the certificate, or reissue it",
    64: "its certificate is for another address: use a name from the certificate, or reissue it",
}
CLOSED_IN_HANDSHAKE: Final = (
    "it closes the connection during the TLS handshake: it is exiting (check its log and free disk space), "
    "or it does not use TLS"
)


class UnreachedError(TimeoutError):
    """No connection came about in time."""


# What asks on an open connection, and returns what was told.
Talk = Callable[[socket.socket], Mapping[str, Any]]
# Runs a talk on a new connection to one member, with a limit in seconds.
Call = Callable[[Talk, float], Told]


def tls_context(access: Access) -> ssl.SSLContext:
    """Return how to speak TLS with the cluster.

    Raises:
        ValueError: certificates or key cannot be used; says which.
    """
    return client_context(access.ca_certificate, access.client_certificate, access.client_key)


def member_ask(
    url: str,
    context: ssl.SSLContext,
    talk: Talk,
    within_s: float = ANSWER_WITHIN_S,
    *,
    product: str,
    port: int,
) -> Told:
    """Return what the member at a URL says, or why it says nothing.

    Args:
        talk: asks for everything; what it raises becomes words.
        within_s: when to end the talk. For a longer one, it must raise the socket's timeout too.
        product: what should answer there.
        port: where it listens when the URL does not say.
    """
    started_s = time.monotonic()
    try:
        with _connect(url, context, port) as connected:
            # Timeouts of sockets begin anew with every byte.
            timer = threading.Timer(within_s, _hang_up, (connected,))
            timer.start()
            try:
                return talk(connected)
            except ssl.SSLEOFError as error:  # after the handshake: some say no to certificates in this way
                raise ConnectionResetError from error
            finally:
                timer.cancel()
    except RefusedError as error:
        return str(error)
    except (OSError, http.client.HTTPException) as error:
        if time.monotonic() - started_s >= within_s and not isinstance(error, UnreachedError):
            error = TimeoutError()  # we hung up
        return _words(error, product, url.startswith(ENCRYPTED))
    except (ValueError, KeyError, TypeError, AttributeError, IndexError, RecursionError):
        return not_one(product)


def not_one(product: str) -> str:
    """Say that something else answers."""
    return f"the service at this address is not {product}: check the port"


def _connect(url: str, context: ssl.SSLContext, port: int) -> socket.socket:
    parts = urlsplit(url)
    host = parts.hostname or ""
    try:
        connected = socket.create_connection((host, parts.port or port), ANSWER_WITHIN_S)
    except UnicodeError as error:  # no name can be like this
        raise socket.gaierror from error
    except TimeoutError as error:
        raise UnreachedError from error
    if parts.scheme not in ENCRYPTED:
        return connected
    try:
        return context.wrap_socket(connected, server_hostname=host)
    except BaseException as error:
        connected.close()
        if isinstance(error, ConnectionError | ssl.SSLEOFError):
            raise RefusedError(CLOSED_IN_HANDSHAKE) from error
        raise


def _hang_up(connected: socket.socket) -> None:
    """End what another thread waits for; a TLS socket's own method would pull the session from under it."""
    with suppress(OSError):
        socket.socket.shutdown(connected, socket.SHUT_RDWR)


def _words(error: Exception, product: str, is_encrypted: bool) -> str:
    """Return why nobody answered, and what to do."""
    match error:
        case ssl.SSLCertVerificationError():
            other = "its certificate is not signed by a trusted CA: configure the CA certificate"
            return CERTIFICATE_WORDS.get(error.verify_code, other)
        case ssl.SSLError() if "ALERT" in str(error):
            return "it rejects the client certificate: configure a valid one that its CA issued for clients"
        case ssl.SSLError():
            return "it does not use TLS: configure an endpoint without TLS, or enable TLS on the member"
        case ConnectionRefusedError():
            return f"connection refused: check that {product} is running and listens on this address and port"
        case UnreachedError():
            return f"connection timed out after {ANSWER_WITHIN_S:.0f} s: check the host and any firewalls on the path"
        case TimeoutError():
            return (
                f"it accepts connections but does not respond within {ANSWER_WITHIN_S:.0f} s: "
                "it may be waiting for a quorum, so start any stopped members, or check its log"
            )
        case socket.gaierror():
            return "its host name does not resolve: check the name and DNS"
        case http.client.RemoteDisconnected() | ConnectionResetError() | BrokenPipeError():
            cure = (
                "configure a client certificate, or another port (etcd: that of --listen-client-http-urls, if set)"
                if is_encrypted
                else "configure a TLS endpoint (https:// or ssl:)"
            )
            return f"it closes the connection without a response: {cure}"
        case OSError():
            return f"it is unreachable ({error.strerror or error}): check the routes in both directions"
        case _:
            return not_one(product)
