"""The process of a packet capture. It gives up root before it reads a packet.

Its argument is a ``Capture`` as JSON. It writes a line of JSON with counts, and then a pcap file with Linux cooked
headers, which suit interfaces with and without Ethernet. Sources: pcap-savefile(5), LINKTYPE_LINUX_SLL, packet(7).
"""

import json
import socket
import struct
import sys
import time
from ipaddress import ip_address
from typing import Final, NamedTuple

from apps.wan.formats.tools import MAX_CAPTURE_BYTES, Capture
from nfvportal.datapath.linux.confinement import credentials
from nfvportal.datapath.linux.socket_buffers import set_receive_buffer

ETH_P_ALL, IPV4, IPV6, ARP = 0x0003, 0x0800, 0x86DD, 0x0806
SOL_PACKET, PACKET_STATISTICS = 263, 6
MAX_PACKET_BYTES, ARP_BYTES, SHORT_HEADER_BYTES = 65_535, 28, 8
_EXTENSIONS: Final = (0, 43, 60)  # of IPv6: hop-by-hop, routing and destination options
_FILE: Final = struct.pack("=IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, MAX_PACKET_BYTES + 16, 113)
_RECORD, _COOKED = struct.Struct("=IIII"), struct.Struct("!HHH8sH")


class Headers(NamedTuple):
    """The size of a packet's headers up to the transport layer, and the ends that they name."""

    size_bytes: int = 0
    addresses: tuple[bytes, ...] = ()
    ports: tuple[int, ...] = ()


def headers_of(kind: int, packet: bytes) -> Headers:
    """Return the headers of a packet without its link layer. What is not understood counts as payload."""
    if kind == ARP:
        return Headers(ARP_BYTES, (packet[14:18], packet[24:28]))
    if kind == IPV4 and len(packet) >= 20:
        at, addresses = 4 * (packet[0] & 0xF), (packet[12:16], packet[16:20])
        protocol = -1 if int.from_bytes(packet[6:8]) & 0x1FFF else packet[9]  # later fragments have no ports
    elif kind == IPV6 and len(packet) >= 40:
        at, protocol, addresses = 40, packet[6], (packet[8:24], packet[24:40])
        while protocol in _EXTENSIONS and len(packet) >= at + 2:
            protocol, at = packet[at], at + 8 * (packet[at + 1] + 1)
    else:
        return Headers()
    if protocol in (socket.IPPROTO_TCP, socket.IPPROTO_UDP) and len(packet) >= at + SHORT_HEADER_BYTES:
        is_tcp = protocol == socket.IPPROTO_TCP and len(packet) > at + 12
        size_bytes = 4 * (packet[at + 12] >> 4) if is_tcp else SHORT_HEADER_BYTES
        return Headers(at + size_bytes, addresses, struct.unpack_from("!HH", packet, at))
    return Headers(
        at + SHORT_HEADER_BYTES * (protocol in (socket.IPPROTO_ICMP, socket.IPPROTO_ICMPV6)), addresses
    )


def capture(opened: socket.socket, asked: Capture) -> tuple[dict[str, object], bytes]:
    """Return the counts and the file."""
    file, count, is_full = bytearray(_FILE), 0, False
    host, until_s = asked.host and ip_address(asked.host).packed, time.monotonic() + asked.duration_s
    while not is_full and (left_s := until_s - time.monotonic()) > 0:
        opened.settimeout(left_s)
        try:
            packet, (_, kind, direction, hardware, sender) = opened.recvfrom(MAX_PACKET_BYTES)
        except TimeoutError:
            break
        headers = headers_of(kind, packet)
        if (host and host not in headers.addresses) or (asked.port and asked.port not in headers.ports):
            continue
        kept = _COOKED.pack(direction, hardware, len(sender), sender, kind)
        kept += packet if asked.has_payload else packet[: headers.size_bytes]
        if not (is_full := len(file) + _RECORD.size + len(kept) > MAX_CAPTURE_BYTES):
            stamp = divmod(time.time_ns() // 1000, 1_000_000)
            file += _RECORD.pack(*stamp, len(kept), _COOKED.size + len(packet)) + kept
            count += 1
    _, dropped_count = struct.unpack("=II", opened.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
    return {"packet_count": count, "missed_count": dropped_count, "is_full": is_full}, bytes(file)


def main() -> None:
    """Capture, and write the result to standard output."""
    asked = Capture(**json.loads(sys.argv[1]))
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as opened:
        set_receive_buffer(opened, MAX_CAPTURE_BYTES)
        opened.bind((asked.interface, ETH_P_ALL))
        credentials.drop(credentials.user_for("wan.capture"), ())
        counts, file = capture(opened, asked)
    sys.stdout.buffer.write(json.dumps(counts).encode() + b"\n" + file)


if __name__ == "__main__":
    try:
        main()
    except OSError as error:
        sys.exit(error.strerror or str(error))
