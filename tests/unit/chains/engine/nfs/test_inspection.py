"""Signature detection: what is found, what only looks like it, and flows after a find."""

import random

import pytest

from apps.chains.engine.nfs.ids import SignatureDetector
from tests.unit.chains.engine.nfs.making import packet


def detector(*patterns: str, is_blocking: bool = False, **more: object) -> SignatureDetector:
    signatures = [{"name": one, "pattern": one, **more} for one in patterns]
    return SignatureDetector({"signatures": signatures}, is_blocking=is_blocking)


def feed(nf: SignatureDetector, *payloads: bytes, src_port: int = 1000) -> list[bool]:
    return [nf.process(packet("10.0.0.1", "1.1.1.1", src_port, 80, payload), 0) for payload in payloads]


def test_overlapping_signatures_are_all_found() -> None:
    nf = detector("abcd", "bc", "cde")
    feed(nf, b"xxabcdexx")
    assert {name: nf.counters[f"alert:{name}"] for name in ("abcd", "bc", "cde")} == {
        "abcd": 1,
        "bc": 1,
        "cde": 1,
    }


def test_a_pattern_split_over_packets_is_found_once_and_in_its_flow_alone() -> None:
    nf = detector("attack")
    feed(nf, b"..att")
    feed(nf, b"ack", src_port=2000)
    assert nf.counters["alerts"] == 0
    feed(nf, b"ack..")
    feed(nf, b"..")
    assert nf.counters["alerts"] == 1


@pytest.mark.parametrize("count", [3, 40])
def test_random_patterns_equal_the_twin(count: int) -> None:
    """The reference looks at every position of the whole stream."""
    rng = random.Random(count)
    for _ in range(30):
        patterns = sorted({"".join(rng.choices("ab", k=rng.randrange(1, 8))) for _ in range(count)})
        nf = detector(*patterns)
        payloads = ["".join(rng.choices("abc", k=rng.randrange(12))) for _ in range(4)]
        stream = "".join(payloads)
        feed(nf, *(one.encode() for one in payloads))
        ends = [sum(map(len, payloads[: k + 1])) for k in range(4)]
        for pattern in patterns:
            hits = {
                next(k for k, end in enumerate(ends) if at + len(pattern) <= end)
                for at in range(len(stream))
                if stream.startswith(pattern, at)
            }
            assert nf.counters[f"alert:{pattern}"] == len(hits), (patterns, payloads, pattern)


def test_the_passive_one_passes_the_active_one_blocks_from_then_on() -> None:
    assert feed(detector("evil"), b"ok", b"evil", b"ok") == [True, True, True]
    active = detector("evil", is_blocking=True)
    assert feed(active, b"ok", b"evil", b"ok") == [True, False, False]
    assert feed(active, b"ok", src_port=2000) == [True]


def test_conditions_of_a_signature() -> None:
    assert feed(detector("evil", is_blocking=True, dst_port=[443]), b"evil") == [True]
    assert feed(detector("evil", is_blocking=True, proto="udp"), b"evil") == [True]
