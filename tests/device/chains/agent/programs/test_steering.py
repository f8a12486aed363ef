"""Two real Suricatas on the kernel's path, against the sequential chain of reference NFs."""

import itertools
import math
import os
import random
import signal
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from apps.chains.engine.hybrid import Copy, Nf, Parallel, Series
from apps.chains.engine.packets.frame_builder import build_frame
from apps.chains.engine.packets.protocols import UDP
from tests.bed.inline import ROLE, SERVER, SERVER_6, SERVER_ROLE, running_box
from tests.device.chains.agent.attachment.inline_chain import NAT
from tests.device.chains.agent.attachment.offloading import FIREWALL, FLOWS, MONITOR, needs_bpf
from tests.device.chains.agent.attachment.wire import Wire
from tests.device.chains.agent.foreign_bed import with_tool
from tests.device.chains.agent.programs.program_chain import program_chain, rule
from tests.device.chains.agent.rack_chains import ONE, chain_of
from tests.support.chain_specs import specs_of
from tests.support.waiting import wait_until

BUILT_IN = chain_of(FIREWALL, NAT, MONITOR)
SURICATAS = program_chain(
    suricata_inline_ids={"rules": rule("EVIL", 1, proto="udp")},
    suricata_ips={"rules": rule("EVIL", 2, proto="udp")},
)
CHAIN = replace(BUILT_IN, nfs=(BUILT_IN.nfs[0], *SURICATAS.nfs, *BUILT_IN.nfs[1:]))
BLOCK = Parallel((Nf(1, ONE), Nf(2, ONE)), (Copy.SHARED, Copy.SHARED), ONE)
HYBRID = Series((Nf(0, ONE), BLOCK, Nf(3, ONE), Nf(4, ONE)))
UDP_FLOWS = [flow for flow in FLOWS if flow.proto == UDP]


class InspectedWire(Wire):
    """The reference is the built-in NFs, and no packet with the signature."""

    evil_count = 0

    def _expect(self, frame, side):
        if b"EVIL" in frame:
            self.evil_count += 1
        else:
            super()._expect(frame, side)

    def send_round(self, rng):
        """Send on each flow what passes, what is dropped, the same again, and what the firewall denies."""
        for flow in UDP_FLOWS:
            good = replace(flow, payload=rng.randbytes(rng.randrange(1400)))
            evil = replace(good, payload=good.payload + b"EVIL", src_port=flow.src_port + 100)
            for parts in (evil, good, evil, replace(good, dst_port=23), good):
                self.send(parts)
            reply = self.reply_to(good)
            self.check()
            self.send(reply, side=1)
            self.check()


def wait_steered(box):
    wait_until(lambda: box.column("kernel_stages") == [1, 1], "both directions take the kernel's path")


def operator_counts(box, column):
    rows = box.samples(SERVER_ROLE)
    return {
        nf: count
        for nf, path, count in zip(rows["nf"], rows["path"], rows[column], strict=True)
        if nf and path == 7
    }


def suricatas(box):
    states = box.agent.state(SERVER_ROLE)["nfs"]
    tasks = (Path(f"/proc/{states[f'tested/{one.name}']['pid']}/task") for one in SURICATAS.nfs)
    return [
        int(next(pid for path in task.glob("*/children") for pid in path.read_text().split()))
        for task in tasks
    ]


def change_plan(box, epoch, root):
    """Go through the portal's steps: install the new plan beside the old one, switch, and remove the old one."""
    server, classifier = specs_of(CHAIN, ONE, epoch=epoch, root=root)
    old_server, old_classifier = box.agent.desired[SERVER_ROLE]["spec"], box.agent.desired[ROLE]["spec"]
    nfs = [
        {**nf, "indexes": old["indexes"] | nf["indexes"]}
        for nf, old in zip(server["nfs"], old_server["nfs"], strict=True)
    ]
    box.agent.want(SERVER_ROLE, {**server, "nfs": nfs, "paths": old_server["paths"] + server["paths"]})
    wait_until(lambda: epoch in box.samples(SERVER_ROLE)["epoch"], "the server has it")
    box.agent.want(
        ROLE, old_classifier | classifier | {"paths": old_classifier["paths"] + classifier["paths"]}
    )
    wait_until(lambda: box.column("epoch") == [epoch] * 2, "the classifier has switched")
    wait_until(
        lambda: "still serves the previous plan" in (box.column("kernel_problem")[0] or ""), "it says why"
    )
    box.agent.want(ROLE, old_classifier | classifier)
    box.agent.want(SERVER_ROLE, server)
    wait_steered(box)


