"""The compiled part of reassembly against the reference: the same streams and verdicts, and no plain TCP."""

import random

import pytest

from apps.chains.agent.hosts.reassembly.stage import StreamStage
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.streams.reassembler import Reassembler
from apps.chains.formats.device_spec import NfSpec
from tests.support.subflows import SYN, Peers, Subflow, streams_of
from tests.unit.chains.agent.fast.hosted_nfs import HereBench
from tests.unit.chains.engine.checking import are_checksums_right

PARAMS = {"signatures": [{"name": "marker", "pattern": "split-marker"}]}


def traffic(is_ipv6, marker):
    """Return long mappings on two subflows, out of order and beside plain TCP; the marker spans two of them."""
    rng = random.Random(1)
    first, second, plain = (Subflow(peers, is_ipv6=is_ipv6) for peers in [Peers(rng)] * 3)
    stream = rng.randbytes(3 * 65_500 - 5) + marker + rng.randbytes(65_500)
    frames, others = [*first.open(), *second.join()], [plain.frame(0, SYN)]
    for number in (1, 0, 3, 2):
        flow, data = (first, second)[number % 2], stream[number * 65_500 :][:65_500]
        frames.append(flow.data(0, number * 65_500, data[:500], mapped_bytes=len(data)))
        frames += [
            flow.frame(0, data=data[at : at + 500], ip_id=at // 500) for at in range(500, len(data), 500)
        ]
        frames.append(frames.pop(-rng.randrange(1, 100)))
        for at in range(10, 60, 7):
            frames.insert(-at, first.ack(0, 0))
        others += [plain.frame(0, data=rng.randbytes(500)) for _ in range(9)]
    return frames, others


@pytest.mark.parametrize("is_ipv6", [False, True])
@pytest.mark.parametrize("marker", [b"split-marker", b"clean-stream"])
def test_runs_give_the_streams_and_verdicts_of_single_packets(is_ipv6, marker, monkeypatch):
    frames, plain = traffic(is_ipv6, marker)
    reference, nf, shown, passed = Reassembler(is_inline=True), make_nf("ips", PARAMS), [], []
    for frame in frames:
        outcome = reference.take(frame, 0)
        shown += outcome.frames
        passed.append(outcome.may_pass and all(nf.process(parse(one), 0) for one in outcome.frames))
    taken, outputs, take = [], [], Reassembler.take

    def spy(self, frame, at_us):
        taken.append(frame)
        outputs.extend((outcome := take(self, frame, at_us)).frames)
        return outcome

    monkeypatch.setattr(Reassembler, "take", spy)
    monkeypatch.setattr(StreamStage, "_report_counters", lambda _: None)
    bench = HereBench(NfSpec("ips", "ips", PARAMS, 1, {1: 0}, reassembly="inline"))
    bench.submit((0, frame) for frame in [*frames, *plain])
    done = bench.finish()
    assert done[len(frames) :] == plain
    assert not {parse(one).flow_key() for one in taken} & {parse(plain[0]).flow_key()}
    assert len(taken) < len(frames) / 10
    segments = [one for frame in outputs for one in bench.host._stream.segments(frame)]
    assert all(len(one) <= 2048 and are_checksums_right(parse(one)) for one in segments)
    assert all(passed) == all(done) == (marker == b"clean-stream")
    assert not any(frame and not is_passed for frame, is_passed in zip(done, passed, strict=False))
    if all(passed):
        assert streams_of(segments) == streams_of(shown)
