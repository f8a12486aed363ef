"""How the branches of a parallel block become one packet again: field by field, in the order of packet ids.

``merge_packets`` is a function; ``Merger`` is a machine without clock. Per packet id, with the heads of all branches:

| heads | decision (fate) | released |
|---|---|---|
| all have the smallest id, all are packets | merged | the merged packet |
| all have it, at least one is nil | dropped | nil, naming the NF that comes first in the chain |
| all have it, an undeclared field changed (checked only) | conflict | nil |
| none is empty, one head is larger | lost: that branch is FIFO, so it lost the packet | nil |
| some branch is empty | wait; after ``timeout_us``, timed out | nil |

Waiting for the empty branch even where another one has lost the packet costs nothing (what comes next needs that
branch as well), and makes every fate independent of who was first. What arrives with an id that was decided, or out
of order in its branch, is ``late`` and ignored. A classifier that restarts, or its standby, begins at 1 again. So an
empty branch that has accepted nothing for ``RESTART_AFTER_US`` may go back to a lower id.

The nil carries the reply of the NF that it names, so an earlier drop cancels a later reply. So does a nil that names no
NF: an earlier one may have dropped that packet.

Source: HybridSFC's merge. Deviation: fields are taken from declared write sets in chain order; combining differences
by XOR is wrong when two network functions write one field.
"""

from collections import Counter, deque
from collections.abc import Sequence
from enum import StrEnum
from functools import lru_cache
from typing import Final, NamedTuple

from apps.chains.engine.fields import WRITABLE, Field
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.packets.packet_fields import GETTERS
from apps.chains.engine.packets.replies import Reply
from apps.chains.engine.plane.operators import MergeRule

TIMEOUT_US: Final = 200_000
RESTART_AFTER_US: Final = 200_000


class Conflict(NamedTuple):
    """An undeclared change.

    Args:
        field: what differs although it must not.
        branch: who did it; with ``suspects`` more than one, the first of them.
        suspects: branches that may have done it: two that disagree cannot tell which of them holds the original.
    """

    field: Field
    branch: int
    suspects: tuple[int, ...]


def merge_packets(
    rule: MergeRule, branches: Sequence[Packet], *, is_checked: bool = False
) -> Packet | Conflict:
    """Return the base branch's packet, changed in place into what the sequential chain would have made.

    Overlaid fields come from the branch that writes them last in chain order; checksums follow each change
    (RFC 1624), lengths and structure are the base's, the TTL loses what other branches took from it.

    Args:
        branches: ``rule.branch_count`` packets; header-only in, header-only out, as far as the base is.
        is_checked: whether to look for undeclared changes first.

    Complexity: O(overlays), about 3 us each; checked, O(fields x branches) and linear in the payload. Where all
        branches hold the same bytes, which is the rule, nothing but that is looked at.
    """
    assert len(branches) == rule.branch_count
    base = branches[rule.base]
    if not rule.ttl_decrements and _are_alike(base, branches):
        return base
    if is_checked and (conflict := find_conflict(rule, branches)):
        return conflict
    for field, branch in rule.overlays:
        value = branches[branch].get(field)
        if value is not None:
            base.set(field, value)
    if rule.ttl_decrements:
        ttl = base.get(Field.IP_TTL)
        if isinstance(ttl, int):
            base.set(Field.IP_TTL, max(ttl - rule.ttl_decrements, 0))
    return base


def _are_alike(base: Packet, branches: Sequence[Packet]) -> bool:
    """Whether all branches hold the base's bytes, as far as they have any: then every field is the same in all."""
    data = base.data
    for branch in branches:
        if branch.data != data and not (branch.is_header_only and data.startswith(branch.data)):
            return False
    return True


def find_conflict(rule: MergeRule, branches: Sequence[Packet]) -> Conflict | None:
    """Return the first undeclared change that can be seen, in the order of ``Field``.

    Branches that do not declare a field all hold its original value. They are compared with each other, so a field that
    only one branch leaves alone cannot be checked, and of two that disagree both are suspects.
    """
    for field, silent in _silent_branches(rule):
        getter = GETTERS[field]
        if field is Field.PAYLOAD:
            silent = tuple(index for index in silent if not branches[index].is_header_only)
        values = [getter(branches[index]) for index in silent]
        if not values or values.count(values[0]) == len(values):
            continue
        expected = max(values, key=values.count)
        if values.count(expected) * 2 <= len(values):
            return Conflict(field, silent[0], silent)
        suspects = tuple(index for index, value in zip(silent, values, strict=True) if value != expected)
        return Conflict(field, suspects[0], suspects)
    return None


@lru_cache(maxsize=1024)
def _silent_branches(rule: MergeRule) -> tuple[tuple[Field, tuple[int, ...]], ...]:
    """Return the fields that at least two branches do not declare, and which branches these are."""
    silent = {
        field: tuple(index for index, writes in enumerate(rule.writes) if field not in writes)
        for field in Field
        if field in WRITABLE
    }
    return tuple((field, branches) for field, branches in silent.items() if len(branches) >= 2)


