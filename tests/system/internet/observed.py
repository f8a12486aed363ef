"""Sends single packets from branch 1's host, and sees what really happens to them."""

import itertools
import re
import select
import socket
from contextlib import contextmanager
from typing import NamedTuple

from tests.bed.internet import HOSTS, PUBLIC, WEB
from tests.bed.network import nft, socket_of

FORWARDED_PORT = 8600
# Below the kernel's own choices, and never used twice: connections are remembered.
SOURCE_PORTS = itertools.count(10_000)
# The last hook before the wire notes the interface and the queue of each forwarded packet.
WITNESS = """table ip witness {
    set left { typeof oifname . meta priority; flags dynamic; }
    chain last { type filter hook postrouting priority 90; }
}"""
LEAKS = """table ip witness {
    chain first { type filter hook prerouting priority -300; iifname down0 jump check; }
    chain check { ip daddr 10.20.0.0/24 counter drop; ip saddr != 192.168.%d.2 counter drop; }
}"""
PORT_FORWARD = "table ip inbound { chain first { type nat hook prerouting priority dstnat; %s; }; }"


class Packet(NamedTuple):
    source: str
    destination: str
    protocol: str
    destination_port: int
    source_port: int


class Fate(NamedTuple):
    """The source that the server saw; the interface and tc class by which the gateway forwarded the packet."""

    seen_as: str
    interface: str = ""
    queue: str = ""


def _seen_as(client, server, address, wait_s):
    """Return the source of the client's first packet to an address, as the server sees it."""
    is_tcp = server.type == socket.SOCK_STREAM
    if is_tcp:
        server.listen()
    client.setblocking(False)
    client.connect_ex((address, server.getsockname()[1]))
    if not is_tcp:
        client.send(b"x")
    if not select.select([server], [], [], wait_s)[0]:
        return ""
    if not is_tcp:
        return server.recvfrom(1)[1][0]
    accepted, (source, _) = server.accept()
    accepted.close()
    return source


def send(packet, wait_s):
    """Return the packet's fate."""
    match = f"ip daddr {packet.destination} {packet.protocol} sport {packet.source_port}"
    rule = f"add rule ip witness last {match} add @left {{ oifname . meta priority }}"
    nft("b1-gw", f"flush table ip witness; flush set ip witness left; {rule}")
    with (
        socket_of(
            "web" if packet.destination == WEB else "hq-host", packet.protocol, port=packet.destination_port
        ) as server,
        socket_of("b1-host", packet.protocol, packet.source, packet.source_port) as client,
    ):
        seen_as = _seen_as(client, server, packet.destination, wait_s)
    left = re.search(r'"(\S+)" \. (\w+:\w+)?', nft("b1-gw", "list set ip witness left"))
    return Fate(seen_as, *left.groups("")) if left else Fate(seen_as)


def is_reached_from_outside(provider):
    """Whether a connection to a provider's public address reaches the host, through two port forwards."""
    return is_published(PUBLIC[provider], FORWARDED_PORT)


def is_published(address, port):
    """Whether a connection from the Internet reaches the host, and keeps its source."""
    with socket_of("b1-host", "tcp", port=port) as server, socket_of("web", "tcp") as client:
        return _seen_as(client, server, address, 1) == WEB


def leaked():
    """Return how many packets reached a provider that were for the headquarters' LAN, or had a foreign source."""
    shown = "".join(nft(provider, "list table ip witness") for provider in ("isp1", "isp2"))
    return sum(map(int, re.findall(r"packets (\d+)", shown)))


@contextmanager
def witnesses():
    nft("b1-gw", WITNESS)
    nft("b1-gw", PORT_FORWARD % f"iifname {{ wan1, wan2 }} tcp dport {FORWARDED_PORT} dnat to {HOSTS['b1']}")
    for number in (1, 2):
        nft(f"isp{number}", LEAKS % number)
        nft(
            f"isp{number}",
            PORT_FORWARD % f"iifname up0 tcp dport {FORWARDED_PORT} dnat to 192.168.{number}.2",
        )
    try:
        yield
    finally:
        for name in ("b1-gw", "isp1", "isp2"):
            nft(name, "delete table ip witness; delete table ip inbound")
