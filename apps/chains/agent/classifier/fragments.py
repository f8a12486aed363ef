"""Lets a datagram's first fragment go before its others (RFC 4787 REQ-14).

Rules and NFs learn a later fragment's ports from the first one. A fragment that comes before that waits for it. If it
waits too long, or too many do, it goes on without ports.
"""

from typing import Final, NamedTuple

from apps.chains.engine.nfs.network_function import DATAGRAMS_MAX, FlowTable
from apps.chains.engine.packets.packet import parse

WAIT_US, WAITING_MAX = 500_000, 1024
# After this time, the same identification is taken for another datagram's.
_DATAGRAM_US: Final = 2_000_000


class _Waiting(NamedTuple):
    since_us: int
    frames: list[bytes]


class EarlyFragments:
    """Those of one side."""

    def __init__(self) -> None:
        self._begun_us: FlowTable[int] = FlowTable(DATAGRAMS_MAX)
        self._waiting: dict[bytes, _Waiting] = {}  # the oldest first
        self._count = 0

    def in_order(self, frame: bytes, now_us: int) -> list[bytes]:
        """Take a frame that has come in; return those that go on now."""
        packet = parse(frame)
        if packet.datagram < 0:
            return [frame]
        datagram = packet.datagram.to_bytes(4) + packet.addresses()
        if not packet.is_later_fragment:
            self._begun_us.touch(datagram)
            self._begun_us.put(datagram, now_us)
            return [frame, *self._release(datagram)]
        if datagram in self._begun_us and now_us - self._begun_us[datagram] < _DATAGRAM_US:
            return [frame]
        self._waiting.setdefault(datagram, _Waiting(now_us, [])).frames.append(frame)
        self._count += 1
        return self.overdue(now_us)

    def overdue(self, now_us: int) -> list[bytes]:
        """Return the fragments that wait no longer."""
        frames: list[bytes] = []
        while self._waiting:
            datagram, oldest = next(iter(self._waiting.items()))
            if self._count <= WAITING_MAX and now_us - oldest.since_us < WAIT_US:
                break
            frames += self._release(datagram)
        return frames

    def _release(self, datagram: bytes) -> list[bytes]:
        frames = self._waiting.pop(datagram).frames if datagram in self._waiting else []
        self._count -= len(frames)
        return frames
