"""TCP connections between the machines of a bed."""

import select
import socket
from contextlib import contextmanager

from tests.device.wan.agent.internet_bed import (
    PORT,
)


def carries(bed, origin, node, address, port=PORT):
    """Whether the server gets the connection. A proxy accepts it before that."""
    with connection(bed, origin, node, address, port, wait_s=0.5) as (_, server):
        return server is not None


@contextmanager
def connection(bed, origin, node, address, port=PORT, target_port=0, wait_s=20):
    with (
        bed.open(node, socket.SOCK_STREAM, target_port or port) as listener,
        bed.open(origin, socket.SOCK_STREAM) as client,
    ):
        listener.listen()
        client.settimeout(wait_s)
        if client.connect_ex((address, port)) or not select.select([listener], [], [], wait_s)[0]:
            yield client, None
            return
        with listener.accept()[0] as server:
            yield client, server


def passes(sender, receiver):
    try:
        sender.send(b"x")
        return bool(select.select([receiver], [], [], 0.5)[0] and receiver.recv(100))
    except OSError:
        return False
