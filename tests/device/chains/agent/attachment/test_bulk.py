"""Offloaded frames and offloaded flows leave a real kernel as the sequential chain would send them."""

import multiprocessing
import os
import random
import signal
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from apps.chains.engine.hybrid import Copy, Nf, Parallel, Series
from apps.chains.engine.packets.frame_builder import build_frame
from nfvportal.datapath.linux.syscalls import CLONE_NEWNET, CLONE_NEWNS, CLONE_NEWUSER, unshare
from tests.bed.inline import (
    CLIENT,
    CLIENT_6,
    ROLE,
    SERVER,
    SERVER_6,
    SERVER_ROLE,
    running_box,
    set_fabric_mtu,
)
from tests.bed.network import at, ip, private_namespaces
from tests.device.chains.agent.attachment.inline_chain import NAT, PUBLIC
from tests.device.chains.agent.attachment.offloading import (
    FIREWALL,
    FLOWS,
    IDS,
    IPS,
    MARKER,
    MARKING,
    MONITOR,
    VIP_6,
    exchange,
    needs_bpf,
    offload,
)
from tests.device.chains.agent.attachment.wire import Wire
from tests.device.chains.agent.rack_chains import ONE, chain_of
from tests.device.in_namespace import in_namespace
from tests.support.examples import repetitions
from tests.support.old_kernel import refuse_new_features
from tests.support.waiting import wait_until

BALANCER = (
    "lb",
    "load_balancer",
    {"vip": VIP_6, "backends": [{"address": f"2001:db8:8::{n}"} for n in "12"]},
)
IN_PARALLEL = Series((Nf(0, ONE), Parallel((Nf(1, ONE), Nf(2, ONE)), (Copy.SHARED, Copy.HEADER), ONE)))


# By the fabric's MTU and a name: the NFs, their plan, and the least mean number of packets in a frame of the fabric.
CHAINS = {
    1600: {
        "headers": ((FIREWALL, MONITOR, NAT, BALANCER, MARKING), None, 6),
        "payload": ((FIREWALL, NAT, IDS), None, 1),
        "inline": ((FIREWALL, IPS, NAT, MONITOR), None, 1),
    },
    9254: {
        "payload": ((FIREWALL, IDS, NAT), IN_PARALLEL, 3),
        "inline": ((FIREWALL, NAT, IPS), None, 3),
    },
}


@pytest.mark.parametrize("fabric_mtu", CHAINS)
@in_namespace
@pytest.mark.long(unless=["1600"])
def test_offloaded_frames_equal_the_sequential_chain(tmp_path, fabric_mtu):
    with running_box(tmp_path, is_router=False) as box:
        set_fabric_mtu(fabric_mtu)
        for name, (nfs, root, packets_per_frame) in CHAINS[fabric_mtu].items():
            box.deploy(chain := chain_of(*nfs, name=name), offloads_flows=False, root=root)
            before, known_alerts = box.samples(), len(box.agent.events("chains.nf_alert"))
            wire, rng = Wire(box, chain), random.Random(fabric_mtu)
            wire.send(replace(FLOWS[0], dst_port=23, payload=bytes(14_000)), mss=1400)
            # Six segments fit a piece, so the marker spans two of either.
            wire.send(replace(FLOWS[0], src_port=9, payload=bytes(8390) + MARKER + bytes(5000)), mss=1400)
            for _ in range(repetitions(100, long=2200)):
                exchange(wire, rng, rng.choice(FLOWS[:4]))

            counts = box.next_samples()
            assert sum(counts["dropped"]) - sum(before["dropped"]) == (14 if IPS in nfs else 10), name
            # The hosts' own multicast reports time out if they enter before the server has started.
            fates = ("out", "dropped", "in_flight", "timed_out")
            assert sum(counts["in"]) == sum(sum(counts[fate]) for fate in fates), name
            entered, processed = (sum(counts[key]) - sum(before[key]) for key in ("in", "processed"))
            assert entered >= packets_per_frame * processed > 0, name
            wait_for_alerts(box, known_alerts + (IDS in nfs or IPS in nfs))


def wait_for_alerts(box, count):
    wait_until(lambda: len(box.agent.events("chains.nf_alert")) == count, f"{count} alerts are reported")


