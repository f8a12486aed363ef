"""The forwarder's connection to its role, which may go away and come back. Messages are lines of JSON."""

import json
import math
import socket
import time
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from apps.chains.agent.shared.plane import Poller

SLOW_READS_MAX: Final = 16_000_000
EVENTS_KEPT: Final = 1000


class Control:
    """Calls ``on_message`` for each message, ``on_leave`` when the agent has gone, and ``on_connect`` for the next.

    Attributes:
        linger_s: how long to wait for that one.
    """

    def __init__(
        self,
        connection: socket.socket,
        listener: socket.socket,
        poller: Poller,
        on_message: Callable[[dict[str, Any]], None],
        on_connect: Callable[[], None],
        on_leave: Callable[[], None],
    ) -> None:
        self.linger_s, self._until_s = 0.0, math.inf
        self._listener, self._poller, self._on_message, self._on_connect = (
            listener,
            poller,
            on_message,
            on_connect,
        )
        self._on_leave = on_leave
        self._events: deque[dict[str, Any]] = deque(maxlen=EVENTS_KEPT)
        self._connection: socket.socket | None = None
        self._use(connection)

    @property
    def is_abandoned(self) -> bool:
        """Whether the agent has gone, and none has come in time."""
        return time.monotonic() >= self._until_s

    def tell(self, message: dict[str, Any]) -> None:
        """Send a message. Without an agent, events wait for the next one."""
        try:
            if self._connection:
                self._connection.sendall(json.dumps(message).encode() + b"\n")
                return
        except OSError:
            pass  # ``_read`` still gets the agent's last words
        if "event" in message:
            self._events.append(message)

    def _use(self, connection: socket.socket) -> None:
        connection.setblocking(True)
        self._connection, self._buffer, self._until_s = connection, b"", math.inf
        self._poller.watch(connection.fileno(), self._read)

    def _accept(self) -> None:
        self._poller.unwatch(self._listener.fileno())
        self._use(self._listener.accept()[0])
        self._on_connect()
        for _ in range(len(self._events)):
            self.tell(self._events.popleft())

    def _read(self) -> None:
        assert self._connection is not None
        try:
            data = self._connection.recv(1 << 20)
        except OSError:
            data = b""
        if not data or len(self._buffer) > SLOW_READS_MAX:
            self._poller.unwatch(self._connection.fileno())
            self._connection.close()
            self._connection, self._until_s = None, time.monotonic() + self.linger_s
            self._poller.watch(self._listener.fileno(), self._accept)
            self._on_leave()
            return
        *lines, self._buffer = (self._buffer + data).split(b"\n")
        for message in map(json.loads, lines):
            if "linger_s" in message:
                self.linger_s = message["linger_s"]
            else:
                self._on_message(message)
