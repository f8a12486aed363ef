"""Builds DNS responses."""

import struct
from ipaddress import ip_address


def answer(name: str, *addresses: str | int, flags: int = 0x8180) -> bytes:
    """Return an answer that leads through an alias as long as an address."""
    asked = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0\0\1\0\1"
    records = [
        (5, b"\2cd\0"),
        *((28 if ":" in str(each) else 1, ip_address(each).packed) for each in addresses),
    ]
    told = b"".join(struct.pack("!HHHIH", 0xC00C, kind, 1, 60, len(data)) + data for kind, data in records)
    return struct.pack("!6H", 7, flags, 1, len(records), 0, 0) + asked + told
