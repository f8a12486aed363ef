"""Examples of the Raft paper and of the thesis, each under the number of its section or figure."""

from collections.abc import Sequence
from typing import TypeVar

import pytest

from apps.cluster.engine.raft.protocol import (
    Accepted,
    Action,
    AppendEntries,
    AppendReply,
    Apply,
    ChangeMembers,
    Compact,
    Entry,
    InstallSnapshot,
    LogSnapshot,
    Message,
    Persist,
    Propose,
    Refused,
    RequestVote,
    Restore,
    Role,
    Send,
    Settings,
    TimeoutNow,
    TransferLeadership,
    VoteReply,
)
from apps.cluster.engine.values import Variant
from tests.unit.cluster.engine.raft.talking import Members, begin, elect, settle, terms_of
from tests.unit.cluster.engine.worlds import ETCD, VANILLA

FIGURE_7 = {
    "leader": [1, 1, 1, 4, 4, 5, 5, 6, 6, 6],
    "a": [1, 1, 1, 4, 4, 5, 5, 6, 6],
    "b": [1, 1, 1, 4],
    "c": [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
    "d": [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
    "e": [1, 1, 1, 4, 4, 4, 4],
    "f": [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
}
THREE = ("a", "b", "c")
Kind = TypeVar("Kind")


def three(variant: Variant = VANILLA, settings: Settings = Settings()) -> Members:
    return {name: begin(name, THREE, variant=variant, settings=settings) for name in THREE}


def messages(actions: Sequence[Action], kind: type[Kind]) -> list[Kind]:
    """Return the messages of one kind that were sent."""
    return [
        action.message for action in actions if isinstance(action, Send) and isinstance(action.message, kind)
    ]


def test_5_2_one_vote_per_term_first_come_first_served_also_after_a_crash() -> None:
    voter = begin("a", THREE)
    persist, reply = voter.step(RequestVote("b", 1, 0, 0), 0.0)
    assert persist == Persist(1, "b")
    assert reply == Send("b", VoteReply("a", 1, False, True))
    assert voter.step(RequestVote("c", 1, 0, 0), 0.0) == (Send("c", VoteReply("a", 1, False, False)),)
    assert voter.step(RequestVote("b", 1, 0, 0), 0.0) == (reply,), "its answer may have been lost"


def test_figure_7_a_new_leader_makes_all_logs_equal_and_asks_once_per_differing_term() -> None:
    members = {name: begin(name, tuple(FIGURE_7), terms, term=7) for name, terms in FIGURE_7.items()}
    actions = elect(members, "leader", 3.0)
    voters = {reply.source for reply in messages(actions, VoteReply) if reply.is_granted}
    assert voters == {"a", "b", "e", "f"}, "c and d have newer logs"
    assert all(terms_of(member) == [*FIGURE_7["leader"], 8] for member in members.values())
    refusals = [reply.source for reply in messages(actions, AppendReply) if reply.guess is not None]
    assert {name: refusals.count(name) for name in "abcdef"} == {
        "a": 1,
        "b": 1,
        "c": 0,
        "d": 0,
        "e": 1,
        "f": 1,
    }


@pytest.mark.parametrize("is_own_term_replicated", [False, True])
def test_figure_8_entries_of_earlier_terms_are_not_committed_by_counting(
    is_own_term_replicated: bool,
) -> None:
    names = ("s1", "s2", "s3", "s4", "s5")
    logs = {"s1": [1, 2], "s2": [1, 2], "s3": [1], "s4": [1], "s5": [1, 3]}
    one_by_one = Settings(max_entries=1)
    members = {name: begin(name, names, logs[name], term=3, settings=one_by_one) for name in names}

    def is_lost(to: str, message: Message) -> bool:
        """S4 and S5 are away; unless it is the second case, the leader's own entry reaches nobody."""
        entries = message.entries if isinstance(message, AppendEntries) else ()
        return to in ("s4", "s5") or (
            not is_own_term_replicated and any(entry.term == 4 for entry in entries)
        )

    for now_s in (3.0, 3.2, 3.4):  # (c): an election, then heartbeats
        settle(members, members["s1"].tick(now_s), now_s, is_lost)
    assert members["s1"].role is Role.LEADER
    assert [terms_of(members[name])[1] for name in ("s1", "s2", "s3")] == [2, 2, 2]
    assert members["s1"].commit_index == (3 if is_own_term_replicated else 0)
    del members["s1"]
    for now_s in (6.0, 9.0):  # it has slept through term 4
        elect(members, "s5", now_s)
    if is_own_term_replicated:  # (e)
        assert members["s5"].role is not Role.LEADER
    else:  # (d)
        assert {tuple(terms_of(member)) for member in members.values()} == {(1, 3, 5)}


def test_5_3_whoever_lacks_entries_gets_them_after_one_refusal() -> None:
    members = three()
    elect(members, "a", 3.0)
    proposed = members["a"].step(Propose((b"1", b"2")), 3.0)
    settle(members, proposed, 3.0, lambda to, message: to == "c")
    actions = settle(members, members["a"].tick(3.2), 3.2)  # heartbeats
    assert [reply.source for reply in messages(actions, AppendReply) if reply.guess is not None] == ["c"]
    assert terms_of(members["c"]) == [1, 1, 1]


def test_5_3_a_heartbeat_commits_only_what_it_proves_to_be_equal() -> None:
    follower = begin("b", THREE, [1, 1, 1], term=2)
    follower.step(AppendEntries("a", 2, 1, 1, (), 3, (0.0, 0)), 0.0)
    assert follower.commit_index == 1


def test_5_3_after_a_loss_entries_are_sent_again_once() -> None:
    """All that was sent behind the lost message is refused, and only the first refusal counts."""
    members = three()
    elect(members, "a", 3.0)
    proposals = [members["a"].step(Propose((b"x",)), 3.0) for _ in range(20)]
    late = [action for actions in proposals[1:] for action in actions]
    requests = messages(settle(members, late, 3.0), AppendEntries)
    assert {member.commit_index for member in members.values()} >= {21}
    assert sum(len(request.entries) for request in requests) < 2 * (19 + 20 + 20)


def test_7_a_follower_that_lacks_what_was_compacted_gets_the_snapshot() -> None:
    members = three()
    away = members.pop("c")
    elect(members, "a", 3.0)
    settle(members, members["a"].step(Propose((b"1", b"2")), 3.0), 3.0)
    (persist,) = members["a"].step(Compact(3, b"state after 3"), 3.0)
    assert isinstance(persist, Persist)
    assert persist.snapshot is not None
    members["c"] = away
    actions = settle(members, members["a"].tick(3.2), 3.2)
    assert Restore(persist.snapshot) in actions
    assert len(messages(actions, InstallSnapshot)) == 1
    settle(members, members["a"].step(Propose((b"3",)), 3.3), 3.3)
    assert {member.snapshot().log for member in members.values()} == {(1, 4)}


def test_7_a_snapshot_tells_who_the_members_are() -> None:
    added = begin("c", ())
    added.step(InstallSnapshot("a", 1, LogSnapshot(5, 1, THREE), (0.0, 0)), 0.0)
    assert added.members == THREE


def test_thesis_3_10_the_heir_gets_the_whole_log_first_and_wins_at_once() -> None:
    members = three(variant=ETCD)
    elect(members, "a", 3.0)
    settle(members, members["a"].step(Propose((b"1",)), 3.0), 3.0, lambda to, message: to == "b")
    asked = members["a"].step(TransferLeadership("b"), 3.1)
    assert asked == ()
    (refused,) = members["a"].step(Propose((b"2",)), 3.1)
    assert isinstance(refused, Refused)
    actions = settle(members, members["a"].tick(3.2), 3.2)
    assert messages(actions, TimeoutNow)
    assert [member.leader for member in members.values()] == ["b", "b", "b"]


def test_thesis_3_10_a_transfer_that_fails_is_given_up() -> None:
    members = three(variant=ETCD)
    elect(members, "a", 3.0)
    del members["b"]
    members["a"].step(TransferLeadership("b"), 3.0)
    for now_s in (3.5, 4.1):
        settle(members, members["a"].tick(now_s), now_s)
    assert isinstance(members["a"].step(Propose((b"1",)), 4.2)[-1], Accepted)


def test_thesis_4_1_members_change_one_at_a_time_and_only_under_a_settled_leader() -> None:
    members = three()
    won = settle(members, members["a"].tick(3.0), 3.0, lambda to, message: isinstance(message, AppendReply))
    assert not [action for action in won if isinstance(action, Apply)]
    assert isinstance(members["a"].step(ChangeMembers((*THREE, "d")), 3.0)[-1], Refused), "the bug of 2015"
    settle(members, members["a"].tick(3.2), 3.2)
    assert isinstance(members["a"].step(ChangeMembers((*THREE, "d", "e")), 3.2)[-1], Refused)
    accepted = members["a"].step(ChangeMembers((*THREE, "d")), 3.2)
    assert Accepted(2, 1) in accepted
    assert isinstance(members["a"].step(ChangeMembers(THREE), 3.2)[-1], Refused), "the first is not committed"
    members["d"] = begin("d", ())
    assert members["d"].tick(9.0) == (), "who is not a member yet does not stand for election"
    settle(members, accepted, 3.2)
    settle(members, members["a"].tick(3.4), 3.4)
    assert {member.members for member in members.values()} == {(*THREE, "d")}
    assert {member.commit_index for member in members.values()} == {2}


def test_thesis_4_1_members_of_an_entry_that_is_replaced_are_forgotten() -> None:
    follower = begin("b", THREE)
    change = Entry(1, 1, None, (*THREE, "d"))
    follower.step(AppendEntries("a", 1, 0, 0, (change,), 0, (0.0, 0)), 0.0)
    assert "d" in follower.members
    follower.step(AppendEntries("c", 2, 0, 0, (Entry(1, 2),), 0, (0.0, 0)), 0.0)
    assert follower.members == THREE


def test_thesis_4_2_2_a_leader_removes_itself_and_steps_down_once_that_is_committed() -> None:
    members = three()
    elect(members, "a", 3.0)
    removal = members["a"].step(ChangeMembers(("b", "c")), 3.0)
    assert members["a"].leader == "a"
    settle(members, removal, 3.0)
    assert members["a"].role is Role.FOLLOWER
    assert members["a"].tick(9.0) == ()
    elect(members, "b", 9.0)
    assert members["c"].leader == "b"


def test_thesis_9_6_who_cannot_win_leaves_terms_alone() -> None:
    members = three(variant=ETCD)
    elect(members, "a", 3.0)
    away = members.pop("c")
    for now_s in range(10, 100, 10):
        away.tick(now_s)
    assert away.term == 1
    settle({**members, "c": away}, away.tick(200), 3.2)
    assert members["a"].role is Role.LEADER


def test_who_lost_an_election_hears_of_newer_terms() -> None:
    members = three()
    members["b"] = begin("b", THREE, [4], term=4)
    elect(members, "a", 3.0)
    assert (members["a"].term, members["a"].role) == (4, Role.FOLLOWER)


def test_an_old_leader_steps_down_when_it_hears_of_a_newer_term() -> None:
    members = three()
    elect(members, "a", 3.0)
    settle(members, members["b"].tick(9.0), 9.0, lambda to, message: to == "a")
    assert (members["a"].role, members["b"].role) == (Role.LEADER, Role.LEADER)
    settle(members, members["a"].tick(9.1), 9.1)
    assert members["a"].role is Role.FOLLOWER
    settle(members, members["b"].tick(9.2), 9.2)
    assert members["a"].leader == "b"


def test_leaders_send_before_they_store_and_followers_store_before_they_answer() -> None:
    members = three()
    elect(members, "a", 3.0)
    actions = members["a"].step(Propose((b"1",)), 3.0)
    assert [type(action) for action in actions] == [Send, Send, Persist, Accepted]
    send = actions[0]
    assert isinstance(send, Send)
    assert members["b"].step(send.message, 3.0) == (
        Persist(1, "a", (Entry(2, 1, b"1"),)),
        Send("a", AppendReply("b", 1, 2, None, (3.0, 0))),
        Apply((Entry(1, 1),)),
    )


def test_many_commands_travel_in_few_messages() -> None:
    members = three(settings=Settings(max_entries=10))
    elect(members, "a", 3.0)
    actions = settle(members, members["a"].step(Propose((b"x",) * 95), 3.0), 3.0)
    sizes = [len(request.entries) for request in messages(actions, AppendEntries)]
    assert sizes == [10] * 18 + [5, 5]
    assert members["a"].commit_index == 96
