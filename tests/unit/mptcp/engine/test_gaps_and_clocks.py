"""Captures of real networks pause for hours, and clocks jump: nobody is forgotten, and nobody becomes another."""

import pytest

from apps.mptcp.engine.answers.values import Connection
from apps.mptcp.engine.connections.association import CaptureAssociation
from apps.mptcp.engine.packets.records import Has
from tests.support.mptcp_wire import SYN, SYN_ACK, Wire

HOUR_S = 3600.0
SERVER = "10.9.0.1"


def talk(wire: Wire, number: int, at_s: float, *, wide: bool = True, count: int = 4) -> None:
    """One connection of two subflows, a packet each 100 ms."""
    for turn in range(count):
        for path, port in ((0, 1000), (1, 2000)):
            flow = (f"10.{path}.0.{number}", port + number, SERVER, 443)
            base = (number + 3) * (1 << 56 if wide else 300_000_017)
            wire.data(
                flow, at_s + turn * 0.1, base + 1000 * turn, ack=base // 3, ssn=1 + 1000 * turn, wide=wide
            )


def connections_of(*wires: Wire) -> list[Connection]:
    """Return the connections of a capture whose packets come in these batches."""
    association = CaptureAssociation()
    for wire in wires:
        association.take(wire.records())
    return association.finish().connections()


def sizes(found: list[Connection]) -> list[int]:
    return [len(connection.subflows) for connection in found]


@pytest.mark.parametrize("pause_s", [170.0, 190.0, 0.9 * HOUR_S, 1.1 * HOUR_S, 30 * HOUR_S, 5000 * HOUR_S])
def test_who_was_before_a_pause_is_in_the_answer(pause_s: float) -> None:
    wires = [Wire(), Wire(), Wire()]
    for number, wire in enumerate(wires):
        talk(wire, number, number * pause_s)
    assert sizes(connections_of(*wires)) == [2, 2, 2]


def test_a_moment_in_the_middle_of_few_records_is_not_forgotten() -> None:
    """Numbers of 32 bits tell siblings only as long as their points in time are kept; one batch holds all here."""
    wire = Wire()
    for k in range(400):
        at_s = k / 10
        port = 1002 if 50 <= k < 80 and k % 6 == 0 else 1000 + k % 2
        sent = 77_000_000 + int(at_s * 1_000_000)
        wire.data((f"10.{port - 1000}.0.1", port, SERVER, 443), at_s, sent, ack=sent // 3, wide=False)
    assert sizes(connections_of(wire)) == [3]


def test_a_connection_that_goes_on_after_a_pause_is_the_same() -> None:
    before, after = Wire(), Wire()
    flow = ("10.0.0.1", 1000, SERVER, 443)
    before.data(flow, 0, 5 << 60, ack=77)
    after.data(flow, 2 * HOUR_S, (5 << 60) + 1000, ack=77, ssn=1001)
    assert sizes(connections_of(before, after)) == [1]
    after.data(flow, 9 * HOUR_S, 6 << 60, ack=78 << 50)
    assert sizes(connections_of(before, after)) == [1, 1], "other numbers are another use of the ports"


@pytest.mark.parametrize("wide", [True, False])
@pytest.mark.parametrize("jump_s", [-500.0, 2 * HOUR_S, 300_000 * HOUR_S])
def test_packets_with_a_wrong_time_change_nothing(jump_s: float, wide: bool) -> None:
    wires = []
    for second in range(6):
        wire = Wire()
        talk(wire, 1, second, wide=wide)
        wires.append(wire)
    right = connections_of(*wires)
    for wire in wires[2:4]:
        for packet in wire.packets[3:5]:
            packet["at_us"] += int(jump_s * 1e6)
    found = connections_of(*wires)
    assert sizes(found) == sizes(right) == [2]
    assert [one.epoch for one in found[0].subflows] == [0, 0]


@pytest.mark.parametrize("delay_s", [0.1, 1.9, 2.5, 30.0, 170.0])
@pytest.mark.parametrize("has", [Has.CAPABLE | Has.KEY, Has.JOIN])
def test_a_late_answer_belongs_to_its_syn(delay_s: float, has: int) -> None:
    wire, flow = Wire(), ("10.0.0.1", 1000, SERVER, 443)
    asked = Has.CAPABLE if has & Has.CAPABLE else Has.JOIN | Has.TOKEN
    wire.put(flow, 0, tcp_flags=SYN, seq=0xFFFF_FFFF, has=int(asked), version=1, token=5)
    wire.put(flow, delay_s, up=False, tcp_flags=SYN_ACK, seq=9, ack=0, has=int(has), version=1, key=3)
    wire.data(flow, delay_s + 0.1, 5 << 60, ack=77)
    assert sizes(connections_of(wire)) == [1]
    other = Wire()
    other.put(flow, delay_s + 1, tcp_flags=SYN, seq=1234, has=int(asked), version=1, token=6)
    other.put(
        flow, delay_s + 4, up=False, tcp_flags=SYN_ACK, seq=10, ack=1235, has=int(has), version=1, key=4
    )
    found = connections_of(wire, other)
    assert [one.epoch for connection in found for one in connection.subflows] == [0, 1]
