"""Lanes carry packets as the dispatcher does: every frame, drop and counter."""

import os
import signal
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from apps.chains.agent.fast.exits import Out
from apps.chains.agent.fast.slots import FULL, SLOTS
from apps.chains.engine.hybrid import Copy, Nf, Node, Parallel, Series
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.operators import OperatorKind
from apps.chains.engine.plane.shim import Malformed, Shim, ShimFlag, shim_decode, shim_encode
from tests.support.server_bench import CHAIN, FRAMES, ONE, TWO, ServerBench, mac_of
from tests.support.waiting import wait_until
from tests.unit.chains.agent.fast.server_rows import ROW, entry_of

MAC, CLASSIFIER_MAC = mac_of(ONE), mac_of(CLASSIFIER)


@pytest.fixture
def made() -> Iterator[list[ServerBench]]:
    """Servers that end with the test."""
    benches: list[ServerBench] = []
    yield benches
    for bench in benches:
        bench.close()


def arriving(first: int, flags: Sequence[int] = (0,)) -> list[bytes]:
    """Return all frames as they come to an operator; every tenth is a nil."""
    return [
        shim_encode(MAC, bytes(6), Shim(7, first, 1, number, number, 0, ShimFlag.NIL), b"\x03")
        if number % 10 == 0
        else shim_encode(
            MAC, bytes(6), Shim(7, first, 1, number, number, 0, flags[number % len(flags)]), frame
        )
        for number, frame in enumerate(FRAMES, 1)
    ]


BLOCK = Parallel((Nf(0, ONE), Series((Nf(2, ONE), Nf(3, ONE)))), (Copy.SHARED, Copy.FULL), ONE)
HYBRID = Series((Nf(1, TWO), BLOCK))


@pytest.mark.parametrize("root", [ROW, HYBRID], ids=["row", "hybrid"])
@pytest.mark.parametrize("burst", [1, 20])
def test_a_lane_does_what_its_functions_do_one_after_the_other(
    made: list[ServerBench], root: Node, burst: int
) -> None:
    bench = ServerBench(root)
    made.append(bench)
    here = {one.id: one for one in bench.run.spec.table.operators if one.server == ONE}
    (exit,) = {hop.operator for one in here.values() for hop in one.next} - here.keys()
    row = sorted(
        (one for one in here.values() if one.nf_index is not None), key=lambda one: one.nf_index or 0
    )
    nfs = {one.nf_index or 0: CHAIN.nfs[one.nf_index or 0] for one in row}
    twins = {index: make_nf(nf.type, nf.params) for index, nf in nfs.items()}
    arrived, expected, drops = arriving(entry_of(bench)), [], Counter[int]()
    for frame in arrived:
        decoded = shim_decode(frame, 1)
        assert not isinstance(decoded, Malformed)
        shim, body = decoded
        if not shim.flags & ShimFlag.NIL:
            packet = parse(body)
            dropper = next((index for index, nf in twins.items() if not nf.process(packet, shim.at_us)), None)
            body = bytes(packet.data)
            if dropper is not None:
                drops[dropper] += 1
                shim, body = shim._replace(flags=ShimFlag.NIL), bytes((dropper,))
        shim = shim._replace(operator=exit)
        expected.append(shim_encode(CLASSIFIER_MAC, MAC, shim, body))
    assert bench.pass_through(arrived, burst) == expected
    assert not bench.unknown
    bench.server.count()
    left = len(arrived) - len(arrived) // 10
    for one, index in zip(row, nfs, strict=True):
        counters = bench.run.counters[one.id]
        left -= drops[index]
        assert (counters["in"], counters["out"], counters["drop"]) == (len(arrived), left, drops[index])
    assert drops
    kinds = {one.kind: bench.run.counters[one.id] for one in here.values()}
    if root is HYBRID:
        assert kinds[OperatorKind.MIRROR]["in"] * 2 == kinds[OperatorKind.MERGE]["in"] == 2 * len(arrived)
        assert kinds[OperatorKind.MERGE]["out"] == left
    states = {
        one.spec.indexes[1]: one.function.nf.state()
        for one in bench.server.instances.values()
        if one.function
    }
    assert states == {index: twin.state() for index, twin in twins.items()}


def test_a_traced_packet_tells_its_way_and_stays_in_order(made: list[ServerBench]) -> None:
    bench = ServerBench(ROW)
    made.append(bench)
    sent = bench.pass_through(arriving(entry_of(bench), flags=(0, 0, 0, ShimFlag.TRACED))[:40])
    assert [int.from_bytes(frame[26:32], "big") for frame in sent] == list(range(1, 41))
    told = [data for event, data in bench.events if event == "trace_hop"]
    assert [data["packet_id"] for data in told[::3]] == [3, 7, 11, 15, 19, 23, 27, 31, 35, 39]
    assert [data["nf_index"] for data in told[:3]] == [0, 2, 3]


def test_lone_packets_wake_nobody_overtake_nobody_and_outlive_the_process(made: list[ServerBench]) -> None:
    bench, calm = (
        ServerBench(Series((Nf(1, TWO), Nf(0, ONE))), replace(CHAIN, nfs=CHAIN.nfs[:2])) for _ in range(2)
    )
    made += [bench, calm]
    (host,) = bench.server.hosts.values()
    plain = next(TrafficSource(TrafficMix(), 1).frames(1))
    frames = [shim_encode(MAC, bytes(6), Shim(7, entry_of(bench), 1, at, at), plain) for at in range(1, 7)]
    bench.pass_through(frames[:2])
    host.reap()
    for burst, depth in ((frames[2:3], 0), (frames[3:5], 2), (frames[5:], 3)):
        for frame in burst:
            bench.ring.put(frame)
        assert not bench.receive()
        assert host.depth == depth
    host.died("killed")
    wait_until(bench.is_empty, "slots are empty")
    assert bench.sent == calm.pass_through(frames)
    ours, theirs = (
        [one.function.nf.state() for one in each.server.instances.values() if one.function] for each in made
    )
    assert ours == theirs


def test_a_process_that_stands_still_costs_its_own_packets_only(made: list[ServerBench]) -> None:
    bench = ServerBench(ROW)
    made.append(bench)
    (host,) = bench.server.hosts.values()
    os.kill(host.pid, signal.SIGSTOP)
    frames = [frame for frame in arriving(entry_of(bench)) if not frame[22]] * 40  # without nils
    for at in range(0, len(frames), 20):
        for frame in frames[at : at + 20]:
            bench.ring.put(frame)
        assert not bench.receive()
    assert len(frames) > SLOTS
    assert host.depth == SLOTS
    os.kill(host.pid, signal.SIGCONT)
    wait_until(bench.is_empty, "slots are empty")
    assert len(bench.sent) + bench.server.outbox.get(Out.refused) == SLOTS, (
        "what the interface does not take is counted"
    )
    bench.server.count()
    assert next(iter(bench.server.instances.values())).counters["queue_full"] == len(frames) - FULL
