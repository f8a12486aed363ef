"""The probe that two gateways exchange over every link: fixed size, authenticated, safe against replay.

Layout (network byte order), 60 bytes:

| bytes | field | meaning |
|---|---|---|
| 2 | magic | ``0x4E57`` |
| 1 | version | 1 |
| 1 | flags | bit 0: the echo fields are set; bit 1: the sender would rather not receive on this link; bit 2: it is |
|   |       | content with seldom probes here; bits 3 to 6: number of the largest of ``SIZES`` heard here lately; |
|   |       | bit 7: the sender has lost its LAN |
| 8 | boot_id | names the sender's start; grows by one when ``seq`` starts again |
| 4 | link_id | CRC-32 of the link's name: a probe that strays to another link is refused |
| 4 | seq | grows by one per probe and link, modulo 2^32 |
| 8 | sent_ns | sender's monotonic clock, from a random origin at each start |
| 8 | echo_sent_ns | ``sent_ns`` of the newest probe heard from the peer on this link |
| 4 | echo_held_us | how long the sender held that probe before this one left |
| 4 | rx_down | bit i: the sender does not hear link i (links sorted by name) |
| 16 | tag | BLAKE2s of all before, keyed |

A longer datagram begins with such a probe, which takes no ``seq`` of its own. From ``SIZES[0]`` on, the rest is padding
that tests the path MTU. Below that it is a *note* and a second tag, over all before. Older gateways ignore notes.

Source: the fields follow BFD (RFC 5880 section 4.1: sequence, state of the receiving side) with the echo of TWAMP
(RFC 5357). Deviation: one fixed format, keyed BLAKE2s instead of the authentication types of RFC 5880.

Gateways of the previous version take a start for newer when its ``boot_id`` is larger; for them it is still the wall
clock of the start in ns. We ask for a proof instead, see ``ReplayGuard``.
"""

import hashlib
import hmac
import struct
import zlib
from collections import Counter
from dataclasses import dataclass, field
from typing import Final, Literal

MAGIC: Final = 0x4E57
VERSION: Final = 1
MAX_LINKS: Final = 32
KEY_BYTES: Final = 32
TAG_BYTES: Final = 16
_BODY: Final = struct.Struct("!HBBQIIQQII")
PROBE_BYTES: Final = _BODY.size + TAG_BYTES
_FLAG_ECHO: Final = 1
_FLAG_AVOIDED: Final = 2
_FLAG_CALM: Final = 4
_FLAG_NO_LAN: Final = 128
_SIZE_SHIFT: Final = 3
# Packets that a way may take, in bytes with their IPv4 header: of Ethernet, PPPoE, tunnels and cellular networks.
SIZES: Final = (576, 1000, 1200, 1280, 1320, 1360, 1380, 1400, 1420, 1440, 1452, 1460, 1480, 1492, 1500)
HEADER_BYTES: Final = 28
MAX_NOTE_BYTES: Final = SIZES[0] - HEADER_BYTES - PROBE_BYTES - TAG_BYTES - 1

FaultKind = Literal["length", "magic", "version", "tag", "link", "replay", "late", "unproven"]
MAX_SEQ_RESTARTS: Final = 1024
RECENT_COUNT: Final = 100


@dataclass(frozen=True, slots=True)
class Probe:
    """One probe. ``rx_down`` holds the indices of links that the sender does not hear."""

    boot_id: int
    link_id: int
    seq: int
    sent_ns: int
    echo_sent_ns: int | None = None
    echo_held_us: int = 0
    rx_down: frozenset[int] = frozenset()
    is_avoided: bool = False
    is_calm: bool = False
    heard_class: int = 0
    lacks_lan: bool = False


@dataclass(frozen=True, slots=True)
class ProbeFault:
    """Why bytes are not an acceptable probe."""

    kind: FaultKind


def link_id(name: str) -> int:
    """Return the number by which probes name a link."""
    return zlib.crc32(name.encode())


def encode_probe(key: bytes, probe: Probe) -> bytes:
    """Return the probe's bytes. Complexity: O(1), about 3 us.

    Args:
        key: ``KEY_BYTES`` secret bytes, the same at both ends.
        probe: indices in ``rx_down`` are below ``MAX_LINKS``; what of ``seq`` exceeds 32 bits counts into ``boot_id``,
            else the peer would refuse every probe as a replay after 2^32 of them (50 days at 1 ms).
    """
    bits = 0
    for index in probe.rx_down:
        bits |= 1 << index
    has_echo = probe.echo_sent_ns is not None
    body = _BODY.pack(
        MAGIC,
        VERSION,
        _FLAG_ECHO * has_echo
        + _FLAG_AVOIDED * probe.is_avoided
        + _FLAG_CALM * probe.is_calm
        + _FLAG_NO_LAN * probe.lacks_lan
        + (probe.heard_class << _SIZE_SHIFT),
        probe.boot_id + (probe.seq >> 32),
        probe.link_id,
        probe.seq & 0xFFFFFFFF,
        probe.sent_ns,
        probe.echo_sent_ns or 0,
        min(probe.echo_held_us, 0xFFFFFFFF),
        bits,
    )
    return body + _tag(key, body)


