"""The fast path of the signature detectors has the verdicts and the state of the reference implementation."""

import ctypes
import random

import pytest

from apps.chains.agent.fast.signatures import SignatureIndex, may_occur
from apps.chains.engine.nfs.network_function import state_digest
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import parse
from apps.chains.formats.device_spec import NfSpec
from tests.device.chains.agent.foreign_bed import FRAMES
from tests.support.examples import examples
from tests.support.slots import SlotBench


def test_the_index_finds_exactly_the_texts_with_a_pattern():
    for seed in range(examples(200)):
        rng = random.Random(seed)
        patterns = [
            rng.randbytes(rng.choice((2, 3, 6, 7, 8, 11, 128))) for _ in range(rng.choice((1, 5, 1024)))
        ]
        index = SignatureIndex(patterns, 0)
        for _ in range(30):
            pattern, margins = (
                rng.choice(patterns),
                [rng.randbytes(rng.choice((0, 1, 2, 3, 9))) for _ in "ab"],
            )
            whole = margins[0] + pattern + margins[1]
            start, end = rng.randrange(2), len(whole) - rng.randrange(2)
            held = ctypes.create_string_buffer(whole)
            found = may_occur(index.address, ctypes.addressof(held) + start, end - start)
            assert found == any(one in whole[start:end] for one in patterns)


@pytest.mark.parametrize("kind", ["ids", "ips"])
@pytest.mark.parametrize("lengths", [(), (1,), (7, 9), (5, 12, 128)])
def test_verdicts_and_state_equal_the_reference(kind, lengths):
    rng = random.Random(len(lengths))
    patterns = [bytes(rng.choices(b"abc", k=length)) for length in lengths]
    params = {
        "signatures": [{"name": str(n), "pattern_hex": one.hex()} for n, one in enumerate(patterns)],
        "flows_max": 50,
    }
    frames = FRAMES[:500]
    for _ in range(3000):
        payload = bytes(rng.choices(b"abc", k=rng.choice((0, 1, 3, 8, 130))))
        frames.append(
            build_frame(FrameParts(b"abcd", b"efgh", rng.choice((6, 17)), payload, rng.randrange(40), 80))
        )
    rng.shuffle(frames)
    bench, reference = SlotBench(NfSpec("d", kind, params, 1, {1: 0})), make_nf(kind, params)
    try:
        bench.submit((0, frame) for frame in frames)
        assert [one is not None for one in bench.finish()] == [
            reference.process(parse(one), 0) for one in frames
        ]
        assert bench.state("end")["digest"] == state_digest(reference.state())[0].hex()
    finally:
        bench.host.close()
