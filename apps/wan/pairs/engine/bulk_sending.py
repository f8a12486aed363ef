"""Whether a link carries bulk data away from us, or only acknowledgements and small talk. Pure.

That decides what it costs to move subflows during a pause. Acknowledgements lose nothing by it: the newest says all.
Data that overtakes a full queue makes its sender take the whole queue for lost; it sends all again and slows down.

Source: measured of Linux 7.3 over recorded cellular links (``bench wan --only cellular``); RFC 8985 says why.
"""

import math
from dataclasses import dataclass
from typing import Final, NamedTuple

BULK_BPS: Final = 500_000
# Of what we receive, our acknowledgements are at most so much.
ACKNOWLEDGING_SHARE: Final = 0.125
WINDOW_S: Final = 0.5
# A link that slows down takes little, just when its queue is longest.
MEMORY_S: Final = 30.0


class Bulk(NamedTuple):
    """The links by which we send bulk data, and those by which we receive some."""

    sent: frozenset[str] = frozenset()
    received: frozenset[str] = frozenset()


NO_BULK: Final = Bulk()


@dataclass(slots=True)
class BulkSending:
    """Follows the counters of one link's interface; with the two swapped, it tells what the peer sends.

    Where site pairs share the interface, the data of all of them counts.
    """

    _look: tuple[float, float] = (-math.inf, 0.0)
    _until_s: float = -math.inf

    def look(self, at_s: float, received_bytes: int, sent_bytes: int) -> bool:
        """Take the counters, without probes; return whether bulk data was sent lately. Complexity: O(1)."""
        before_s, before = self._look
        if at_s - before_s >= WINDOW_S:
            data_bytes = sent_bytes - ACKNOWLEDGING_SHARE * received_bytes
            if 8 * (data_bytes - before) >= BULK_BPS * (at_s - before_s):
                self._until_s = at_s + MEMORY_S
            self._look = at_s, data_bytes
        return at_s < self._until_s
