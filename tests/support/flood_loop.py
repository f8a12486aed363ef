"""The loop of ``rack_flood.py``."""

from nfvportal.datapath.plane.bursts import put_frame, send_frames
from nfvportal.datapath.plane.jit.kernels import compiled
from nfvportal.datapath.plane.memory import load64
from nfvportal.datapath.plane.packet_socket import BURST


@compiled
def put_and_send(burst: int, descriptor: int, rows: int) -> int:
    """Send a full burst; ``rows``: address and size of each frame. Return how many were not taken."""
    for number in range(BURST):
        put_frame(burst, number, load64(rows + 16 * number), load64(rows + 16 * number + 8))
    return send_frames(burst, descriptor, BURST)
