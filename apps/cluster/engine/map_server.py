"""What a member answers the clients of the replicated map. A machine: it returns answers and what to ask Raft.

| request (JSON object with ``id``) | answer (with the same ``id``) |
|---|---|
| ``{"open": nonce}`` | ``{"session": number}`` |
| ``{"write": [session, number, key, text, if_version, ttl_s]}`` | ``{"is_done": true, "value": VALUE}`` |
| ``{"read": key}`` | ``{"value": VALUE}`` |
| ``{"read": key, "unlike": version}`` | the same, once the key has another version |
| ``{"prefix": text, "known": fingerprint}`` | ``{"values": {key: VALUE}}``; null if the fingerprint is current |
| the same with ``"wait": true`` | ``{}`` once the prefix may have changed; nothing after ``PREFIX_WAIT_S`` |
| ``{"members": [name, ...]}`` | ``{"members": [name, ...]}``: those in force; ask until they are the wanted |
| any, where nobody can answer it | ``{"leader": name or null, "why": sentence}`` |

VALUE is ``[text, version, ttl_s]``. No answer: ask again, another member too.
"""

import json
from collections import OrderedDict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from apps.cluster.engine.raft.protocol import ChangeMembers, Entry, LogSnapshot, Propose, Read
from apps.cluster.engine.replicated_map import ReplicatedMap, Value, Write, fingerprint_of
from nfvportal.common.checks import list_of, number_of, text_of, whole_of

KEY_MAX: Final = 256
TEXT_MAX: Final = 8192
COUNT_MAX: Final = 2**63
WAITING_MAX: Final = 10_000
WATCH_S: Final = 10.0  # clients ask again earlier
PREFIX_WAIT_S: Final = 1.0

Client = tuple[str, int]  # address, start


class Answer(NamedTuple):
    """Send this to a client."""

    client: Client
    fields: Mapping[str, Any]


class _Asked(NamedTuple):
    client: Client
    id: int
    key: str = ""
    unlike: int | None = None
    until_s: float = 0.0
    known: str | None = None  # a fingerprint, if ``key`` is a prefix


