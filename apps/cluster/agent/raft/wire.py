"""Datagrams between Raft members and their clients: authenticated, in parts that fit any network, replay-safe.

Layout (network byte order): magic, version, kind, the sender's start, the receiver's start as far as known, number of
the datagram, number of the message, part, parts; the part; BLAKE2s of all before and of both members' addresses, keyed.
``ENTRIES`` are the same for several members: before the part stand their count, and address and start of each.

A member takes a datagram of another one once: its number must be the highest so far, and it must name the start of
both. Starts only grow, and ``HELLO`` tells them. What clients ask may come again: writes are numbered.

Source: nfvportal/common/probe_codec.py, whose authentication this shares.
"""

import asyncio
import hashlib
import hmac
import socket
import struct
from collections import Counter, OrderedDict
from collections.abc import Sequence
from enum import IntEnum
from functools import lru_cache
from typing import Final, NamedTuple

from nfvportal.datapath.linux.socket_buffers import set_receive_buffer

MAGIC: Final = 0x4E52
VERSION: Final = 1
PART_BYTES: Final = 1200
TAG_BYTES: Final = 16
DRAIN_MAX: Final = 64
UNFINISHED_MAX: Final = 32
BURST_PARTS: Final = 64
BURST_EVERY_S: Final = 0.003
BUFFER_BYTES: Final = 4 << 20
_HEAD: Final = struct.Struct("!HBBQQQQHH")
_RECEIVER: Final = struct.Struct("!6sQ")


class Kind(IntEnum):
    """What a datagram is."""

    HELLO = 0
    MEMBER = 1
    REQUEST = 2
    ANSWER = 3
    ENTRIES = 4


class Received(NamedTuple):
    """A whole message. ``start`` is that of its sender: an answer to a client names it."""

    kind: Kind
    source: str
    start: int
    data: bytes


