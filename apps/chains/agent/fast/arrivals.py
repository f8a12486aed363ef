"""The loops of a server's forwarder: frames arrive at lanes, merges and mirrors, and leave again.

A *record* is where frames for one operator go; what is one says the lowest bits of its address.
"""

import struct
from collections.abc import Mapping
from typing import Final

from apps.chains.agent.fast.exits import (
    ASKED,
    FREE,
    IS_LONE,
    LOST,
    OWN_MAC,
    REFUSED,
    TABLE,
    TOLD,
    TRACED,
    flush,
    next_here,
    open_desk,
    pass_on,
    tell,
)
from apps.chains.agent.fast.lanes import enter, leave
from apps.chains.agent.fast.merges import IS_ASKED, decide, give_up, head_id, join, release
from apps.chains.agent.fast.pieces import flags_of, trailer_bytes
from apps.chains.agent.fast.slots import DONE, FLAGS, OUT, QUESTION, RUNG, fetch_ahead, slot_at, wake
from apps.chains.engine.plane.shim import (
    BASE,
    BASE_AT,
    BASE_MASK,
    EPOCH_AT,
    HEADER_BYTES,
    PATH_AT,
)
from nfvportal.plane.frame_ring import DONE as FRAMES_DONE
from nfvportal.plane.frame_ring import frame_at, frame_size, give_back, leave_off, receive
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.memory import fence, load8, load16, load32, load64, load_shared, net16, net32, store64
from nfvportal.plane.shared_memory import SharedMemory
from nfvportal.plane.waiting import has_bell, ready_at, take_bell, time_us, wait

LANE, MERGE, MIRROR = range(3)
_KINDS: Final = 7
_BUCKETS: Final = 4096
NOT_MINE: Final = -1


@inlined
def record_of(table: int, frame: int, size: int, own_mac: int) -> int:
    """Return the record for a frame from the fabric; 0 for none, ``NOT_MINE`` for frames to others.

    Args:
        own_mac: as it lies in memory.
    """
    if size <= HEADER_BYTES:
        return 0
    is_group = load8(frame) & 1
    if not is_group and (load32(frame) | load16(frame + 4) << 32) != own_mac:
        return NOT_MINE
    if net32(frame + BASE_AT) & BASE_MASK != BASE & BASE_MASK:
        return 0
    path_operator, epoch = net32(frame + PATH_AT), net16(frame + EPOCH_AT)
    key = path_operator << 16 | epoch
    place = (path_operator * 31 + epoch) & (_BUCKETS - 1)
    while load64(table + 16 * place) != key:
        if load64(table + 16 * place) == 0:
            return NOT_MINE if is_group else 0
        place = (place + 1) & (_BUCKETS - 1)
    return load64(table + 16 * place + 8)


class FrameTable:
    """Which record frames from the fabric belong to. ``address``: what ``record_of`` takes."""

    def __init__(self) -> None:
        self._memory = SharedMemory(16 * _BUCKETS)
        self.address = self._memory.address

    def hold(self, records: Mapping[tuple[int, int, int], int]) -> None:
        """Know these records, by path, operator and epoch, and no others."""
        rows: dict[int, bytes] = {}
        for (path, operator, epoch), address in records.items():
            path_operator = path << 8 | operator
            place = (path_operator * 31 + epoch) % _BUCKETS
            while place in rows:
                place = (place + 1) % _BUCKETS
            rows[place] = struct.pack("=qq", path_operator << 16 | epoch, address)
        self._memory.write(0, b"".join(rows.get(place, bytes(16)) for place in range(_BUCKETS)))


@inlined
def _take(desk: int, frame: int, size: int) -> int:
    """Do what a frame asks for; return its record."""
    record = record_of(load64(desk + TABLE), frame, size, load64(desk + OWN_MAC))
    if record == 0 or record == NOT_MINE:
        return record
    kind = record & _KINDS
    place, flags = record - kind, flags_of(frame, size)
    size = max(HEADER_BYTES + 1, size - trailer_bytes(flags))
    if kind == LANE:
        enter(desk, place, frame, size, flags)
    elif kind == MERGE:
        join(desk, place, frame, size, flags)
    else:
        store64(place + 8, load64(place + 8) + 1)
        if flags & TRACED:
            tell(desk, place, frame, flags)
        pass_on(desk, load64(place), frame, size, flags)
    return record


@compiled
def take_here(desk: int) -> None:
    """Take the frames to ourselves."""
    frame = next_here(desk)
    while frame:
        if not _take(desk, frame, load64(frame - FREE)):
            store64(desk + LOST, load64(desk + LOST) + 1)
        frame = next_here(desk)


@compiled
def arrive(desk: int, ring: int, first: int, count: int, now_us: int) -> int:
    """Take frames from ``first`` on; return the number of one that means nothing here, or ``count``."""
    open_desk(desk, now_us)
    store64(desk + IS_LONE, 1 if count == 1 else 0)
    number = first
    while number < count and _take(desk, frame_at(ring, number), frame_size(ring, number)):
        take_here(desk)
        number += 1
    flush(desk)
    return number


@compiled
def depart(desk: int, host: int, now_us: int) -> int:
    """Send what a host has done; return the slot of an answer that Python must take first, or 0."""
    open_desk(desk, now_us)
    store64(host + RUNG, 0)
    fence()
    done, out, asked = load_shared(host + DONE), load64(host + OUT), 0
    store64(desk + IS_LONE, 1 if done - out == 1 else 0)
    while out < done:
        slot = slot_at(host, out)
        fetch_ahead(host, out)
        if load64(slot + FLAGS) & QUESTION:
            asked = slot
            break
        leave(desk, slot)
        take_here(desk)
        out += 1
    flush(desk)
    store64(host + OUT, out)
    return asked


@compiled
def carry(waiter: int, desk: int, ring: int, fabric: int, hosts: int) -> None:
    """Carry packets until the time is over, or Python has something to do.

    Args:
        fabric: descriptor of ``ring``.
        hosts: their number, then bell and address of each.
    """
    ready = wait(waiter)
    while ready:
        now_us, end = time_us(waiter), hosts + 8 + 16 * load64(hosts)
        for number in range(ready):
            descriptor = ready_at(waiter, number)
            if descriptor == fabric:
                count = receive(ring)
                done = arrive(desk, ring, load64(ring + FRAMES_DONE), count, now_us)
                if done < count:
                    leave_off(ring, done)
                    return
                give_back(ring)
                continue
            host = hosts + 8
            while host < end and load64(host) != descriptor:
                host += 16
            # While the bell waits, Python looks at the host.
            if host == end or not has_bell(waiter, descriptor) or depart(desk, load64(host + 8), now_us):
                return
            take_bell(waiter, descriptor)
        for host in range(hosts + 8, end, 16):
            wake(load64(host + 8), load64(host))
        if load64(desk + REFUSED) | load64(desk + LOST) | load64(desk + ASKED) | load64(desk + TOLD):
            return
        ready = wait(waiter)


@compiled
def settle(desk: int, merge: int, fate: int, now_us: int) -> None:
    """Go on with a merge that was asked: its oldest packet has this fate."""
    open_desk(desk, now_us)
    store64(merge + IS_ASKED, 0)
    release(desk, merge, head_id(merge, 0), fate)
    decide(desk, merge)
    take_here(desk)
    flush(desk)


@compiled
def expire(desk: int, merge: int, now_us: int) -> None:
    """Give up what waited in a merge for too long."""
    open_desk(desk, now_us)
    give_up(desk, merge)
    take_here(desk)
    flush(desk)
