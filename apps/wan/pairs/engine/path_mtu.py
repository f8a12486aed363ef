"""How large packets may be on a link's way to the peer. A machine: no clock, no socket.

A way that drops large packets without a word stops TCP, while small probes go on. So once a turn (a second) a probe
fills the largest packet, and the peer says of which size it last heard one. Where that is missing all sizes are tried.

| the peer hears | then |
|---|---|
| the size that is known to pass | that size, the next one and the largest, again after a turn |
| more | all larger sizes, and again after a turn |
| less | the size again at once, a quarter of a turn later all sizes |
| less, ``LOST_COUNT`` times | what it hears is the limit; nothing at all: it cannot say, or the link is down |

Source: RFC 4821 (packetization layer path MTU discovery), with probes in place of TCP segments, and RFC 8899.
"""

from dataclasses import dataclass

from nfvportal.common.probe_codec import SIZES
from nfvportal.common.probe_exchange import SIZE_EVERY_INTERVALS, SIZE_EVERY_S

LOST_COUNT = 4
DEAF_TIMES = 10


def size_class(size_bytes: int) -> int:
    """Return the number of the largest size that fits; 0: none.

    >>> [size_class(size) for size in (9000, 1500, 1499, 100)]
    [15, 15, 14, 0]
    """
    return sum(size <= size_bytes for size in SIZES)


@dataclass(slots=True)
class PathMtu:
    """One link.

    Args:
        interval_s: between two probes.
        limit_bytes: what its way takes; ``None``: all that its interface does, as far as we know.
        next_s: when the next turn is.
    """

    interval_s: float
    limit_bytes: int | None = None
    next_s: float = 0.0
    _missed_count: int = 0
    _heard_class: int = 0

    def is_due(self, now_s: float, heard_class: int) -> bool:
        """Whether it is time to send: a turn is over, or the peer misses a size that it heard before."""
        return now_s >= self.next_s or heard_class < self._heard_class

    def due(self, now_s: float, interface_bytes: int, heard_class: int) -> tuple[int, ...]:
        """Return the sizes of the packets to send now; call when ``is_due``.

        Args:
            interface_bytes: largest packet that the link's interface takes.
            heard_class: number of the largest size of which the peer has heard one lately.
        """
        turn_s = max(SIZE_EVERY_S, SIZE_EVERY_INTERVALS * self.interval_s)
        largest = size_class(interface_bytes)
        known = min(largest, size_class(self.limit_bytes or interface_bytes))
        if heard_class >= known:
            self.limit_bytes = SIZES[heard_class - 1] if heard_class < largest else None
            self._missed_count, self.next_s, self._heard_class = 0, now_s + turn_s, heard_class
            tried = (
                range(heard_class, largest + 1)
                if heard_class > known
                else {heard_class, heard_class + 1, largest}
            )
            return tuple(SIZES[each - 1] for each in sorted(tried) if 0 < each <= largest)
        self._missed_count += 1
        self.next_s, self._heard_class = now_s + turn_s / 4, 0
        if self._missed_count < LOST_COUNT:
            return SIZES[:largest] if self._missed_count > 1 else SIZES[known - 1 : known]
        self._missed_count = 0
        if heard_class:
            self.limit_bytes = SIZES[heard_class - 1]
        else:
            self.next_s = now_s + DEAF_TIMES * turn_s
        return ()
