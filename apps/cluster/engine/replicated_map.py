"""The map that a Raft cluster keeps: compare-and-set, and values that end unless renewed, which makes locks.

Each command is applied by every member in the same order, so nothing here may depend on a clock or on chance. Time
comes in as a command too: whoever leads says that a value has ended.

Source: thesis 6.3 for sessions, which apply a write once however often it is sent; Chubby (Burrows 2006) for numbers of
locks that whoever is protected by them can check.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

SESSIONS_MAX: Final = 10_000


class Value(NamedTuple):
    """What stands at a key.

    Args:
        text: the value; ``None``: there is none.
        version: index of the write in the log, so it only grows; 0 where there is no value.
        ttl_s: it ends when it was not written again for this long; ``None``: never.
    """

    text: str | None = None
    version: int = 0
    ttl_s: float | None = None


def fingerprint_of(values: Mapping[str, Value]) -> str:
    """Identify the state of a prefix: a write raises its highest version, and deletes alone lower its count."""
    return f"{len(values)} {max((value.version for value in values.values()), default=0)}"


class Written(NamedTuple):
    """The answer to a write.

    Args:
        is_done: whether the key had the wanted version, so that the write took place.
        value: what stands at the key after it.
    """

    is_done: bool
    value: Value


@dataclass(frozen=True, slots=True)
class Write:
    """A command.

    Args:
        session: what ``open`` answered; 0: the leader itself, whose commands need no protection from being repeated.
        number: counts the session's writes from 1.
        text: new value; ``None``: remove it.
        if_version: write only if the key has this version; ``None``: in any case.
    """

    session: int
    number: int
    key: str
    text: str | None
    if_version: int | None = None
    ttl_s: float | None = None

    def as_bytes(self) -> bytes:
        """Return the command for the log."""
        wish = self.session, self.number, self.key, self.text, self.if_version, self.ttl_s
        return json.dumps(wish, ensure_ascii=False, separators=(",", ":")).encode()


class ReplicatedMap:
    """The state machine.

    Attributes:
        values: key -> value; keys without one are missing.

    >>> map = ReplicatedMap()
    >>> session = map.open(1)
    >>> map.apply(2, Write(session, 1, "lock", "me", if_version=0))
    Written(is_done=True, value=Value(text='me', version=2, ttl_s=None))
    >>> map.apply(3, Write(session, 1, "lock", "me", if_version=0))  # the same again: the same answer
    Written(is_done=True, value=Value(text='me', version=2, ttl_s=None))
    >>> map.apply(4, Write(session, 2, "lock", "you", if_version=0))
    Written(is_done=False, value=Value(text='me', version=2, ttl_s=None))
    """

    def __init__(self, snapshot: bytes = b"") -> None:
        told: dict[str, Any] = json.loads(snapshot) if snapshot else {"values": {}, "sessions": []}
        self.values = {key: Value(*value) for key, value in told["values"].items()}
        # Session -> its last write and the answer; the one that wrote last is last.
        self._sessions: dict[int, tuple[int, Written | None]] = {
            session: (number, written and Written(written[0], Value(*written[1])))
            for session, number, written in told["sessions"]
        }

    def snapshot(self) -> bytes:
        """Return the whole state, equal on all members that applied the same commands."""
        sessions = [(session, *last) for session, last in self._sessions.items()]
        return json.dumps({"values": self.values, "sessions": sessions}, ensure_ascii=False).encode()

    def open(self, index: int) -> int:
        """Begin a client's session; the one that was silent for the longest time makes room."""
        self._sessions[index] = 0, None
        if len(self._sessions) > SESSIONS_MAX:
            del self._sessions[next(iter(self._sessions))]
        return index

    def apply(self, index: int, write: Write) -> Written | None:
        """Apply the command at this index; ``None``: its session ended, so it may have been applied before."""
        if write.session == 0:
            return self._write(index, write)
        last = self._sessions.pop(write.session, None)
        if last is None:
            return None
        if write.number > last[0]:
            last = write.number, self._write(index, write)
        self._sessions[write.session] = last
        return last[1] if last[0] == write.number else None

    def _write(self, index: int, write: Write) -> Written:
        old = self.values.get(write.key, Value())
        if write.if_version not in (None, old.version):
            return Written(False, old)
        if write.text is None:
            self.values.pop(write.key, None)
            return Written(True, Value())
        self.values[write.key] = new = Value(write.text, index, write.ttl_s)
        return Written(True, new)
