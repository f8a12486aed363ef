"""Run inside a node: ``send PCAP RATE_PPS``, or ``capture PCAP COUNT IDLE_S DUE`` what arrives."""

import json
import select
import socket
import sys
import time
from pathlib import Path

from apps.chains.engine.packets.capture_file import read_pcap, write_pcap
from nfvportal.datapath.plane.packet_socket import PacketSocket
from tests.support.waiting import PATIENCE_S

INTERFACE = "lan0"
LOOK_EVERY_S = 0.05
ARP = b"\x08\x06"  # the hosts probe their neighbours for seconds after an earlier test's connection


def send(path: Path, rate_pps: float) -> dict[str, float]:
    """Send all frames of a file, each at its time; return how many and how long it took."""
    with path.open("rb") as file:
        frames = [frame for _, frame in read_pcap(file)]
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    link.bind((INTERFACE, 0))
    started_s = time.monotonic()
    for number, frame in enumerate(frames):
        wait_s = started_s + number / rate_pps - time.monotonic()
        if wait_s > 0.0002:
            time.sleep(wait_s)
        link.send(frame)
    return {"sent": len(frames), "seconds": time.monotonic() - started_s}


def capture(path: Path, count: int, idle_s: float, due: int) -> dict[str, float]:
    """Write up to ``count`` frames to a file.

    Stop earlier when all were sent (a file ``.sent`` says so) and nothing came for ``idle_s``. Until ``due`` frames
    have arrived, a gap counts as a slow machine rather than as the end.
    """
    link = PacketSocket(INTERFACE, is_promiscuous=True)
    frames: list[tuple[int, bytes]] = []
    path.with_suffix(".ready").touch()
    poll = select.poll()
    poll.register(link, select.POLLIN)
    is_sent = False
    while len(frames) < count:
        end_after_s = idle_s if len(frames) >= due else PATIENCE_S / 2
        if poll.poll((end_after_s if is_sent else LOOK_EVERY_S) * 1000):
            frames += [(time.time_ns() // 1000, frame) for frame in link.frames() if frame[12:14] != ARP]
        elif is_sent:
            break
        is_sent = path.with_suffix(".sent").exists()
    with path.open("wb") as file:
        write_pcap(file, frames)
    seconds = (frames[-1][0] - frames[0][0]) / 1e6 if frames else 0.0
    return {"captured": len(frames), "seconds": seconds, "overflow": link.overflow_count()}


if __name__ == "__main__":
    if sys.argv[1] == "send":
        print(json.dumps(send(Path(sys.argv[2]), float(sys.argv[3]))))
    else:
        print(json.dumps(capture(Path(sys.argv[2]), int(sys.argv[3]), float(sys.argv[4]), int(sys.argv[5]))))
