"""At 32 bit, where a tap sees one direction only: acknowledgements alone tell siblings, and no strangers."""

import random

import pytest

from apps.mptcp.engine.answers.values import EvidenceKind
from tests.support.mptcp_wire import Wire

SERVER = ("10.9.0.1", 443)


def acknowledged(wire: Wire, flow: tuple[str, int, str, int], base: int, shift_s: float) -> None:
    """What a tap on the way from the client sees of a download at 50 kB/s."""
    for second in range(10):
        at_s = second + shift_s
        wire.ack(flow, at_s, base + int(at_s * 50_000), wide=False)


def test_acknowledgements_that_keep_step() -> None:
    wire = Wire()
    acknowledged(wire, ("10.0.0.1", 1000, *SERVER), 77_000_000, 0.0)
    acknowledged(wire, ("10.0.1.1", 1001, *SERVER), 77_000_000, 0.5)
    acknowledged(wire, ("10.200.0.1", 1002, *SERVER), 78_000_000, 0.3)
    siblings, stranger = wire.run().connections()
    assert [one.flow.a_port for one in siblings.subflows] == [1000, 1001]
    assert len(stranger.subflows) == 1
    (evidence,) = siblings.evidence
    assert evidence.kind is EvidenceKind.ALIGNED_32
    assert "of one direction advance together" in evidence.words
    assert not siblings.is_blockable


def test_strangers_acknowledgements_do_not() -> None:
    """300 downloads of one server's clients, each a stranger to all others."""
    wire, rng = Wire(), random.Random(7)
    for k in range(300):
        acknowledged(wire, (f"10.0.{k % 250}.7", 2000 + k, *SERVER), rng.getrandbits(32), rng.random())
    assert {len(connection.subflows) for connection in wire.run().connections()} == {1}


@pytest.mark.parametrize("at", [0, 9], ids=["before it moved", "after it moved"])
def test_a_lone_answer_at_either_end_of_a_way(at: int) -> None:
    """All that a sample holds of a subflow is one 32-bit number; others of many servers' clients move as well."""
    wire, rng = Wire(), random.Random(3)
    for k in range(60):
        base = 77_000_000 if k == 0 else rng.getrandbits(32)
        acknowledged(wire, (f"10.0.{k}.7", 2000 + k, *SERVER), base, 2.0)
    wire.ack(("10.0.200.1", 1002, *SERVER), 13 * at / 9, 77_100_000 + 50_000 * at, wide=False)
    siblings = [one for one in wire.run().connections() if len(one.subflows) > 1]
    assert [[subflow.flow.a_port for subflow in one.subflows] for one in siblings] == [[2000, 1002]]
    assert siblings[0].evidence[0].kind is EvidenceKind.EQUAL_32
    assert not siblings[0].is_blockable
