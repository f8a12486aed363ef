"""Tries connections on the simulated Internet."""

import os
import select
import shutil
import socket

import pytest

from tests.device.wan.agent.internet_bed import HOST, SERVER, InternetBed

# Prints the verdict of Explain a packet from the host to the Internet, and the guards that it meets.
TRACE = f"""
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.datapath.linux.tracer import trace_packet
trace = trace_packet(Packet(source="{HOST}", destination="{SERVER}", protocol="udp", destination_port=9))
print(trace.verdict, *sorted({{event.table for event in trace.events if "guard_" in event.table}}))
"""
needs_root_and_wireguard = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("wg"), reason="needs root and wireguard-tools"
)


def datagram_source(client: socket.socket, server: socket.socket, address: str = SERVER) -> str:
    """Send a datagram, and return its source on arrival; empty if it is lost."""
    client.sendto(b"x", (address, server.getsockname()[1]))
    return server.recvfrom(8)[1][0] if select.select([server], [], [], 0.1)[0] else ""


def connects(bed: InternetBed, node: str, address: str, port: int, origin: str = "net") -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with (
        bed.open(node, socket.SOCK_STREAM, port, family) as listener,
        bed.open(origin, socket.SOCK_STREAM, 0, family) as client,
    ):
        listener.listen()
        client.settimeout(0.2)
        return client.connect_ex((address, port)) == 0
