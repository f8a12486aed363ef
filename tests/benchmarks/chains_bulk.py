"""Bulk TCP through a chain on one machine, in turn with a kernel that routes with the same rules in nftables.

The part ``inspection`` compares the inspecting chains with an earlier release, and with each other.

Alone: ``python -m tests.benchmarks.chains_bulk [--quick]``. All interfaces keep their default offloads.
"""

import contextlib
import json
import multiprocessing
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from statistics import median

from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.syscalls import die_with_parent
from nfvportal.lab.isolation import probe_isolation
from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests import CHECKOUT
from tests.bed.inline import CLIENT, DENIED_PORT, SERVER, running_box
from tests.bed.network import add_machines, at, machines
from tests.bed.rack import loops_ensure
from tests.device.chains.agent.attachment.inline_chain import FIREWALL, NAT, PUBLIC
from tests.device.chains.agent.rack_chains import chain_of
from tests.device.in_namespace import ip, own_bed
from tests.support.waiting import wait_until
from tests.unit.compatibility.history import has_release, release_extract

SIGNATURES = [
    {"name": f"s{n}", "pattern_hex": random.Random(n).randbytes(8 + n % 24).hex()} for n in range(1000)
]
IDS, IPS = ((kind, kind, {"signatures": SIGNATURES}) for kind in ("ids", "ips"))
EARLIER, NARROW_MTU = "645a898", 1600
# Name -> NFs, whether flows are offloaded, and the goal as a share of the kernel.
CASES = {
    "firewall + NAT, flow offload": ((FIREWALL, NAT), True, 0.9),
    "firewall + NAT, user space": ((FIREWALL, NAT), False, 0.3),
}
INSPECTING = {f"firewall + NAT + {nf[0].upper()}": ((FIREWALL, NAT, nf), True, None) for nf in (IDS, IPS)}
NFTABLES = f"""table ip peer {{
  chain filter {{
    type filter hook forward priority 0; policy drop;
    ct state established,related accept; udp dport {DENIED_PORT} drop; ip saddr {CLIENT} accept;
  }}
  chain nat {{ type nat hook postrouting priority 100; ip saddr 10.1.0.0/24 oifname wan0 snat to {PUBLIC}; }}
}}"""


def bulk_rows(options: BenchOptions) -> list[Row]:
    """Return throughput, CPU time, memory and added latency of each case in both modes."""
    return isolated("bulk", _measure, options)


def isolated(part, measure, options):
    """Return the rows that ``measure`` makes in a private bed."""
    if reason := probe_isolation() or (None if shutil.which("iperf3") else "iperf3 is not installed"):
        return [Row(f"{part}: not measured", None, "ratio", detail={"why": reason})]
    loops_ensure()
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        return pool.submit(_in_own_bed, measure, options).result()


def _in_own_bed(measure, options):
    with own_bed():
        return measure(options)


def _measure(options):
    rows, rounds = [], 1 if options.quick else 3
    with served_box(is_router=True) as kernel:
        ip(f"address add {PUBLIC}/32 dev wan0")
        run_command(["nft", "-f", "-"], NFTABLES)
        for mode in ("transparent", "routed"):
            for name, (nfs, offloads_flows, goal) in (
                CASES | (INSPECTING if mode == "transparent" else {})
            ).items():
                with served_box(is_router=mode == "routed") as box:
                    box.deploy(chain_of(*nfs), offloads_flows=offloads_flows)
                    box.wait_passes()
                    rows += _rows(f"bulk: {mode}, {name}", box, kernel, rounds, goal)
    return rows


def inspection_rows(options: BenchOptions) -> list[Row]:
    """Return the IDS against an earlier release, and the IPS against the IDS."""
    return isolated("inspection", _measure_inspection, options)


def _measure_inspection(options):
    rows, earlier, rounds = [], _earlier_source(), 1 if options.quick else 3
    for name, mtu, goal in (
        (("IDS", None, 1.5), ("IDS without a jumbo fabric", NARROW_MTU, 2.5)) if earlier else ()
    ):
        with _inspecting(IDS, mtu) as box, _inspecting(IDS, mtu, earlier) as peer:
            rows += _ratio_rows(f"inspection: {name}", f"release {EARLIER}", box, peer, rounds, goal)
    with _inspecting(IPS) as box, _inspecting(IDS) as peer:
        return rows + _ratio_rows("inspection: IPS", "IDS", box, peer, rounds, 0.8)


def _earlier_source():
    """Return the earlier release's tree, with its kernels compiled; ``None`` without git history."""
    source = CHECKOUT / "var" / "bench" / EARLIER
    if not source.exists():
        if not has_release(EARLIER):
            return None
        source.mkdir(parents=True)
        release_extract(EARLIER, source, "nfvportal", "apps", "pyproject.toml", "manage.py")
    subprocess.run([sys.executable, "-m", "apps.chains.agent.fast.warming"], cwd=source, check=True)
    return source


