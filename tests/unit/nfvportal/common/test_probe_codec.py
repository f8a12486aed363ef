"""Probes: what is sent is what arrives; whatever else arrives is refused, never raised."""

import struct
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from nfvportal.common.probe_codec import (
    KEY_BYTES,
    MAX_LINKS,
    PROBE_BYTES,
    Probe,
    ProbeFault,
    ReplayGuard,
    decode_probe,
    encode_probe,
    link_id,
)

KEY = bytes(range(KEY_BYTES))
FIBER = link_id("fiber")


def unsigned(bits: int) -> st.SearchStrategy[int]:
    return st.integers(0, 2**bits - 1)


probes = st.builds(
    Probe,
    boot_id=unsigned(62),
    link_id=unsigned(32),
    seq=unsigned(32),
    sent_ns=unsigned(64),
    echo_sent_ns=st.none() | unsigned(64),
    echo_held_us=unsigned(32),
    rx_down=st.frozensets(st.integers(0, MAX_LINKS - 1)),
    is_avoided=st.booleans(),
)


NOW_NS = 1000
"""Our clock while probes arrive; it started at 0."""


def probe(
    boot_id: int = 1, seq: int = 1, link: int = FIBER, sent_ns: int = 5, echo: int | None = None
) -> Probe:
    return Probe(boot_id, link, seq, sent_ns, echo)


def test_a_probe_is_sixty_bytes_and_the_layout_of_the_docstring() -> None:
    data = encode_probe(KEY, Probe(1, FIBER, 2, 3, 4, 5, frozenset({0, 31})))
    assert len(data) == PROBE_BYTES == 60
    assert struct.unpack("!HBBQIIQQII", data[:44]) == (0x4E57, 1, 1, 1, FIBER, 2, 3, 4, 5, 0x80000001)


@given(probes)
def test_what_is_sent_is_what_arrives(sent: Probe) -> None:
    assert decode_probe(KEY, encode_probe(KEY, sent)) == sent


@given(st.binary(max_size=2 * PROBE_BYTES) | st.binary(min_size=PROBE_BYTES, max_size=PROBE_BYTES))
def test_arbitrary_bytes_are_refused_and_never_raise(data: bytes) -> None:
    assert isinstance(decode_probe(KEY, data), ProbeFault)


@given(probes, st.integers(0, PROBE_BYTES * 8 - 1))
def test_one_flipped_bit_is_refused(sent: Probe, bit: int) -> None:
    data = bytearray(encode_probe(KEY, sent))
    data[bit // 8] ^= 1 << bit % 8
    decoded = decode_probe(KEY, bytes(data))
    assert isinstance(decoded, ProbeFault)
    assert decoded.kind == ("magic" if bit < 16 else "version" if bit < 24 else "tag")


@given(probes, st.integers(0, PROBE_BYTES - 1))
def test_every_truncation_is_refused(sent: Probe, length: int) -> None:
    assert decode_probe(KEY, encode_probe(KEY, sent)[:length]) == ProbeFault("length")


@given(probes, st.binary(min_size=1, max_size=4))
def test_a_longer_datagram_is_refused(sent: Probe, more: bytes) -> None:
    assert decode_probe(KEY, encode_probe(KEY, sent) + more) == ProbeFault("length")


@given(probes, st.binary(min_size=KEY_BYTES, max_size=KEY_BYTES).filter(lambda key: key != KEY))
def test_another_key_is_refused(sent: Probe, key: bytes) -> None:
    assert decode_probe(key, encode_probe(KEY, sent)) == ProbeFault("tag")


def guard_of(boot_id: int, seq: int, echo: int) -> ReplayGuard:
    """Return a guard whose peer has proven a start."""
    guard = ReplayGuard(0)
    assert isinstance(guard.admit(FIBER, probe(boot_id, seq, echo=echo), NOW_NS), Probe)
    return guard


@pytest.mark.parametrize(
    ("later", "kind"),
    [
        (probe(7, 5), "replay"),
        (probe(7, 4, echo=900), "replay"),
        (probe(6, 9), "unproven"),
        (probe(8_000, 9, echo=100), "unproven"),
        (probe(8_000, 9, echo=NOW_NS + 1), "unproven"),
        (probe(7, 9, link=link_id("dsl")), "link"),
        (ProbeFault("tag"), "tag"),
    ],
)
def test_the_guard_refuses_and_counts(later: Probe | ProbeFault, kind: str) -> None:
    guard = guard_of(7, 5, echo=100)
    assert guard.admit(FIBER, later, NOW_NS) == ProbeFault(kind)  # type: ignore[arg-type]
    assert guard.refused == {kind: 1}
    assert isinstance(guard.admit(FIBER, probe(7, 6), NOW_NS), Probe), (
        "a refused probe must not move the window"
    )


@pytest.mark.parametrize("boot_id", [1, 8_000_000])
def test_a_start_counts_once_it_echoes_a_new_probe_of_ours_whatever_its_wall_clock(boot_id: int) -> None:
    guard = guard_of(5_000, 5, echo=100)
    assert guard.admit(FIBER, probe(boot_id, 1), NOW_NS) == ProbeFault("unproven")
    assert isinstance(guard.admit(FIBER, probe(boot_id, 2, sent_ns=50, echo=101), NOW_NS), Probe)
    assert guard.admit(FIBER, probe(5_000, 6, echo=101), NOW_NS) == ProbeFault("unproven"), (
        "the start of before"
    )
    dsl = link_id("dsl")
    before = probe(boot_id, 1, dsl, sent_ns=49)
    assert guard.admit(dsl, before, NOW_NS) == ProbeFault("replay"), (
        "sent before the proof: may be a recording"
    )
    assert isinstance(guard.admit(dsl, probe(boot_id, 2, dsl, sent_ns=51), NOW_NS), Probe)


@given(
    st.lists(st.tuples(st.integers(0, 3), st.integers(0, 5), st.integers(0, 9)), max_size=30), st.randoms()
)
def test_no_recording_is_ever_admitted(arrivals: list[tuple[int, int, int]], rng: Random) -> None:
    """What was taken once, or sent by a start of before, is refused for ever, in whatever order it is played."""
    guard = ReplayGuard(0)
    taken: list[Probe] = []
    for sent_ns, (boot, seq, echo) in enumerate(arrivals):
        new = probe(boot * 10_000, seq, sent_ns=sent_ns, echo=echo)
        if isinstance(guard.admit(FIBER, new, NOW_NS), Probe):
            taken.append(new)
        for old in rng.sample(taken, len(taken)):
            assert isinstance(guard.admit(FIBER, old, NOW_NS), ProbeFault)


def test_the_sequence_may_outgrow_its_field() -> None:
    """At 1 ms a number of 32 bits lasts 50 days; the peer must not be taken for a replay afterwards."""
    guard = guard_of(7, 5, echo=100)
    for seq in (2**32 - 1, 2**32, 2**32 + 1, 2**33):
        decoded = decode_probe(KEY, encode_probe(KEY, probe(7, seq)))
        assert isinstance(guard.admit(FIBER, decoded, NOW_NS), Probe)
    assert guard.refused.total() == 0


def test_names_of_links_differ_in_their_numbers() -> None:
    assert len({link_id(f"link-{number}") for number in range(MAX_LINKS)}) == MAX_LINKS
