"""Connects the gateway to a log server or a collector, by the path that its resolver would take."""

import os
import socket
import time
from typing import Final

from apps.wan.shared.agent.name_servers import path_to, upstream_of
from apps.wan.shared.agent.part import GatewayState
from nfvportal.agent.syslog_client import TIMEOUT_S
from nfvportal.common.export.syslog import Receiver

# Between datagrams, so that they do not overrun the collector's buffer.
PAUSE_S: Final = 0.001


def connection_to(receiver: Receiver, kind: socket.SocketKind, state: GatewayState) -> socket.socket:
    """Return a socket to the first of its addresses that works. It blocks, and raises ``OSError``."""
    failure = OSError(f"{receiver.host} has no address")
    for family, _, _, _, place in socket.getaddrinfo(receiver.host, receiver.port, type=kind):
        source, interface = path_to(str(place[0]), state.settings.lan, upstream_of(state))
        opened = socket.socket(family, kind)
        try:
            opened.settimeout(TIMEOUT_S)
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
            opened.bind((source, 0))
            opened.connect(place)
        except OSError as error:
            opened.close()
            failure = error
        else:
            return opened
    raise failure


class Collector:
    """Keeps its socket while the path stays: collectors tell exporters apart by their ports, too."""

    def __init__(self, state: GatewayState) -> None:
        self._state = state
        self._socket: socket.socket | None = None

    def send(self, messages: list[bytes]) -> None:
        """Send messages. Raises ``OSError``, also if the collector's host has refused one."""
        if (receiver := self._state.settings.flow_collector) is None:
            return
        newest = connection_to(receiver, socket.SOCK_DGRAM, self._state)
        if self._socket and _path_of(self._socket) == _path_of(newest):
            newest.close()
        else:
            self.close()
            self._socket = newest
        for message in messages:
            self._socket.send(message)
            time.sleep(PAUSE_S)
        if code := self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))

    def close(self) -> None:
        """Close the socket."""
        if self._socket:
            self._socket.close()


def _path_of(opened: socket.socket) -> tuple[object, object]:
    return opened.getsockname()[0], opened.getpeername()
