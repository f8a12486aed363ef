"""Passes an agent's connection from the web process that accepted it to a fleet process of the same server.

Agents and browsers use one port, with or without a proxy. The web process reads the HTTP request, and sends it with the
connection's descriptor over a Unix socket. From then on it has no part in the connection, which outlives it.
"""

import asyncio
import logging
import re
import socket
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Final

from nfvportal.environment.paths import fleet_sockets

logger = logging.getLogger(__name__)
# More than the web process accepts as the head of a request.
MAX_REQUEST_BYTES: Final = 128 * 1024
# In one turn of the event loop, which may take long in a busy process.
TAKEN_AT_ONCE: Final = 50
_TOKEN: Final = re.compile(rb"^authorization:(.*)", re.IGNORECASE | re.MULTILINE)


def socket_path(run: Path, number: int) -> Path:
    """Return where a fleet process listens."""
    return run / f"fleet-{number}.sock"


def hand_over(run: Path, connection_fd: int, request: bytes) -> bool:
    """Return whether a fleet process has taken a connection. Never waits.

    A token goes to the same process for as long as that runs, so that it has one quota and one place in the queue.
    """
    paths = fleet_sockets(run)
    first = zlib.crc32(b"".join(_TOKEN.findall(request))) % max(len(paths), 1)
    for path in paths[first:] + paths[:first]:
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK) as carrier:
                carrier.connect(str(path))
                socket.send_fds(carrier, [request], [connection_fd])
        except OSError as error:
            logger.debug("%s takes no agent: %s", path.name, error)
        else:
            return True
    return False


class Intake:
    """The receiving end, on the running event loop.

    Args:
        listening: a socket of the type ``SOCK_SEQPACKET``.
        take: gets each connection with its request.
    """

    def __init__(self, listening: socket.socket, take: Callable[[socket.socket, bytes], None]) -> None:
        self._listening, self._take = listening, take
        self._loop = asyncio.get_running_loop()
        listening.setblocking(False)
        self._loop.add_reader(listening, self._accept)

    def close(self) -> None:
        """Take no more: the web processes then try the next fleet process."""
        self._loop.remove_reader(self._listening)
        self._listening.close()

    def _accept(self) -> None:
        try:
            for _ in range(TAKEN_AT_ONCE):
                carrier, _ = self._listening.accept()
                self._loop.add_reader(carrier, self._receive, carrier)
        except BlockingIOError:
            pass
        except OSError as error:
            logger.warning("could not take an agent's connection: %s", error)
            # Without a free descriptor, the loop would call again at once.
            self._loop.remove_reader(self._listening)
            self._loop.call_later(1, self._resume)

    def _resume(self) -> None:
        if self._listening.fileno() >= 0:
            self._loop.add_reader(self._listening, self._accept)

    def _receive(self, carrier: socket.socket) -> None:
        self._loop.remove_reader(carrier)
        with carrier:
            request, descriptors, _, _ = socket.recv_fds(carrier, MAX_REQUEST_BYTES, 1)
        for descriptor in descriptors:
            connection = socket.socket(fileno=descriptor)
            if _has_hung_up(connection):
                connection.close()
            else:
                self._take(connection, request)


def _has_hung_up(connection: socket.socket) -> bool:
    """Whether the agent has given up waiting. Greeting those would delay the next until they had given up too."""
    try:
        return not connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except BlockingIOError:
        return False
    except OSError:
        return True
