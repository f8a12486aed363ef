"""A whole portal on the topology ``edge``: three slices, and best-effort traffic that overloads every link."""

import contextlib
import json
import os
import signal
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from typing import Any

from nfvportal.lab.client import LabRefused, LabUnavailable
from nfvportal.lab.topology import load_topology
from tests.bed.branch_lab import BranchLab
from tests.bed.portal import PATIENCE, whole_portal
from tests.support import echo_flows
from tests.support.waiting import wait_until

API = "/api/v1/slices/slices/"
SERVER = "10.2.0.10"
LINKS_BPS = {link.name: link.shape.rate_bps for link in load_topology("edge").links if link.shape}
LATENCY_MS = 30
BEST_EFFORT_PORT = 6000
FUNCTIONS = [
    {
        "type": "firewall",
        "params": {"default": "allow", "rules": [{"action": "deny", "src": "10.1.3.10/32"}]},
    },
    {"type": "monitor"},
]
# All three fit on the fiber. Without it, the first two fit on DSL, and the third fits nowhere.
SLICES = {
    "control": {"guaranteed_bps": 1e6, "priority": 900, "latency_ms": LATENCY_MS, "latency_percentile": 99},
    "cameras": {"guaranteed_bps": 3e6, "priority": 500, "functions": FUNCTIONS},
    "backup": {"guaranteed_bps": 4e6, "priority": 100},
}


def _flow(port: int, rate_bps: float, frame_bytes: int = 1400, subnet: int = 1) -> dict[str, Any]:
    rate = {"rate_bps": rate_bps, "frame_bytes": frame_bytes, "is_random": port == BEST_EFFORT_PORT}
    return {"source": f"10.1.{subnet}.10", "port": port, **rate}


FLOWS = {
    # A latency objective holds only within the guaranteed rate.
    "control": _flow(6001, 0.96e6, 400),
    "cameras": _flow(6002, 3.3e6),
    "backup": _flow(6003, 4.4e6),
    **{f"best-effort-{subnet}": _flow(BEST_EFFORT_PORT, 12e6, subnet=subnet) for subnet in (1, 2, 3)},
}
DEVICE_STATE = """
tc qdisc show; ip rule; ip -6 rule; nft list tables; ip -br link | cut -d' ' -f1
ip route show table all | grep -o 'table [0-9][0-9]*' | sort -u
for p in /proc/[0-9]*; do [ $p != /proc/$$ ] && [ $p/ns/net -ef /proc/self/ns/net ] && echo process; done
"""


def shares(measured: dict[str, Any]) -> dict[str, float]:
    """Return each slice's measured rate as a share of its guarantee."""
    return {name: measured[name]["rate_bps"] / one["guaranteed_bps"] for name, one in SLICES.items()}


