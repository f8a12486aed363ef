"""Packets that cross an interface, put by the kernel into memory that it shares with us: no system call per packet.

The ring is made of blocks. The kernel fills one, hands it over when it is full or old enough, and goes on with the
next; we read it where it is and give it back. What finds all blocks in our hands is dropped and counted.

Layout: TPACKET_V3 of Linux' packet(7) (struct tpacket_block_desc, struct tpacket3_hdr of linux/if_packet.h).
"""

import ctypes
import mmap
import socket
import struct
from dataclasses import dataclass
from typing import Final

from nfvportal.datapath.plane.ordering import barrier, publish
from nfvportal.datapath.plane.packet_filter import attach

BLOCK_BYTES: Final = 1 << 16
ETH_P_ALL: Final = 0x0003
_ETH_P_IP, _ETH_P_IPV6 = 0x0800, 0x86DD
SOL_PACKET, PACKET_STATISTICS = 263, 6
_RX_RING, _VERSION, _TPACKET_V3 = 5, 10, 2
_TO_KERNEL, _TO_US = 0, 1
_REQUEST = struct.Struct("=7I")
_BLOCK = struct.Struct("=8xIII")  # status, number of packets, offset of the first
_STATUS_AT: Final = 8
_NEWEST_AT = struct.Struct("=40xII")  # seconds, nanoseconds
_PACKET = struct.Struct("=I8xI8xH")  # offset of the next, bytes kept, where they start


@dataclass(frozen=True, slots=True)
class RingCounts:
    """What the kernel counted since the ring was made: packets that passed the filter, and those it had no room for."""

    packet_count: int
    drop_count: int


class PacketRing:
    """What crosses an interface, both ways. Not thread-safe.

    Args:
        interface: its name.
        program: filter in classic BPF; its return value cuts.
        block_count: size of the ring in blocks of 64 KiB.
        retire_ms: after how long the kernel hands over a block that is not full.
        is_ethernet: packets start with the Ethernet header; otherwise with the IP header, on any kind of interface.

    Raises:
        OSError: no such interface, or the kernel does not allow packet sockets here.
    """

    def __init__(
        self,
        interface: str,
        program: bytes,
        *,
        block_count: int = 64,
        retire_ms: int = 50,
        is_ethernet: bool = False,
    ) -> None:
        self.interface = interface
        self.interface_index = socket.if_nametoindex(interface)
        self.block_count = block_count
        self._oldest = self._held = 0
        self._packets = self._drops = 0
        kind = socket.SOCK_RAW if is_ethernet else socket.SOCK_DGRAM
        # Protocol 0: nothing arrives before the filter is in place and the socket is bound.
        self._socket = socket.socket(socket.AF_PACKET, kind | socket.SOCK_CLOEXEC, 0)
        try:
            self._socket.setsockopt(SOL_PACKET, _VERSION, _TPACKET_V3)
            frames = block_count * BLOCK_BYTES // 2048
            ring = _REQUEST.pack(BLOCK_BYTES, block_count, 2048, frames, retire_ms, 0, 0)
            self._socket.setsockopt(SOL_PACKET, _RX_RING, ring)
            attach(self._socket, program)
            self._ring = mmap.mmap(self._socket.fileno(), block_count * BLOCK_BYTES)
            self._socket.bind((interface, ETH_P_ALL))
        except OSError:
            self._socket.close()
            raise

    def fileno(self) -> int:
        """Return the descriptor, for polling."""
        return self._socket.fileno()

    def held(self) -> int:
        """Return how many blocks are in our hands, with those that the kernel has handed over by now."""
        while self._held < self.block_count:
            at = (self._oldest + self._held) % self.block_count * BLOCK_BYTES
            if not _BLOCK.unpack_from(self._ring, at)[0] & _TO_US:
                break
            barrier()  # the block's contents must not be read before its status
            self._held += 1
        return self._held

    def packets(self, number: int = 0) -> list[bytes]:
        """Return the packets of a block that we hold, two items each: the words that pcap has before it, and it.

        The words: epoch seconds, nanoseconds, bytes kept, length on the wire.

        Args:
            number: 0 is the oldest block.
        """
        ring, packet, parts = self._ring, _PACKET.unpack_from, []
        base = (self._oldest + number) % self.block_count * BLOCK_BYTES
        _, count, offset = _BLOCK.unpack_from(ring, base)
        at = base + offset
        for _ in range(count):
            step, kept, start = packet(ring, at)
            parts.append(ring[at + 4 : at + 20])
            parts.append(ring[at + start : at + start + kept])
            at += step
        return parts

    def newest_at_s(self) -> float:
        """Return when the newest packet of the oldest block crossed the interface, in epoch seconds."""
        seconds, nanoseconds = _NEWEST_AT.unpack_from(self._ring, self._oldest * BLOCK_BYTES)
        return float(seconds + nanoseconds / 1e9)

    def give_back(self) -> None:
        """Let the kernel fill the oldest block again."""
        assert self._held
        publish(self._ring, self._oldest * BLOCK_BYTES + _STATUS_AT, _TO_KERNEL, ctypes.c_uint32)
        self._oldest = (self._oldest + 1) % self.block_count
        self._held -= 1

    def send(self, packet: bytes, mac: bytes) -> None:
        """Send an IP packet to a neighbour; the kernel adds the Ethernet header. A full queue loses it."""
        kind = _ETH_P_IPV6 if packet[0] >> 4 == 6 else _ETH_P_IP
        try:
            self._socket.sendto(packet, socket.MSG_DONTWAIT, (self.interface, kind, 0, 0, mac))
        except OSError:
            return

    def counts(self) -> RingCounts:
        """Return what passed the filter and what was dropped for want of room, since the ring was made."""
        answer = self._socket.getsockopt(SOL_PACKET, PACKET_STATISTICS, 12)
        packets, drops, _ = struct.unpack("=III", answer)
        self._packets += packets
        self._drops += drops
        return RingCounts(self._packets, self._drops)

    def error(self) -> int:
        """Return and clear the socket's error: not 0 when the interface went down or away."""
        return self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)

    def close(self) -> None:
        """Give the ring back."""
        self._ring.close()
        self._socket.close()
