"""A connection that goes on as plain TCP says so, with when and why."""

import pytest

from apps.mptcp.engine.answers.values import Fallback
from apps.mptcp.engine.connections.association import CaptureAssociation
from apps.mptcp.engine.packets.records import Has
from tests.support.mptcp_wire import FIN, START_S, SYN, SYN_ACK, Wire

FLOW = ("10.0.0.1", 1000, "10.9.0.1", 443)
DSS = int(Has.DSN | Has.DSN_64)


def fallback_of(wire: Wire) -> Fallback | None:
    """Return what the one connection says of it."""
    association = CaptureAssociation()
    association.take(wire.records())
    (connection,) = association.finish().connections()
    return connection.fallback


def opened(has: int = int(Has.CAPABLE | Has.KEY)) -> Wire:
    wire = Wire()
    wire.put(FLOW, 0, tcp_flags=SYN, seq=9, has=int(Has.CAPABLE), version=1)
    wire.put(FLOW, 0.5, up=False, tcp_flags=SYN_ACK, seq=99, ack=10, has=has, version=1, key=5 if has else 0)
    return wire


def test_a_connection_that_stays_multipath() -> None:
    wire = opened()
    wire.data(FLOW, 1, 5 << 60, ack=7, ssn=1, seq=10)
    wire.put(FLOW, 2, tcp_flags=FIN, seq=1010)
    assert fallback_of(wire) is None


@pytest.mark.parametrize(("has", "words"), [(0, "responded without"), (int(Has.MALFORMED), "echoed")])
def test_an_answer_without_the_option(has: int, words: str) -> None:
    found = fallback_of(opened(has))
    assert found is not None
    assert found.at_s == START_S + 0.5
    assert words in found.words


def test_an_answer_whose_options_were_cut_off_says_nothing() -> None:
    assert fallback_of(opened(int(Has.TRUNCATED))) is None


def test_an_infinite_mapping_and_the_checksum_before_it() -> None:
    wire = opened()
    wire.data(FLOW, 1, 5 << 60, seq=10)
    wire.put(FLOW, 3, has=DSS, dsn=(5 << 60) + 1000, ssn=1001, map_bytes=0, payload_bytes=500)
    found = fallback_of(wire)
    assert found == Fallback(START_S + 3, "the sender switched to an infinite mapping")
    wire.put(FLOW, 2, up=False, has=int(Has.FAIL))
    wire.packets.sort(key=lambda packet: packet["at_us"])
    found = fallback_of(wire)
    assert found is not None
    assert (found.at_s, "checksum" in found.words) == (START_S + 2, True)


def test_data_that_nobody_mapped() -> None:
    wire = opened()
    wire.put(FLOW, 2, tcp_flags=FIN, seq=5010)
    found = fallback_of(wire)
    assert found is not None
    assert "options were missing" in found.words
