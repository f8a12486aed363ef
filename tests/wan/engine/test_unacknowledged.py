"""Which segments are sent again."""

import struct
from itertools import product

import pytest

from apps.wan.engine.unacknowledged import HEAD_BYTES, Acknowledged


def segment(version: int, source: int, target: int, number: int, size: int = 0, flags: int = 0x10) -> bytes:
    """Return a packet between two hosts with ports of their numbers; it begins at, and acknowledges, ``number``."""
    head = b"\x45" + bytes(8) + b"\6\0\0" if version == 4 else b"\x60" + bytes(5) + b"\6\0"
    ends = b"".join(each.to_bytes(4 if version == 4 else 16) for each in (source, target))
    tcp = struct.pack("!HHIIBB18x", source, target, number % 2**32, number % 2**32, 8 << 4, flags)
    return head + ends + tcp + bytes(size)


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
