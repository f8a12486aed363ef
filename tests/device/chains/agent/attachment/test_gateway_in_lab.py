"""A chain in routed mode on a branch's WAN gateway."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from apps.chains.engine.plane.compile import CLASSIFIER
from tests.bed.inline import DENIED_PORT, OPEN_PORT, ROLE
from tests.bed.rack import loops_ensure
from tests.device.chains.agent.rack_chains import ONE, chain_of
from tests.device.wan.agent.branch import running_branch
from tests.support.chain_specs import MACS, specs_of
from tests.support.waiting import PATIENCE_S, wait_until

HQ, SIZE_BYTES = "10.2.0.10", 5_000_000
TRANSFER = [sys.executable, "-m", "tests.support.transfer"]
RULES = [
    {"action": "deny", "proto": "tcp", "dst_port": DENIED_PORT},
    {"action": "allow", "src": "10.1.0.0/16"},
]
# Nothing listens there: a reset would show that the SYN has passed.
KNOCK = f"import socket; socket.create_connection(('{HQ}', {DENIED_PORT}), 0.5)"


def test_a_transfer_is_filtered_through_a_failover(tmp_path: Path) -> None:
    loops_ensure()
    with running_branch(multiplier=20) as branch, ThreadPoolExecutor() as pool:

        def chain_bytes() -> int:
            (link,) = json.loads(branch.output("gw-a", "ip -json -s link show nfvc-egress"))
            return int(link["stats64"]["rx"]["bytes"])

        branch.output("gw-a", f"ip link add fabric0 address {MACS[CLASSIFIER]} up type veth peer fabric1")
        branch.output("gw-a", f"ip link set fabric1 address {MACS[ONE]} up")
        server, classifier = specs_of(chain_of(("firewall", "firewall", {"rules": RULES})), "gw-a")
        for role, spec in (("chains.server", server), (ROLE, classifier | {"mode": "routed", "egress": ""})):
            branch.journals["gw-a"].want(role, spec)
            wait_until(lambda name=f"{role}.state": branch.journals["gw-a"].news(name), role)  # type: ignore[misc]
        states = partial(branch.journals["gw-a"].news, f"{ROLE}.state")
        wait_until(lambda: "attachment" in states()[-1], "the chain is attached")

        ready = tmp_path / "ready"
        serve = [*TRANSFER, "serve", str(OPEN_PORT), str(ready)]
        ends = [pool.submit(branch.lab.exec, "hq-server", serve, PATIENCE_S)]
        wait_until(ready.exists, "the server listens")
        fetch = [*TRANSFER, "fetch", HQ, str(OPEN_PORT), str(SIZE_BYTES)]
        ends.append(pool.submit(branch.lab.exec, "branch-legacy", fetch, PATIENCE_S))
        wait_until(lambda: chain_bytes() > SIZE_BYTES / 50, "the transfer runs")
        branch.lab.fault("fiber", "blackhole")
        wait_until(lambda: branch.link_of(1) != "fiber", "the gateway has failed over")

        knock = branch.lab.exec("branch-legacy", [sys.executable, "-c", KNOCK], PATIENCE_S)
        assert "timed out" in knock["stderr"]
        results = [json.loads(end.result()["stdout"]) for end in ends]
        assert [(end["received"], end["is_right"]) for end in results] == [(SIZE_BYTES, True)] * 2
        assert chain_bytes() > SIZE_BYTES
