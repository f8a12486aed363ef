"""A frame whose destination address a chain changed leaves with the MAC address of its new next hop.

Paths that translate nothing have no host tables, which costs one comparison per packet. On the others, frames that keep
their destination address keep their bytes. A chain's address has a MAC address of its own, made of that digest, so it
survives restarts and new hardware. No host listens to it: a frame that would leave its chain with it is
dropped.
"""

import struct
from collections.abc import Collection
from typing import Final

from nfvportal.datapath.plane.flow_table import KEY_BYTES, VALUE, flow_add, flow_get, number_table
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import (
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
from nfvportal.datapath.plane.records import Record, room, word, words
from nfvportal.datapath.plane.shared_memory import SharedMemory

HOSTS_MAX: Final = 65_536
_MAC_PREFIX: Final = 0x0E4E  # unicast, locally administered
_MISSED_MAX: Final = 64
_OWN_MAX: Final = 32  # an address for each NF
# More packets than rings and slots can hold in flight.
_DIGEST_COUNT: Final = 1 << 16


class _Hosts(Record):
    """The hosts on one side."""

    table = word()
    no_next_hop = word()
    untranslated = word()
    missed_count = word()
    key = room(KEY_BYTES)
    missed = room(4 * _MISSED_MAX)  # IPv4 addresses


class Notes(Record):
    """Of one route."""

    sources = word()  # the hosts that learn from its packets
    next_hops = word()  # the hosts that it sends to
    own_count = word()
    own = words(_OWN_MAX)  # digests of the addresses that its path translates
    digests = room(4 * _DIGEST_COUNT)  # by packet ID, of the destination that a packet entered with


@inlined
def _mix(digest: int, word: int) -> int:
    return (digest * 0x01000193 + word) & 0xFFFFFFFF


def own_mac(address: bytes) -> bytes:
    """Return the MAC address of a chain's address.

    >>> own_mac(bytes((203, 0, 113, 1))).hex(":")
    '0e:4e:cb:00:71:01'
    """
    return struct.pack("!HI", _MAC_PREFIX, _digest_of(address))


def _digest_of(address: bytes) -> int:
    digest = 0
    for (part,) in struct.iter_unpack("!I", address):
        digest = _mix(digest, part)
    return digest


def own_fields(addresses: Collection[bytes]) -> dict[int, int]:
    """Return the fields of ``Notes`` that list a path's addresses."""
    digests = [_digest_of(address) for address in addresses][:_OWN_MAX]
    return {Notes.own_count: len(digests)} | {Notes.own + 8 * at: each for at, each in enumerate(digests)}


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
def _key(hosts: int, address: int, size: int) -> int:
    """Return an address as a key of the table."""
    key = hosts + _Hosts.key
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
    if load64(notes + Notes.next_hops):
        store32(notes + Notes.digests + 4 * (packet_id & (_DIGEST_COUNT - 1)), _digest(destination, length))
    hosts = load64(notes + Notes.sources)
    if hosts and length == 4 and not load8(frame + 6) & 1:
        table, key = load64(hosts + _Hosts.table), _key(hosts, destination - 4, 4)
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
    hosts = load64(notes + Notes.next_hops)
    entered = load32(notes + Notes.digests + 4 * (packet_id & (_DIGEST_COUNT - 1)))
    counter = hosts + _Hosts.untranslated
    if _digest(destination, length) != entered:
        entry = flow_get(0, load64(hosts + _Hosts.table), _key(hosts, destination, length), 1)
        mac = load64(entry + VALUE) if entry else 0
        if mac:
            store32(frame, mac)
            store16(frame + 4, mac >> 32)
            return 1
        counter = hosts + _Hosts.no_next_hop
        if length == 4:
            _miss(hosts, load32(destination))
    elif not _is_own(notes, entered):  # it may be for a later chain
        return 1
    if net16(frame) != _MAC_PREFIX or net32(frame + 2) != entered:
        return 1
    store64(counter, load64(counter) + 1)
    return 0


@inlined
def _is_own(notes: int, digest: int) -> int:
    for number in range(load64(notes + Notes.own_count)):
        if load64(notes + Notes.own + 8 * number) == digest:
            return 1
    return 0


@inlined
def _miss(hosts: int, address: int) -> None:
    count = load64(hosts + _Hosts.missed_count)
    for number in range(count):
        if load32(hosts + _Hosts.missed + 4 * number) == address:
            return
    if count < _MISSED_MAX:
        store32(hosts + _Hosts.missed + 4 * count, address)
        store64(hosts + _Hosts.missed_count, count + 1)


class HostTable:
    """The MAC addresses of the hosts on one side of the classifier. ``address``: what the fast path takes."""

    def __init__(self) -> None:
        self._hosts = number_table(HOSTS_MAX)
        self._memory = SharedMemory(_Hosts.BYTES)
        self.address = self._memory.address
        self._memory.set(_Hosts.table, self._hosts.address)

    def learn(self, host: bytes, mac: bytes) -> None:
        """Send what is translated to ``host`` to this MAC address."""
        self._hosts.put(host, int.from_bytes(mac, "little"))

    def forget(self, host: bytes) -> None:
        """Treat a host as unknown."""
        self._hosts.put(host, 0)

    def take_missed(self) -> list[bytes]:
        """Return some of the IPv4 addresses that had no next hop since the last call."""
        count = self._memory.take(_Hosts.missed_count)
        return [self._memory.read(_Hosts.missed + 4 * number, 4) for number in range(count)]

    def dropped(self) -> dict[str, int]:
        """Return how many frames to a chain's own MAC address did not leave on this side so far, by cause."""
        return {name: self._memory.get(getattr(_Hosts, name)) for name in ("no_next_hop", "untranslated")}