@contextlib.contextmanager
def _inspecting(nf, fabric_mtu=None, source=None):
    with served_box(is_router=False) as box:
        for name in ("fabric0", "fabric1") if fabric_mtu else ():
            ip(f"link set {name} mtu {fabric_mtu}")
        box.source = source
        box.deploy(chain_of(FIREWALL, NAT, nf))
        box.wait_passes()
        yield box


def _ratio_rows(name, peer_name, box, peer, rounds, goal):
    runs = [(*transfer(box, *flags), *transfer(peer, *flags)) for flags in [(), ("-R",)] * rounds]
    return compared_rows(name, peer_name, runs, goal)


def compared_rows(name, peer_name, runs, goal):
    """Return the rows of runs, each with our Gbit/s and cores per Gbit/s, then the peer's."""
    rates, costs, peer_rates, peer_costs = zip(*runs, strict=True)
    ratios = [ours / theirs for ours, theirs in zip(rates, peer_rates, strict=True)]
    peer = {"peer_gbps": median(peer_rates), "peer_cores_per_gbps": median(peer_costs)}
    return [
        median_row(name, rates, "Gbit/s", None, "higher", cores_per_gbps=median(costs)),
        median_row(f"{name} / {peer_name}", ratios, "ratio", goal, "higher", **peer),
    ]


@contextlib.contextmanager
def served_box(*, is_router):
    """Yield a machine whose server runs iperf3; the body runs in the machine's namespace."""
    name = new_machine()
    with (
        at(name),
        tempfile.TemporaryDirectory() as directory,
        running_box(Path(directory), is_router=is_router, prefix=f"{name}-") as box,
    ):
        with at(box.server):
            server = subprocess.Popen(["iperf3", "-s"], stdout=subprocess.DEVNULL, preexec_fn=die_with_parent)
            wait_until(lambda: run_command(["ss", "-Hltn"]), "iperf3 listens")
        try:
            yield box
        finally:
            server.kill()
            server.wait()


def new_machine():
    """Add a machine, and return its name."""
    name = f"machine{len(machines())}"
    add_machines(name)
    return name


def move_port(name, machine, new_name):
    """Plug the cable of an interface into another machine."""
    ip(f"link set {name} netns {machine} name {new_name} up")


def _rows(name, box, kernel, rounds, share_goal):
    runs = [(*transfer(box, *flags), *transfer(kernel, *flags)) for flags in [(), ("-R",)] * rounds]
    rates, costs, kernel_rates, kernel_costs = zip(*runs, strict=True)
    shares = [ours / theirs for ours, theirs in zip(rates, kernel_rates, strict=True)]
    return [
        median_row(f"{name}, throughput", rates, "Gbit/s", None, "higher"),
        median_row(
            f"{name}, share of the kernel",
            shares,
            "ratio",
            share_goal,
            "higher",
            kernel_gbps=median(kernel_rates),
        ),
        median_row(f"{name}, CPU per Gbit/s, with iperf3", costs, "cores", kernel_cores=median(kernel_costs)),
        Row(f"{name}, added latency", latency_us(box) - latency_us(kernel), "us"),
        Row(f"{name}, memory (PSS)", _memory_kb(box.agent.process.pid) / 1000, "MB"),
    ]


def median_row(name, values, unit, goal=None, better="lower", **detail):
    return Row(name, median(values), unit, goal, better, len(values), (min(values), max(values)), detail)


def transfer(box, *flags):
    """Return the Gbit/s of one stream, and the machine's busy cores per Gbit/s."""
    time.sleep(0.2)  # the server listens again after each test
    began_s = busy_s()
    with at(box.client):
        printed = subprocess.check_output(["iperf3", "-c", SERVER, "-t", "2", "-J", *flags], timeout=30)
    received = json.loads(printed)["end"]["sum_received"]
    return received["bits_per_second"] / 1e9, (busy_s() - began_s) / (received["bytes"] * 8 / 1e9)


def busy_s():
    """Return the CPU time that the whole machine has used."""
    user, nice, system, _, _, hard, soft = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + hard + soft) / os.sysconf("SC_CLK_TCK")


def latency_us(box):
    """Return the median one-way latency of a UDP flow of about 1,000 packets/s."""
    with at(box.client):
        sender = socket.socket(type=socket.SOCK_DGRAM)
    with at(box.server):
        receiver = socket.socket(type=socket.SOCK_DGRAM)
    with sender, receiver:
        receiver.bind((SERVER, 0))
        receiver.settimeout(5)
        sender.connect(receiver.getsockname())
        times_us = []
        for _ in range(1500):
            time.sleep(0.001)
            began_ns = time.monotonic_ns()
            sender.send(bytes(64))
            receiver.recv(64)
            times_us.append((time.monotonic_ns() - began_ns) / 1000)
    return median(times_us[500:])


def _memory_kb(pid):
    try:
        own = int(Path(f"/proc/{pid}/smaps_rollup").read_text().partition("Pss:")[2].split()[0])
        return own + sum(map(_memory_kb, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))
    except OSError:
        return 0


if __name__ == "__main__":
    print(format_table(bulk_rows(BenchOptions(quick="--quick" in sys.argv))))
