"""Packets that were left to the network card or have grown old, against a twin that adds word by word."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apps.wan.pairs.engine.packet_repair import PIECE_BYTES, as_on_wire, stamped, stamps_of
from apps.wan.pairs.engine.unacknowledged import LAYOUTS, data_of
from tests.unit.wan.engine.segments import TCP_BYTES, left_to_the_card, pseudo_header, segment, summed


@given(st.sampled_from([4, 6]), st.integers(-3000, 0), st.binary(min_size=1, max_size=9), st.integers(1, 999))
def test_the_pieces_hold_the_data_in_its_order_and_each_is_right(
    version: int, first: int, word: bytes, times: int
) -> None:
    at, arrived = LAYOUTS[version][0], b""
    for piece in as_on_wire(left_to_the_card(version, first, word * times)):
        assert len(piece) <= PIECE_BYTES
        assert summed(pseudo_header(piece) + piece[at:]) == 0xFFFF
        if version == 4:
            assert (summed(piece[:at]), int.from_bytes(piece[2:4])) == (0xFFFF, len(piece))
        else:
            assert int.from_bytes(piece[4:6]) == len(piece) - at
        assert (found := data_of(piece))
        assert found[1] == (first + len(arrived)) % 2**32
        assert as_on_wire(piece) == [piece]
        arrived += piece[at + TCP_BYTES :]
    assert arrived == word * times


@pytest.mark.parametrize("packet", [b"", b"\x45", segment(4, 1, 2, 0), segment(6, 1, 2, 0, 1400)])
def test_all_else_stays_as_it_is_also_with_a_wrong_checksum(packet: bytes) -> None:
    assert as_on_wire(packet) == [packet]


@given(st.sampled_from([4, 6]), st.integers(-99_999, 99_999), st.integers(-99_999, 99_999))
def test_an_old_timestamp_is_raised_and_the_checksum_stays_right(
    version: int, stamp: int, least: int
) -> None:
    (packet,) = as_on_wire(left_to_the_card(version, 0, b"abc", stamp))
    changed = stamped(packet, least % 2**32)
    assert stamps_of(changed) == (max(stamp, least) % 2**32, 7)
    assert summed(pseudo_header(changed) + changed[LAYOUTS[version][0] :]) == 0xFFFF
