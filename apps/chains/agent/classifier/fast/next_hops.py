"""A frame whose destination address a chain changed leaves with the MAC address of its new next hop.

    segment  the hosts on one side: their table, two counters, the IPv4 addresses that were missed, room for a key
    notes    of one route: the segment that learns its sources, the one that has its next hops, then by packet id
             a digest of the destination that each packet entered with

Paths that translate nothing have no segments, which costs one comparison per packet. On the others, frames that keep
their destination address keep their bytes. A chain's address has a MAC address of its own, made of that digest, so it
survives restarts and new hardware. No host listens to it: a frame that would leave with it is dropped.
"""

import struct
from typing import Final

from nfvportal.plane.flow_table import KEY_BYTES, VALUE, flow_add, flow_get, number_table
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.memory import (
    load8,
    load16,
    load32,
    load64,
    net16,
    net32,
    store8,
    store16,
    store32,
    store64,
)
from nfvportal.plane.shared_memory import SharedMemory

HOSTS_MAX: Final = 65_536
_MAC_PREFIX: Final = 0x0E4E  # unicast, locally administered
_TABLE, _NO_NEXT_HOP, _UNTRANSLATED, _MISSED_COUNT, _KEY = range(0, 40, 8)
_MISSED: Final = _KEY + KEY_BYTES
_MISSED_MAX: Final = 64
SOURCES, NEXT_HOPS, _DIGESTS = 0, 8, 16
# More packets than rings and slots can hold in flight.
_DIGEST_COUNT: Final = 1 << 16
NOTES_BYTES: Final = _DIGESTS + 4 * _DIGEST_COUNT


@inlined
def _mix(digest: int, word: int) -> int:
    return (digest * 0x01000193 + word) & 0xFFFFFFFF


def own_mac(address: bytes) -> bytes:
    """Return the MAC address of a chain's address.

    >>> own_mac(bytes((203, 0, 113, 1))).hex(":")
    '0e:4e:cb:00:71:01'
    """
    digest = 0
    for (word,) in struct.iter_unpack("!I", address):
        digest = _mix(digest, word)
    return struct.pack("!HI", _MAC_PREFIX, digest)


@inlined
def _digest(address: int, size: int) -> int:
    digest = 0
    for at in range(0, size, 4):
        digest = _mix(digest, net32(address + at))
    return digest


@inlined
def _destination(frame: int, size: int) -> tuple[int, int]:
    """Return where the destination address lies, right behind the source, and its length; length 0 without IP."""
    at = 12
    while at < 20 and size >= at + 6 and net16(frame + at) in (0x8100, 0x88A8):
        at += 4
    if size >= at + 22 and net16(frame + at) == 0x0800:
        return frame + at + 18, 4
    if size >= at + 42 and net16(frame + at) == 0x86DD:
        return frame + at + 26, 16
    return frame, 0


@inlined
def source_digest(frame: int, size: int) -> int:
    """Return a digest of a frame's source address; 0 without IP."""
    destination, length = _destination(frame, size)
    return _digest(destination - length, length)


@inlined
def _key(segment: int, address: int, size: int) -> int:
    """Return an address as a key of the table."""
    key = segment + _KEY
    store64(key, 0)
    store64(key + 8, 0)
    for at in range(0, size, 4):
        store32(key + at, load32(address + at))
    store8(key + KEY_BYTES - 1, size)
    return key


@compiled
def note_entry(notes: int, packet_id: int, frame: int, size: int) -> None:
    """Remember the destination of a packet that enters its path, and the MAC address of an IPv4 source."""
    destination, length = _destination(frame, size)
    if load64(notes + NEXT_HOPS):
        store32(notes + _DIGESTS + 4 * (packet_id & (_DIGEST_COUNT - 1)), _digest(destination, length))
    segment = load64(notes + SOURCES)
    if segment and length == 4 and not load8(frame + 6) & 1:
        table, key = load64(segment + _TABLE), _key(segment, destination - 4, 4)
        entry = flow_get(0, table, key, 1) or flow_add(0, table, key)
        store64(entry + VALUE, load32(frame + 6) | load16(frame + 10) << 32)


@compiled
def readdress(notes: int, packet_id: int, frame: int, size: int) -> int:
    """Give a packet that leaves its path the MAC address of its next hop; return whether it goes on.

    Where the next hop is unknown, the frame keeps the one that its sender chose: that may be a router.
    """
    destination, length = _destination(frame, size)
    if not length:
        return 1
    segment = load64(notes + NEXT_HOPS)
    entered = load32(notes + _DIGESTS + 4 * (packet_id & (_DIGEST_COUNT - 1)))
    counter = segment + _UNTRANSLATED
    if _digest(destination, length) != entered:
        entry = flow_get(0, load64(segment + _TABLE), _key(segment, destination, length), 1)
        mac = load64(entry + VALUE) if entry else 0
        if mac:
            store32(frame, mac)
            store16(frame + 4, mac >> 32)
            return 1
        counter = segment + _NO_NEXT_HOP
        if length == 4:
            _miss(segment, load32(destination))
    if net16(frame) != _MAC_PREFIX or net32(frame + 2) != entered:
        return 1
    store64(counter, load64(counter) + 1)
    return 0


@inlined
def _miss(segment: int, address: int) -> None:
    count = load64(segment + _MISSED_COUNT)
    for number in range(count):
        if load32(segment + _MISSED + 4 * number) == address:
            return
    if count < _MISSED_MAX:
        store32(segment + _MISSED + 4 * count, address)
        store64(segment + _MISSED_COUNT, count + 1)


class Segment:
    """The MAC addresses of the hosts on one side of the classifier. ``address``: what the fast path takes."""

    def __init__(self) -> None:
        self._hosts = number_table(HOSTS_MAX)
        self._memory = SharedMemory(_MISSED + 4 * _MISSED_MAX)
        self.address = self._memory.address
        self._memory.write(_TABLE, struct.pack("=q", self._hosts.address))

    def learn(self, host: bytes, mac: bytes) -> None:
        """Send what is translated to ``host`` to this MAC address."""
        self._hosts.put(host, int.from_bytes(mac, "little"))

    def forget(self, host: bytes) -> None:
        """Treat a host as unknown."""
        self._hosts.put(host, 0)

    def take_missed(self) -> list[bytes]:
        """Return some of the IPv4 addresses that had no next hop since the last call."""
        (count,) = struct.unpack("=q", self._memory.read(_MISSED_COUNT, 8))
        self._memory.write(_MISSED_COUNT, bytes(8))
        return [self._memory.read(_MISSED + 4 * number, 4) for number in range(count)]

    def dropped(self) -> dict[str, int]:
        """Return how many frames to a chain's own MAC address did not leave on this side so far, by cause."""
        no_next_hop, untranslated = struct.unpack("=2q", self._memory.read(_NO_NEXT_HOP, 16))
        return {"no_next_hop": no_next_hop, "untranslated": untranslated}
