"""Finds the link that an IPv6 packet takes."""

import socket

KIND = 0x86DD


def left_by(wires: socket.socket) -> str:
    """Return the interface by which the next such segment left."""
    while True:
        packet, (name, *_) = wires.recvfrom(2000)
        if packet.endswith(b"data") and name.startswith("wan"):
            return str(name.removesuffix("-far"))