@needs_bpf
@in_namespace
def test_flows_equal_the_sequential_chain_into_and_out_of_the_kernel(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(chain := chain_of(FIREWALL, MONITOR, NAT, BALANCER))
        wire, rng = Wire(box, chain), random.Random(2)
        for leave in (lambda: box.deploy(chain), lambda: None):  # by a new plan, then by idling
            for flows in (FLOWS[:4], FLOWS[4:]):
                offload(box, wire, flows)
                for flow in flows * 10:
                    exchange(wire, rng, flow)
                whole = build_frame(replace(flows[0], payload=bytes(16)))
                for odd in (
                    whole[:40],
                    whole[:46] + b"\x10" + whole[47:],
                    build_frame(replace(flows[0], payload=whole[34:], fragment=5, ip_id=77)),
                    build_frame(replace(flows[0], options=b"\1\1\1\0")),
                ):
                    wire.send_frame(odd)
                    wire.check()
                leave()
                wait_until(
                    lambda: box.samples()["offloaded_flows"] == [0, 0], "all flows have left the kernel"
                )
                for flow in FLOWS:
                    exchange(wire, rng, flow)
        assert min(box.samples()["offloaded"]) > 500

        # A rule change stops an offloaded flow.
        offload(box, wire, FLOWS[:1])
        rules = {"default": "allow", "rules": [{"action": "deny", "proto": "tcp"}]}
        box.deploy(chain := chain_of(("firewall", "firewall", rules)), waits_for_samples=False)
        wire.follow(chain)
        wire.send(FLOWS[0])
        assert wire.expected == ([], [])
        box.wait_passes()
        wire.check()


@needs_bpf
@pytest.mark.parametrize("has_tcx", [True, False])
@in_namespace
@pytest.mark.long(unless=["True"])
def test_offloaded_flows_fail_closed(tmp_path, has_tcx):
    def offloaded_wire():
        box.deploy(chain := chain_of(FIREWALL))
        box.wait_passes()
        wire = Wire(box, chain)
        offload(box, wire, FLOWS[:1])
        return wire

    if not has_tcx:
        refuse_new_features()
    with running_box(tmp_path, is_router=False) as box:
        if has_tcx:
            wire = offloaded_wire()
            box.agent.withdraw(SERVER_ROLE)
            wait_blocked(wire, "without the server")

            wire = offloaded_wire()
            os.kill(forwarder := box.forwarder_pid(), signal.SIGSTOP)
            wait_blocked(wire, "while the classifier hangs")
            with suppress(ProcessLookupError):  # the agent may have replaced it
                os.kill(forwarder, signal.SIGCONT)
        wire = offloaded_wire()
        box.agent.stop()
        wait_blocked(wire, "after the agent was killed")


def wait_blocked(wire, when):
    def is_blocked():
        wire.found[0].clear()
        for _ in range(20):
            wire.send(FLOWS[0])
        wire.receive()
        return not wire.found[0]

    wait_until(is_blocked, f"the kernel no longer forwards the busy flow {when}")


@needs_bpf
@pytest.mark.parametrize("is_router", [False, True], ids=["transparent", "routed"])
@in_namespace
@pytest.mark.long(unless=["routed"])
def test_real_transfers_are_offloaded(tmp_path, is_router):
    with running_box(tmp_path, is_router=is_router) as box:
        box.deploy(chain_of(FIREWALL, NAT))
        box.wait_passes()

        def is_offloaded():
            assert (box.transfer(SERVER, 8_000_000), box.transfer(SERVER_6)) == (PUBLIC, CLIENT_6)
            return min(box.samples()["offloaded_bytes"]) > 1_000_000

        wait_until(is_offloaded, "the kernel has forwarded both directions")


@in_namespace
def test_without_privileges_flows_stay_in_user_space(tmp_path):
    # A process cannot return from a user namespace to the test's bed.
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        pool.submit(transfer_without_privileges, tmp_path).result()


def transfer_without_privileges(tmp_path):
    unshare(CLONE_NEWUSER | CLONE_NEWNET | CLONE_NEWNS)
    for name, text in (("setgroups", "deny"), ("uid_map", "0 0 1"), ("gid_map", "0 0 1")):
        Path("/proc/self", name).write_text(text)
    with private_namespaces(), running_box(tmp_path, is_router=False) as box:
        box.deploy(chain_of(FIREWALL, NAT))
        box.wait_passes()
        assert box.transfer(size_bytes=1_000_000) == PUBLIC
        assert "CAP_BPF" in box.agent.state(ROLE)["flow_offload"]["error"]


@in_namespace
def test_offloaded_frames_inside_a_tunnel_arrive(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(chain_of(FIREWALL), offloads_flows=False)
        for number, (host, peer) in enumerate(((box.client, SERVER), (box.server, CLIENT)), 1):
            ip(host, f"link add tunnel up type vxlan id 1 remote {peer} dstport 4789 dev eth0 udpcsum")
            ip(host, f"address add 10.9.0.{number}/24 dev tunnel")
        assert box.transfer("10.9.0.2") == "10.9.0.1"
        with at(box.server):
            rows = [line.split() for line in Path("/proc/thread-self/net/snmp").read_text().splitlines()]
        assert dict(zip(*(row for row in rows if row[0] == "Udp:"), strict=True))["InErrors"] == "0"
