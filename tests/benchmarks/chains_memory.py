"""The memory of a branch gateway with every app on, after bulk TCP has passed through all of them.

The gateway is enrolled with a real portal. It has tunnels, QoS and the TCP proxy; a classifier and a server with a
firewall, an MPTCP-aware Suricata and the monitor of a slice; an MPTCP sensor and enforcer; and the role cluster.switch.

Counted is the PSS of every process in the gateway's network namespace and of their descendants:

- Packet rings are included: the kernel allocates them, and the processes map them.
- Third-party daemons have a row of their own: Suricata, and wireguard-go where the kernel has no WireGuard.
- Socket buffers, nftables, other kernel memory, and page cache that no process maps are not included.
- A page of a file counts in full unless another of these processes maps it too. The kernel's own PSS would share it
  with the portal and the other agents, which on a real gateway run elsewhere.
"""

import json
import re
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from apps.mptcp.engine import KERNEL_SET
from nfvportal.datapath.linux.commands import ProgramMissingError, find_program
from nfvportal.datapath.plane.jit.builds import wait_until_ready
from nfvportal.lab.launch import LabForbidden
from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests.bed.agents import FROM_ARCHIVE, Bed, new_bed
from tests.bed.internet import HOSTS, WEB, company
from tests.bed.network import inside, ip, pids_of
from tests.bed.processes import run
from tests.bed.rack import loops_ensure
from tests.benchmarks.process_memory import Usage, descendants, usage_of
from tests.support.split_marker import PARAMS
from tests.support.waiting import wait_until
from tests.system.internet.features import DENIED, GATEWAY, SLICE, SLICE_HOST

GOAL_MB = 250.0
ROLES = ("mptcp.sensor", "mptcp.enforcer", "cluster.switch")
FIREWALL = {"default": "allow", "rules": [{"action": "deny", "proto": "tcp", "dst_port": [DENIED]}]}
NFS = [
    {"name": "firewall", "type": "firewall", "params": FIREWALL},
    {"name": "ips", "type": "suricata_ips", "params": PARAMS["suricata_ips"], "is_mptcp_aware": True},
]


def memory_rows(options: BenchOptions) -> list[Row]:
    """Return the memory of the agent's processes, and that of third-party daemons."""
    try:
        for program in ("iperf3", "suricata"):
            find_program(program)
        with full_gateway() as bed:
            _transfer(bed, 1 if options.quick else 5)
            usages = usage_of(gateway_processes())
    except (LabForbidden, ProgramMissingError) as error:
        return [Row("memory: not measured", None, "MB", detail={"why": str(error)})]
    own = [usage for usage in usages if _is_python(usage)]
    others = [usage for usage in usages if usage not in own]
    return [
        _row("memory: gateway with every app, the agent's processes (PSS)", own, GOAL_MB),
        _row("memory: gateway with every app, third-party daemons (PSS)", others, None),
    ]


@contextmanager
def full_gateway() -> Iterator[Bed]:
    """Yield a company whose first branch has every app on."""
    loops_ensure()
    wait_until_ready(KERNEL_SET)
    # The agents import from their archive, as installed ones do. That takes more heap than a checkout's bytecode.
    with new_bed(partial(company, environment=FROM_ARCHIVE)) as bed:
        operator = bed.operator
        ip("hq-host", f"address add {SLICE_HOST}/24 dev eth0")
        operator.change_pair(
            "b1",
            internet_access="local",
            has_tcp_proxy=True,
            traffic_classes=["voice", "interactive", "bulk"],
        )
        operator.attach(site="b1", name=GATEWAY, mode="routed", lan_interface="lan0")
        device = operator.get(f"inventory/devices/{operator.wait_attached(GATEWAY)}/")
        operator.change("inventory/devices", {"name": GATEWAY}, roles=[*device["roles"], *ROLES])
        sensor = json.dumps({"interface": "lan0", "sampling_ratio": 0.1}).encode()
        status, _, body = operator.browser.request(
            "PUT", f"/api/v1/mptcp/sensors/{GATEWAY}/", sensor, "application/json", "*"
        )
        assert status < 300, body
        operator.call("chains/chains", name="site", attachment=GATEWAY, rate_pps=1000, nfs=NFS)
        operator.apply("site")
        operator.wait_up()
        path = f"/api/v1/slices/slices/{operator.call('slices/slices', **SLICE)['id']}/"
        wait_until(lambda: operator.get(path)["state"] == "active", "the slice is active", every_s=0.3)
        operator.wait_applied(GATEWAY)
        yield bed


def _transfer(bed: Bed, duration_s: int) -> None:
    """Upload and download through the proxy, the slice and the local break-out."""
    for host, address in (("hq-host", HOSTS["hq"]), ("hq-host", SLICE_HOST), ("web", WEB)):
        log = bed.start(host, "iperf3", "-s", "-B", address, "--forceflush")
        wait_until(lambda log=log: "listening" in log.read_text(), "iperf3 listens")
        run(*inside("b1-host", "iperf3", "-c", address, "--bidir", "-t", str(duration_s)))


def gateway_processes() -> set[int]:
    """Return the processes of the gateway, with those of NFs in network namespaces of their own."""
    return descendants(pids_of(GATEWAY))


def _row(figure: str, usages: list[Usage], goal_mb: float | None) -> Row:
    by_name: Counter[str] = Counter()
    for usage in usages:
        by_name[_name(usage)] += usage.bytes_by_kind.total()
    detail = {
        "by_process_mb": _in_mb(by_name),
        "by_kind_mb": _in_mb(sum((usage.bytes_by_kind for usage in usages), Counter())),
        "process_count": len(usages),
        "kernel_pss_mb": round(sum(usage.kernel_pss_bytes for usage in usages) / 1e6, 1),
    }
    return Row(figure, by_name.total() / 1e6, "MB", goal_mb, detail=detail)


def _in_mb(sizes: Counter[str]) -> dict[str, float]:
    return {name: round(size_bytes / 1e6, 1) for name, size_bytes in sizes.most_common()}


def _is_python(usage: Usage) -> bool:
    return Path(usage.argv[0]).name.startswith("python")


def _name(usage: Usage) -> str:
    """Return a program's name or a Python process's module. NFs count as the server's forwarder."""
    found = re.search(r" -m (\S+(?: server| classifier)?)", " ".join(usage.argv))
    return found[1] if found else Path(usage.argv[0]).name


if __name__ == "__main__":
    print(format_table(memory_rows(BenchOptions(quick="--quick" in sys.argv))))
