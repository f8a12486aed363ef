"""The sensor's decoder agrees with the decoder of captures."""

import sys

from hypothesis import given, settings
from hypothesis import strategies as st

from apps.mptcp.engine.packets.capture import CaptureDecoder
from apps.mptcp.engine.packets.link_layers import RAW
from apps.mptcp.engine.packets.sampled import SampledDecoder
from tests.support import mptcp_containers as make
from tests.support import mptcp_packets as packets
from tests.support.examples import examples
from tests.support.mptcp_containers import Seen
from tests.unit.mptcp.engine.decoding import rows_of

FILE_HEADER_BYTES = 24
ORDER = "<" if sys.byteorder == "little" else ">"
DATA = packets.ip_bytes(packets.Segment(options=packets.dss(ack=1, dsn=2), payload=b"abcd"))


def capture_of(ip_packets: list[bytes]) -> bytes:
    seen = [Seen(1_700_000_000_123_456 + at, packet, RAW) for at, packet in enumerate(ip_packets)]
    return make.pcap(seen, ORDER, nano=True, link=RAW)


@st.composite
def damaged_packets(draw: st.DrawFn) -> bytes:
    packet = bytearray(DATA)
    for at, value in draw(
        st.dictionaries(st.integers(0, len(DATA) - 1), st.integers(0, 255), max_size=6)
    ).items():
        packet[at] = value
    return bytes(packet[: draw(st.none() | st.integers(0, len(DATA)))])


@settings(max_examples=examples(100), deadline=None)
@given(st.lists(damaged_packets(), max_size=8))
def test_rows_and_malformed_count_equal_those_of_a_capture(ip_packets: list[bytes]) -> None:
    capture, oracle = capture_of([DATA, *ip_packets]), CaptureDecoder(7)
    expected, decoder = rows_of(oracle.feed(capture)), SampledDecoder(7, len(capture))
    assert rows_of(decoder.decode(capture[FILE_HEADER_BYTES:])) == expected != []
    assert decoder.malformed_count == oracle.report.malformed_count


def test_a_full_buffer_is_read_and_earlier_rows_stay_valid() -> None:
    records = capture_of([DATA] * 100)[FILE_HEADER_BYTES:]
    decoder = SampledDecoder(0, len(records))
    first = decoder.decode(records)
    kept = rows_of(first)
    assert len(kept) == 100
    assert rows_of(decoder.decode(records[len(records) // 2 : -1])) == kept[50:99], "the last record is cut"
    assert rows_of(first) == kept
