"""Two links whose far ends the test reads."""

import socket
import struct
from ipaddress import IPv4Address

from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.formats.pair_spec import PairSpec

TCP, UDP = 6, 17
RATE_BPS = 20_000_000


def frame(source: str, number: int, protocol: int = TCP, size: int = 60) -> bytes:
    """Return an Ethernet frame with an IPv4 packet that carries a number."""
    addresses = IPv4Address(source).packed + IPv4Address("10.2.0.10").packed
    header = struct.pack("!BBHHHBBH", 0x45, 0, 20 + size, 0, 0, 64, protocol, 0) + addresses
    return bytes(12) + b"\x08\x00" + header + number.to_bytes(4) + bytes(size - 4)


class Wire:
    """Sends frames out of an interface, as forwarding would."""

    def __init__(self, interface: str) -> None:
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        self._socket.bind((interface, 0))

    def send(self, data: bytes) -> None:
        self._socket.send(data)


def two_links() -> PairSpec:
    """Return side a with links one and two and subnets 1 and 2."""
    links = [
        {"name": name, "interface": interface, "local": f"{net}.1", "peer": f"{net}.2", "rate_bps": RATE_BPS}
        for name, interface, net in (("one", "w1", "192.0.2"), ("two", "w2", "198.51.100"))
    ]
    spec = {
        "side": "a",
        "links": links,
        "virtual_subnets": [{"index": index, "prefix": f"10.1.{index}.0/24"} for index in (1, 2)],
        "remote_prefixes": ["10.2.0.0/24"],
        "map": {"1": "one", "2": "one"},
        "epoch": 1,
        "probe": {"port": 3784, "key": "5a" * 32},
    }
    return parse_pair_spec(spec)
