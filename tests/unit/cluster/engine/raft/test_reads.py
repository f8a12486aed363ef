"""Linearizable reads (thesis, 6.4): by quorum, and by lease."""

import pytest

from apps.cluster.engine.raft.protocol import (
    Action,
    AppendEntries,
    AppendReply,
    Read,
    Readable,
    Refused,
    RequestVote,
    Send,
    TransferLeadership,
)
from apps.cluster.engine.values import Variant
from tests.unit.cluster.engine.raft.talking import Members, begin, elect, settle
from tests.unit.cluster.engine.worlds import ETCD, VANILLA

THREE = ("a", "b", "c")


def led(variant: Variant) -> Members:
    """Return three members under a leader ``a`` of which a quorum heard at 3.2 s."""
    members = {name: begin(name, THREE, variant=variant) for name in THREE}
    elect(members, "a", 3.0)
    settle(members, members["a"].tick(3.2), 3.2)
    return members


def readable(actions: list[Action] | tuple[Action, ...]) -> list[tuple[int, ...]]:
    return [action.reads for action in actions if isinstance(action, Readable)]


def test_a_quorum_must_answer_what_was_sent_after_the_read_came() -> None:
    members = led(VANILLA)
    beats = members["a"].tick(3.4)
    asked = members["a"].step(Read(1), 3.4)
    assert readable(settle(members, beats, 3.4)) == [], "sent before, though at the same time"
    assert readable(settle(members, asked, 3.4)) == [(1,)]


def test_reads_that_come_during_a_round_share_the_next() -> None:
    members = led(VANILLA)
    asked = members["a"].step(Read(1), 3.3)
    assert [members["a"].step(Read(key), 3.3) for key in (2, 3, 4)] == [()] * 3
    actions = settle(members, asked, 3.3)
    assert readable(actions) == [(1,), (2, 3, 4)]
    assert (
        sum(isinstance(action, Send) and isinstance(action.message, AppendEntries) for action in actions) == 4
    )


def test_a_leader_that_was_replaced_refuses_its_reads() -> None:
    members = led(VANILLA)
    members["a"].step(Read(1), 3.3)
    elect({name: members[name] for name in "bc"}, "b", 9.0)
    actions = settle(members, members["a"].tick(9.1), 9.1)
    assert readable(actions) == []
    assert [action.reads for action in actions if isinstance(action, Refused)] == [(1,)]
    (refused,) = members["c"].step(Read(2), 9.1)
    assert isinstance(refused, Refused)
    assert (refused.leader, refused.reads) == ("b", (2,))


def test_a_new_leader_answers_once_it_knows_what_is_committed() -> None:
    members = {name: begin(name, THREE, variant=VANILLA) for name in THREE}
    won = settle(members, members["a"].tick(3.0), 3.0, lambda to, message: isinstance(message, AppendReply))
    assert readable(won) == []
    asked = members["a"].step(Read(1), 3.0)
    actions = settle(members, asked, 3.0)
    assert readable(actions) == [(1,)]
    assert members["a"].commit_index == 1


@pytest.mark.parametrize(
    ("now_s", "variant", "is_at_once"),
    [(4.0, ETCD, True), (4.11, ETCD, False), (4.0, VANILLA, False)],
    ids=["lease", "lease over", "members not loyal"],
)
def test_by_lease(now_s: float, variant: Variant, is_at_once: bool) -> None:
    """A quorum heard the leader at 3.2 s and is loyal for 1 s, of which clocks may eat a tenth."""
    assert readable(led(variant)["a"].step(Read(1, by_lease=True), now_s)) == [(1,)] * is_at_once


def test_no_lease_once_an_heir_may_stand_for_election() -> None:
    members = led(ETCD)
    assert members["a"].step(TransferLeadership("b"), 3.3), "asks b to stand"
    assert readable(members["a"].step(Read(1, by_lease=True), 3.3)) == []


def test_leases_survive_the_restart_of_who_granted_them() -> None:
    restarted = begin("b", THREE, [1], variant=ETCD)  # at 0 s
    assert restarted.step(RequestVote("c", 2, 9, 2), 0.9) == ()
    assert restarted.step(RequestVote("c", 2, 9, 2), 1.0) != ()