class Wire:
    """One UDP socket.

    Args:
        name: its own address, ``"192.0.2.1:4750"``; port 0: any. Members are named by theirs.
        key: 32 secret bytes, the same for all of a cluster and of no other.
        start: above that of all earlier runs; a client's is random.

    Attributes:
        start: as given.
        refused: datagrams that were not taken, by reason.
        greeted: members whose ``HELLO`` has arrived.
    """

    def __init__(self, name: str, key: bytes, start: int) -> None:
        self.name = name
        self.refused: Counter[str] = Counter()
        self.greeted: set[str] = set()
        self.socket = socket.socket(
            socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
        )
        set_receive_buffer(self.socket, BUFFER_BYTES)
        self.socket.bind(address_of(name))
        self._key = key
        self.start = start
        self._sent_count = 0
        self._heard: dict[str, tuple[int, int]] = {}  # member -> its start, its highest number
        self._unfinished: OrderedDict[tuple[str, int, int], dict[int, bytes]] = OrderedDict()

    def close(self) -> None:
        """Close the socket."""
        self.socket.close()

    def hello(self, member: str) -> None:
        """Tell a member this start, and ask for its own."""
        self.send(Kind.HELLO, member, b"")

    def send(self, kind: Kind, to: str, data: bytes, to_start: int | None = None) -> None:
        """Send a message; a network that cannot take it loses it.

        Args:
            to_start: only for answers to clients; a member's is known.
        """
        if to_start is None:
            to_start = self._heard.get(to, (0, 0))[0]
        parts = [data[at : at + PART_BYTES] for at in range(0, len(data), PART_BYTES)] or [b""]
        self._send_parts((kind, to, to_start, self._sent_count + 1), parts, 0)

    def send_once(self, members: Sequence[str], data: bytes) -> None:
        """Send a message to the first of some members, so that the network can copy it for the others."""
        receivers = bytes([len(members)]) + b"".join(
            _RECEIVER.pack(packed_address(member), self._heard.get(member, (0, 0))[0]) for member in members
        )
        size = PART_BYTES - len(receivers)
        parts = [receivers + data[at : at + size] for at in range(0, len(data), size)]
        self._send_parts((Kind.ENTRIES, members[0], 0, self._sent_count + 1), parts, 0)

    def probe(self, member: str) -> None:
        """Send ``ENTRIES`` that name no receiver. Each member that gets them responds with ``HELLO``."""
        self._send_parts((Kind.ENTRIES, member, 0, self._sent_count + 1), [bytes(1)], 0)

    def _send_parts(self, head: tuple[Kind, str, int, int], parts: list[bytes], first: int) -> None:
        """Send some parts now, and the rest a little later, when the receiver had time to take them."""
        kind, to, to_start, message = head
        for part in range(first, min(first + BURST_PARTS, len(parts))):
            self._sent_count += 1
            numbers = self.start, to_start, self._sent_count, message, part, len(parts)
            body = _HEAD.pack(MAGIC, VERSION, kind, *numbers) + parts[part]
            try:
                self.socket.sendto(body + self._tag(kind, body, self.name, to), address_of(to))
            except OSError:
                return
        if first + BURST_PARTS < len(parts):
            loop = asyncio.get_running_loop()
            loop.call_later(BURST_EVERY_S, self._send_parts, head, parts, first + BURST_PARTS)

    def receive(self) -> list[Received]:
        """Return the whole messages that have arrived, of at most ``DRAIN_MAX`` datagrams."""
        received = []
        for _ in range(DRAIN_MAX):
            try:
                datagram, (host, port) = self.socket.recvfrom(2048)
            except OSError:  # nothing more; or the network's word that somebody did not listen
                break
            if datagram and (message := self.take(datagram, f"{host}:{port}")) is not None:
                received.append(message)
        return received

    def take(self, datagram: bytes, source: str) -> Received | None:
        """Return the message that this datagram completes, if it does. Never raises, whatever arrives."""
        body, tag = datagram[:-TAG_BYTES], datagram[-TAG_BYTES:]
        if len(body) < _HEAD.size:
            self.refused["length"] += 1
            return None
        magic, version, kind, start, to_start, number, message, part, count = _HEAD.unpack_from(body)
        if (magic, version) != (MAGIC, VERSION) or kind not in Kind.__members__.values():
            self.refused["version"] += 1
            return None
        if not hmac.compare_digest(tag, self._tag(kind, body, source, self.name)):
            self.refused["tag"] += 1
            return None
        if kind == Kind.ANSWER and to_start != self.start:
            self.refused["replay"] += 1
            return None
        data = body[_HEAD.size :]
        if kind == Kind.ENTRIES:
            kind, to_start, data = Kind.MEMBER, *self._own_part(data)
        if kind in (Kind.HELLO, Kind.MEMBER) and not self._is_new(source, start, to_start, number):
            return None
        if kind == Kind.HELLO:
            self.greeted.add(source)
            return None
        if count > 1:
            parts = self._unfinished.setdefault((source, start, message), {})
            parts[part] = data
            if len(parts) < count:
                if len(self._unfinished) > UNFINISHED_MAX:
                    self._unfinished.popitem(last=False)
                return None
            del self._unfinished[source, start, message]
            data = b"".join(parts[index] for index in sorted(parts))
        return Received(Kind(kind), source, start, data)

    def _own_part(self, data: bytes) -> tuple[int, bytes]:
        """Return which start of this member a message for several names, 0 for none, and the message."""
        end = 1 + int.from_bytes(data[:1]) * _RECEIVER.size
        for at in range(1, end, _RECEIVER.size):
            if data[at : at + 6] == packed_address(self.name):
                return int.from_bytes(data[at + 6 : at + _RECEIVER.size]), data[end:]
        return 0, b""

    def _is_new(self, source: str, start: int, to_start: int, number: int) -> bool:
        """Whether a member sent this in this run of both, after all that was heard of it."""
        heard = self._heard.get(source, (0, 0))
        if to_start != self.start:  # it does not know this start yet, or this is a recording
            self.refused["unproven"] += 1
            self.send(Kind.HELLO, source, b"", start)
            return False
        if (start, number) <= heard:
            self.refused["replay"] += 1
            return False
        self._heard[source] = start, number
        if start > heard[0]:
            self.hello(source)
        return True

    def _tag(self, kind: int, body: bytes, source: str, to: str) -> bytes:
        """Clients may sit behind a translation of addresses, so theirs are not part of it."""
        if kind in (Kind.HELLO, Kind.MEMBER):
            body += packed_address(source) + packed_address(to)
        elif kind == Kind.ENTRIES:
            body += packed_address(source)
        return hashlib.blake2s(body, key=self._key, digest_size=TAG_BYTES).digest()


@lru_cache(1024)
def address_of(name: str) -> tuple[str, int]:
    """Return host and port of a member's name."""
    host, _, port = name.rpartition(":")
    return host, int(port)


@lru_cache(1024)
def packed_address(name: str) -> bytes:
    """Return host and port of a member's name as they stand in a packet, 6 bytes."""
    host, port = address_of(name)
    return socket.inet_aton(host) + port.to_bytes(2)