class MapServer:
    """One member's copy of the map, and who waits for what.

    Attributes:
        applied_index: the last entry that the map has seen.
        members: those in force by then.
    """

    def __init__(self, snapshot: LogSnapshot) -> None:
        self._reads: OrderedDict[int, _Asked] = OrderedDict()
        self._writes: OrderedDict[bytes, _Asked] = OrderedDict()
        self._watches: dict[tuple[Client, int], _Asked] = {}
        self._read_count = 0
        self._renewed_s: dict[str, tuple[int, float]] = {}
        self.restore(snapshot)

    def restore(self, snapshot: LogSnapshot) -> None:
        """Begin again with this state."""
        self.map = ReplicatedMap(snapshot.state)
        self.applied_index, self.members = snapshot.index, snapshot.members

    def ask(self, client: Client, request: Mapping[str, Any], now_s: float) -> Propose | Read | ChangeMembers:
        """Return what a client's request wants of Raft.

        Raises:
            ValueError: it is none.
        """
        asked = _Asked(client, whole_of("id", request.get("id"), 0, COUNT_MAX))
        if "members" in request:
            return ChangeMembers(
                tuple(text_of("members", name, 64) for name in list_of("", request["members"], 1, 9))
            )
        if "read" in request or "prefix" in request:
            self._read_count += 1
            self._reads[self._read_count] = _read_of(asked, request, now_s)
            _bound(self._reads)
            return Read(self._read_count)
        if "open" in request:
            command = json.dumps(text_of("open", request["open"], 64)).encode()
        else:
            command = write_of(list_of("write", request.get("write"), 6, 6)).as_bytes()
        self._writes[command] = (
            asked  # sent again, it is the same command, and the newest asker gets the answer
        )
        _bound(self._writes)
        return Propose((command,))

    def apply(self, entries: Sequence[Entry], now_s: float) -> Iterator[Answer]:
        """Apply committed entries; answer who asked for them, and who watches what they changed."""
        for entry in entries:
            self.applied_index = entry.index
            if entry.members is not None:
                self.members = entry.members
            if entry.command is None:
                continue
            wish = json.loads(entry.command)
            fields: dict[str, Any]
            if isinstance(wish, str):
                fields = {"session": self.map.open(entry.index)}
            else:
                write = Write(*wish)
                written = self.map.apply(entry.index, write)
                if written is None:
                    fields = {"why": "This session has ended.", "leader": None, "is_over": True}
                else:
                    fields = written._asdict()
                    if written.value.version == entry.index:
                        self._renewed_s[write.key] = entry.index, now_s
                    yield from self._tell_watchers(write.key)
            if (asked := self._writes.pop(entry.command, None)) is not None:
                yield Answer(asked.client, {"id": asked.id, **fields})

    def readable(self, keys: Sequence[int]) -> Iterator[Answer]:
        """Answer reads, as Raft says that the map is up to date for them."""
        for key in keys:
            if (asked := self._reads.pop(key, None)) is None:
                continue
            if asked.known is not None:
                yield from self._read_prefix(asked)
                continue
            value = self.map.values.get(asked.key, Value())
            if value.version == asked.unlike:
                self._watches[asked.client, asked.id] = asked
            else:
                yield Answer(asked.client, {"id": asked.id, "value": value})

    def _read_prefix(self, asked: _Asked) -> Iterator[Answer]:
        values = {key: value for key, value in self.map.values.items() if key.startswith(asked.key)}
        is_known = fingerprint_of(values) == asked.known
        if not asked.until_s:
            yield Answer(asked.client, {"id": asked.id, "values": None if is_known else values})
        elif is_known:
            self._watches[asked.client, asked.id] = asked
        else:
            yield Answer(asked.client, {"id": asked.id})

    def refused(self, keys: Sequence[int], leader: str | None, why: str) -> Iterator[Answer]:
        """Tell who wanted to read whom to ask instead."""
        for key in keys:
            if (asked := self._reads.pop(key, None)) is not None:
                yield Answer(asked.client, {"id": asked.id, "leader": leader, "why": why})

    def ended(self, now_s: float) -> Propose | None:
        """Return the commands that remove values which were not renewed in time; for the leader, now and then.

        Whoever renews a value counts from before it asked, this member from when it applied that, which is later.
        """
        self._watches = {who: asked for who, asked in self._watches.items() if now_s < asked.until_s}
        commands = []
        for key, value in self.map.values.items():
            if value.ttl_s is None:
                continue
            version, renewed_s = self._renewed_s.get(key, (0, 0.0))
            if version != value.version:  # from a snapshot
                self._renewed_s[key] = value.version, now_s
            elif now_s >= renewed_s + value.ttl_s:
                commands.append(Write(0, 0, key, None, value.version).as_bytes())
        self._renewed_s = {key: seen for key, seen in self._renewed_s.items() if key in self.map.values}
        return Propose(tuple(commands)) if commands else None

    def _tell_watchers(self, key: str) -> Iterator[Answer]:
        value = self.map.values.get(key, Value())
        for who, asked in list(self._watches.items()):
            if asked.known is not None and key.startswith(asked.key):
                del self._watches[who]
                yield Answer(asked.client, {"id": asked.id})
            elif asked.key == key and asked.unlike != value.version:
                del self._watches[who]
                yield Answer(asked.client, {"id": asked.id, "value": value})


def _read_of(asked: _Asked, request: Mapping[str, Any], now_s: float) -> _Asked:
    if "prefix" in request:
        return asked._replace(
            key=text_of("prefix", request["prefix"], KEY_MAX),
            known=text_of("known", request.get("known") or "", 64),
            until_s=now_s + PREFIX_WAIT_S if request.get("wait") else 0.0,
        )
    unlike = request.get("unlike")
    return asked._replace(
        key=text_of("read", request["read"], KEY_MAX),
        unlike=None if unlike is None else whole_of("unlike", unlike, 0, COUNT_MAX),
        until_s=now_s + WATCH_S,
    )


def write_of(fields: Sequence[Any]) -> Write:
    """Return the write that a client asks for.

    Raises:
        InvalidInputError: a field is beyond its limit.
    """
    session, number, key, text, if_version, ttl_s = fields
    return Write(
        whole_of("session", session, 1, COUNT_MAX),
        whole_of("number", number, 1, COUNT_MAX),
        text_of("key", key, KEY_MAX),
        None if text is None else text_of("text", text, TEXT_MAX),
        None if if_version is None else whole_of("if_version", if_version, 0, COUNT_MAX),
        None if ttl_s is None else number_of("ttl_s", ttl_s, 0.1, 1e6),
    )


def _bound(waiting: OrderedDict[Any, _Asked]) -> None:
    """Forget who waits longest: that client asked again since, or went away."""
    if len(waiting) > WAITING_MAX:
        waiting.popitem(last=False)
