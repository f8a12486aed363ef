"""How long a chain's traffic is interrupted when one of its two servers is lost.

Run as root: ``python -m tests.benchmarks.chains_failover [ROUNDS [CHAIN ...]]``.
"""

import sys
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any, Final

from tests.bed.agents import new_bed
from tests.bed.traffic import wait_answered
from tests.support.waiting import wait_until
from tests.system.boxes.server_pair import ALLOWED, CLIENT, DENIED, ServerPair, received_count, sending

CHAINS: Final[dict[str, dict[str, Any]]] = {
    "built-in": {
        "firewall": {"default": "allow", "rules": [{"action": "deny", "dst": f"{DENIED}/32"}]},
        "monitor": {},
    },
    "suricata": {"suricata_ips": {"rules": f'drop udp any any -> {DENIED} any (msg:"denied"; sid:9000001;)'}},
}
# Flows are offloaded, and the servers report, before the next fault.
SETTLE_S: Final = 3.0
Fault = Callable[[str], AbstractContextManager[None]]


def outage_s(pair: ServerPair, chain: str, fault: Fault) -> float:
    """Return the time from a fault until a new flow gets a response."""
    server = pair.server_of(chain)
    time.sleep(SETTLE_S)
    start_s = time.monotonic()
    with fault(server):
        wait_answered(CLIENT, ALLOWED)
        took_s = time.monotonic() - start_s
        wait_until(lambda: pair.server_of(chain) != server, "the chain has moved", every_s=0.2)
        time.sleep(SETTLE_S)
    return took_s


def main(rounds: int, names: list[str]) -> None:
    """Print one line per chain and fault."""
    with new_bed() as bed:
        pair = ServerPair(bed)
        faults = {"killed": pair.killed, "cut off": pair.cut_off, "fabric only": pair.fabric_unplugged}
        for name in names:
            pair.deploy(name, CHAINS[name])
            with sending(ALLOWED), sending(DENIED):
                before = received_count(DENIED)
                for label, fault in faults.items():
                    times_s = []
                    for _ in range(rounds):
                        server = pair.server_of(name)
                        times_s.append(outage_s(pair, name, fault))
                        if fault == pair.fabric_unplugged:
                            with pair.killed(server):  # a restart ends the hold-down
                                time.sleep(SETTLE_S)
                        pair.wait_ready()
                    passed = received_count(DENIED) - before
                    shown = ", ".join(f"{time_s:.1f}" for time_s in times_s)
                    print(f"{name}, {label}: {shown} s; denied packets passed: {passed}", flush=True)
            bed.operator.run_job(f"chains/chains/{name}/remove")


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 3, sys.argv[2:] or list(CHAINS))
