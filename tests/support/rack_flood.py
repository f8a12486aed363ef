"""Run inside a node: ``PCAP SECONDS [RATE_PPS]`` sends a file again and again; without a rate, at full speed."""

import json
import math
import struct
import sys
import time
from itertools import accumulate
from pathlib import Path

from apps.chains.engine.packets.capture_file import read_pcap
from nfvportal.datapath.plane.bursts import Burst
from nfvportal.datapath.plane.jit.kernels import load_all
from nfvportal.datapath.plane.packet_socket import BURST, PacketSocket
from nfvportal.datapath.plane.shared_memory import SharedMemory
from tests.support.flood_loop import put_and_send

INTERFACE = "lan0"
# What is later is left out: to make up for it would be a burst at full speed, not the rate that was asked for.
BEHIND_MAX_S = 0.02


def flood(path: Path, seconds: float, rate_pps: float = math.inf) -> dict[str, float]:
    """Send; return how many frames went out, and the time that took."""
    with path.open("rb") as file:
        frames = [frame for _, frame in read_pcap(file)]
    sizes, count = [len(frame) for frame in frames], len(frames) // BURST * BURST
    memory, rows, burst = SharedMemory(sum(sizes)), SharedMemory(16 * len(frames)), Burst()
    memory.write(0, b"".join(frames))
    places = zip(accumulate(sizes, initial=memory.address), sizes, strict=False)
    rows.write(0, b"".join(struct.pack("=2q", *place) for place in places))
    link = PacketSocket(INTERFACE)
    load_all()  # before time counts
    tried = sent = 0
    due_s = started_s = time.monotonic()
    while (now_s := time.monotonic()) < started_s + seconds:
        if due_s > now_s:
            time.sleep(due_s - now_s)
        due_s = max(due_s, now_s - BEHIND_MAX_S) + BURST / rate_pps
        sent += BURST - put_and_send(burst.address, link.fileno(), rows.address + tried % count * 16)
        tried += BURST
    return {"sent": sent, "seconds": now_s - started_s}


if __name__ == "__main__":
    print(json.dumps(flood(Path(sys.argv[1]), *map(float, sys.argv[2:]))))
