"""Traffic passes each chain that matches it: real frames, compared with the chains in sequence."""

import contextlib
import itertools
import os
import random
import signal
from dataclasses import replace
from functools import partial
from ipaddress import ip_address
from pathlib import Path

import pytest

from apps.chains.engine.nfs.registry import MAKERS, make_nf
from apps.chains.engine.packets.frame_builder import build_frame
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.plane.return_path import functions_back, return_number
from tests.bed.inline import DENIED_PORT, SERVER, running_box
from tests.device.chains.agent.attachment.inline_chain import NAT, PUBLIC
from tests.device.chains.agent.attachment.offloading import (
    FIREWALL,
    FLOWS,
    IPS,
    MARKER,
    MARKING,
    MONITOR,
    exchange,
    needs_bpf,
)
from tests.device.chains.agent.attachment.stacked_chains import FIRST, SITE, SLICE, Stack
from tests.device.chains.agent.attachment.wire import Wire
from tests.device.chains.agent.foreign_bed import with_tool
from tests.device.chains.agent.programs.program_chain import program_chain, rule
from tests.device.in_namespace import in_namespace
from tests.support.examples import repetitions
from tests.support.waiting import wait_until

TCP_4, TCP_6, UDP_4 = FLOWS[0], FLOWS[2], FLOWS[4]
GUARD = ("guard", "firewall", {"default": "allow", "rules": [{"action": "deny", "dst_port": 24}]})


class StackedWire(Wire):
    """Expects the chains in their order, and the reverse for replies. A program is expected to pass all."""

    def __init__(self, stack):
        super().__init__(stack.box, stack.chains[SLICE])
        self._chains = {}
        for path, chain in stack.chains.items():
            nfs = [make_nf(*((nf.type, nf.params) if nf.type in MAKERS else MONITOR[1:])) for nf in chain.nfs]
            self._chains[path] = nfs, [nfs[index] for index in functions_back(chain)]
        self.skips = stack.skips

    def _expect(self, frame, side):
        packet = parse(frame)
        is_sliced = packet.ip_version == 4 and frame[30 - 4 * side :][:4] == ip_address(SERVER).packed
        left_out = self.skips if is_sliced else (SLICE,)
        paths = sorted(self._chains.keys() - left_out, reverse=bool(side))
        if all(nf.process(packet, 0) for path in paths for nf in self._chains[path][side]):
            self.expected[side].append(bytes(packet.data))


def suspend(pid):
    """Stop a process, and wait until all of its threads have stopped."""
    os.kill(pid, signal.SIGSTOP)
    threads = list(Path(f"/proc/{pid}/task").glob("*/status"))
    wait_until(lambda: all("T (stopped)" in one.read_text() for one in threads), "it has stopped")


def send_fragments(wire, flow, ip_id, side=0):
    """Send a UDP datagram in two fragments, and a whole one that must not overtake them."""
    wire.send(replace(flow, payload=bytes(24), fragment=0x2000, ip_id=ip_id), side=side)
    wire.send(replace(flow, payload=bytes(16), fragment=4, ip_id=ip_id), side=side)
    wire.send(flow, side=side)


@pytest.mark.parametrize(
    ("first", "site", "stacked"),
    [
        pytest.param((IPS,), (FIREWALL, NAT), (GUARD, MARKING), id="segments, then headers twice"),
        pytest.param((), (FIREWALL,), (GUARD, IPS, MARKING), id="headers, then segments"),
    ],
)
@in_namespace
def test_frames_equal_the_chains_in_sequence(tmp_path, first, site, stacked):
    with running_box(tmp_path, is_router=False) as box:
        wire, rng = StackedWire(Stack(box, site, stacked, first=first)), random.Random(1)
        for port, size in itertools.product((23, 24), (10, 14_000)):
            wire.send(replace(TCP_4, dst_port=port, payload=bytes(size)), mss=1400)
        assert wire.expected == ([], [])
        wire.send(replace(TCP_4, src_port=9, payload=bytes(3000) + MARKER), mss=1400)
        for number in range(repetitions(50, long=150)):
            exchange(wire, rng, rng.choice((TCP_4, TCP_6, UDP_4)))
            if number % 10 == 0:
                send_fragments(wire, replace(UDP_4, dst_port=23), 3 * number)
                send_fragments(wire, UDP_4, 3 * number + 1)
                reply = wire.reply_to(UDP_4)
                wire.check()  # the NAT has no mapping for the reply until the flow's first request has passed
                send_fragments(wire, reply, 3 * number + 2, side=1)
                wire.send_frame(build_frame(replace(TCP_4, options=b"\1\1\1\0")))
                wire.check()
        inbound = replace(UDP_4, src=UDP_4.dst, dst=UDP_4.src)
        for port in (23, 24, 25):
            wire.send(replace(inbound, src_port=port, dst_port=port), side=1)
        exchange(wire, rng, TCP_4)


