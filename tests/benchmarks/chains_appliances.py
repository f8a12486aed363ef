"""Bulk TCP through a bridged firewall in a chain, in turn with the same one cabled directly; and two active ones.

Alone: ``python -m tests.benchmarks.chains_appliances [--quick]``. All interfaces keep their default offloads.
"""

import contextlib
import socket
import sys
import time
from statistics import median

from nfvportal.datapath.linux.commands import run_command
from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests.bed.appliances import Machine
from tests.bed.inline import SERVER
from tests.bed.network import HERE, at, ip
from tests.benchmarks.chains_bulk import (
    NARROW_MTU,
    compared_rows,
    isolated,
    latency_us,
    median_row,
    move_port,
    served_box,
    transfer,
)
from tests.device.chains.agent.appliances.appliance_chains import appliance, between

SHARE_GOAL, ADDED_GOAL_US, SPREAD_GOAL = 0.8, 30.0, 1.8
LIMIT, CONNECTIONS, NEW_FLOWS = "200mbit", 32, 300
# Name -> whether flows are offloaded, and the fabric's MTU.
CASES = {
    "appliance: bridge": (True, None),
    "appliance: bridge, in user space": (False, None),
    "appliance: bridge, in user space without a jumbo fabric": (False, NARROW_MTU),
}


def appliance_rows(options: BenchOptions) -> list[Row]:
    """Return throughput and added latency of firewall, appliance and monitor on one machine."""
    return isolated("appliance", _measure, options)


def _measure(options):
    rows, rounds = [], 1 if options.quick else 3
    with _cabled() as cabled:
        for number, (name, (is_offloaded, mtu)) in enumerate(CASES.items()):
            with served_box(is_router=False) as box:
                for fabric in ("fabric0", "fabric1") if mtu else ():
                    ip(HERE, f"link set {fabric} mtu {mtu}")
                instances = {"box": [Machine(f"case{number}").spec]}
                box.deploy(between(appliance()), appliances=instances, offloads_flows=is_offloaded)
                box.wait_passes()
                rows += _rows(name, box, cabled, rounds, has_goals=is_offloaded)
    return rows + _spread_rows(rounds)


@contextlib.contextmanager
def _cabled():
    """Yield hosts whose cables end in the appliance itself."""
    with served_box(is_router=False) as box:
        machine = Machine("peer")
        machine.unplug()
        for side in ("lan", "wan"):
            move_port(f"{side}0", machine.name, side)
            ip(machine.name, f"link set {side} master br0")
        box.wait_passes()
        yield box


def _rows(name, box, cabled, rounds, *, has_goals):
    runs = [(*transfer(box, *flags), *transfer(cabled, *flags)) for flags in [(), ("-R",)] * rounds]
    added_us = [latency_us(box) - latency_us(cabled) for _ in range(rounds)]
    return [
        *compared_rows(name, "cabled directly", runs, SHARE_GOAL if has_goals else None),
        median_row(f"{name}, added latency", added_us, "us", ADDED_GOAL_US if has_goals else None),
        Row(f"{name}, added latency of a new flow", _first_packet_us(box) - _first_packet_us(cabled), "us"),
    ]


def _first_packet_us(box):
    with at(box.server):
        receiver = socket.socket(type=socket.SOCK_DGRAM)
    times_us = []
    with receiver, at(box.client):
        receiver.bind((SERVER, 0))
        receiver.settimeout(5)
        for _ in range(NEW_FLOWS):
            with socket.socket(type=socket.SOCK_DGRAM) as sender:
                sender.connect(receiver.getsockname())
                time.sleep(0.001)
                began_ns = time.monotonic_ns()
                sender.send(bytes(64))
                receiver.recv(64)
                times_us.append((time.monotonic_ns() - began_ns) / 1000)
    return median(times_us)


@contextlib.contextmanager
def _limited(*names):
    with served_box(is_router=False) as box:
        machines = list(map(Machine, names))
        for machine in machines:
            with at(machine.name):
                run_command(f"tc qdisc add dev wan root tbf rate {LIMIT} burst 128k latency 20ms".split())
        chain = between(appliance(spreads_connections=True))
        box.deploy(chain, appliances={"box": [one.spec for one in machines]})
        box.wait_passes()
        yield box


def _spread_rows(rounds):
    flags = "-P", str(CONNECTIONS)
    with _limited("alone") as single, _limited("one", "two") as both:
        runs = [(*transfer(both, *flags), *transfer(single, *flags)) for _ in range(rounds)]
    return compared_rows(
        f"appliance: two bridges of {LIMIT}/s, {CONNECTIONS} connections", "one", runs, SPREAD_GOAL
    )


if __name__ == "__main__":
    print(format_table(appliance_rows(BenchOptions(quick="--quick" in sys.argv))))
