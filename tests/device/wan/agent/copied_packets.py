"""Numbered datagrams, and the links that carry their copies."""

import contextlib
import socket
import struct
from collections.abc import Iterator
from typing import Any

from tests.device.in_namespace import ip_json

IPV4 = 0x0800
MAC = bytes.fromhex("020000000001")


def state_of(**links: tuple[str, int]) -> dict[str, Any]:
    return {
        "links": [
            {"name": name, "state": state, "multiplier": multiplier}
            for name, (state, multiplier) in links.items()
        ]
    }


@contextlib.contextmanager
def wire(name: str) -> Iterator[socket.socket]:
    """Return what sends and receives at the far end of an interface."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(IPV4)) as end:
        end.bind((f"{name}-far", IPV4))
        end.settimeout(0.2)
        yield end


def datagram(to: str, source: str, target: str, port: int, number: int = 0) -> bytes:
    """Return a frame to an interface of ours."""
    mac = bytes.fromhex(ip_json(f"link show {to}")[0]["address"].replace(":", ""))
    body = struct.pack("!HHHH", 7000, port, 12, 0) + b"call"
    head = struct.pack("!BBHHHBBH", 0x45, 0, 32, number, 0, 64, 17, 0)
    head += socket.inet_aton(source) + socket.inet_aton(target)
    total = sum(struct.unpack("!10H", head))
    total = (total & 0xFFFF) + (total >> 16)
    head = head[:10] + struct.pack("!H", ~(total + (total >> 16)) & 0xFFFF) + head[12:]
    return mac + MAC + struct.pack("!H", IPV4) + head + body


def numbers(end: socket.socket) -> list[int]:
    """Return the identification of each call that comes out of a wire."""
    found = []
    with contextlib.suppress(TimeoutError):
        while True:
            frame, sender = end.recvfrom(2000)
            if frame.endswith(b"call") and sender[2] != socket.PACKET_OUTGOING:
                found.append(int(struct.unpack_from("!H", frame, 18)[0]))
    return found
