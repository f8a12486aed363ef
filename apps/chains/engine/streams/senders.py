"""One direction of a subflow: which of its bytes are which bytes of the connection's stream."""

from typing import Final

from apps.chains.engine.streams.segments import unwrapped

MAPPINGS_MAX: Final = 32


class Sender:
    """*Positions* count the bytes of the subflow from 0, and *offsets* those of the stream.

    Attributes:
        side: ``CLIENT`` or ``SERVER`` of the connection.
        isn: its initial sequence number, once known.
        acked: the position up to which its peer has acknowledged.
        shift: offset minus position while the subflow is plain TCP.
        early_bytes: accepted TCP Fast Open data, which mappings do not count.
    """

    __slots__ = ("_mappings", "_near", "acked", "early_bytes", "is_initial", "isn", "shift", "side")

    def __init__(self, side: int, isn: int | None, is_initial: bool) -> None:
        self.side, self.isn, self.is_initial = side, isn, is_initial
        self.acked = self.shift = self.early_bytes = self._near = 0
        self._mappings: list[tuple[int, int, int]] = []

    def position_of(self, seq: int) -> int:
        """Return the position of a TCP sequence number."""
        return unwrapped(seq - (self.isn or 0) - 1, max(self.acked, self._near))

    def mapped_position(self, ssn: int) -> int:
        """Return the position of a mapping's relative sequence number."""
        return unwrapped(ssn - 1 + self.early_bytes, max(self.acked, self._near))

    def map(self, start: int, size_bytes: int, offset: int) -> bool:
        """Remember a mapping, as later segments need not repeat it; return false if it contradicts a known one."""
        mappings, end, shift = self._mappings, start + size_bytes, offset - start
        while mappings and mappings[0][1] <= self.acked:
            del mappings[0]
        for low, high, known in mappings:
            if known != shift and low < end and start < high:
                return False
        self._near = start
        if mappings and mappings[-1][2] == shift and mappings[-1][0] <= start <= mappings[-1][1]:
            mappings[-1] = (mappings[-1][0], max(end, mappings[-1][1]), shift)
        else:
            mappings.append((start, end, shift))
            del mappings[:-MAPPINGS_MAX]
        return True

    def pieces(self, position: int, data: bytes) -> list[tuple[int, bytes]] | None:
        """Return offset and bytes of each part of a segment; ``None`` if an unacknowledged part has no mapping."""
        found = []
        while data:
            for low, high, shift in reversed(self._mappings):
                if low <= position < high:
                    found.append((position + shift, data[: high - position]))
                    break
            else:
                if position >= self.acked:
                    return None
                high = self.acked
            position, data = high, data[high - position :]
        return found
