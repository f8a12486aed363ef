"""Packets per second and latency of the data plane, beside the kernel's forwarding between the same namespaces.

By itself: ``python -m tests.benchmarks.chains_speed [--quick]``.
"""

import json
import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from statistics import median
from typing import Any

from apps.chains.agent.server.self_test import TRIED
from apps.chains.engine.chain import Chain
from apps.chains.engine.packets.capture_file import write_pcap
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.engine.planning.routes import split_by
from nfvportal.lab.bring_up import require_tools
from nfvportal.lab.isolation import probe_isolation
from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from nfvportal.server.bench.steal import StealMeter
from tests.bed.rack import Rack, rack
from tests.benchmarks.chains_plane import chain_of, frames_of, row_of
from tests.support.chain_specs import SERVERS, Run, server_spec
from tests.support.foreign import missing_tool
from tests.support.proof_cases import FOREIGN, NORTH_SOUTH, Case

SHARE_GOAL = 0.7
FOREIGN_GOAL_PPS = 100_000.0
LATENCY_GOAL_US = 60.0
FLOWS = 1024
# More than any table remembers: every packet is the first of its flow.
NEW_FLOWS = 140_000
# Bytes of a frame without its checksum, flows -> packets per second that we want.
FLOODS = {(60, FLOWS): 200_000.0, (1400, FLOWS): 150_000.0, (60, NEW_FLOWS): None}
# A scheduler may take tenths of a second to spread the processes over idle processors.
FLOOD_S = 3
MIXED_FRAMES, MIXED_PPS = 10_000_000, 80_000
FLOOD = [sys.executable, "-m", "tests.support.rack_flood"]
LATENCY = [sys.executable, "-m", "tests.support.rack_latency"]
# Where packets that take a chain are sent to.
CHAIN_ENDS = ("02:00:00:00:00:01", "192.168.0.1")
SINK_ADDRESS = "10.8.0.2"
# From MAC and address that packets are sent to, to a figure.
Measure = Callable[[str, str], float]
# What makes the kernel of the classifier's node forward to the sink, and what ends that.
ROUTE = f"""
set -e; cd /proc/sys/net/ipv4; echo 1 > ip_forward; echo 0 > conf/all/rp_filter; echo 0 > conf/ingress/rp_filter
ip address replace 10.7.0.1/24 dev ingress; ip route replace default dev ingress
ip address replace 10.8.0.1/24 dev egress
ip neighbour replace {SINK_ADDRESS} lladdr 02:09:00:00:00:20 dev egress nud permanent
"""
UNROUTE = "echo 0 > /proc/sys/net/ipv4/ip_forward; ip address flush dev ingress; ip address flush dev egress"


def speed_rows(options: BenchOptions) -> list[Row]:
    """Return what three functions in sequence carry, and how long packets take at a low rate."""
    if reason := require_tools() or probe_isolation():
        return [Row("speed: not measured", None, "ratio", detail={"why": reason})]
    with rack() as running:
        _widen_fabric(running)
        steal = StealMeter()
        measures = [partial(_flood, running, *kind) for kind in FLOODS]
        measures.append(partial(_latency_us, running))
        *floods, latency_us = _in_turn(running, options, measures)
        (awake_us,) = _in_turn(running, options, measures[-1:], keeps_awake=True)
        offloaded = _in_turn(running, options, measures[:-1], is_offloadable=True)
        facts = {"cores": os.cpu_count(), **steal.facts()}
        return [
            *(row for kind, pps in zip(FLOODS, floods, strict=True) for row in _rows(*kind, *pps, facts)),
            *(
                replace(row, figure=f"{row.figure}, with flow offload")
                for kind, pps in zip(FLOODS, offloaded, strict=True)
                for row in _rows(*kind, *pps, facts)
            ),
            _foreign_row(running, options),
            _latency_row("", *latency_us),
            _latency_row(", keeps_awake", *awake_us),
            *_footprint_rows(running),
        ]


