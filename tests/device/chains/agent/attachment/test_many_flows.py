"""Flows move into the kernel in order, by the thousand, and without being lost from the NFs' tables."""

import os
import signal
from collections import defaultdict
from dataclasses import replace
from itertools import pairwise

import pytest

from apps.chains.engine.packets.frame_builder import build_frame
from apps.chains.engine.packets.packet import parse
from tests.bed.inline import SERVER_ROLE, running_box
from tests.device.chains.agent.attachment.inline_chain import NAT
from tests.device.chains.agent.attachment.offloading import FIREWALL, FLOWS, keep_busy, needs_bpf, offload
from tests.device.chains.agent.attachment.wire import Wire
from tests.device.chains.agent.rack_chains import chain_of
from tests.device.in_namespace import in_namespace
from tests.support.examples import repetitions
from tests.support.waiting import wait_until

pytestmark = needs_bpf
FLOW_COUNT = repetitions(6, long=20)


@in_namespace
def test_a_flow_that_never_pauses_moves_without_reordering(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(chain := chain_of(FIREWALL, NAT))
        wire, found = Wire(box, chain), defaultdict(list)
        (server,) = {nf["pid"] for nf in box.agent.state(SERVER_ROLE)["nfs"].values()}
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})  # a veth keeps the order of one CPU only
        for port in range(1, FLOW_COUNT + 1):
            frames = [
                build_frame(replace(FLOWS[4], src_port=port, payload=n.to_bytes(4))) for n in range(2500)
            ]
            for number, frame in enumerate(frames):
                # With the NFs stopped, packets queue in the chain behind the first probe.
                if port % 2 and number in (0, 600):
                    os.kill(server, signal.SIGCONT if number else signal.SIGSTOP)
                wire.send_unchecked(frame)
            wait_until(lambda: wire.receive() and len(wire.found[0]) == 2500, "all arrive", every_s=0.001)
            found[port] = [int.from_bytes(frame[-4:]) for frame in wire.found[0]]
            wire.found[0].clear()
        jumps = {port: [two for two in pairwise(one) if two[1] != two[0] + 1] for port, one in found.items()}
        assert not any(jumps.values()), {port: pairs[:5] for port, pairs in jumps.items() if pairs}
        wait_until(lambda: sum(box.samples()["offloaded"]) > 500 * FLOW_COUNT, "many have skipped the chain")


@pytest.mark.parametrize(("flows_max", "offloaded"), [(65_536, 4000), (4096, 3154)])
@in_namespace
@pytest.mark.long
def test_as_many_flows_are_offloaded_as_the_tables_allow(tmp_path, flows_max, offloaded):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(chain := chain_of(("firewall", "firewall", FIREWALL[2] | {"flows_max": flows_max})))
        wire = Wire(box, chain, segments=False)
        wait_until(
            lambda: keep_busy(wire, 4000) or sum(box.samples()["offloaded_flows"]) == offloaded,
            "they are offloaded",
        )
        wait_until(lambda: sum(box.samples()["offloaded_flows"]) == 0, "they have left")


@in_namespace
def test_new_flows_do_not_push_an_offloaded_one_out_of_a_small_table(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(chain := chain_of(("nat", "nat", NAT[2] | {"port_low": 61_440})))
        wire, flow = Wire(box, chain), FLOWS[4]
        offload(box, wire, [flow])
        others = [build_frame(replace(flow, src_port=port)) for port in range(10_000, 30_000)]
        own, ports = build_frame(replace(flow, payload=b"own")), set()
        for at in range(0, len(others), 200):
            for frame in (*others[at : at + 200], own):
                wire.send_unchecked(frame)
            wait_until(lambda: wire.receive() and len(wire.found[0]) == 201, "all arrive", every_s=0.001)
            keys = {frame.endswith(b"own"): parse(frame).flow_key() for frame in wire.found[0]}
            assert sum(parse(frame).flow_key() == keys[True] for frame in wire.found[0]) == 1
            ports.add(keys[True])
            wire.found[0].clear()
        assert len(ports) == 1
