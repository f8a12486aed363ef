"""Raw frames through a transparent box, compared with the sequential chain of reference NFs."""

import socket
from dataclasses import replace

from apps.chains.engine.nfs.network_function import reverse_key
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packets.frame_builder import build_frame
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.plane.return_path import functions_back
from nfvportal.datapath.linux.syscalls import offloads_off
from nfvportal.datapath.plane.offloads import HEADER, NEEDS_CHECKSUM, Offload
from nfvportal.datapath.plane.packet_ring import SOL_PACKET
from nfvportal.datapath.plane.packet_socket import PacketSocket, enlarge_buffers
from tests.bed.network import at
from tests.support.waiting import wait_until

PACKET_VNET_HDR = 15
# Of FrameParts; other frames are the hosts' own.
MAC_PREFIX = b"\x02\0\0\0\0"


def offloaded_frame(parts, mss):
    """Return a TCP frame that the kernel is to segment, and its ``virtio_net_hdr``."""
    frame = bytearray(build_frame(parts))
    l4 = len(frame) - len(parts.payload) - 20
    pseudo_header = int.from_bytes(parts.src + parts.dst) + parts.proto + len(frame) - l4
    frame[l4 + 16 : l4 + 18] = (pseudo_header % 0xFFFF).to_bytes(2)
    return frame, HEADER.pack(*Offload(NEEDS_CHECKSUM, 1 if len(parts.src) == 4 else 4, l4 + 20, mss, l4, 16))


class Wire:
    """Both ends of a box. Its kernel segments what leaves, so the receiver sees what a cable would carry."""

    def __init__(self, box, chain, *, segments=True):
        self.expected, self.found = ([], []), ([], [])
        self._senders, self._receivers = [], []
        self.follow(chain)
        for host, name in ((box.client, "lan0"), (box.server, "wan0")):
            if segments:
                offloads_off(name)
            with at(host):
                self._receivers.insert(0, PacketSocket("eth0"))
                sender = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
                sender.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
                enlarge_buffers(sender)
                sender.bind(("eth0", 0))
                self._senders.append(sender)

    def follow(self, chain):
        """Start new reference NFs."""
        self.nfs = [make_nf(nf.type, nf.params) for nf in chain.nfs]
        self._directions = self.nfs, [self.nfs[index] for index in functions_back(chain)]

    def send(self, parts, *, mss=0, side=0):
        """Send a packet, or with ``mss`` an offloaded TCP frame."""
        if not mss or len(parts.payload) <= mss:
            self.send_frame(build_frame(parts), side)
            return
        self.send_unchecked(*offloaded_frame(parts, mss), side=side)
        for number, start in enumerate(range(0, len(parts.payload), mss)):
            segment = replace(
                parts,
                payload=parts.payload[start : start + mss],
                seq=(parts.seq + start) % 2**32,
                ip_id=(parts.ip_id + number) % 2**16,
                tcp_flags=parts.tcp_flags & (0xFF if start + mss >= len(parts.payload) else ~0x09),
            )
            self._expect(build_frame(segment), side)

    def send_unchecked(self, frame, offload=bytes(HEADER.size), *, side=0):
        self._senders[side].send(offload + frame)

    def send_frame(self, frame, side=0):
        self.send_unchecked(frame, side=side)
        self._expect(frame, side)

    def _expect(self, frame, side):
        packet = parse(frame)
        if all(nf.process(packet, 0) for nf in self._directions[side]):
            self.expected[side].append(bytes(packet.data))

    def reply_to(self, parts):
        """Return the reply to the packet that the chain passed last."""
        key, size = reverse_key(parse(self.expected[0][-1]).flow_key()), len(parts.src)
        ports = {"src_port": int.from_bytes(key[-5:-3]), "dst_port": int.from_bytes(key[-3:-1])}
        return replace(
            parts, src=key[:size], dst=key[size:-5], eth_src=parts.eth_dst, eth_dst=parts.eth_src, **ports
        )

    def receive(self):
        """Collect what arrived; return whether that is as much as expected."""
        for receiver, found in zip(self._receivers, self.found, strict=True):
            while frames := list(receiver.frames()):
                # Parsing writes the checksum 0xFFFF as its equal, 0.
                found += [bytes(parse(frame).data) for frame in frames if frame[6:11] == MAC_PREFIX]
        return all(len(found) >= len(wanted) for found, wanted in zip(self.found, self.expected, strict=True))

    def check(self):
        """Wait for all output, and compare every byte and the order."""
        wait_until(self.receive, "all expected frames arrive", every_s=0.0005)
        for found, wanted in zip(self.found, self.expected, strict=True):
            for one, other in zip(found, wanted, strict=True):
                assert one == other, f"{len(one)} {one[:80].hex()} is not {len(other)} {other[:80].hex()}"
            found.clear()
            wanted.clear()
