"""Part ``operated`` of suite ``chains``: what an operator does through the portal, while 150 000 packets/s pass.

Portal, lab and generator share this machine with the chain.
"""

import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from apps.chains.seeds import BALANCER, EDGE
from nfvportal.lab.bring_up import require_tools
from nfvportal.lab.client import LabClient
from nfvportal.lab.isolation import probe_isolation
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.portal import WholePortal, whole_portal
from tests.bed.rack import loops_ensure, nf_pids
from tests.benchmarks.chains_speed import CHAIN_ENDS, FLOOD, FLOWS, capture_of
from tests.support.chain_specs import SERVERS

RATE_PPS, STEP_S = 150_000, 12
# The sink's interface also receives ARP and neighbour discovery, which would hide lost frames.
COUNTER = (
    "table netdev bench { counter arrived {}; chain sink { "
    'type filter hook ingress device "lan0" priority 0; ip protocol udp counter name arrived; }; }'
)
CHAIN = {
    "name": "busy",
    "rate_pps": RATE_PPS,
    "packet_bytes": 64,
    "match": {"src": "10.1.128.0/17", "proto": "udp"},
    "nfs": [
        {"name": "firewall", "type": "firewall", "params": EDGE},
        {"name": "monitor", "type": "monitor"},
        {"name": "balancer", "type": "load_balancer", "params": BALANCER},
    ],
}


def operated_rows(options: BenchOptions) -> list[Row]:
    """Return how many frames each step loses."""
    if reason := require_tools() or probe_isolation():
        return [Row("operated: not measured", None, "count", detail={"why": reason})]
    loops_ensure()
    with whole_portal("--topology", "datacenter") as portal:
        return list(operated(portal))


def operated(portal: WholePortal) -> Iterator[Row]:
    """Yield the row of each step, once it is done; each brings a thousand flows more."""
    operator, lab = portal.operator, portal.lab()
    operator.wait_for_trials(len(SERVERS))
    for device in operator.rows("inventory/devices/"):
        if device["name"] == "dc-generator":  # the demo's packets would be counted with ours
            operator.send("PATCH", f"/api/v1/inventory/devices/{device['id']}/", {"roles": []})
    operator.send("POST", "chains/chains/", CHAIN, status=201)
    assert (added := lab.exec("dc-sink", ["nft", COUNTER]))["exit_code"] == 0, added

    def apply(instances: int) -> None:
        operator.send("PUT", "chains/chains/busy", {**CHAIN, "instances": instances})
        operator.apply("busy")

    steps: dict[str, Callable[[], None]] = {
        "apply": lambda: apply(1),
        "leave it alone": lambda: None,
        "split over two servers": lambda: apply(2),
        "let new flows reach both": lambda: None,
        "split over three": lambda: apply(3),
        "kill functions": lambda: _kill(lab),
    }
    for number, (name, step) in enumerate(steps.items(), 1):
        capture = capture_of(portal.paths.state, 60, number * FLOWS, *CHAIN_ENDS)
        yield _row(lab, capture, name, step)


def _kill(lab: LabClient) -> None:
    """Kill the processes that the forwarders have started for network functions."""
    for server in SERVERS:
        assert lab.exec(server, ["kill", "-KILL", *nf_pids(lab, server)])["exit_code"] == 0


def _row(lab: LabClient, capture: Path, name: str, step: Callable[[], None]) -> Row:
    def arrived() -> int:
        time.sleep(2)  # nothing is under way
        listed = lab.exec("dc-sink", ["nft", "--json", "list counter netdev bench arrived"])["stdout"]
        return int(json.loads(listed)["nftables"][-1]["counter"]["packets"])

    before = arrived()
    with ThreadPoolExecutor(1) as pool:
        flood = pool.submit(lab.exec, "dc-generator", [*FLOOD, str(capture), str(STEP_S), str(RATE_PPS)], 60)
        time.sleep(2)
        step()
        assert not flood.done(), f"{name} took longer than the traffic"
    sent = json.loads(flood.result()["stdout"])["sent"]
    detail = {"rate_pps": round(sent / STEP_S)}
    return Row(
        f"operated: {name}, frames lost", sent - (arrived() - before), "count", 0.0, n=sent, detail=detail
    )
