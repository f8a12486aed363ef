"""Raft's messages and changes of its log as bytes. A message's head has a fixed size, so that a kernel can read it.

Head (network byte order): kind, flags, term, three numbers, the leader's stamp; what the numbers mean stands in
``encode_message``. Entries and a snapshot follow.
"""

import json
import struct
from collections.abc import Iterable
from typing import Final

from apps.cluster.engine.raft.protocol import (
    AppendEntries,
    AppendReply,
    Entry,
    InstallSnapshot,
    LogSnapshot,
    Message,
    Persist,
    RequestVote,
    Stamp,
    TimeoutNow,
    VoteReply,
)

_HEAD: Final = struct.Struct("!BBQQQQdQ")
_ENTRY: Final = struct.Struct("!QQBI")  # index, term, what follows, its size
_NOTHING, _COMMAND, _MEMBERS = range(3)
_PERSIST: Final = struct.Struct("!QHI")  # term, size of the vote, size of the snapshot
_SNAPSHOT: Final = struct.Struct("!QQI")  # index, term, size of the members
NO_STAMP: Final[Stamp] = (0.0, 0)


def encode_message(message: Message) -> bytes:
    """Return a message without its source, which whoever receives it knows. Complexity: O(bytes)."""
    kind, flags, numbers, stamp, rest = KINDS.index(type(message)), 0, (0, 0, 0), NO_STAMP, b""
    if isinstance(message, RequestVote):
        flags = message.is_pre | message.is_transfer << 1
        numbers = message.last_index, message.last_term, 0
    elif isinstance(message, VoteReply):
        flags = message.is_pre | message.is_granted << 1
    elif isinstance(message, AppendEntries):
        numbers = message.previous_index, message.previous_term, message.commit_index
        stamp, rest = message.stamp, _encode_entries(message.entries)
    elif isinstance(message, AppendReply):
        flags = message.guess is not None
        numbers = (message.match_index, *(message.guess or (0, 0)))
        stamp = message.stamp
    elif isinstance(message, InstallSnapshot):
        stamp, rest = message.stamp, _encode_snapshot(message.snapshot)
    return _HEAD.pack(kind, flags, message.term, *numbers, *stamp) + rest


def decode_message(source: str, data: bytes) -> Message:
    """Return the message that ``encode_message`` made.

    Raises:
        ValueError, struct.error, IndexError, RecursionError: the data is not a valid message.
    """
    kind, flags, term, first, second, third, *stamp_parts = _HEAD.unpack_from(data)
    stamp, is_first, is_second = (stamp_parts[0], stamp_parts[1]), bool(flags & 1), bool(flags & 2)
    rest = data[_HEAD.size :]
    wanted = KINDS[kind]
    if wanted is RequestVote:
        return RequestVote(source, term, first, second, is_first, is_second)
    if wanted is VoteReply:
        return VoteReply(source, term, is_first, is_second)
    if wanted is AppendEntries:
        return AppendEntries(source, term, first, second, _decode_entries(rest), third, stamp)
    if wanted is AppendReply:
        return AppendReply(source, term, first, (second, third) if is_first else None, stamp)
    if wanted is InstallSnapshot:
        return InstallSnapshot(source, term, _decode_snapshot(rest), stamp)
    return TimeoutNow(source, term)


def encode_persist(change: Persist) -> bytes:
    """Return a change of the durable state as bytes."""
    vote = (change.vote or "").encode()
    snapshot = b"" if change.snapshot is None else _encode_snapshot(change.snapshot)
    head = _PERSIST.pack(change.term, len(vote), len(snapshot))
    return head + vote + snapshot + _encode_entries(change.entries)


def decode_persist(data: bytes) -> Persist:
    """Return the change that ``encode_persist`` made."""
    term, vote_size, snapshot_size = _PERSIST.unpack_from(data)
    snapshot_at = _PERSIST.size + vote_size
    entries_at = snapshot_at + snapshot_size
    return Persist(
        term,
        data[_PERSIST.size : snapshot_at].decode() or None,
        _decode_entries(data[entries_at:]),
        _decode_snapshot(data[snapshot_at:entries_at]) if snapshot_size else None,
    )


def _encode_entries(entries: Iterable[Entry]) -> bytes:
    parts: list[bytes] = []
    for entry in entries:
        what, body = _NOTHING, b""
        if entry.members is not None:
            what, body = _MEMBERS, json.dumps(entry.members).encode()
        elif entry.command is not None:
            what, body = _COMMAND, entry.command
        parts += _ENTRY.pack(entry.index, entry.term, what, len(body)), body
    return b"".join(parts)


def _decode_entries(data: bytes) -> tuple[Entry, ...]:
    entries, at = [], 0
    while at < len(data):
        index, term, what, size = _ENTRY.unpack_from(data, at)
        at += _ENTRY.size + size
        if at > len(data):
            raise ValueError("An entry is truncated.")
        body = data[at - size : at]
        members = _decode_members(body) if what == _MEMBERS else None
        entries.append(Entry(index, term, body if what == _COMMAND else None, members))
    return tuple(entries)


def _encode_snapshot(snapshot: LogSnapshot) -> bytes:
    members = json.dumps(snapshot.members).encode()
    return _SNAPSHOT.pack(snapshot.index, snapshot.term, len(members)) + members + snapshot.state


def _decode_snapshot(data: bytes) -> LogSnapshot:
    index, term, size = _SNAPSHOT.unpack_from(data)
    state_at = _SNAPSHOT.size + size
    return LogSnapshot(index, term, _decode_members(data[_SNAPSHOT.size : state_at]), data[state_at:])


def _decode_members(data: bytes) -> tuple[str, ...]:
    names = json.loads(data)
    if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
        raise ValueError("The members must be a list of names.")
    return tuple(names)


KINDS: Final[tuple[type[Message], ...]] = (
    RequestVote,
    VoteReply,
    AppendEntries,
    AppendReply,
    InstallSnapshot,
    TimeoutNow,
)
