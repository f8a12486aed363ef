"""The TCP packets that left by a link in the last moments, kept by the kernel in a ring that costs no work per packet.

When the link fails, what was under way on it is gone. TCP would notice by its own timers, long after the reroute; sent
again over another link, most of it arrives as if nothing had happened, and what arrives twice TCP sorts out.
"""

import contextlib
import socket
import struct
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import islice

from apps.wan.pairs.engine.unacknowledged import Acknowledged
from nfvportal.datapath.linux.netlink import ARPHRD_ETHER
from nfvportal.datapath.linux.numbers import ROUTED_RESERVATION_MARK
from nfvportal.datapath.plane.packet_filter import Op, Step, assembled
from nfvportal.datapath.plane.packet_ring import BLOCK_BYTES, PacketRing

KEEP_S = 0.2
RETIRE_MS = 5
MIN_BLOCKS, MAX_BLOCKS = 64, 1024
SPARE_BLOCKS = 8
HEADERS_BYTES = 100
# So many packets are asked what has arrived: enough to hear of the connections that send most.
HEADS_READ = 64
# By version of IP and side that sent a packet: where the address is that tells its virtual subnet.
BRANCH_ADDRESS = {
    (4, "a"): slice(12, 16),
    (4, "b"): slice(16, 20),
    (6, "a"): slice(8, 24),
    (6, "b"): slice(24, 40),
}
_SO_SNDBUFFORCE = 32
_LOAD_MARK = 0xFFFFF000 + 20  # SKF_AD_MARK
_WORDS = struct.Struct("=4I")
# All of TCP that leaves; of what arrives, the headers. Reserved traffic must not be copied to other links.
_TCP = assembled(
    (
        Step(Op.LOAD, _LOAD_MARK),
        Step(Op.IF_EQUAL, ROUTED_RESERVATION_MARK, "none"),
        Step(Op.LOAD_BYTE, 0),
        Step(Op.SHIFT_RIGHT, 4),
        Step(Op.IF_EQUAL, 4, "4"),
        Step(Op.IF_EQUAL, 6, "6", "none"),
        *(
            step
            for version, protocol_at in ((4, 9), (6, 6))
            for step in (
                Step(Op.LOAD_BYTE, protocol_at, label=str(version)),
                Step(Op.IF_EQUAL, socket.IPPROTO_TCP, "", "none"),
                Step(Op.LOAD, Op.PACKET_TYPE),
                Step(Op.IF_EQUAL, Op.OUTGOING, "whole"),
                Step(Op.RETURN, HEADERS_BYTES),
            )
        ),
        Step(Op.RETURN, 0xFFFF, label="whole"),
        Step(Op.RETURN, 0, label="none"),
    )
)


@dataclass(frozen=True, slots=True)
class SentPacket:
    """An IP packet that left; ``at_s`` epoch seconds."""

    at_s: float
    data: bytes


def block_count(rate_bps: int) -> int:
    """Return how many blocks hold what leaves at a rate: in coarse steps, so that one more site rarely changes it."""
    blocks = int(rate_bps / 8 * KEEP_S * 2 / BLOCK_BYTES) + MIN_BLOCKS
    step = 1 << blocks.bit_length() - 3  # four sizes between two powers of two
    return min(MAX_BLOCKS, -(-blocks // step) * step)


class ReplayRing(PacketRing):
    """What left by one interface. Its owner calls it from one thread.

    Args:
        interface: name of the link's interface.
        rate_bps: rate of all links that use it, which sizes the ring.

    Raises:
        OSError: the kernel does not allow packet sockets here.
    """

    def __init__(self, interface: str, rate_bps: int) -> None:
        super().__init__(interface, _TCP, block_count=block_count(rate_bps), retire_ms=RETIRE_MS)
        self._read_count = 0
        self.has_ethernet: bool = self._socket.getsockname()[3] == ARPHRD_ETHER
        # What waits in a queue counts against the socket. Without the right to force it, the kernel's limit holds.
        for option in (socket.SO_SNDBUF, _SO_SNDBUFFORCE):
            with contextlib.suppress(PermissionError):
                self._socket.setsockopt(socket.SOL_SOCKET, option, self.block_count * BLOCK_BYTES)

    def use_queue(self, class_id: int) -> None:
        """Let what we send wait in a class of the interface's shaper; 0: in none."""
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, class_id)

    def keep(self) -> None:
        """Take over what the kernel has filled, give back what is too old; call every few milliseconds."""
        too_old_s = time.time() - KEEP_S
        while (held := self.held()) and (
            held > self.block_count - SPARE_BLOCKS or self.newest_at_s() < too_old_s
        ):
            self.give_back()
            self._read_count = max(0, self._read_count - 1)

    def unread(self) -> Iterator[tuple[float, bytes, bool]]:
        """Yield the packets that are kept and that no earlier call has, oldest first; see ``_block``."""
        first, self._read_count = self._read_count, self.held()
        for number in range(first, self._read_count):
            yield from self._block(number)

    def sent(self, since_s: float, is_meant: Callable[[bytes], object]) -> list[SentPacket]:
        """Return what may not have arrived, oldest first; packets of the last 5 ms may still be missing.

        A link keeps the order, so the search goes back only to data that is acknowledged: traffic waits meanwhile.

        Args:
            since_s: what left before counts as arrived, where no acknowledgement tells.
            is_meant: tells what left by one link from what arrived, and from what others send by the interface.
        """
        left, acknowledged = [], Acknowledged()
        for at_s, data, is_whole in self._newest_first():
            if not (is_whole and is_meant(data)):
                acknowledged.add_earlier(data)
            elif at_s < since_s and acknowledged.covers(data):
                break
            else:
                left.append(SentPacket(at_s, data))
        fates = ((packet, acknowledged.covers(packet.data)) for packet in reversed(left))
        return [packet for packet, fate in fates if not (packet.at_s < since_s if fate is None else fate)]

    def newest(self) -> list[bytes]:
        """Return at least the headers of the last packets, of both directions."""
        return [data for _, data, _ in islice(self._newest_first(), HEADS_READ)]

    def _newest_first(self) -> Iterator[tuple[float, bytes, bool]]:
        for number in reversed(range(self.held())):
            yield from reversed(self._block(number))

    def _block(self, number: int) -> list[tuple[float, bytes, bool]]:
        """Return when each packet of a block passed, what is kept of it, and whether that is all."""
        parts = self.packets(number)
        facts = zip(map(_WORDS.unpack, parts[::2]), parts[1::2], strict=True)
        return [
            (seconds + nanoseconds / 1e9, data, kept == size)
            for (seconds, nanoseconds, kept, size), data in facts
        ]
