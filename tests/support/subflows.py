"""Multipath TCP connections built packet by packet, and a strict reader of plain TCP as the oracle."""

import hashlib
import ipaddress
import struct
from collections import defaultdict
from pathlib import Path

from apps.chains.engine.packets.capture_file import read_pcap
from apps.chains.engine.packets.checksum import word_sum
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import parse

FIN, SYN, RST, ACK = 1, 2, 4, 16
MARKER = b"NFVPORTAL-TEST-MARKER-0001"
CAPTURES = Path(__file__).parents[1] / "unit" / "chains" / "captures"
# Recorded from Linux in network namespaces: name -> the number of subflows.
SUBFLOW_COUNTS = {
    "split-2-subflows": 2,
    "split-2-subflows.reassembled": 1,
    "whole-on-1-subflow": 2,
    "dropped-then-reinjected": 2,
}


def capture(name):
    with (CAPTURES / f"{name}.pcap").open("rb") as file:
        return [frame for _, frame in read_pcap(file)]


def option(body):
    return bytes((30, len(body) + 2)) + body


class Peers:
    """Both ends of a connection. Side 0 is the client."""

    def __init__(self, rng, version=1):
        self.rng, self.version, self.keys = rng, version, [rng.randbytes(8), rng.randbytes(8)]

    def digest(self, side):
        return hashlib.new("sha256" if self.version else "sha1", self.keys[side]).digest()

    def dsn(self, side, offset, size):
        return ((int.from_bytes(self.digest(side)[-8:]) + 1 + offset) % 256**size).to_bytes(size)

    def capable(self, keys):
        return option(bytes((self.version, 1)) + keys)


class Subflow:
    def __init__(self, peers, *, is_ipv6=False, server=1, port=0):
        self.peers, rng = peers, peers.rng
        prefix = "2001:db8::" if is_ipv6 else "192.0.2."
        self.addresses = [
            ipaddress.ip_address(f"{prefix}{n}").packed for n in (rng.randrange(10, 99), server)
        ]
        self.ports = [port or rng.randrange(1024, 65536), 80]
        self.isns, self.sent = [2**32 - rng.randrange(1, 3000) for _ in "cs"], [0, 0]

    def frame(self, side, flags=ACK, options=b"", data=b"", *, position=None, acked=0, **more):
        options += b"\1" * (-len(options) % 4)
        position = -1 if flags & SYN else self.sent[side] if position is None else position
        self.sent[side] = max(self.sent[side], max(position, 0) + len(data))
        parts = FrameParts(
            self.addresses[side], self.addresses[1 - side], 6, options + data, self.ports[side], self.ports[1 - side],
            seq=(self.isns[side] + 1 + position) % 2**32, ack=(self.isns[1 - side] + 1 + acked) % 2**32,
            tcp_flags=flags, **more,
        )  # fmt: skip
        packet = parse(build_frame(parts))
        packet.replace(packet.l4 + 12, 2, (20 + len(options)) << 10 | flags)
        return bytes(packet.data)

    def open(self):
        peers = self.peers
        return [
            self.frame(0, SYN, peers.capable(b"" if peers.version else peers.keys[0])),
            self.frame(1, SYN | ACK, peers.capable(peers.keys[1])),
            self.frame(0, ACK, peers.capable(b"".join(peers.keys))),
        ]

    def join(self, side=0):
        return [
            self.frame(side, SYN, option(b"\x10\1" + self.peers.digest(1 - side)[:4] + bytes(4))),
            self.frame(1 - side, SYN | ACK, option(b"\x10\0" + bytes(12))),
            self.frame(side, ACK, option(b"\x10\0" + bytes(20))),
        ]

    def data(self, side, offset, data, *, mapped_bytes=None, is_final=False, **more):
        size, checksum = self.peers.rng.choice((4, 8)), self.peers.rng.choice((b"", b"xx"))
        mapping = struct.pack(
            "!IH", self.sent[side] + 1, (len(data) if mapped_bytes is None else mapped_bytes) + is_final
        )
        head = bytes((0x20, 4 | size & 8 | 16 * is_final))
        return self.frame(
            side, ACK, option(head + self.peers.dsn(side, offset, size) + mapping + checksum), data, **more
        )

    def ack(self, side, offset):
        """Acknowledge the stream of a side."""
        size = self.peers.rng.choice((4, 8))
        return self.frame(
            1 - side, ACK, option(bytes((0x20, 1 | size >> 3 << 1)) + self.peers.dsn(side, offset, size))
        )


def streams_of(frames):
    """Return the bytes of each flow, with ``?`` for gaps; assert valid checksums, order and no overlap."""
    streams, isns = defaultdict(bytes), {}
    for packet in map(parse, frames):
        key, segment = packet.flow_key(), packet.data[packet.l4 :]
        assert (word_sum(packet.addresses()) + 6 + len(segment) + word_sum(segment)) % 0xFFFF == 0
        assert packet.ip_version == 6 or word_sum(packet.data[packet.l3 : packet.l4]) == 0
        seq, data = int.from_bytes(segment[4:8]), packet.data[packet.payload :]
        if segment[13] & SYN:
            isns[key], streams[key] = seq, b""
        elif data:
            offset = (seq - isns[key] - 1) % 2**32
            assert len(streams[key]) <= offset < 2**24
            streams[key] = streams[key].ljust(offset, b"?") + data
    return list(streams.values())
