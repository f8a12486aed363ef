"""A host's DHCP client (RFC 2131) and stub resolver (RFC 1035), on sockets of any namespace, and a mock name server."""

import contextlib
import os
import socket
import struct
import threading
from ipaddress import IPv4Interface
from typing import NamedTuple

COOKIE = bytes([99, 130, 83, 99])
DISCOVER, OFFER, REQUEST, ACK = 1, 2, 3, 5


class Lease(NamedTuple):
    address: str
    options: dict[int, bytes]
    next_server: str

    @property
    def router(self):
        return socket.inet_ntoa(self.options[3])

    @property
    def name_server(self):
        return socket.inet_ntoa(self.options[6][:4])

    @property
    def commands(self):
        """What configures ``eth0`` with it."""
        own = IPv4Interface(f"{self.address}/{socket.inet_ntoa(self.options[1])}")
        return [
            "ip -4 address flush dev eth0",
            f"ip address add {own} dev eth0",
            f"ip route replace default via {self.router}",
        ]


def dhcp_lease(link, mac, name="", timeout_s=5):
    """Return a lease for ``eth0``; ``None`` if no server gives one. Closes the UDP socket ``link``."""
    header = (
        b"\1\1\6\0" + os.urandom(4) + b"\0\0\x80\0" + bytes(16) + bytes.fromhex(mac.replace(":", ""))
    ).ljust(236, b"\0")
    wishes = {
        55: bytes([1, 3, 6, 15, 42, 43, 66, 67, 121, 132, 160]),
        **({12: name.encode()} if name else {}),
    }

    def exchange(kind, expected, more):
        options = b"".join(
            bytes([code, len(value)]) + value for code, value in {53: bytes([kind]), **wishes, **more}.items()
        )
        link.sendto(header + COOKIE + options + b"\xff", ("255.255.255.255", 67))
        while True:
            reply = link.recv(1500)
            if reply[4:8] == header[4:8] and (found := _options(reply[240:]))[53] == bytes([expected]):
                return Lease(socket.inet_ntoa(reply[16:20]), found, socket.inet_ntoa(reply[20:24]))

    with link, contextlib.suppress(TimeoutError):
        link.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        link.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        link.bind(("", 68))
        link.settimeout(timeout_s)
        offer = exchange(DISCOVER, OFFER, {})
        return exchange(REQUEST, ACK, {50: socket.inet_aton(offer.address), 54: offer.options[54]})
    return None


def _options(data):
    found = {}
    while data[0] != 255:
        found[data[0]], data = data[2 : 2 + data[1]], data[2 + data[1] :]
    return found


def resolve(link, server, name, timeout_s=0.3):
    """Return a name's IPv4 address; empty without one. Closes the UDP socket ``link``."""
    question = b"".join(bytes([len(label)]) + label for label in name.encode().split(b".")) + struct.pack(
        "!xHH", 1, 1
    )
    with link, contextlib.suppress(OSError):
        link.settimeout(timeout_s)
        link.connect((server, 53))
        link.send(os.urandom(2) + struct.pack("!HH6x", 0x0100, 1) + question)
        reply = link.recv(512)
        return socket.inet_ntoa(reply[len(question) + 24 :][:4]) if int.from_bytes(reply[6:8]) else ""
    return ""


@contextlib.contextmanager
def name_server(link, answer=""):
    """On a bound UDP socket, resolve every name to ``answer`` or the query's source. Nothing may cache that."""
    is_over = threading.Event()

    def serve():
        link.settimeout(0.1)
        while not is_over.is_set():
            with contextlib.suppress(OSError):
                query, client = link.recvfrom(512)
                question = query[12 : query.index(b"\0", 12) + 5]
                record = struct.pack("!HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(answer or client[0])
                link.sendto(query[:2] + struct.pack("!HHH4x", 0x8180, 1, 1) + question + record, client)

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()
        link.close()
