"""Reservations as the portal sends them, and paced UDP flows between two lab nodes."""

import contextlib
import random
import socket
import struct
import sys
import time
from typing import NamedTuple

from nfvportal.agent.probe_socket import SO_TIMESTAMPNS, Arrivals

PAYLOAD_BYTES, FRAME_BITS = 1400, 8 * 1442
WARM_UP_S, DRAIN_S = 0.4, 0.1
HAND_OVER = """
import socket, sys
channel = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
channel.connect(sys.argv[1])
socket.send_fds(channel, [b"."], [socket.socket(type=socket.SOCK_DGRAM).detach() for _ in range(int(sys.argv[2]))])
"""


def reservation(number, mbps, links, **more):
    """Return a reservation for remote port 7000 + number. Lower numbers have higher priority."""
    return {
        "number": number,
        "revision": 1,
        "slot": number,
        "priority": 100 - number,
        "links": links,
        "matches": [{"remote_ports": str(7000 + number)}],
        **dict.fromkeys(("up_bps", "down_bps"), mbps * 10**6),
        **dict.fromkeys(("max_up_bps", "max_down_bps"), 10**13),
        "queue_ms": 20,
        "requires_encryption": False,
        **more,
    }


class Received(NamedTuple):
    mbps: float
    median_ms: float
    p99_ms: float


def node_sockets(lab, node, addresses):
    """Return a UDP socket at each address of a node. A process there creates them and hands them over."""
    path = lab.socket_path.with_name("handover")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
        channel.bind(str(path))
        result = lab.exec(node, [sys.executable, "-c", HAND_OVER, str(path), str(len(addresses))])
        path.unlink()
        assert result["exit_code"] == 0, result
        sockets = [socket.socket(fileno=each) for each in socket.recv_fds(channel, 1, len(addresses))[1]]
    for opened, address in zip(sockets, addresses, strict=True):
        opened.setblocking(False)
        opened.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        for option in (socket.SO_SNDBUF, socket.SO_RCVBUF):
            opened.setsockopt(socket.SOL_SOCKET, option, 1 << 22)
        opened.bind(address)
    return sockets


def offer(flows, duration_s):
    """Send ``name -> (sender, receiver, Mbit/s)``; return the rate and one-way delay of what arrived."""
    readers = {name: Arrivals(receiver) for name, (_, receiver, _) in flows.items()}
    sent, delays = dict.fromkeys(flows, 0), {name: [] for name in flows}
    order = random.Random(1)  # a full queue favours whichever flow sends first
    start_s = time.monotonic()
    while (elapsed_s := time.monotonic() - start_s) < WARM_UP_S + duration_s + DRAIN_S:
        for name, (sender, receiver, mbps) in order.sample(list(flows.items()), len(flows)):
            while sent[name] < elapsed_s * mbps * 1e6 / FRAME_BITS:
                sent[name] += 1
                with contextlib.suppress(OSError):
                    sender.sendto(
                        struct.pack("d", time.monotonic()).ljust(PAYLOAD_BYTES), receiver.getsockname()
                    )
            for at_s, data, _ in readers[name].drain():
                if 0 <= at_s - start_s - WARM_UP_S < duration_s:
                    delays[name].append(1000 * (at_s - struct.unpack_from("d", data)[0]))
        time.sleep(0.001)
    return {name: _summary(sorted(each), duration_s) for name, each in delays.items()}


def _summary(delays_ms, duration_s):
    percentiles = (delays_ms[int(share * len(delays_ms))] if delays_ms else 0 for share in (0.5, 0.99))
    return Received(len(delays_ms) * FRAME_BITS / duration_s / 1e6, *percentiles)
