"""Decides whether the other site of a pair is lost, so that a backup headquarters or local break-out takes over.

Missing probes alone do not prove it: the peer's kernel goes on forwarding while its agent restarts, and moving would
break Internet connections. So a peer that replies to pings counts as reachable for ``RESTART_S``.
"""

from dataclasses import dataclass
from enum import IntEnum
from math import inf
from typing import Final

PING_TIMEOUT_S: Final = 0.5
RESTART_S: Final = 60.0
# For a peer whose standby gateway may be taking over.
TAKEOVER_S: Final = 4.0
MAX_HOLD_DOWN_S: Final = 30.0


class Standing(IntEnum):
    """The best comes first. A ``HELD`` peer has just returned or has no LAN, and is a last resort."""

    REACHABLE = 0
    HELD = 1
    LOST = 2


@dataclass(slots=True)
class Reachability:
    """One site pair. Times are monotonic."""

    standing: Standing = Standing.REACHABLE
    replied_s: float = -inf
    _unheard_s: float = inf
    _returned_s: float = -inf

    @property
    def needs_ping(self) -> bool:
        """Whether a reply would keep the peer from being lost."""
        return self._unheard_s < inf and self.standing != Standing.LOST

    def hold(self, now_s: float) -> None:
        """Prefer other peers, until a hold-down after the last call."""
        self.standing, self._returned_s = max(self.standing, Standing.HELD), now_s

    def update(self, now_s: float, is_heard: bool | None, *, timeout_s: float, hold_down_s: float) -> None:
        """Take whether probes pass in both directions; ``None``: that is not known yet."""
        self._unheard_s = min(self._unheard_s, now_s) if is_heard is False else inf
        if is_heard is False:
            last_sign_s = min(max(self._unheard_s, self.replied_s), self._unheard_s + RESTART_S)
            if now_s - last_sign_s >= timeout_s:
                self.standing = Standing.LOST
            self._returned_s = now_s
        elif is_heard and self.standing == Standing.LOST:
            self.standing, self._returned_s = Standing.HELD, now_s
        elif is_heard and now_s - self._returned_s >= min(hold_down_s, MAX_HOLD_DOWN_S):
            self.standing = Standing.REACHABLE