@in_namespace
def test_a_flow_passes_three_chains_with_a_nat_in_both_directions(tmp_path):
    rules = [{"action": "deny", "dst_port": DENIED_PORT}]
    firewall = ("firewall", "firewall", {"default": "allow", "rules": rules})
    with running_box(tmp_path, is_router=True) as box:
        stack = Stack(box, (NAT,), (GUARD, MONITOR), first=(firewall,), mode="routed", offloads_flows=True)
        box.wait_passes()
        assert box.arrivals(SERVER, DENIED_PORT) == []
        assert box.transfer(SERVER, 5_000_000) == PUBLIC

        def has_passed_all():
            counts = stack.counts("out")
            forth, back = ({counts[number(path)] for path in stack.chains} for number in (int, return_number))
            return min(forth) > 3000 and min(back) > 0 and max(back) - min(back) < 10

        wait_until(has_passed_all, "each chain has counted the transfer, and its replies")
        assert [stack.counts("dropped")[path] for path in (FIRST, SITE, SLICE)] == [1, 0, 0]
        assert not any(stack.counts("offloaded").values())


@in_namespace
def test_a_chain_without_a_return_path_skips_a_firewall_only_for_connections_from_the_lan(tmp_path):
    rules = [{"action": "allow", "dst_port": 25}, {"action": "allow", "src": "::/0"}]
    firewall = ("firewall", "firewall", {"default": "deny", "rules": rules})
    with running_box(tmp_path, is_router=False) as box:
        stack = Stack(box, (firewall,), (MARKING,), skips=(SITE,))
        wire, rng = StackedWire(stack), random.Random(1)
        for flow in (TCP_4, UDP_4, TCP_6) * 3:
            exchange(wire, rng, flow)
        send_fragments(wire, replace(UDP_4, src_port=9), 1)
        reply = wire.reply_to(UDP_4)
        wire.check()
        send_fragments(wire, reply, 2, side=1)
        wire.check()

        wire.skips = ()
        for port in (24, 25):
            wire.send(replace(reply, dst_port=port), side=1)
        assert len(wire.expected[1]) == 1
        wire.check()
        wire.send(replace(UDP_4, src_port=25))
        wire.check()
        dropped = {SITE: 0, return_number(SITE): 1, SLICE: 0}
        wait_until(lambda: stack.counts("dropped") == dropped, "the firewall has dropped the other packet")


@in_namespace
def test_a_chain_yields_the_replies_whose_requests_passed_only_another_chain(tmp_path):
    """Its return rule matches all IPv4, like that of a router appliance, and its firewall denies by default."""
    firewall = ("firewall", "firewall", {"rules": [{"action": "allow", "dst_port": 25}]})
    rules = {
        "rules": [{"path": SITE}, {"path": SLICE, "match": {"dst_port": [25]}}],
        "return_rules": [
            {"path": return_number(SITE)},
            {"path": return_number(SLICE), "match": {"src": "0.0.0.0/0"}, "yields_to": [SITE]},
        ],
    }
    with running_box(tmp_path, is_router=False) as box:
        stack = Stack(box, (GUARD,), (firewall,), rules=rules)
        wire, rng = Wire(box, stack.chains[SITE]), random.Random(1)
        for flow in (TCP_4, UDP_4, replace(UDP_4, dst_port=25)):
            exchange(wire, rng, flow)
        send_fragments(wire, replace(UDP_4, src_port=9), 1)
        reply = wire.reply_to(UDP_4)
        wire.check()
        wire.send_unchecked(build_frame(replace(reply, dst_port=10)), side=1)
        send_fragments(wire, reply, 2, side=1)
        wire.check()
        back = return_number(SLICE)
        wait_until(
            lambda: (stack.counts("out")[back], stack.counts("dropped")[back]) == (1, 1),
            "it has passed its own reply, and dropped the unsolicited packet",
        )


