"""Which segments are sent again."""

import struct
from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apps.wan.pairs.engine.unacknowledged import HEAD_BYTES, Acknowledged, delivered
from tests.unit.wan.engine.segments import data_ack, segment, with_options


def after(heads: list[bytes]) -> Acknowledged:
    known = Acknowledged()
    for head in reversed(heads):
        known.add_earlier(head)
    return known


@pytest.mark.parametrize("version", [4, 6])
def test_a_segment_has_arrived_when_each_of_its_bytes_has_also_where_numbers_wrap(version: int) -> None:
    for up_to, first, size in product(range(-4, 5), range(-4, 5), range(1, 4)):
        heads = [segment(version, 2, 1, number)[: HEAD_BYTES[version]] for number in (-9, up_to)]
        has_arrived = all(byte < up_to for byte in range(first, first + size))
        assert after(heads).covers(segment(version, 1, 2, first, size)) is has_arrived


def test_nobody_can_tell_of_other_connections_ends_and_what_is_cut_short() -> None:
    whole = segment(4, 1, 2, 0, 5)
    known = after([b"", segment(4, 2, 1, 99), segment(4, 3, 1, 99, flags=0x02)])
    odd = [segment(4, 1, 3, 0, 5), segment(4, 1, 2, 0, 5, flags=0x11), *(whole[:size] for size in range(53))]
    assert {known.covers(packet) for packet in odd} == {None}


@pytest.mark.parametrize("version", [4, 6])
def test_other_subflows_tell_what_has_arrived_wherever_the_ring_begins(version: int) -> None:
    """Two mappings of three packets of 2 bytes; another subflow has the 4 bytes between them."""
    base, ends = 7 << 50, {}
    for (relative, data_first), offset in product(((1, 0), (7, 10)), (0, 2, 4)):
        dss = struct.pack("!4BIQIH", 30, 22, 0x20, 0x0D, 0, base + data_first, relative, 6)
        ends[with_options(version, relative + offset - 9, dss, 2)] = data_first + offset + 2
    for first, up_to in product(range(6), range(18)):
        packets = list(ends)[first:]
        known = {packet for packet in packets if ends[packet] <= up_to and first < 3}
        assert delivered(packets, [data_ack(base + up_to), data_ack(9 << 50), data_ack(5)]) == known


@given(st.binary(max_size=36), st.integers(0, 40), st.integers(0, 255), st.integers(0, 90))
def test_options_that_make_no_sense_deliver_nothing(rest: bytes, length: int, flags: int, size: int) -> None:
    for options in (rest, bytes((30, length, 0x20, flags)) + rest):
        packet = with_options(4, 0, options, 10)[:size]
        assert not delivered([packet], [packet])
