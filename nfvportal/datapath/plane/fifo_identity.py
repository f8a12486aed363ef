"""Which packet came out: identity of packets that crossed something which knows nothing of identities.

It passes packets in order, or drops them. So what it puts out is matched with the earliest packet that is still inside
and agrees in everything that must not change (its *fingerprint*); all before that one were dropped. A *marker* is a
frame of our own that passes behind the packets without being filtered: what is still inside when it comes out was
dropped.

    event            what becomes of packets inside, oldest first            counter
    enter(p)         p is inside; without bytes: a place in the order        ENTERED; of a place none, ever
    leave(f)         those before the first with fingerprint f: dropped      INFERRED_DROPS
                     the first with fingerprint f: passed                    MATCHED
    count_other(f)   none: such a packet was given up before                 OVERTAKEN
                     none: there was no such packet                          UNMATCHED
    give_up(n)       those before number n, which a marker told: dropped     INFERRED_DROPS
    expire(t)        those that entered at t or before: dropped              TIMED_OUT

What is *overtaken* or *unmatched* is never released: nobody knows which packet it is. Two packets that agree in the
fingerprint and differ elsewhere must not be inside together: if one is dropped, nobody can tell which. Two equal
packets may: whichever of them passes, the same bytes go on in the same place.

Packets have running numbers. Fingerprints lie where who calls has them, until their packets are settled.

Matching is by FIFO order and a fingerprint of the fields that the NF does not write; markers reveal drops.
"""

import ctypes
import struct
from typing import Final

from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import load8, load64, store64
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import memcmp

# Numbers of the oldest packet inside and of the next to enter, counters, how many were given up.
FIRST, NEXT, ENTERED, MATCHED, INFERRED_DROPS, TIMED_OUT, OVERTAKEN, UNMATCHED, _GIVEN_UP = range(0, 72, 8)
COUNTERS: Final = ("entered", "matched", "inferred_drops", "timed_out", "overtaken", "unmatched")
# More would only wait in queues where the kernel drops silently.
INSIDE_MAX: Final = 256
# So many given up are remembered, by a digest of how they begin.
GIVEN_UP_MAX: Final = 1024
_BEGINNING: Final = 128
_PLACES: Final = 128
_PLACE_BYTES: Final = 32
_DIGESTS: Final = _PLACES + INSIDE_MAX * _PLACE_BYTES
_SIZE, _ENTERED_US = 8, 16
_FACTOR: Final = -7046029254386353131  # 2^64 / golden ratio


class FifoIdentity:
    """Memory of what is inside. ``address``: what loops take; ``first``: the number of the first packet."""

    def __init__(self, first: int = 0) -> None:
        self._memory = SharedMemory(_DIGESTS + 8 * GIVEN_UP_MAX)
        self.address = self._memory.address
        self._memory.write(0, struct.pack("=2q", first, first))

    def word(self, at: int) -> int:
        """Return one of the words."""
        return int.from_bytes(self._memory.read(at, 8), "little")

    @property
    def depth(self) -> int:
        """Packets inside, and places held."""
        return self.word(NEXT) - self.word(FIRST)

    def oldest(self) -> bytes:
        """Return the fingerprint of the oldest packet inside; there must be one."""
        at = _place(0, self.word(FIRST))
        return ctypes.string_at(self.word(at), self.word(at + _SIZE))

    def counters(self) -> dict[str, int]:
        """Return all counters."""
        return dict(zip(COUNTERS, struct.unpack("=6q", self._memory.read(ENTERED, 48)), strict=True))


@inlined
def _place(inside: int, number: int) -> int:
    return inside + _PLACES + (number & (INSIDE_MAX - 1)) * _PLACE_BYTES


@inlined
def _digest(fingerprint: int, size: int) -> int:
    """Return a number for how a fingerprint begins, never 0."""
    mixed, end = size, min(size, _BEGINNING)
    whole = end & ~7
    for at in range(0, whole, 8):
        mixed = (mixed ^ (mixed >> 29)) * _FACTOR + load64(fingerprint + at)
    for at in range(whole, end):
        mixed = (mixed ^ (mixed >> 29)) * _FACTOR + load8(fingerprint + at)
    return mixed << 1 | 1


@compiled
def enter(inside: int, fingerprint: int, size: int, now_us: int) -> None:
    """Let a packet in, where less than ``INSIDE_MAX`` are; without ``size`` it is a place in the order, no packet."""
    number = load64(inside + NEXT)
    place = _place(inside, number)
    store64(place, fingerprint)
    store64(place + _SIZE, size)
    store64(place + _ENTERED_US, now_us)
    store64(inside + NEXT, number + 1)
    if size:
        store64(inside + ENTERED, load64(inside + ENTERED) + 1)


@compiled
def find(inside: int, fingerprint: int, size: int) -> int:
    """Return the number of the first packet inside with a fingerprint, -1 for none."""
    for number in range(load64(inside + FIRST), load64(inside + NEXT)):
        place = _place(inside, number)
        if load64(place + _SIZE) == size and memcmp(load64(place), fingerprint, size) == 0:
            return number
    return -1


@compiled
def give_up(inside: int, end: int, counter: int) -> None:
    """Take what entered before number ``end`` for dropped."""
    first = load64(inside + FIRST)
    for number in range(first, min(end, load64(inside + NEXT))):
        place = _place(inside, number)
        size, given_up = load64(place + _SIZE), load64(inside + _GIVEN_UP)
        if size:
            store64(inside + counter, load64(inside + counter) + 1)
            store64(inside + _DIGESTS + given_up % GIVEN_UP_MAX * 8, _digest(load64(place), size))
            store64(inside + _GIVEN_UP, given_up + 1)
        store64(inside + FIRST, number + 1)


@compiled
def expire(inside: int, until_us: int) -> None:
    """Give up what entered at a time or before."""
    end = load64(inside + FIRST)
    while end < load64(inside + NEXT) and load64(_place(inside, end) + _ENTERED_US) <= until_us:
        end += 1
    give_up(inside, end, TIMED_OUT)


@compiled
def leave(inside: int, fingerprint: int, size: int) -> int:
    """Note that something came out; return the number of its packet, -1 if it is none of those inside."""
    number = find(inside, fingerprint, size)
    if number >= 0:
        give_up(inside, number, INFERRED_DROPS)
        store64(inside + FIRST, number + 1)
        store64(inside + MATCHED, load64(inside + MATCHED) + 1)
    return number


@compiled
def count_other(inside: int, fingerprint: int, size: int) -> None:
    """Count what came out and is no packet inside."""
    digest, counter = _digest(fingerprint, size), UNMATCHED
    for at in range(_DIGESTS, _DIGESTS + 8 * GIVEN_UP_MAX, 8):
        if load64(inside + at) == digest:
            store64(inside + at, 0)
            counter = OVERTAKEN
            break
    store64(inside + counter, load64(inside + counter) + 1)