@in_namespace
def test_a_traced_chain_gets_long_frames_from_the_slow_path(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        stack = Stack(box, (FIREWALL, NAT), (GUARD, MARKING))
        wire, stack.trace = StackedWire(stack), {"path": SLICE, "count": 3, "nonce": "once"}
        stack.apply()
        for _ in range(3):
            exchange(wire, random.Random(1), TCP_4, sizes=(9001,))
        wait_until(lambda: len(box.agent.events("chains.trace")) == 3, "three packets are traced")


@in_namespace
@pytest.mark.long
def test_epoch_changes_of_either_chain_lose_and_reorder_nothing(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        stack = Stack(box, (FIREWALL,), (GUARD, MARKING))
        wire, reply = StackedWire(stack), replace(TCP_4, src=TCP_4.dst, dst=TCP_4.src)

        numbers = itertools.count()

        def send(side):
            for number in itertools.islice(numbers, 10):
                payload = number.to_bytes(4) * (1, 1000)[number % 2]
                wire.send(replace(reply if side else TCP_4, payload=payload), mss=1400, side=side)

        def stall(side, direction):
            """Send until packets queue at the stopped NFs: the forwarder runs them itself for a lone packet."""

            def is_stalled():
                send(side)
                wire.receive()
                return stack.counts("in_flight")[direction]

            wait_until(is_stalled, "packets are in flight", every_s=0.1)

        def change_epoch(path, side):
            """Return whether packets were held. They are not if those in flight have left before the change."""
            direction = return_number(path) if side else path
            suspend(pid := stack.nf_pid(path))  # so that the old epoch cannot drain
            stall(side, direction)
            stack.epochs[path] = 3 - stack.epochs[path]
            stack.apply()
            send(side)
            wait_until(
                lambda: stack.counts("held")[direction] or not stack.counts("in_flight")[direction],
                "packets are held, or the old epoch has drained",
            )
            were_held = stack.counts("held")[direction]
            with contextlib.suppress(ProcessLookupError):  # the forwarder may have replaced it
                os.kill(pid, signal.SIGCONT)
            send(side)
            wire.check()
            wait_until(lambda: not any(stack.counts("in_flight").values()), "the samples are current")
            return were_held

        for path, side in itertools.product((SITE, SLICE), (0, 1)):
            wait_until(partial(change_epoch, path, side), "an epoch changes while packets are held")


@needs_bpf
@in_namespace
def test_only_flows_of_a_single_chain_are_offloaded(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        stack = Stack(box, (FIREWALL, NAT), (GUARD, MONITOR), offloads_flows=True)
        wire, rng = StackedWire(stack), random.Random(1)

        def is_offloaded():
            for flow in (TCP_4, TCP_6) * 20:
                exchange(wire, rng, flow, sizes=(0, 100, 3000), may_end=False)
            return min(stack.counts("offloaded")[path] for path in (SITE, return_number(SITE))) > 1000

        wait_until(is_offloaded, "the flow outside the slice is in the kernel", every_s=0.03)
        flows = stack.counts("offloaded_flows")
        assert flows == {SITE: 1, return_number(SITE): 1, SLICE: 0, return_number(SLICE): 0}


@needs_bpf
@with_tool("suricata")
@in_namespace
def test_flows_that_the_kernel_steers_through_a_program_still_pass_the_next_chain(tmp_path):
    suricata = program_chain(suricata_ips={"rules": rule("EVIL", 1, proto="udp")})
    with running_box(tmp_path, is_router=False) as box:
        stack = Stack(box, suricata, (GUARD, MARKING), offloads_flows=True)
        wait_until(lambda: stack.counts("kernel_stages")[SITE], "Suricata is on the kernel's path")
        wire = StackedWire(stack)

        def is_offloaded():
            for _ in range(20):
                wire.send(replace(UDP_4, dst_port=24))
                wire.send(UDP_4)
                wire.send_unchecked(build_frame(replace(UDP_4, src_port=9, payload=b"EVIL")))
                reply = wire.reply_to(UDP_4)
                wire.check()
                wire.send(reply, side=1)
                wire.check()
            return stack.counts("offloaded")[SITE] > 500

        wait_until(is_offloaded, "the kernel takes the flows into Suricata", every_s=0.03)