class SliceLab(BranchLab):
    """Requests slices over REST, and measures them from the lab's hosts."""

    def create(self, name: str) -> None:
        match = {
            "protocol": "udp",
            "destination_prefix": f"{SERVER}/32",
            "destination_ports": FLOWS[name]["port"],
        }
        body = {"name": name, "source": "branch", "destination": "hq", "matches": [match], **SLICES[name]}
        self.operator.post(API, body, status=201)

    def wait_active(self) -> None:
        wait_until(
            lambda: {row["state"] for row in self.rows(API)} == {"active"}, "slices are active", every_s=0.1
        )

    def delete_all(self) -> None:
        for row in sorted(self.operator.rows(API), key=lambda row: bool(row["functions"])):
            self.operator.send("DELETE", f"{API}{row['id']}/", status=204)

    def alarmed(self, kind: str = "slices.degraded") -> set[str]:
        """Return the subjects of the open alarms of a kind."""
        rows = self.portal.ask("SELECT kind, subject FROM alarms_alarm WHERE opened_at IS NOT NULL AND lasts")
        return {subject for one, subject in rows if one == kind}

    def measure(self, seconds: float) -> dict[str, Any]:
        """Send all flows; return their results, and as ``load`` the utilisation of each link and direction."""
        before = self._received_bytes()
        measured = self._run("branch-host", "send", seconds, FLOWS)
        total_s = seconds + echo_flows.WARM_UP_S
        grown = {end: count - before[end] for end, count in self._received_bytes().items()}
        return measured | {
            "load": [8 * count / total_s / LINKS_BPS[link] for (_, link), count in grown.items()]
        }

    def first_replies(self) -> dict[str, float | None]:
        """Return when a host that the chain's firewall allows, and one that it denies, got their first reply."""
        flows = {"allowed": _flow(6002, 2e5), "denied": _flow(6002, 2e5, subnet=3)}
        return {name: one["first_s"] for name, one in self._run("branch-host", "send", 0.01, flows).items()}

    def device_state(self) -> Counter[str]:
        """Return the queues, rules, tables, interfaces and processes of the devices, and specs that name a slice."""
        lines = Counter(
            f"{node}: {line}"
            for node in ("branch-edge", "gw-a", "gw-b")
            for line in self.lab.exec(node, ["sh", "-c", DEVICE_STATE])["stdout"].splitlines()
        )
        named = "SELECT role FROM inventory_desiredstate WHERE spec::text LIKE '%slice%'"
        managed = "SELECT name FROM chains_chain WHERE name LIKE 'slice%'"
        return lines + Counter(name for (name,) in self.portal.ask(f"{named} UNION ALL {managed}"))

    def kill_workers(self, *, skips_timeout: bool = False) -> bool:
        """Kill the job and control workers once the chain's job has started; return whether that interrupted it."""
        newest = "SELECT state FROM jobs_job WHERE kind = 'chains.converge' ORDER BY created_at DESC LIMIT 1"
        pids = self.portal.instance()["pids"]
        wait_until(lambda: self.portal.ask(newest) != [("queued",)], "the job starts")
        for name in ("worker-jobs", "worker-control"):
            os.killpg(pids[name], signal.SIGKILL)
        is_interrupted = self.portal.ask(newest) == [("running",)]
        if skips_timeout:
            self.portal.ask(
                "UPDATE jobs_job SET heartbeat_at = now() - interval '1 minute', enqueued_at = NULL "
                "WHERE state = 'running'"
            )
        return is_interrupted

    def serve(self) -> None:
        """Echo until the lab ends. Best-effort packets return twice, to overload that direction too."""
        ports = {flow["port"]: 1 for flow in FLOWS.values()} | {BEST_EFFORT_PORT: 2}
        with contextlib.suppress(LabUnavailable, LabRefused, AssertionError):
            self._run("hq-server", "serve", 1800, ports)

    def _run(self, node: str, mode: str, seconds: float, table: dict[Any, Any]) -> Any:
        argv = [sys.executable, "-I", echo_flows.__file__, mode, SERVER, str(seconds), json.dumps(table)]
        done = self.lab.exec(node, argv, seconds + 60)
        assert done["exit_code"] == 0, done
        return json.loads(done["stdout"])

    def _received_bytes(self) -> dict[tuple[str, str], int]:
        return {
            (node, row["ifname"].removeprefix("wan-")): row["stats64"]["rx"]["bytes"]
            for node in ("gw-a", "gw-b")
            for row in json.loads(self.lab.exec(node, ["ip", "-j", "-s", "link"])["stdout"])
            if row["ifname"].startswith("wan-")
        }


@contextlib.contextmanager
def slice_lab(**settings: str) -> Iterator[SliceLab]:
    """Yield the lab once its links are measured and traffic passes."""
    with whole_portal("--topology", "edge", **settings) as portal:
        lab = SliceLab(portal)
        portal.manage("shell", "--command", PATIENCE)
        threading.Thread(target=lab.serve, daemon=True).start()
        lab.wait_settled()
        wait_until(lambda: all(lab.first_replies().values()), "traffic passes")
        ready = """
            SELECT 1 FROM events_event WHERE type = 'chains.trial.state'
            AND (SELECT count(rtt_ms) FROM wan_linklatest) = 3
        """
        wait_until(lambda: portal.ask(ready), "links and NFs are measured", every_s=0.2)
        yield lab