def check_counters(box, wire, rng):
    for _ in range(20):
        wire.send_round(rng)
    wait_until(lambda: wire.send_round(rng) or min(box.column("offloaded")) > 0, "short flows are offloaded")
    wait_until(lambda: wire.send_round(rng) or box.column("latency_us_p50")[0], "latency is measured")
    denied = wire.evil_count // 2

    def has_counted():
        (entered, _), (left, _), (dropped, _) = map(box.column, ("in", "out", "dropped"))
        drops = operator_counts(box, "drop")
        is_balanced = entered - left - box.column("timed_out")[0] == dropped == wire.evil_count + denied
        return is_balanced and (drops["tested/firewall"], drops["tested/suricata_ips"]) == (
            denied,
            wire.evil_count,
        )

    wait_until(has_counted, "each drop is counted once")
    assert operator_counts(box, "drop")["tested/suricata_inline_ids"] == 0
    assert {one["rule_id"] for one in box.agent.events("chains.nf_alert")} == {"1", "2"}


def check_trace(box, wire, rng):
    box.agent.want(ROLE, box.agent.desired[ROLE]["spec"] | {"trace": {"path": 7, "nonce": "traced"}})
    wait_until(lambda: box.column("kernel_problem")[0] == "a trace waits for its packet", "it is armed")
    wire.send(UDP_FLOWS[0])
    wire.check()
    wait_until(
        lambda: len({one["nf_index"] for one in box.agent.events("chains.trace_hop")} - {None}) == 5,
        "all NFs tell",
    )
    assert [one["fate"] for one in wait_until(lambda: box.agent.events("chains.trace"), "it is traced")] == [
        "released"
    ]
    box.agent.want(ROLE, box.agent.desired[ROLE]["spec"] | {"trace": None})
    wait_steered(box)
    wire.send_round(rng)


def check_fault(box, wire, rng, pid, fault):
    """Packets inside the program are lost with it. None passes without it, or out of order."""
    restarts = len(box.agent.events("chains.nf_restarted"))
    os.kill(pid, fault)
    flow, numbers = UDP_FLOWS[-1], itertools.count(1)

    def is_back():
        had = len(wire.found[0]) if len(box.agent.events("chains.nf_restarted")) > restarts else math.inf
        number = next(numbers)
        wire.send_unchecked(build_frame(replace(flow, payload=number.to_bytes(4))))
        wire.send_unchecked(build_frame(replace(flow, payload=b"EVIL", src_port=number)))
        wire.receive()
        return len(wire.found[0]) > had and box.column("kernel_stages") == [1, 1]

    wait_until(is_back, "it is back", every_s=0.02)
    wait_steered(box)
    wire.send_unchecked(build_frame(replace(flow, payload=b"\xff" * 4)))
    wait_until(lambda: wire.receive() and wire.found[0][-1].endswith(b"\xff" * 4), "the rest has arrived")
    payloads = [frame[-4:] for frame in wire.found[0]]
    assert b"EVIL" not in payloads
    assert payloads == sorted(set(payloads))
    wire.found[0].clear()
    wire.send_round(rng)


@needs_bpf
@with_tool("suricata")
@pytest.mark.long
def test_the_kernels_path_gives_the_sequential_chains_output(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(CHAIN, root=HYBRID)
        wait_steered(box)
        first, second = map(os.sched_getaffinity, suricatas(box))
        assert first.isdisjoint(second) or len(os.sched_getaffinity(0)) == 1
        os.sched_setaffinity(0, {min(first)})  # a veth keeps the order of one CPU only
        wire, rng = InspectedWire(box, BUILT_IN, segments=False), random.Random(1)
        check_counters(box, wire, rng)
        timed_out = box.column("timed_out")  # a host's own packet may have met a starting Suricata
        for target in (SERVER, SERVER_6):
            box.transfer(target, 3_000_000)
        check_trace(box, wire, rng)
        for epoch, root in ((101, None), (102, HYBRID)):
            with ThreadPoolExecutor() as pool:
                change = pool.submit(change_plan, box, epoch, root)
                while not change.done():
                    wire.send_round(rng)
            change.result()
            first, second = map(os.sched_getaffinity, suricatas(box))
            assert (first == second) == (root is None or os.cpu_count() == 1)
        assert box.column("timed_out") == timed_out
        for pid, fault in zip(suricatas(box), (signal.SIGSTOP, signal.SIGKILL), strict=True):
            check_fault(box, wire, rng, pid, fault)
