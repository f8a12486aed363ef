"""Decides whether a peer that sends no probes still forwards, as it does while only its agent is stopped.

Only replies that go on from the start of the silence count. After a reboot, a peer may reply without forwarding.
"""

from collections.abc import Collection
from typing import Final

PING_EVERY_S: Final = 1.0
TIMEOUT_S: Final = 5.0
# Longer than the timeout: after a short failure of the links, probes return before this.
CONFIRM_S: Final = 8.0


class PeerReplies:
    """One silence of one site pair. Times are monotonic.

    Args:
        peers: the other ends of the links that carry traffic. Without its agent, the peer avoids none that fails.
    """

    def __init__(self, peers: Collection[str], now_s: float) -> None:
        self.peers = peers
        self._began_s = now_s
        self._replied_s = dict.fromkeys(peers, now_s)

    @property
    def last_reply_s(self) -> float:
        """Until when all links replied."""
        return min(self._replied_s.values())

    def update(self, replied: Collection[str], now_s: float) -> bool | None:
        """Take the senders of new replies, and return whether the peer forwards; ``None``: that is not known yet."""
        self._replied_s |= {peer: now_s for peer in self.peers if peer in replied}
        if now_s - self.last_reply_s >= TIMEOUT_S:
            return False
        return True if now_s - self._began_s >= CONFIRM_S else None
