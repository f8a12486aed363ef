"""Sends datagrams to a collector."""

import socket
from collections.abc import Iterable


def send(source: str, port: int, datagrams: Iterable[bytes]) -> None:
    """Send datagrams from an address of loopback."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
        link.bind((source, 0))
        for datagram in datagrams:
            link.sendto(datagram, ("127.0.0.1", port))