def mixed_rows(options: BenchOptions) -> list[Row]:
    """Return how many of ten million frames of all kinds neither came out nor stand in a counter."""
    name = "mixed: frames that nobody accounts for"
    if reason := require_tools() or probe_isolation():
        return [Row(name, None, "count", detail={"why": reason})]
    source = TrafficSource(TrafficMix(odd_ratio=0.02), options.seed)
    # No interface sends less than an Ethernet header.
    frames = [frame for frame in source.frames(50_000) if len(frame) >= 14]
    jumbo = build_frame(FrameParts(bytes((10, 1, 0, 1)), bytes((192, 168, 0, 1)), UDP, bytes(8900)))
    frames[::1000] = [jumbo] * len(frames[::1000])
    with rack() as running:
        _widen_fabric(running)
        for node, interface in (("dc-generator", "lan0"), ("dc-classifier", "ingress")):
            _exec(running, node, "ip", "link", "set", "dev", interface, "mtu", "9000")
        running.install([_run(NORTH_SOUTH)])
        path, before = running.directory / "mixed.pcap", _arrived(running)
        with path.open("wb") as file:
            write_pcap(file, ((0, frame) for frame in frames))
        sent = 0
        while sent < MIXED_FRAMES // (20 if options.quick else 1):
            sent += json.loads(_exec(running, "dc-generator", *FLOOD, str(path), "10", str(MIXED_PPS)))[
                "sent"
            ]
        time.sleep(3)  # what is under way comes out or is given up
        running.install([_run(NORTH_SOUTH)])  # the answer holds the counters
        state = running.agents["dc-classifier"].state("chains.classifier")
        (flow,) = state["flows"].values()
        fates = {fate: flow.get(fate, 0) for fate in ("dropped", "lost", "timed_out")}
        fates |= {"arrived": _arrived(running) - before, "lost_at_the_ends": state["lost"]}
    detail = {**fates, "dropped_as_too_long": flow.get("too_long", 0), "rate_pps": MIXED_PPS}
    return [Row(name, float(abs(sent - sum(fates.values()))), "count", goal=0.0, n=sent, detail=detail)]


def _footprint_rows(running: Rack) -> list[Row]:
    """Return what a server that ran nothing takes for ten functions: time to start, and memory after traffic."""
    nfs = [nf for slug in list(TRIED)[:10] for nf in chain_of([slug], **TRIED[slug]).nfs]
    run, server = Run(Chain("ten", tuple(nfs), 1000.0), row_of(10), timeout_us=1_000_000), SERVERS[0]
    running.agents[server].withdraw("chains.server")
    find = ["pgrep", "-f", f"apps.chains.agent.forwarder server {server}"]
    began_s = time.monotonic()
    running.apply(server, "chains.server", server_spec(server, [run]))
    took_s = time.monotonic() - began_s
    running.install([run])
    running.pass_through(frames_of(5000, 1), 2000)
    files = [f"/proc/{pid}/smaps_rollup" for pid in _exec(running, server, *find).split()]
    used_kb = sum(map(int, _exec(running, server, "grep", "-h", "^Pss:", *files).split()[1::3]))
    running.install([])
    return [
        Row("speed: server with 10 NFs, from its spec to ready", took_s, "s"),
        Row(
            "speed: server with 10 NFs, memory (PSS)", used_kb / 1000, "MB", detail={"processes": len(files)}
        ),
    ]


def _widen_fabric(running: Rack) -> None:
    """Let the fabric take jumbo frames, as that of a data centre does."""
    ports = [("dc-switch", f"to-{name}") for name in ("classifier", "server-1", "server-2", "server-3")]
    for node, interface in [*ports, *((name, "fabric") for name in ("dc-classifier", *SERVERS))]:
        _exec(running, node, "ip", "link", "set", "dev", interface, "mtu", "9000")


def _run(case: Case, **options: bool) -> Run:
    """Return a chain as the portal applies it: the classifier remembers its connections."""
    split = {"buckets": [0], "by": split_by(case.chain)}
    return Run(case.chain, row_of(3), split=split, timeout_us=1_000_000, is_checked=False, **options)


def _in_turn(
    running: Rack, options: BenchOptions, measures: Sequence[Measure], **path_options: bool
) -> list[tuple[list[float], list[float]]]:
    """Return what each measured of the kernel's forwarding and of a chain, a few times."""
    found: list[tuple[list[float], list[float]]] = [([], []) for _ in measures]
    for _ in range(_turns(options)):
        for (kernel, _), value in zip(found, _kernel(running, measures), strict=True):
            kernel.append(value)
        running.install([_run(NORTH_SOUTH, **path_options)])
        for (_, chain), measure in zip(found, measures, strict=True):
            chain.append(measure(*CHAIN_ENDS))
        running.install([])
    return found


def _turns(options: BenchOptions) -> int:
    return 1 if options.quick else 7


