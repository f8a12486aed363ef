"""Keeps a connection between the gateways on one link until its transfer is long enough to gain from all.

The kernel would send a part of even a short response over the slowest link. With the mark of a link, all subflows take
that link's route, whatever their addresses. Each gateway decides for what it sends, so the peer need not take part.
"""

import contextlib
import socket
import time
from collections.abc import Callable
from math import inf
from typing import Final, NamedTuple

# A pause of this length ends a transfer, so the next response on a kept connection starts on one link again.
PAUSE_S: Final = 1.0
LEAST_BYTES: Final = 128 << 10
# The advice never to bond holds this long after it has changed: a full link looks worse for moments.
HOLD_S: Final = 10.0


class Start(NamedTuple):
    """How the transfers of a site pair begin.

    Args:
        mark: of the best link; 0 uses all links at once.
        bond_after_s: from then on, a transfer uses all links. It may be infinite.
    """

    mark: int = 0
    bond_after_s: float = 0.0


class Pin:
    """Sets the mark of one Multipath TCP socket. ``start`` returns the current advice."""

    def __init__(self, opened: socket.socket, start: Callable[[], Start]) -> None:
        self._socket, self._start = opened, start
        self._mark, self._size_bytes = -1, 0
        self._active_s = self._bond_s = 0.0
        self._begin(time.monotonic())

    def count(self, size_bytes: int) -> None:
        """Take what is about to be passed on in either direction; 0 for a receiver that has made room."""
        now_s = time.monotonic()
        if size_bytes and now_s - self._active_s > PAUSE_S:
            self._begin(now_s)
        self._active_s = now_s
        self._size_bytes += size_bytes
        if self._mark and self._start() == (self._mark, inf):
            self._bond_s = now_s + HOLD_S
        elif self._mark and self._size_bytes >= LEAST_BYTES and now_s >= self._bond_s:
            self._set(0)

    def _begin(self, now_s: float) -> None:
        start = self._start()
        self._active_s, self._bond_s, self._size_bytes = now_s, now_s + min(start.bond_after_s, HOLD_S), 0
        self._set(start.mark)

    def _set(self, mark: int) -> None:
        if mark != self._mark:
            self._mark = mark
            set_mark(self._socket, mark)


def set_mark(opened: socket.socket, mark: int) -> None:
    """Route a socket by a mark. Before Linux 5.17, this process may not, and all links are used at once."""
    with contextlib.suppress(OSError):
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
