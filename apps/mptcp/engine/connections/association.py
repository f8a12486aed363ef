"""An associator with its bookkeeping: when to tick, which connections there are, what changed. Pure.

Driven by the same log it comes to the same state: a process that lost its memory, or takes a domain over, replays.
"""

import json
import struct
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final, Self

from apps.mptcp.engine.answers.values import Change, ChangeKind
from apps.mptcp.engine.connections.associator import Associator
from apps.mptcp.engine.packets.records import PacketRecords
from apps.mptcp.engine.thresholds import FORGET_S_MAX, AssociatorConfig

TICK_S: Final = 1.0
SWEPT_PER_PACKET: Final = 16
SWEPT_AFTER: Final = 64  # records at least: the smallest sweep takes half a millisecond
ALARMS_KEPT: Final = 1000
_HEAD: Final = struct.Struct("<I")


@dataclass(slots=True)
class Outcome:
    """What some records did."""

    changes: list[Change] = field(default_factory=list)
    changed: set[int] = field(default_factory=set)  # connections that took a new shape
    gone: dict[int, int] = field(default_factory=dict)  # -> what it went into

    def note(self, changes: Iterable[Change]) -> None:
        """Add changes."""
        for change in changes:
            self.changes.append(change)
            if change.kind == ChangeKind.ALARM:
                continue
            self.changed.add(change.connection)
            if change.kind in (ChangeKind.SUBFLOW_JOINED, ChangeKind.CONNECTIONS_MERGED):
                if change.other is not None:
                    self.gone[change.other] = change.connection
                    self.changed.discard(change.other)
            elif change.kind == ChangeKind.CONNECTION_SPLIT and change.other is not None:
                self.gone.pop(change.other, None)
                self.changed.add(change.other)


class Association:
    """One association domain."""

    def __init__(self) -> None:
        self.engine = Associator()
        self.ids: set[int] = set()
        self._next_tick_s: float | None = None

    @classmethod
    def restored(cls, data: bytes) -> Self:
        """Return the association that ``snapshot`` wrote down."""
        (length,) = _HEAD.unpack_from(data)
        head = json.loads(data[_HEAD.size : _HEAD.size + length])
        made = cls()
        made.engine = Associator.restore(data[_HEAD.size + length :])
        made.ids = set(head["ids"])
        made._next_tick_s = head["next_tick_s"]
        return made

    def snapshot(self) -> bytes:
        """Return everything as bytes."""
        head = json.dumps({"ids": sorted(self.ids), "next_tick_s": self._next_tick_s}).encode()
        return _HEAD.pack(len(head)) + head + self.engine.snapshot()

    def advance(self, records: PacketRecords, now_s: float) -> Outcome:
        """Take records that arrived at ``now_s``; none at all lets time pass."""
        outcome = Outcome()
        if len(records):
            outcome.note(self.engine.step(records, now_s))
        if self._next_tick_s is None or now_s >= self._next_tick_s:
            outcome.note(self.engine.tick(now_s))
            self._next_tick_s = now_s + TICK_S
        self.ids |= outcome.changed
        self.ids -= outcome.gone.keys()
        return outcome


class CaptureAssociation:
    """The connections of a whole capture: nobody is forgotten, however long it was silent and whatever its clocks say.

    Of more subflows than ``config.max_subflows`` the later ones are counted and passed over.
    """

    def __init__(self, config: AssociatorConfig | None = None) -> None:
        self.engine = Associator(config or AssociatorConfig(forget_s=FORGET_S_MAX))
        self._next_tick_s, self._waiting_count = 0.0, 0
        self.alarms: list[dict[str, Any]] = []
        self.alarm_count = 0

    def take(self, records: PacketRecords) -> None:
        """Take the next records of the capture.

        A subflow remembers some seconds of its numbers: who lived for a moment in the middle of a few records is only
        found when it is sought then. So many records as are of one second are taken at a time.
        """
        times_us, count = records.at_us, len(records)
        pieces = max(1, min(count // SWEPT_AFTER, int((times_us[-1] - times_us[0]) / 1e6 / TICK_S)))
        size = -(-count // pieces)
        for start in range(0, count, size):
            self._take_second(records.rows(slice(start, start + size)))

    def _take_second(self, records: PacketRecords) -> None:
        now_s = records.latest_us / 1e6
        self._note(self.engine.step(records, now_s))
        self._waiting_count += len(records)
        # A sweep looks at all subflows: so many packets pay for it, and reading stays linear.
        if now_s >= self._next_tick_s and self._waiting_count * SWEPT_PER_PACKET >= self.subflow_count:
            self._note(self.engine.tick(now_s))
            self._next_tick_s, self._waiting_count = now_s + TICK_S, 0

    def finish(self) -> Associator:
        """Sweep after the last record; return the engine, which tells of the connections."""
        self._note(self.engine.tick(self.engine.now_s))
        return self.engine

    @property
    def subflow_count(self) -> int:
        """How many subflows are held."""
        return len(self.engine.domain.table)

    def _note(self, changes: Iterable[Change]) -> None:
        for change in changes:
            if change.alarm is not None:
                self.alarm_count += 1
                if len(self.alarms) < ALARMS_KEPT:
                    self.alarms.append(
                        {"kind": change.alarm.value, "message": change.words, "at_s": change.at_s}
                    )


def associate(parts: Iterable[PacketRecords], config: AssociatorConfig | None = None) -> Associator:
    """Return the associator after a whole capture, stepped and ticked by the packets' time."""
    association = CaptureAssociation(config)
    for part in parts:
        if len(part):
            association.take(part)
    return association.finish()
