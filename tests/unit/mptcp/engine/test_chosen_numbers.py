"""What a sender may choose (keys, numbers, times) joins no strangers, and costs no more than other packets."""

import pytest

from apps.mptcp.engine.answers.values import Connection, EvidenceKind
from apps.mptcp.engine.connections.association import CaptureAssociation
from apps.mptcp.engine.evidence.token_table import derive
from apps.mptcp.engine.packets.records import Has
from tests.support.mptcp_wire import FIN, SYN, SYN_ACK, Wire

SERVER = ("10.9.0.1", 443)
CROWD = 40


def connections_of(*wires: Wire) -> list[Connection]:
    """Return the connections of a capture."""
    association = CaptureAssociation()
    for wire in wires:
        association.take(wire.records())
    return association.finish().connections()


def sizes(found: list[Connection]) -> list[int]:
    return [len(connection.subflows) for connection in found]


def opened(
    wire: Wire, flow: tuple[str, int, str, int], at_s: float, keys: tuple[int, int], isn: int = 0
) -> None:
    """A handshake of version 1, some data and a FIN, within a second."""
    seqs = (isn or 1000 * flow[1], isn or 3000 * flow[1])
    wire.put(flow, at_s, tcp_flags=SYN, seq=seqs[0], has=int(Has.CAPABLE), version=1)
    wire.put(flow, at_s, up=False, tcp_flags=SYN_ACK, seq=seqs[1], ack=seqs[0] + 1, has=int(Has.CAPABLE | Has.KEY),
             key=keys[1], version=1)  # fmt: skip
    wire.put(flow, at_s + 0.1, has=int(Has.CAPABLE | Has.KEY | Has.PEER_KEY), key=keys[0], peer_key=keys[1], version=1,
             seq=seqs[0] + 1)  # fmt: skip
    starts = [derive(key, 1)[1] + 1 for key in keys]
    wire.data(flow, at_s + 0.2, starts[0], ack=starts[1], seq=seqs[0] + 1)
    wire.data(flow, at_s + 0.3, starts[1], ack=starts[0] + 1000, up=False, seq=seqs[1] + 1)


@pytest.mark.parametrize("keys", [(0, 2), (2, 0), (7, 7 << 40)], ids=["server's", "client's", "both"])
@pytest.mark.parametrize("isn", [0, 5])
def test_equal_keys_are_no_siblings(keys: tuple[int, int], isn: int) -> None:
    """Test tools use one key again and again, and so may an attacker: MP_CAPABLE opens a connection."""
    wire = Wire()
    for run in range(4):
        flow = ("10.0.0.1", 5000 + run, *SERVER)
        opened(wire, flow, 10.0 * run, (keys[0] or 100 + run, keys[1] or 200 + run), isn)
        wire.put(flow, 10.0 * run + 1, tcp_flags=FIN)
    assert sizes(connections_of(wire)) == [1] * 4


def test_a_join_is_of_the_living_connection_with_its_token() -> None:
    wire = Wire()
    for run in range(3):
        flow = ("10.0.0.1", 5000 + run, *SERVER)
        opened(wire, flow, 10.0 * run, (100 + run, 2))
        token = derive(2, 1)[0]
        wire.put(("10.1.0.1", 6000 + run, *SERVER), 10.0 * run + 0.5, tcp_flags=SYN, seq=run + 1,
                 has=int(Has.JOIN | Has.TOKEN), token=token)  # fmt: skip
        wire.put(flow, 10.0 * run + 1, tcp_flags=FIN)
    found = connections_of(wire)
    ports = [
        sorted(max(one.flow.a_port, one.flow.b_port) for one in connection.subflows) for connection in found
    ]
    assert ports == [[5000, 6000], [5001, 6001], [5002, 6002]]


def test_one_subflow_on_both_sides_of_an_address_translation() -> None:
    inside, outside = ("192.168.0.5", 5000, *SERVER), ("203.0.113.9", 61_000, *SERVER)
    wire = Wire()
    for flow in (inside, outside):
        opened(wire, flow, 0.0, (11, 12), isn=77)
    (connection,) = connections_of(wire)
    assert [one.same_as for one in connection.subflows] == [None, connection.subflows[0].id]


def test_an_address_translation_is_seen_in_the_middle_and_raises_no_alarm() -> None:
    """Both sides of a box, from some time on: half of what was carried seems to be too much."""
    paths = [(("192.168.0.5", 5000, *SERVER), 0), (("192.168.1.5", 5001, *SERVER), 1)]
    paths += [(("203.0.113.9", 61_000, *SERVER), 0), (("203.0.113.9", 61_001, *SERVER), 1)]
    wire = Wire()
    for turn in range(20):
        for flow, path in paths:
            at = 1 + 1000 * turn
            wire.data(
                flow,
                turn / 10,
                (5 << 60) + 2 * at + 1000 * path,
                ack=3 << 60,
                seq=700 + 99 * path + at,
                ssn=at,
            )
    association = CaptureAssociation()
    association.take(wire.records())
    (connection,) = association.finish().connections()
    ids = [one.id for one in connection.subflows]
    assert [one.same_as for one in connection.subflows] == [None, None, *ids[:2]]
    assert association.alarms == []


@pytest.mark.parametrize("kind", ["numbers", "data_fin", "fastclose"])
@pytest.mark.parametrize("wide", [True, False])
def test_a_crowd_at_one_number_is_no_connection(kind: str, wide: bool) -> None:
    wire = Wire()
    for k in range(CROWD):
        flow = (f"10.0.{k}.1", 2000 + k, *SERVER)
        if kind == "numbers":
            wire.data(flow, k / CROWD, 5 << 40, ack=7 << 41, wide=wide)
        elif kind == "data_fin":
            has = Has.DSN | Has.DATA_FIN | (Has.DSN_64 if wide else 0)
            wire.put(flow, k / CROWD, has=int(has), dsn=77, map_bytes=1)
        else:
            wire.put(flow, k / CROWD, has=int(Has.FASTCLOSE | Has.PEER_KEY), peer_key=99)
    siblings = [("10.250.0.1", 1, *SERVER), ("10.251.0.1", 2, *SERVER)]
    for flow in siblings:
        wire.data(flow, 0.5, 9 << 50, ack=8 << 50)
    assert sorted(sizes(connections_of(wire))) == [1] * CROWD + [2]


def test_what_one_end_chose_alone_does_not_block() -> None:
    wire = Wire()
    for flow in (("10.0.0.1", 1, *SERVER), ("10.0.1.1", 2, *SERVER)):
        wire.put(flow, 0, has=int(Has.FASTCLOSE | Has.PEER_KEY), peer_key=99)
    (connection,) = connections_of(wire)
    assert connection.evidence[0].kind is EvidenceKind.KEY
    assert not connection.is_blockable
