"""Delivers messages to a log server, for gateways and for the portal."""

import contextlib
import socket
import ssl
from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from nfvportal.common.export.syslog import Receiver
from nfvportal.sdk.tls import client_context

TIMEOUT_S: Final = 10.0
_context = lru_cache(maxsize=2)(
    client_context
)  # reading the system's authorities takes longer than a delivery


def deliver(opened: socket.socket, receiver: Receiver, messages: Iterable[bytes]) -> None:
    """Send messages over a new connection, and close it.

    Syslog has no acknowledgement. But a server closes its end only after it has read ours, so this waits for that.

    Raises:
        OSError: some may not have arrived.
    """
    with contextlib.ExitStack() as stack:
        stack.enter_context(opened).settimeout(TIMEOUT_S)
        if not receiver.has_tls:
            opened.sendall(b"".join(messages))
            opened.shutdown(socket.SHUT_WR)
            if opened.recv(1):
                raise OSError("it answers, so it is no server for syslog over plain TCP")
            return
        secured = stack.enter_context(
            _context(receiver.ca_certificate).wrap_socket(opened, server_hostname=receiver.host)
        )
        secured.sendall(b"".join(messages))
        with contextlib.suppress(ssl.SSLEOFError):  # many close TCP without a last word in TLS
            secured.unwrap()
