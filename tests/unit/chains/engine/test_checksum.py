"""Checksums: against addition word by word, for random data."""

from hypothesis import given
from hypothesis import strategies as st

from apps.chains.engine.packets.checksum import word_sum
from tests.unit.chains.engine.checking import words_of


@given(st.binary(max_size=80))
def test_sum_equals_addition_word_by_word(data: bytes) -> None:
    assert word_sum(data) % 0xFFFF == words_of(data) % 0xFFFF
