"""A ring's packets as a capture in the pcap format with nanoseconds, so that files and interfaces meet one decoder."""

import struct
from typing import Final

from nfvportal.datapath.plane.packet_ring import PacketRing

LINK_ETHERNET, LINK_RAW = 1, 101
BLOCKS_AT_ONCE: Final = 16
_FILE = struct.Struct("=IHHiIII")


def pcap_head(link_type: int, snaplen: int) -> bytes:
    """Return the head of a capture stream with nanoseconds."""
    return _FILE.pack(0xA1B23C4D, 2, 4, 0, 0, snaplen, link_type)


def pcap_take(ring: PacketRing, block_limit: int = BLOCKS_AT_ONCE) -> bytes:
    """Take the packets of the blocks that are full or old enough, as pcap records; empty: none.

    Args:
        block_limit: how many blocks at most, which bounds the answer to so many times 64 KiB.
    """
    parts: list[bytes] = []
    for _ in range(min(ring.held(), block_limit)):
        parts += ring.packets()
        ring.give_back()
    return b"".join(parts)
