"""A veth pair, and frames to send over it."""

import socket
import subprocess
from collections.abc import Sequence

from tests.support import mptcp_packets as packets
from tests.support.mptcp_packets import Segment

NOPS = b"\x01"
TIMES = b"\x08\x0a" + bytes(8)
DSS = packets.dss(ack=7, dsn=1 << 40, ssn=9, map_bytes=1400)
DATA = Segment(options=NOPS * 2 + TIMES + DSS, payload=bytes(1300))


def make_wire() -> None:
    """Connect two interfaces, ``left`` and ``right``."""
    lines = "link add left type veth peer name right\nlink set left up\nlink set right up\n"
    subprocess.run(["ip", "-batch", "-"], input=lines, text=True, check=True)


def send(frames: Sequence[bytes], times: int = 1) -> None:
    """Send frames over ``left``."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as link:
        link.bind(("left", 0))
        for _ in range(times):
            for frame in frames:
                link.send(frame)