def decode_probe(key: bytes, data: bytes) -> Probe | ProbeFault:
    """Return the probe in ``data``, or why there is none. Never raises, whatever arrives. Complexity: O(1)."""
    if len(data) != PROBE_BYTES:
        return ProbeFault("length")
    body, tag = data[: _BODY.size], data[_BODY.size :]
    magic, version, flags, boot_id, link, seq, sent_ns, echo_ns, held_us, bits = _BODY.unpack(body)
    if magic != MAGIC:
        return ProbeFault("magic")
    if version != VERSION:
        return ProbeFault("version")
    if not hmac.compare_digest(tag, _tag(key, body)):
        return ProbeFault("tag")
    down = frozenset(index for index in range(MAX_LINKS) if bits >> index & 1)
    echo_sent_ns = echo_ns if flags & _FLAG_ECHO else None
    wishes = bool(flags & _FLAG_AVOIDED), bool(flags & _FLAG_CALM), flags >> _SIZE_SHIFT & len(SIZES)
    return Probe(
        boot_id, link, seq, sent_ns, echo_sent_ns, held_us, down, *wishes, bool(flags & _FLAG_NO_LAN)
    )


def encode_note(key: bytes, probe: Probe, note: bytes) -> bytes:
    """Return a probe with up to ``MAX_NOTE_BYTES`` for the other gateway."""
    body = encode_probe(key, probe) + note
    return body + _tag(key, body)


def decode_note(key: bytes, data: bytes) -> bytes | None:
    """Return the note of a datagram, if it has an authentic one."""
    body, tag = data[:-TAG_BYTES], data[-TAG_BYTES:]
    is_note = 0 <= len(body) - PROBE_BYTES <= MAX_NOTE_BYTES and hmac.compare_digest(tag, _tag(key, body))
    return body[PROBE_BYTES:] if is_note else None


def _tag(key: bytes, body: bytes) -> bytes:
    return hashlib.blake2s(body, key=key, digest_size=TAG_BYTES).digest()


@dataclass(slots=True)
class ReplayGuard:
    """Accepts each probe of a pair's peer once, in order; counts what it refuses by kind.

    One that a later probe has overtaken is ``late``: it says nothing new, but it is not lost. Recordings of those that
    did arrive are ``replay``.

    Recorded probes are as authentic as new ones. The peer's start counts once it proves to be alive: it echoes, on any
    link, a probe that we sent later than all whose echoes we have seen. No recording can do that, not even one of
    before our own start, since our clock has a random origin. Wall clocks do not matter.

    Until then probes are ``unproven``: they must be echoed all the same, or two ends that start together would wait for
    each other for ever.

    Args:
        echo_ns: newest of our own probes that the peer has echoed; at first, when our clock started.
        since_ns: when the peer's start proved itself, on its clock: what it sent before may be a recording.
    """

    echo_ns: int
    boot_id: int | None = None
    since_ns: int = 0
    refused: Counter[FaultKind] = field(default_factory=Counter)
    _started_ns: int = field(init=False)
    _positions: dict[int, int] = field(default_factory=dict)
    _missing: dict[int, set[int]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._started_ns = self.echo_ns

    def is_ours(self, echo_sent_ns: int | None, now_ns: int) -> bool:
        """Whether an echo is of a probe that we sent since our start; the peer may still echo an earlier one."""
        return echo_sent_ns is not None and self._started_ns < echo_sent_ns <= now_ns

    def admit(self, link: int, decoded: Probe | ProbeFault, now_ns: int) -> Probe | ProbeFault:
        """Return the probe when it is new, else why it is refused.

        Args:
            link: ``link_id`` of the link by which it came.
            now_ns: our clock, as our probes tell it.
        """
        kind = self._fault_of(link, decoded, now_ns)
        if kind is None:
            return decoded
        self.refused[kind] += 1
        return ProbeFault(kind)

    def is_recent(self, link: int, decoded: Probe | ProbeFault) -> bool:
        """Whether a probe left at about the time of the newest one that was admitted on a link. Takes no place."""
        if isinstance(decoded, ProbeFault) or decoded.link_id != link or link not in self._positions:
            return False
        position = (decoded.boot_id - (self.boot_id or 0) << 32) + decoded.seq
        return abs(position - self._positions[link]) <= RECENT_COUNT

    def _fault_of(self, link: int, decoded: Probe | ProbeFault, now_ns: int) -> FaultKind | None:
        if isinstance(decoded, ProbeFault):
            return decoded.kind
        if decoded.link_id != link:
            return "link"
        is_proof = decoded.echo_sent_ns is not None and self.echo_ns < decoded.echo_sent_ns <= now_ns
        restarts = decoded.boot_id - self.boot_id if self.boot_id is not None else -1
        if not 0 <= restarts < MAX_SEQ_RESTARTS:
            if not is_proof:
                return "unproven"
            self.boot_id, self.since_ns, restarts = decoded.boot_id, decoded.sent_ns, 0
            self._positions.clear()
            self._missing.clear()
        position = (restarts << 32) + decoded.seq
        newest, missing = self._positions.get(link, position - 1), self._missing.setdefault(link, set())
        if decoded.sent_ns < self.since_ns or position <= newest:
            if position not in missing:
                return "replay"
            missing.remove(position)
            return "late"
        if position > newest + 1:
            missing.update(range(max(newest + 1, position - RECENT_COUNT), position))
        if missing:
            missing -= {each for each in missing if each < position - RECENT_COUNT}
        self._positions[link] = position
        if is_proof and decoded.echo_sent_ns is not None:
            self.echo_ns = decoded.echo_sent_ns
        return None
