"""Run inside a node: ``send MAC ADDRESS`` packets that tell the time, or ``listen`` and print their median latency."""

import socket
import struct
import sys
import time
from statistics import median

from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from nfvportal.datapath.linux.syscalls import wait_precisely

INTERFACE = "lan0"
RATE_PPS = 1000
# The listener's interpreter may start later.
SENT, HEARD = 3000, 1000
_MARK = b"latency!"
_SO_TIMESTAMPNS = 35
_TIME = struct.Struct("=qq")


def send(mac: str, address: str) -> None:
    """Send at a steady rate."""
    parts = FrameParts(
        b"\x0a\1\xfe\1", bytes(map(int, address.split("."))), UDP, _MARK + bytes(8),
        src_port=1024, dst_port=53, eth_dst=bytes.fromhex(mac.replace(":", "")),
    )  # fmt: skip
    begin = build_frame(parts)[:-8]
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    link.bind((INTERFACE, 0))
    wait_precisely()
    next_s = time.monotonic()
    for _ in range(SENT):
        link.send(begin + struct.pack("=q", time.time_ns()))
        next_s += 1 / RATE_PPS
        time.sleep(max(0.0, next_s - time.monotonic()))


def listen() -> float:
    """Return the median, microseconds, from before a packet was sent until the kernel had it here."""
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.ntohs(0x0800))
    link.bind((INTERFACE, 0x0800))
    link.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
    link.settimeout(10)
    found: list[float] = []
    while len(found) < HEARD:
        frame, told, _, _ = link.recvmsg(2048, 64)
        if frame[-16:-8] == _MARK:
            seconds, nanoseconds = _TIME.unpack_from(told[0][2])
            (sent_ns,) = struct.unpack("=q", frame[-8:])
            found.append((seconds * 1_000_000_000 + nanoseconds - sent_ns) / 1000)
    return median(found)


if __name__ == "__main__":
    if sys.argv[1] == "send":
        send(sys.argv[2], sys.argv[3])
    else:
        print(listen())
