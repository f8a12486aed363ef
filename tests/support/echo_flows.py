"""UDP flows at fixed rates and their echo server, run as a script in lab nodes.

    echo_flows.py serve ADDRESS SECONDS '{"PORT": COPIES}'
    echo_flows.py send ADDRESS SECONDS '{"NAME": {"source":, "port":, "rate_bps":, "frame_bytes":, "is_random":}}'

A packet counts once it is back, so a rate holds for both directions. Kernel timestamps keep the scheduling of these
two programs out of the round-trip times.
"""

import json
import os
import random
import select
import socket
import struct
import sys
import time
from contextlib import suppress

SO_TIMESTAMPNS = 35
HEADER_BYTES = 42
WARM_UP_S = 1.0
STAMP = struct.Struct("d")


def _bound(address, port):
    sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    sock.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
    sock.bind((address, port))
    return sock


def _receive(sock):
    """Return a packet's size, sender, time of arrival and age on arrival."""
    data, ((_, _, stamp),), _, peer = sock.recvmsg(2048, 64)
    seconds, nanoseconds = struct.unpack("ll", stamp)
    at_s = seconds + nanoseconds / 1e9
    return len(data), peer, at_s, at_s - STAMP.unpack_from(data)[0]


def _transmit(sock, size, peer, age_s=0.0):
    with suppress(BlockingIOError):
        sock.sendto(STAMP.pack(time.time() - age_s).ljust(size), peer)


def serve(address, seconds, ports):
    copies = {_bound(address, int(port)): count for port, count in ports.items()}
    end_s = time.time() + seconds
    while time.time() < end_s:
        for sock in select.select(copies, [], [], 1)[0]:
            size, peer, _, age_s = _receive(sock)
            for _ in range(copies[sock]):
                _transmit(sock, size, peer, age_s)


def send(address, seconds, flows):
    names = {_bound(flow["source"], 0): name for name, flow in flows.items()}
    rng, due_s = random.Random(1), dict.fromkeys(names, time.time())
    start_s = time.time() + WARM_UP_S
    rtts_ms, first_s = {name: [] for name in flows}, {}
    while (now_s := time.time()) < start_s + seconds:
        for sock, name in names.items():
            if due_s[sock] <= now_s:
                flow = flows[name]
                _transmit(sock, flow["frame_bytes"] - HEADER_BYTES, (address, flow["port"]))
                gap_s = 8 * flow["frame_bytes"] / flow["rate_bps"]
                due_s[sock] += gap_s * (rng.expovariate(1) if flow["is_random"] else 1)
        for sock in select.select(names, [], [], max(0, min(due_s.values()) - time.time()))[0]:
            _, _, at_s, age_s = _receive(sock)
            first_s.setdefault(names[sock], at_s)
            if at_s >= start_s:
                rtts_ms[names[sock]].append(1000 * age_s)
    return {
        name: {
            "first_s": first_s.get(name),
            "rate_bps": len(values) * 8 * flows[name]["frame_bytes"] / seconds,
            **{
                f"p{n}_ms": sorted(values)[len(values) * n // 100] if values else float("inf")
                for n in (50, 99)
            },
        }
        for name, values in rtts_ms.items()
    }


if __name__ == "__main__":
    mode, address, seconds, table = sys.argv[1:]
    # Beside another portal, an ordinary share of the CPU does not generate these rates.
    with suppress(OSError):
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))
    json.dump({"serve": serve, "send": send}[mode](address, float(seconds), json.loads(table)), sys.stdout)
