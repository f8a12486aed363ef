"""The state of an association domain, and the two things that change who belongs together: unite and cut."""

from collections import deque
from collections.abc import Iterable
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from apps.mptcp.engine.answers.values import AlarmKind, Change, ChangeKind
from apps.mptcp.engine.connections.groups import Groups, Siblings
from apps.mptcp.engine.connections.join_floods import JoinWatch
from apps.mptcp.engine.evidence import handshakes
from apps.mptcp.engine.evidence.hosts import Hosts
from apps.mptcp.engine.evidence.links import FIRST_SOFT, Edges
from apps.mptcp.engine.evidence.token_table import HardLinks
from apps.mptcp.engine.subflows.table import SubflowTable
from apps.mptcp.engine.thresholds import JOINS_WITHIN_S, AssociatorConfig

_NOTED_AT_ONCE: Final = 4096


class Announced(NamedTuple):
    """An address that the ``side`` of a subflow announced."""

    row: int
    side: int
    address_id: int
    end: tuple[int, int, int]  # halves of the address, and its port, 0 where none was given


class Domain:
    """Subflows, edges between them, and the connections they form. ``changes`` collects what subscribers are told."""

    def __init__(self, config: AssociatorConfig) -> None:
        self.config = config
        self.table = SubflowTable(config.max_subflows)
        self.groups = Groups()
        self.groups.grow(len(self.table.rows))
        self.edges = Edges()
        self.hosts = Hosts()
        self.hard = HardLinks(self.table, self.groups, self.edges, self.hosts)
        self.announced: dict[int, list[Announced]] = {}  # by connection, see ``addresses``
        self.joins = JoinWatch(JOINS_WITHIN_S, config.join_flood_count)
        self.ended: set[int] = set()  # connections that are over
        self.suspects: set[int] = set()  # connections whose bytes were said not to add up
        self.now_s, self.swept_us = 0.0, -1
        self.changes: list[Change] = []

    @property
    def siblings(self) -> Siblings:
        """What compiled functions take; of this moment, since tables grow."""
        return Siblings(self.table.rows, *self.groups.circles)

    def take_changes(self) -> tuple[Change, ...]:
        """Return what changed since the last call."""
        changes, self.changes = tuple(self.changes), []
        return changes

    def tell_notes(self) -> None:
        """Let ``changes`` have what compiled functions noted."""
        void = []
        for kind, at_us, connection, other, subflow, is_handshake in self.hard.take_notes():
            at_s = at_us / 1e6
            if kind == handshakes.VOID:
                void.append((subflow, other % (1 << 64)))
            elif kind == handshakes.UNITED:
                self._note_united(connection, other, subflow if subflow >= 0 else None, at_s)
            elif kind == handshakes.KEY_CHANGED:
                words = f"{'MP_CAPABLE' if is_handshake else 'MP_FASTCLOSE'} key differs from the handshake"
                alarm = AlarmKind.KEY_CHANGE
                self.changes.append(
                    Change(
                        ChangeKind.ALARM, self.now_s, connection, subflow=subflow, alarm=alarm, words=words
                    )
                )
            else:
                what = ChangeKind.CONNECTION_FOUND if kind == handshakes.FOUND else ChangeKind.SUBFLOW_LEFT
                self.changes.append(Change(what, at_s, connection, None, subflow))
        if void:
            self._take_back(void)

    def _take_back(self, void: list[tuple[int, int]]) -> None:
        """Cut what was joined by names, (code of evidence, number), that a crowd turned out to hold."""
        edges = self.edges.kept
        is_named = np.isin(edges["number"], np.array([number for _, number in void], np.uint64))
        candidates = np.flatnonzero(is_named & (edges["is_dead"] == 0))
        named = zip(edges["kind"][candidates].tolist(), edges["number"][candidates].tolist(), strict=True)
        self.cut([index for index, name in zip(candidates.tolist(), named, strict=True) if name in set(void)])

    def unite_all(self, ends: NDArray[np.int32], at_s: float) -> None:
        """Make one connection of each of many pairs: int32[pairs, 3] of row, row, flip."""
        done = self.groups.unite_all(ends)
        done[:, 2] = self.table.ids[done[:, 2]]
        # All at once, as Python's numbers, would take more room than their subflows.
        for start in range(0, len(done), _NOTED_AT_ONCE):
            for kept, gone, subflow, is_single in done[start : start + _NOTED_AT_ONCE].tolist():
                single = gone if subflow == gone else subflow  # mostly one number: let it be one object
                self._note_united(kept, gone, single if is_single else None, at_s)

    def _note_united(self, kept: int, gone: int, single: int | None, at_s: float) -> None:
        if gone in self.ended:
            self.ended.discard(gone)
            self.ended.add(kept)
        if gone in self.announced:
            self.announced.setdefault(kept, []).extend(self.announced.pop(gone))
        kind = ChangeKind.CONNECTIONS_MERGED if single is None else ChangeKind.SUBFLOW_JOINED
        self.changes.append(Change(kind, at_s, kept, gone, single))

    def weakest_between(self, pairs: list[tuple[int, int]]) -> set[int]:
        """Return the weakest soft edge on the way between each two rows of one connection, where there is one."""
        label, edges = self.groups.label, self.edges
        mates: dict[int, list[tuple[int, int]]] = {}
        for index in edges.of_connections(label, [label.item(row) for row, _ in pairs]).tolist():
            one, other = edges.all["i"].item(index), edges.all["j"].item(index)
            mates.setdefault(one, []).append((other, index))
            mates.setdefault(other, []).append((one, index))
        found = {self._weakest(mates, one, other) for one, other in pairs}
        return {index for index in found if index is not None}

    def _weakest(self, mates: dict[int, list[tuple[int, int]]], start: int, goal: int) -> int | None:
        came: dict[int, tuple[int, int]] = {start: (start, -1)}
        pending = deque([start])
        while pending and goal not in came:
            row = pending.popleft()
            for mate, index in mates.get(row, ()):
                if mate not in came:
                    came[mate] = (row, index)
                    pending.append(mate)
        soft, row = [], goal
        while row in came and row != start:
            row, index = came[row]
            if self.edges.all["kind"][index] >= FIRST_SOFT:
                soft.append(index)
        return max(soft, key=self.edges.all["false_probability"].item, default=None)

    def cut(self, indexes: Iterable[int]) -> None:
        """Take edges back; their connections split. Complexity: O(edges + subflows of these connections)."""
        label, edges = self.groups.label, self.edges.all
        parts: dict[int, list[int]] = {}
        for index in indexes:
            edges["is_dead"][index] = 1
            row = edges["i"].item(index)
            if label.item(row) not in parts:
                parts[label.item(row)] = self.groups.members(row)
        if parts:
            self.regroup(parts)

    def regroup(self, parts: dict[int, list[int]]) -> None:
        """Form connections, id -> rows, anew from their live edges. The part with the oldest subflow keeps the id."""
        groups, ids, edges = self.groups, self.table.ids, self.edges.all
        alive = self.edges.of_connections(groups.label, list(parts)).tolist()
        rows = np.array([row for members in parts.values() for row in members], np.int32)
        groups.label[rows], groups.following[rows], groups.parity[rows] = ids[rows], rows, 0
        for index in alive:
            groups.unite(edges["i"].item(index), edges["j"].item(index), edges["flip"].item(index))
        for label, members in parts.items():
            for row in groups.members(min(members, key=ids.item)):
                groups.label[row] = label
            for part in sorted({groups.label.item(row) for row in members} - {label}):
                self.changes.append(Change(ChangeKind.CONNECTION_SPLIT, self.now_s, label, other=part))
            for one in self.announced.pop(label, []):
                self.announced.setdefault(groups.label.item(one.row), []).append(one)

    def alarm(self, kind: AlarmKind, row: int, words: str) -> None:
        """Tell an operator."""
        label, subflow = self.groups.label.item(row), self.table.ids.item(row)
        self.changes.append(
            Change(ChangeKind.ALARM, self.now_s, label, subflow=subflow, alarm=kind, words=words)
        )
