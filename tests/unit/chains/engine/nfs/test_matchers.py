"""Every matcher finds exactly what a naive search finds."""

import random
import sys
from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.chains.engine.nfs.ids import SignatureDetector
from apps.chains.engine.nfs.matchers import HyperscanMatcher, Matcher, WordMatcher
from tests.support.examples import examples
from tests.unit.chains.engine.nfs.making import packet

MATCHERS = [Matcher, WordMatcher, HyperscanMatcher]
# Few distinct bytes, so that patterns overlap and repeat; among them those that C and regular expressions treat apart.
PIECES = st.lists(
    st.sampled_from([b"\0", b"a", b"A", b"\xff", b"\n", b".", b"\\", b"aaaa"]), min_size=1, max_size=12
)
PATTERNS = st.lists(PIECES.map(b"".join), min_size=1, max_size=30)


def naive(patterns: Sequence[bytes], text: bytes, old_bytes: int) -> list[int]:
    ends = range(old_bytes + 1, len(text) + 1)
    return [index for index, one in enumerate(patterns) if any(text.endswith(one, 0, end) for end in ends)]


@pytest.mark.parametrize("make", MATCHERS)
@settings(max_examples=examples(60), deadline=None)
@given(patterns=PATTERNS, data=st.data())
def test_matchers_equal_a_naive_search(
    make: type[Matcher], patterns: list[bytes], data: st.DataObject
) -> None:
    matcher = make(patterns)
    for _ in range(3):
        text = b"".join(data.draw(st.lists(st.sampled_from(patterns) | st.binary(max_size=5), max_size=6)))
        old_bytes = data.draw(st.integers(0, len(text)))
        assert matcher.find(text, old_bytes) == naive(patterns, text, old_bytes)


@pytest.mark.parametrize("make", MATCHERS)
def test_repetitive_patterns_in_a_64_kb_payload(make: type[Matcher]) -> None:
    patterns = [bytes(size) for size in range(1, 129)] + [bytes(127) + b"x", b"x" + bytes(127)]
    assert make(patterns).find(bytes(65_000) + b"x", 127) == list(range(129))


@pytest.mark.parametrize("name", ["hyperscan", "python"])
def test_1000_signatures_are_found_across_segments(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if name == "python":
        monkeypatch.setitem(sys.modules, "hyperscan", None)
    rng = random.Random(1)
    patterns = [rng.randbytes(rng.choice((2, 6, 7, 8, 20, 128))) for _ in range(1000)]
    signatures = [{"name": str(index), "pattern_hex": one.hex()} for index, one in enumerate(patterns)]
    nf = SignatureDetector({"signatures": signatures})
    assert nf.prepare() == {"matcher": name}
    stream = b"".join(rng.choice(patterns) + rng.randbytes(rng.randrange(50)) for _ in range(100))
    at, count = 0, 0
    while at < len(stream):
        end = at + rng.choice((1, 3, 40, 1448))
        nf.process(packet("10.0.0.1", "10.0.0.2", payload=stream[at:end]), 0)
        wanted = [i for i, one in enumerate(patterns) if one in stream[max(at - len(one) + 1, 0) : end]]
        assert [int(alert.signature) for alert in nf.alerts] == wanted
        nf.alerts.clear()
        at, count = end, count + len(wanted)
    assert count >= 95


def test_a_library_that_fails_is_replaced(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.delattr("hyperscan.Database")
    nf = SignatureDetector({"signatures": [{"name": "a", "pattern": "evil"}]}, is_blocking=True)
    assert nf.prepare() == {"matcher": "python"}
    assert "Hyperscan failed" in caplog.text
    assert not nf.process(packet("10.0.0.1", "10.0.0.2", payload=b"evil"), 0)


def test_no_signatures_match_nothing() -> None:
    assert SignatureDetector({}, is_blocking=True).process(packet("10.0.0.1", "10.0.0.2", payload=b"x"), 0)