def undeclared_writes(before: Packet, after: Packet, writes: frozenset[Field]) -> tuple[Field, ...]:
    """Return the fields that one network function changed without declaring them, in the order of ``Field``.

    Exact, unlike the merge's check; costs a copy of each packet and about 30 us.
    """
    undeclared = WRITABLE - writes
    return tuple(field for field in Field if field in undeclared and before.get(field) != after.get(field))


class Fate(StrEnum):
    """What was decided about a packet."""

    MERGED = "merged"
    DROPPED = "dropped"
    CONFLICT = "conflict"
    LOST = "lost"
    TIMED_OUT = "timed_out"


class Released(NamedTuple):
    """A decided packet; what is not merged goes on as a nil.

    Args:
        packet: the merged packet, ``None`` for a nil.
        at_us: the classifier's time of the packet.
        dropped_by: index in the chain of the network function that dropped it, -1 otherwise or when unknown.
        reply: what that network function replied.
    """

    packet_id: int
    packet: Packet | None
    at_us: int
    fate: Fate
    dropped_by: int = -1
    conflict: Conflict | None = None
    reply: Reply | None = None


class _Entry(NamedTuple):
    """What waits in a branch."""

    packet_id: int
    packet: Packet | None
    at_us: int
    came_us: int
    dropped_by: int
    reply: Reply | None


class Merger:
    """One merge operator of one path and epoch. Transitions: see the module.

    Devices merge by compiled loops, which the tests compare with this.

    Args:
        rule: how to merge.
        timeout_us: how long the others wait for a branch that is silent.
        is_checked: look for undeclared changes (the debug mode).

    Attributes:
        counters: packets by their fate, and ``late``.
        last_id: the newest id decided, -1 at the start.
    """

    def __init__(self, rule: MergeRule, *, timeout_us: int = TIMEOUT_US, is_checked: bool = False) -> None:
        assert rule.branch_count >= 2
        self.rule = rule
        self.timeout_us = timeout_us
        self.is_checked = is_checked
        self.counters: Counter[str] = Counter()
        self.last_id = -1
        self._newest = [(-1, 0)] * rule.branch_count  # the id that a branch has accepted last, and when
        self._queues: tuple[deque[_Entry], ...] = tuple(deque() for _ in range(rule.branch_count))

    @property
    def depth(self) -> int:
        """Packets and nils held."""
        return sum(map(len, self._queues))

    def push(
        self,
        branch: int,
        packet_id: int,
        packet: Packet | None,
        now_us: int,
        *,
        at_us: int = 0,
        dropped_by: int = -1,
        reply: Reply | None = None,
    ) -> list[Released]:
        """Take a packet (``None``: a nil) of a branch; return what is decided now, in the order of ids.

        Args:
            now_us: any clock that never goes back.
            at_us: the classifier's time of the packet, handed through.
            dropped_by, reply: of a nil, the index of the network function that dropped it, and its reply.

        Complexity: O(branches) per decided packet.
        """
        queue = self._queues[branch]
        newest_id, accepted_us = self._newest[branch]
        if packet_id < newest_id and not queue and now_us - accepted_us >= RESTART_AFTER_US:
            self.last_id = min(self.last_id, packet_id - 1)
        elif packet_id <= max(self.last_id, newest_id):
            self.counters["late"] += 1
            return []
        self._newest[branch] = packet_id, now_us
        queue.append(_Entry(packet_id, packet, at_us, now_us, dropped_by, reply))
        released: list[Released] = []
        self._decide_ready(released)
        return released

    def expire(self, now_us: int) -> list[Released]:
        """Return what is decided because a branch was silent for too long."""
        released: list[Released] = []
        while heads := [queue[0] for queue in self._queues if queue]:
            packet_id = min(head.packet_id for head in heads)
            came_us = min(head.came_us for head in heads if head.packet_id == packet_id)
            if came_us + self.timeout_us > now_us:
                break
            released.append(self._decide(packet_id, Fate.TIMED_OUT))
            self._decide_ready(released)
        return released

    def _decide_ready(self, released: list[Released]) -> None:
        """Decide packets for as long as the heads alone tell."""
        while all(self._queues):
            ids = {queue[0].packet_id for queue in self._queues}
            released.append(self._decide(min(ids), Fate.MERGED if len(ids) == 1 else Fate.LOST))

    def _decide(self, packet_id: int, fate: Fate) -> Released:
        """Take a packet out of all branches that have it."""
        heads = [queue.popleft() for queue in self._queues if queue and queue[0].packet_id == packet_id]
        packets = [head.packet for head in heads if head.packet is not None]
        merged: Packet | Conflict | None = None
        dropped_by, reply = -1, None
        if fate is Fate.MERGED and len(packets) < len(heads):
            fate = Fate.DROPPED
            dropped_by = min((head.dropped_by for head in heads if head.dropped_by >= 0), default=-1)
            nils = (head for head in heads if head.packet is None)
            reply = min(nils, key=lambda head: head.dropped_by).reply
        elif fate is Fate.MERGED:
            merged = merge_packets(self.rule, packets, is_checked=self.is_checked)
        conflict = merged if isinstance(merged, Conflict) else None
        if conflict is not None:
            fate, merged = Fate.CONFLICT, None
        self.last_id = packet_id
        self.counters[fate] += 1
        assert not isinstance(merged, Conflict)
        return Released(packet_id, merged, heads[0].at_us, fate, dropped_by, conflict, reply)
