"""How long a fail-closed chain with Suricata passes nothing when its agent restarts or is updated."""

import signal
import socket
import time
from itertools import pairwise

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.inline import SERVER
from tests.bed.network import at
from tests.bed.traffic import repeating
from tests.benchmarks.chains_bulk import isolated, median_row, served_box
from tests.device.chains.agent.attachment.restarting import guarded_chain, restart
from tests.support.foreign import missing_tool


def restart_rows(options: BenchOptions) -> list[Row]:
    """Return the longest gap between datagrams that are sent every 5 ms."""
    if reason := missing_tool("suricata"):
        return [Row("restarts: not measured", None, "s", detail={"why": reason})]
    return isolated("restarts", _measure, options)


def _measure(options):
    gaps_s = {"restart": [], "update": []}
    with served_box(is_router=True) as box:
        box.deploy(guarded_chain())
        box.wait_passes()
        for how in [*gaps_s] * (1 if options.quick else 5):
            if how == "update":
                box.outdate_forwarders()
            gaps_s[how].append(_longest_gap_s(box))
    return [
        median_row(f"restarts: gap at an agent's {how}", one, "s", goal=1.0) for how, one in gaps_s.items()
    ]


def _longest_gap_s(box):
    ends, arrivals_s = [], []
    for host in (box.client, box.server):
        with at(host):
            ends.append(socket.socket(type=socket.SOCK_DGRAM))
    with ends[0] as sender, ends[1] as receiver:
        receiver.bind(("", 7000))
        receiver.settimeout(30)

        def receive():
            receiver.recv(9)
            arrivals_s.append(time.monotonic())

        with repeating(lambda: sender.sendto(b"x", (SERVER, 7000)), 0.005), repeating(receive, 0.001):
            time.sleep(1)
            restart(box, signal.SIGTERM)
            time.sleep(2)
    return max(later - earlier for earlier, later in pairwise(arrivals_s))
