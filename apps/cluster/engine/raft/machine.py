"""One member of a Raft cluster. A machine: no clock, no socket, no disk, no randomness but the ``rng`` it is given.

| role | event | next role |
|---|---|---|
| follower, candidate | no leader heard until ``due_s`` | candidate; with pre-vote pre-candidate |
| pre-candidate | a quorum would vote for it | candidate, in a new term |
| candidate | votes of a quorum | leader |
| any | a message of a newer term | follower |
| candidate | a leader of its term | follower |
| leader | ``check_quorum``, and no quorum answers | follower |
| leader | its own removal is committed | follower |

Whoever runs it carries out actions in order: what stands before ``Persist`` does not depend on it, what stands after
does. Several steps may share one write to the disk: do what stands before their first ``Persist``, make all of them
durable, then do the rest in order. Times are read after the event came, since leases count on that; and all that has
arrived is fed before ``tick``, so that an own pause is not taken for the others' silence.

Source: In Search of an Understandable Consensus Algorithm (Ongaro, Ousterhout 2014), "the paper" here; Consensus:
Bridging Theory and Practice (Ongaro 2014), "the thesis". Deviations: see the package's docstring.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from apps.cluster.engine.raft.leader import Leader
from apps.cluster.engine.raft.protocol import (
    Action,
    AppendEntries,
    AppendReply,
    ChangeMembers,
    Compact,
    Event,
    InstallSnapshot,
    Propose,
    Read,
    Refused,
    RequestVote,
    Role,
    Settings,
    TimeoutNow,
    TransferLeadership,
    VoteReply,
)
from apps.cluster.engine.raft.replica import Replica
from apps.cluster.engine.raft.state import PersistentState
from apps.cluster.engine.values import Member, Variant


class Raft:
    """One member.

    Args:
        name: its name among the members.
        state: what it had made durable, or a new cluster's first state; the machine's own from now on.
        now_s: a clock that never goes back, of any origin; all later times are of the same one.
        rng: spreads election timeouts.
        variant: protections against partial connectivity; what is not known is off.

    Attributes:
        leader: whom it follows, itself while it leads; ``None``: nobody known.
        due_s: when ``tick`` has something to do, unless events come first.

    Complexity: a step costs O(members + entries it carries), some microseconds.
    """

    def __init__(
        self,
        name: str,
        state: PersistentState,
        now_s: float,
        rng: Random,
        variant: Variant = Variant(),
        settings: Settings = Settings(),
    ) -> None:
        self.name = name
        self.role = Role.FOLLOWER
        self.leader: str | None = None
        self.due_s = now_s
        self._replica = Replica(name, state, now_s)
        self._rng = rng
        self._variant = variant
        self._settings = settings
        # Before it crashed it may have heard a leader, which may count on that until the election timeout is over.
        self._heard_s = now_s
        self._votes: set[str] = set()
        self._lead: Leader | None = None
        self._rest()

    @property
    def term(self) -> int:
        """Its current term."""
        return self._replica.state.term

    @property
    def commit_index(self) -> int:
        """The last entry that it knows to be committed."""
        return self._replica.commit_index

    @property
    def members(self) -> tuple[str, ...]:
        """The members by its log; without its own name once it was removed."""
        return self._replica.members

    def snapshot(self) -> Member:
        """Return what it tells of itself, as the diagnosis wants it."""
        state = self._replica.state
        return Member(self.name, (state.last_term, state.last_index), state.term, self.leader)

    def step(self, event: Event, now_s: float) -> tuple[Action, ...]:
        """Take a message from a member, or a wish of who runs this one, and return what to do."""
        self._replica.now_s = now_s
        HANDLERS[type(event)](self, event)
        if self._lead is not None and self._lead.is_removed:
            self._follow(self.term)
        return self._replica.actions()

    def tick(self, now_s: float) -> tuple[Action, ...]:
        """Return what to do because time went by; nothing before ``due_s``."""
        if now_s < self.due_s:
            return ()
        self._replica.now_s = now_s
        if self._lead is None:
            self._campaign(is_pre=self._variant.pre_vote is True)
        elif self._variant.check_quorum and not self._lead.hears_quorum():
            self._follow(self.term)
        else:
            self._lead.tick()
            self.due_s = now_s + self._settings.heartbeat_s
        return self._replica.actions()

    def _rest(self) -> None:
        """Wait for a leader, for a time that differs from the others'."""
        self.due_s = self._replica.now_s + self._settings.election_timeout_s * (1 + self._rng.random())

    def _follow(self, term: int, leader: str | None = None) -> None:
        """Be a follower, in a newer term without a vote."""
        if term > self._replica.state.term:
            self._replica.vote(term, None)
        self.role, self.leader = Role.FOLLOWER, leader
        if self._lead is not None:
            if reads := tuple(key for _, key in self._lead.reads):
                self._refuse(reads)
            self._lead = None
            self._rest()

    def _refuse(self, reads: tuple[int, ...] = ()) -> None:
        self._replica.once_saved.append(Refused("This member is not the leader.", self.leader, reads))

    def _campaign(self, *, is_pre: bool, is_transfer: bool = False) -> None:
        """Stand for election, or ask first whether it could be won (paper, 5.2; thesis, 9.6)."""
        self._rest()
        replica, state = self._replica, self._replica.state
        if self.name not in replica.members and replica.members_index <= replica.commit_index:
            return  # removed, or not added yet
        self.leader = None
        self.role = Role.PRE_CANDIDATE if is_pre else Role.CANDIDATE
        if not is_pre:
            replica.vote(state.term + 1, self.name)
        self._votes = {self.name} & {*replica.members}
        request = RequestVote(self.name, state.term, state.last_index, state.last_term, is_pre, is_transfer)
        for peer in replica.members:
            if peer != self.name:
                replica.send(peer, request)
        self._count_votes()

    def _count_votes(self) -> None:
        if len(self._votes) <= len(self._replica.members) // 2:
            return
        if self.role is Role.PRE_CANDIDATE:
            self._campaign(is_pre=False)
            return
        self.role, self.leader = Role.LEADER, self.name
        self._lead = Leader(self._replica, self._settings, is_sticky=self._variant.is_sticky is True)
        self.due_s = self._replica.now_s + self._settings.heartbeat_s

    def _request_vote(self, request: RequestVote) -> None:
        """Vote for who has all that may be committed (paper, 5.4.1), unless a leader is heard (thesis, 4.2.3)."""
        replica, state = self._replica, self._replica.state
        loyal_until_s = self._heard_s + self._settings.election_timeout_s
        if (
            (request.is_pre or self._variant.is_sticky)
            and not request.is_transfer
            and (self._lead is not None or replica.now_s < loyal_until_s)
        ):
            return
        if request.term > state.term and not request.is_pre:
            self._follow(request.term)
        is_granted = (
            request.term >= state.term
            and (request.is_pre or state.vote in (None, request.source))
            and (request.last_term, request.last_index) >= (state.last_term, state.last_index)
        )
        if is_granted and not request.is_pre:
            replica.vote(request.term, request.source)
            self._follow(request.term, self.leader)
            self._rest()
        term = request.term if is_granted else state.term
        replica.send(request.source, VoteReply(self.name, term, request.is_pre, is_granted))

    def _vote_reply(self, reply: VoteReply) -> None:
        asked = Role.PRE_CANDIDATE if reply.is_pre else Role.CANDIDATE
        if reply.term > self.term:
            self._follow(reply.term)
        elif reply.is_granted and reply.term == self.term and self.role is asked:
            self._votes.add(reply.source)
            self._count_votes()

    def _timeout_now(self, request: TimeoutNow) -> None:
        if request.term == self.term:
            self._campaign(is_pre=False, is_transfer=True)

    def _is_from_leader(self, request: AppendEntries | InstallSnapshot) -> bool:
        """Follow who leads the newest term; tell others of it."""
        replica = self._replica
        if request.term < self.term:
            replica.send(request.source, AppendReply(self.name, self.term, 0, (0, 0), request.stamp))
            return False
        if request.term > self.term or self.role is not Role.FOLLOWER:
            self._follow(request.term)
        self.leader = request.source
        self._heard_s = replica.now_s
        self._rest()
        return True

    def _append_entries(self, request: AppendEntries) -> None:
        """Take entries that follow from the log, or say where it may agree (paper, 5.3)."""
        if not self._is_from_leader(request):
            return
        replica, state = self._replica, self._replica.state
        after, entries, guess = request.previous_index, request.entries, None
        if after < state.snapshot.index:  # committed, so the logs agree there
            entries = entries[state.snapshot.index - after :]
            after = state.snapshot.index
        if after == request.previous_index and state.term_at(after) != request.previous_term:
            index = state.newest_like(after, request.previous_term)
            guess = (index, state.term_at(index) or 0)
        else:
            while entries and state.term_at(after + 1) == entries[0].term:
                after, entries = after + 1, entries[1:]
            if entries:
                replica.write(entries, after)
                after += len(entries)
        replica.send(request.source, AppendReply(self.name, state.term, after, guess, request.stamp))
        if guess is None:
            replica.commit(min(request.commit_index, after))

    def _install_snapshot(self, request: InstallSnapshot) -> None:
        """Take over what the leader no longer has as entries (paper, 7)."""
        if self._is_from_leader(request):
            self._replica.install(request.snapshot)
            reply = AppendReply(self.name, self.term, request.snapshot.index, None, request.stamp)
            self._replica.send(request.source, reply)

    def _append_reply(self, reply: AppendReply) -> None:
        if reply.term > self.term:
            self._follow(reply.term)
        elif reply.term == self.term and self._lead is not None:
            self._lead.append_reply(reply)

    def _compact(self, wish: Compact) -> None:
        self._replica.compact(wish.up_to, wish.state)

    def _ask_leader(self, wish: Propose | ChangeMembers | TransferLeadership | Read) -> None:
        if self._lead is None:
            self._refuse((wish.key,) if isinstance(wish, Read) else ())
        else:
            WISHES[type(wish)](self._lead, wish)


WISHES: dict[type[Event], Callable[[Leader, Any], None]] = {
    Propose: Leader.propose,
    ChangeMembers: Leader.change_members,
    TransferLeadership: Leader.transfer,
    Read: Leader.read,
}
HANDLERS: dict[type[Event], Callable[[Raft, Any], None]] = {
    RequestVote: Raft._request_vote,
    VoteReply: Raft._vote_reply,
    AppendEntries: Raft._append_entries,
    InstallSnapshot: Raft._install_snapshot,
    AppendReply: Raft._append_reply,
    TimeoutNow: Raft._timeout_now,
    Compact: Raft._compact,
    **dict.fromkeys(WISHES, Raft._ask_leader),
}
