"""Merges by compiled loops decide as the machine of the engine does, whatever is lost, dropped or late."""

import itertools
import random
from collections.abc import Iterator

import pytest

from apps.chains.engine.hybrid import Copy, Nf, Parallel, Series
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packets.packet import Packet, parse
from apps.chains.engine.plane.merging import Fate, Merger
from apps.chains.engine.plane.operators import OperatorKind
from apps.chains.engine.plane.shim import Malformed, Shim, ShimFlag, shim_decode, shim_encode
from tests.support.server_bench import CHAIN, FRAMES, ONE, TWO, ServerBench, mac_of
from tests.support.waiting import wait_until
from tests.unit.chains.agent.fast.server_rows import BRANCHES

# Branch -> the functions that its packets went through.
FUNCTIONS = ((0,), (1,), (2, 3))
Row = tuple[int, int, bytes | None]  # id, branch, packet


@pytest.fixture
def benches() -> Iterator[list[ServerBench]]:
    """Servers that end with the test."""
    found: list[ServerBench] = []
    yield found
    for bench in found:
        bench.close()


def delivered(rng: random.Random) -> list[Row]:
    """Return what three branches deliver: each in order, some packets lost, all of them mixed at random."""
    queues: list[list[Row]] = [[], [], []]
    for branch, functions in enumerate(FUNCTIONS):
        nfs = [make_nf(CHAIN.nfs[index].type, CHAIN.nfs[index].params) for index in functions]
        for number, frame in enumerate(FRAMES, 1):
            packet = parse(frame).header_copy() if branch == 1 else parse(frame)
            is_kept = all(nf.process(packet, number) for nf in nfs)
            if rng.random() > 0.03:
                queues[branch].append((number, branch, bytes(packet.data) if is_kept else None))
    found = []
    while any(queues):
        found.append(rng.choice([queue for queue in queues if queue]).pop(0))
        if rng.random() < 0.05:
            found.append(found[-1])  # a frame that comes twice is late
    return found


def frame_of(row: Row, merge: int) -> bytes:
    number, branch, data = row
    flags = ShimFlag.NIL if data is None else ShimFlag.HEADER_ONLY if branch == 1 else 0
    shim = Shim(7, merge, 1, number, number, branch, flags)
    return shim_encode(mac_of(ONE), bytes(6), shim, b"\x03" if data is None else data)


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("is_checked", [False, True])
def test_it_decides_as_the_engine_does(benches: list[ServerBench], seed: int, is_checked: bool) -> None:
    bench = ServerBench(BRANCHES, is_checked=is_checked)
    benches.append(bench)
    (operator,) = [one for one in bench.run.spec.table.operators if one.kind is OperatorKind.MERGE]
    assert operator.merge is not None
    rows = delivered(random.Random(seed))
    merger = Merger(operator.merge, is_checked=is_checked)
    expected = []
    for number, branch, data in rows:
        packet: Packet | None = None if data is None else parse(data, branch == 1)
        for one in merger.push(branch, number, packet, 0, at_us=number, dropped_by=3 if data is None else -1):
            body = bytes((one.dropped_by & 255,)) if one.packet is None else bytes(one.packet.data)
            expected.append((one.packet_id, one.packet is None, body))
    found = []
    for frame in bench.pass_through([frame_of(row, operator.id) for row in rows]):
        decoded = shim_decode(frame, 1)
        assert not isinstance(decoded, Malformed)
        found.append((decoded[0].packet_id, bool(decoded[0].flags & ShimFlag.NIL), decoded[1]))
    assert found == expected
    bench.server.count()
    counters = bench.run.counters[operator.id]
    assert {name: counters[name] for name in (*Fate, "late")} == {
        name: merger.counters[name] for name in (*Fate, "late")
    }
    assert min(counters[name] for name in ("lost", "late", "dropped")) > 0
    (merge,) = bench.run.merges.values()
    assert merge.depth == merger.depth


def test_packets_of_a_restarted_classifier_are_merged(benches):
    bench = ServerBench(BRANCHES)
    benches.append(bench)
    (merge,) = bench.run.merges

    def decided(number):
        bench.pass_through([frame_of((number, branch, None), merge) for branch in range(3)])
        bench.server.count()
        return bench.run.counters[merge]["dropped"]

    assert decided(10**9) == 1
    numbers = itertools.count(1)
    wait_until(lambda: decided(next(numbers)) == 2, "the merge follows the new ids")
    assert decided(next(numbers)) == 3


def test_who_is_silent_for_too_long_is_not_waited_for(benches: list[ServerBench]) -> None:
    bench = ServerBench(BRANCHES, timeout_us=20_000)
    benches.append(bench)
    (merge,) = bench.run.merges
    bench.pass_through([frame_of((number, 0, FRAMES[0]), merge) for number in (1, 2)])
    assert not bench.sent

    def is_given_up() -> bool:
        bench.server.expire()
        bench.is_empty()
        return len(bench.sent) == 2

    wait_until(is_given_up, "both packets were given up")
    bench.server.count()
    assert bench.run.counters[merge]["timed_out"] == 2


def test_functions_in_processes_of_their_own_meet_again(benches: list[ServerBench]) -> None:
    """A block whose functions do not share a process gives what the chain gives one after the other."""
    block = Parallel((Nf(0, ONE), Nf(1, ONE), Nf(2, ONE)), (Copy.SHARED,) * 3, ONE)
    bench = ServerBench(Series((Nf(3, TWO), block)))
    benches.append(bench)
    table = bench.run.spec.table
    entry = table.by_id[table.first].next[0].operator
    frames = [
        shim_encode(mac_of(ONE), bytes(6), Shim(7, entry, 1, number, number), frame)
        for number, frame in enumerate(FRAMES, 1)
    ]
    twins = [make_nf(nf.type, nf.params) for nf in CHAIN.nfs[:3]]
    expected = []
    for number, frame in enumerate(FRAMES, 1):
        packet = parse(frame)
        assert all(nf.process(packet, number) for nf in twins)
        expected.append(bytes(packet.data))
    sent = bench.pass_through(frames)
    assert [frame[38:] for frame in sent] == expected
    bench.server.count()
    kinds = {one.kind: bench.run.counters[one.id] for one in table.operators if one.server == ONE}
    assert kinds[OperatorKind.MIRROR]["out"] == kinds[OperatorKind.MERGE]["in"] == 3 * len(FRAMES)
    assert kinds[OperatorKind.MERGE]["out"] == len(FRAMES)