def _rows(
    size: int, flow_count: int, kernel_pps: list[float], chain_pps: list[float], facts: Mapping[str, object]
) -> list[Row]:
    shares = [chain / kernel for chain, kernel in zip(chain_pps, kernel_pps, strict=True)]
    name = f"speed: 3 NFs in sequence, {size} bytes{', each a new flow' if flow_count == NEW_FLOWS else ''}"
    goal_pps = FLOODS[size, flow_count]
    return [
        Row(
            f"{name}, packets per second", median(chain_pps), "1/s", better="higher",
            goal=goal_pps, n=len(chain_pps), spread=(min(chain_pps), max(chain_pps)),
            detail={"kernel_pps": round(median(kernel_pps)), **facts},
        ),
        Row(
            f"{name}, share of the kernel's forwarding", median(shares), "ratio", better="higher",
            goal=goal_pps and SHARE_GOAL, n=len(shares), spread=(min(shares), max(shares)),
        ),
    ]  # fmt: skip


def _foreign_row(running: Rack, options: BenchOptions) -> Row:
    name = "speed: monitor, nftables, LB in sequence, 60 bytes, packets per second"
    if reason := missing_tool("nft"):
        return Row(name, None, "1/s", detail={"why": reason})
    running.install([_run(FOREIGN)])
    found = [_flood(running, 60, FLOWS, *CHAIN_ENDS) for _ in range(_turns(options))]
    running.install([])
    return Row(
        name, median(found), "1/s", better="higher", goal=FOREIGN_GOAL_PPS,
        n=len(found), spread=(min(found), max(found)),
    )  # fmt: skip


def _latency_row(how: str, kernel_us: list[float], chain_us: list[float]) -> Row:
    added_us = [chain - kernel for chain, kernel in zip(chain_us, kernel_us, strict=True)]
    return Row(
        f"speed: 3 NFs in sequence{how}, 1000 packets/s, p50 above the kernel's", median(added_us), "us",
        goal=LATENCY_GOAL_US, n=len(added_us), spread=(min(added_us), max(added_us)),
        detail={"kernel_us": round(median(kernel_us), 1)},
    )  # fmt: skip


def _latency_us(running: Rack, mac: str, address: str) -> float:
    with ThreadPoolExecutor(1) as pool:
        heard = pool.submit(_exec, running, "dc-sink", *LATENCY, "listen")
        _exec(running, "dc-generator", *LATENCY, "send", mac, address)
        return float(heard.result())


def _kernel(running: Rack, measures: Sequence[Measure]) -> list[float]:
    """Measure while the kernel of the classifier's node forwards; its agent has nothing to do meanwhile."""
    running.agents["dc-classifier"].withdraw("chains.classifier")
    _exec(running, "dc-classifier", "sh", "-c", ROUTE)
    mac = str(_link(running, "dc-classifier", "ingress")["address"])
    try:
        return [measure(mac, SINK_ADDRESS) for measure in measures]
    finally:
        _exec(running, "dc-classifier", "sh", "-c", UNROUTE)


def _flood(running: Rack, size: int, flow_count: int, mac: str, address: str) -> float:
    """Send as much as the generator can; return packets per second that reach the sink."""
    sent = capture_of(running.directory, size, flow_count, mac, address)
    before = _arrived(running)
    told = json.loads(_exec(running, "dc-generator", *FLOOD, str(sent), str(FLOOD_S)))
    return (_arrived(running) - before) / float(told["seconds"])


@cache
def capture_of(folder: Path, size: int, flow_count: int, mac: str, address: str) -> Path:
    """Return a file with one frame of each flow."""
    dst, eth_dst = bytes(map(int, address.split("."))), bytes.fromhex(mac.replace(":", ""))
    parts = (
        FrameParts(
            (0x0A018000 + number).to_bytes(4), dst, UDP, bytes(size - 42),
            src_port=1024 + number % FLOWS, dst_port=53, eth_dst=eth_dst,
        )
        for number in range(flow_count)
    )  # fmt: skip
    path = folder / f"{size}-{flow_count}-{address}.pcap"
    with path.open("wb") as file:
        write_pcap(file, ((0, build_frame(one)) for one in parts))
    return path


def _exec(running: Rack, node: str, *words: str) -> str:
    answer = running.lab.exec(node, words, 60)
    assert answer["exit_code"] == 0, answer
    return str(answer["stdout"])


def _link(running: Rack, node: str, interface: str) -> dict[str, Any]:
    answer = running.lab.exec(node, ["ip", "-json", "-statistics", "link", "show", "dev", interface])
    found: dict[str, Any] = json.loads(answer["stdout"])[0]
    return found


def _arrived(running: Rack) -> int:
    return int(_link(running, "dc-sink", "lan0")["stats64"]["rx"]["packets"])


if __name__ == "__main__":
    print(format_table(speed_rows(BenchOptions(quick="--quick" in sys.argv))))
