"""What a member does while it leads: replicate, commit, answer reads, change members, hand over."""

import math
from collections.abc import Sequence
from typing import TypeVar

from apps.cluster.engine.raft.protocol import (
    Accepted,
    AppendEntries,
    AppendReply,
    ChangeMembers,
    Entry,
    InstallSnapshot,
    Propose,
    Read,
    Readable,
    Refused,
    Settings,
    Stamp,
    TimeoutNow,
    TransferLeadership,
)
from apps.cluster.engine.raft.replica import Replica

NEVER: Stamp = (-math.inf, 0)
ALWAYS: Stamp = (math.inf, 0)
Value = TypeVar("Value", int, Stamp)


class Leader:
    """One term's leadership; forgotten with it. Its maps hold the current members only.

    Args:
        replica: the member's log.
        is_sticky: whether members that hear a leader vote for nobody else: the ground of leases.

    Attributes:
        next: other member -> index of the entry to send next; runs ahead of ``match`` while answers are on their way.
        match: member, itself too -> up to here its log is known to agree.
        acked: member, itself too -> stamp of the newest request that it answered.
        probing: members whose log was found to differ; one request at a time until it agrees again.
        reads: (stamp, key), oldest first: wait for a quorum's answer to a request sent after them.
        heir: the member that shall lead instead.

    Source: paper, figure 2, "Volatile state on leaders".
    """

    def __init__(self, replica: Replica, settings: Settings, *, is_sticky: bool) -> None:
        self._replica = replica
        self._settings = settings
        self._is_sticky = is_sticky
        self._since_s = replica.now_s
        # Once this one is committed, so is all that earlier leaders had committed.
        self._first_index = replica.state.last_index + 1
        self.next: dict[str, int] = {}
        self.match: dict[str, int] = {}
        self.acked: dict[str, Stamp] = {}
        self.probing: set[str] = set()
        self.reads: list[tuple[Stamp, int]] = []
        self._read_count = 0
        self._snapshot_due_s: dict[str, float] = {}
        self._heir: str | None = None
        self._heir_until_s = math.inf
        self._is_lease_lost = False
        self._use_members()
        self._append((None,))

    @property
    def is_removed(self) -> bool:
        """Whether its own removal is committed."""
        replica = self._replica
        return replica.name not in replica.members and replica.members_index <= replica.commit_index

    def tick(self) -> None:
        """Send heartbeats; give up an heir that did not take over in time."""
        if self._replica.now_s >= self._heir_until_s:
            self._heir, self._heir_until_s = None, math.inf
        self._beat()

    def hears_quorum(self) -> bool:
        """Return whether a quorum answered what was sent within the last election timeout (thesis, 6.2)."""
        heard_s = max(self._since_s, _quorum(self.acked)[0])
        return self._replica.now_s <= heard_s + self._settings.election_timeout_s

    def propose(self, wish: Propose) -> None:
        """Append commands."""
        if not self._is_handing_over():
            self._accept(wish.commands)

    def change_members(self, wish: ChangeMembers) -> None:
        """Add or remove one member (thesis, 4.1).

        The leader's first entry must be committed before: else two leaders could each add one, and their quorums miss
        each other (the author's correction of 2015).
        """
        replica = self._replica
        if self._is_handing_over():
            return
        if len({*wish.members} ^ {*replica.members}) != 1 or not wish.members:
            self._refuse("One member can be added or removed at a time.")
        elif replica.commit_index < max(replica.members_index, self._first_index):
            self._refuse("The last change, or this leader's first entry, is not committed yet.")
        else:
            self._accept((None,), wish.members)

    def transfer(self, wish: TransferLeadership) -> None:
        """Bring the heir up to date, then let it stand for election (thesis, 3.10)."""
        if self._is_handing_over():
            return
        if wish.heir not in self.next:
            self._refuse("Leadership can be transferred only to another member.")
            return
        self._heir = wish.heir
        self._heir_until_s = self._replica.now_s + self._settings.election_timeout_s
        self._hand_over(wish.heir)

    def read(self, wish: Read) -> None:
        """Answer a read as soon as it is sure that nobody else led when it came (thesis, 6.4)."""
        replica = self._replica
        if wish.by_lease and self._has_lease():
            replica.once_saved.append(Readable((wish.key,)))
            return
        self._read_count += 1
        self.reads.append(((replica.now_s, self._read_count), wish.key))
        if len(self.reads) == 1:  # who comes later shares the next round
            self._beat()
        self._answer_reads()

    def append_reply(self, reply: AppendReply) -> None:
        """Learn how far a follower's log agrees, and send what it lacks (paper, 5.3)."""
        peer = reply.source
        if peer not in self.next:
            return
        self.acked[peer] = max(self.acked[peer], reply.stamp)
        if reply.guess is None:
            self.match[peer] = max(self.match[peer], reply.match_index)
            if self.next[peer] <= self.match[peer] + 1:
                self.next[peer] = self.match[peer] + 1
                self.probing.discard(peer)
            self._commit()
            self._hand_over(peer)
        elif reply.match_index > self.match[peer] and (
            peer not in self.probing or reply.match_index == self.next[peer] - 1
        ):  # else it answers a request from before what is known by now
            self.next[peer] = max(self.match[peer], self._replica.state.newest_like(*reply.guess)) + 1
            self.probing.add(peer)
            self._replicate(peer)
        if peer not in self.probing and self.next[peer] <= self._replica.state.last_index:
            self._replicate(peer)
        self._answer_reads()

    def _accept(self, commands: Sequence[bytes | None], members: tuple[str, ...] | None = None) -> None:
        state = self._replica.state
        self._replica.once_saved.append(Accepted(state.last_index + 1, state.term))
        self._append(commands, members)

    def _append(self, commands: Sequence[bytes | None], members: tuple[str, ...] | None = None) -> None:
        """Append entries to the own log and send them on."""
        replica, state = self._replica, self._replica.state
        after = state.last_index
        replica.write(
            [Entry(index, state.term, command, members) for index, command in enumerate(commands, after + 1)],
            after,
        )
        if members is not None:
            self._use_members()
        if replica.name in self.match:
            self.match[replica.name] = state.last_index
        for peer in self.next:
            if peer not in self.probing:
                self._replicate(peer)
        self._commit()

    def _use_members(self) -> None:
        """Count on new members as soon as they stand in the log; they begin behind its last entry."""
        name, members, begin = self._replica.name, self._replica.members, self._replica.state.last_index + 1
        self.next = {peer: self.next.get(peer, begin) for peer in members if peer != name}
        self.match = {peer: self.match.get(peer, 0) for peer in members}
        self.acked = {peer: ALWAYS if peer == name else self.acked.get(peer, NEVER) for peer in members}
        self.probing &= self.next.keys()

    def _commit(self) -> None:
        """Commit what a quorum holds, if it is of the own term: with it, all before is safe (paper, 5.4.2)."""
        index, state = _quorum(self.match), self._replica.state
        if index > self._replica.commit_index and state.term_at(index) == state.term:
            self._replica.commit(index)

    def _replicate(self, peer: str) -> None:
        """Send the next entries to a follower, or the snapshot that stands for them."""
        state, after = self._replica.state, self.next[peer] - 1
        if after < state.snapshot.index:
            self._send_snapshot(peer)
            return
        entries = state.between(after, min(after + self._settings.max_entries, state.last_index))
        self._send_entries(peer, after, entries)
        if peer not in self.probing:
            self.next[peer] += len(entries)

    def _beat(self) -> None:
        """Send heartbeats. Who lacks what was sent before refuses, and so gets it again."""
        for peer in self.next:
            self.next[peer] = max(self.next[peer], self._replica.state.snapshot.index + 1)
            self._send_entries(peer, self.next[peer] - 1, ())

    def _send_entries(self, peer: str, after: int, entries: tuple[Entry, ...]) -> None:
        """Entries need not be stored here first: their leader counts itself a step later (thesis, 10.2.1)."""
        replica, state = self._replica, self._replica.state
        term_before = state.term_at(after)
        assert term_before is not None
        stamp = (replica.now_s, self._read_count)
        replica.send_at_once(
            peer,
            AppendEntries(replica.name, state.term, after, term_before, entries, replica.commit_index, stamp),
        )

    def _send_snapshot(self, peer: str) -> None:
        replica, snapshot = self._replica, self._replica.state.snapshot
        self.next[peer] = snapshot.index + 1
        self.probing.add(peer)
        if replica.now_s >= self._snapshot_due_s.get(peer, -math.inf):
            self._snapshot_due_s[peer] = replica.now_s + self._settings.election_timeout_s
            stamp = (replica.now_s, self._read_count)
            replica.send_at_once(peer, InstallSnapshot(replica.name, replica.state.term, snapshot, stamp))

    def _hand_over(self, peer: str) -> None:
        """Let the heir stand for election once it has the whole log; again at each answer, as messages get lost."""
        replica = self._replica
        if peer == self._heir and self.match[peer] == replica.state.last_index:
            self._is_lease_lost = True  # it may stand at any time from now on, also when it was given up
            replica.send(peer, TimeoutNow(replica.name, replica.state.term))

    def _answer_reads(self) -> None:
        """Answer the reads that came before a request which a quorum has answered."""
        if not self.reads or self._replica.commit_index < self._first_index:
            return
        acked = _quorum(self.acked)
        ready = tuple(key for stamp, key in self.reads if stamp <= acked)
        if ready:
            del self.reads[: len(ready)]
            self._replica.once_saved.append(Readable(ready))
            if self.reads:
                self._beat()

    def _has_lease(self) -> bool:
        """Return whether nobody else can lead: a quorum heard this leader and is loyal for a while (thesis, 6.4.1)."""
        loyal_s = self._settings.election_timeout_s * (1 - self._settings.clock_drift_ratio)
        return (
            self._is_sticky
            and not self._is_lease_lost
            and self._replica.commit_index >= self._first_index
            and self._replica.now_s < _quorum(self.acked)[0] + loyal_s
        )

    def _is_handing_over(self) -> bool:
        if self._heir is not None:
            self._refuse("A leadership transfer is in progress.")
        return self._heir is not None

    def _refuse(self, why: str) -> None:
        self._replica.once_saved.append(Refused(why, self._replica.name))


def _quorum(values: dict[str, Value]) -> Value:
    """Return the highest value that a quorum has reached."""
    return sorted(values.values())[(len(values) - 1) // 2]
