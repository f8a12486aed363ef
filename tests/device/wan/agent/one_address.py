"""Kernel MPTCP with three subflows from one client address: the server announces two more ports.

As a program, ``serve`` echoes one connection, and ``ask FILE`` checks the echo of random bursts while FILE exists.
"""

import os
import socket
import sys
import time
from pathlib import Path

CLIENT_NODE, SERVER = "branch-legacy", "10.2.0.10"
PORTS = (6000, 6001, 6002)
BURST_BYTES, MAX_BURSTS = 400_000, 2000


def announce_ports(lab):
    limits = "ip mptcp limits set subflows 4 add_addr_accepted 4"
    endpoints = [f"ip mptcp endpoint add {SERVER} port {port} signal" for port in PORTS[1:]]
    for node, commands in ((CLIENT_NODE, [limits]), ("hq-server", [limits, *endpoints])):
        for command in commands:
            result = lab.exec(node, command.split())
            assert result["exit_code"] == 0, result


def serve(opened):
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    opened.bind((SERVER, PORTS[0]))
    opened.listen()
    with opened.accept()[0] as peer, peer.makefile("rb") as stream:
        while burst := stream.read(BURST_BYTES):
            peer.sendall(burst)


def ask(opened, flag):
    opened.connect((SERVER, PORTS[0]))
    with opened.makefile("rb") as stream:
        for _ in range(MAX_BURSTS):
            opened.sendall(burst := os.urandom(BURST_BYTES))
            assert stream.read(BURST_BYTES) == burst
            if not Path(flag).exists():
                return
            time.sleep(0.05)


if __name__ == "__main__":
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_MPTCP) as end:
        {"serve": serve, "ask": ask}[sys.argv[1]](end, *sys.argv[2:])
