"""The loops of a server's forwarder: frames arrive at lanes, merges and mirrors, and leave again.

A *record* is where frames for one operator go; what is one says the lowest bits of its address.
"""

from collections.abc import Mapping
from typing import Final

from apps.chains.agent.fast.exits import TRACED, Buffer, Out, flush, next_here, open_outbox, pass_on, tell
from apps.chains.agent.fast.lanes import Control, Ticket, enter, leave, slot_of, ticket_offset
from apps.chains.agent.fast.merges import MergeRecord, decide, give_up, head_id, join, release
from apps.chains.agent.fast.pieces import flags_of, trailer_bytes
from apps.chains.agent.fast.slots import QUESTION, Queue, fetch_ahead, wake
from apps.chains.engine.plane.shim import (
    BASE,
    BASE_AT,
    BASE_MASK,
    EPOCH_AT,
    HEADER_BYTES,
    PATH_AT,
)
from nfvportal.datapath.plane.frame_ring import DONE as FRAMES_DONE
from nfvportal.datapath.plane.frame_ring import frame_at, frame_size, give_back, leave_off, receive
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import (
    add64,
    fence,
    load8,
    load16,
    load32,
    load64,
    load_shared,
    net16,
    net32,
    store64,
)
from nfvportal.datapath.plane.records import Record, word
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.waiting import has_bell, ready_at, take_bell, time_us, wait

LANE, MERGE, MIRROR = range(3)
_KINDS: Final = 7
_BUCKETS: Final = 4096
NOT_MINE: Final = -1


class _Bucket(Record):
    key = word()
    record = word()


class MirrorRecord(Record):
    """A mirror that frames from the fabric name."""

    exit = word()
    arrived = word()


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
    while load64(table + place * _Bucket.BYTES + _Bucket.key) != key:
        if load64(table + place * _Bucket.BYTES + _Bucket.key) == 0:
            return NOT_MINE if is_group else 0
        place = (place + 1) & (_BUCKETS - 1)
    return load64(table + place * _Bucket.BYTES + _Bucket.record)


class FrameTable:
    """Which record frames from the fabric belong to. ``address``: what ``record_of`` takes."""

    def __init__(self) -> None:
        self._memory = SharedMemory(_BUCKETS * _Bucket.BYTES)
        self.address = self._memory.address

    def hold(self, records: Mapping[tuple[int, int, int], int]) -> None:
        """Know these records, by path, operator and epoch, and no others."""
        self._memory.write(0, bytes(self._memory.size_bytes))
        for (path, operator, epoch), address in records.items():
            path_operator = path << 8 | operator
            place = (path_operator * 31 + epoch) % _BUCKETS
            while self._memory.get(place * _Bucket.BYTES + _Bucket.key):
                place = (place + 1) % _BUCKETS
            self._memory.fill(
                {_Bucket.key: path_operator << 16 | epoch, _Bucket.record: address}, place * _Bucket.BYTES
            )


@inlined
def _take(outbox: int, frame: int, size: int) -> int:
    """Do what a frame asks for; return its record."""
    record = record_of(load64(outbox + Out.table), frame, size, load64(outbox + Out.own_mac))
    if record == 0 or record == NOT_MINE:
        return record
    kind = record & _KINDS
    place, flags = record - kind, flags_of(frame, size)
    size = max(HEADER_BYTES + 1, size - trailer_bytes(flags))
    if kind == LANE:
        enter(outbox, place, frame, size, flags)
    elif kind == MERGE:
        join(outbox, place, frame, size, flags)
    else:
        add64(place + MirrorRecord.arrived, 1)
        if flags & TRACED:
            tell(outbox, place, frame, flags)
        pass_on(outbox, load64(place + MirrorRecord.exit), frame, size, flags)
    return record


@compiled
def take_here(outbox: int) -> None:
    """Take the frames to ourselves."""
    frame = next_here(outbox)
    while frame:
        if not _take(outbox, frame, load64(frame - Buffer.frame + Buffer.size)):
            add64(outbox + Out.lost, 1)
        frame = next_here(outbox)


@compiled
def arrive(outbox: int, ring: int, first: int, count: int, now_us: int) -> int:
    """Take frames from ``first`` on; return the number of one that means nothing here, or ``count``."""
    open_outbox(outbox, now_us)
    store64(outbox + Out.is_lone, 1 if count == 1 else 0)
    number = first
    while number < count and _take(outbox, frame_at(ring, number), frame_size(ring, number)):
        take_here(outbox)
        number += 1
    flush(outbox)
    return number


@compiled
def depart(outbox: int, control: int, now_us: int) -> int:
    """Send what a process has done; return 1 at the answer to a question, which Python must take first."""
    open_outbox(outbox, now_us)
    queue, out = load64(control + Control.queue), load64(control + Control.out)
    store64(queue + Queue.has_rung, 0)
    fence()
    done = max(out, min(load_shared(queue + Queue.done), load64(control + Control.tail)))
    store64(outbox + Out.is_lone, 1 if done - out == 1 else 0)
    while out < done and not load64(control + ticket_offset(out) + Ticket.flags) & QUESTION:
        fetch_ahead(queue, load64(control + Control.base), out)
        store64(outbox + Out.must_copy, load64(control + Control.is_alone))
        leave(outbox, slot_of(control, out), control + ticket_offset(out))
        store64(outbox + Out.must_copy, 0)
        take_here(outbox)
        out += 1
    flush(outbox)
    store64(control + Control.out, out)
    return 1 if out < done else 0


@compiled
def carry(waiter: int, outbox: int, ring: int, fabric: int, controls: int, count: int) -> None:
    """Carry packets until the time is over, or Python has something to do.

    Args:
        fabric: descriptor of ``ring``.
        controls: an array with the addresses of ``count`` of them.
    """
    ready, end = wait(waiter), controls + 8 * count
    while ready:
        now_us = time_us(waiter)
        for number in range(ready):
            descriptor = ready_at(waiter, number)
            if descriptor == fabric:
                received = receive(ring)
                done = arrive(outbox, ring, load64(ring + FRAMES_DONE), received, now_us)
                if done < received:
                    leave_off(ring, done)
                    return
                give_back(ring)
                continue
            at = controls
            while at < end and load64(load64(at) + Control.bell) != descriptor:
                at += 8
            # While the bell waits, Python looks at the process.
            if at == end or not has_bell(waiter, descriptor) or depart(outbox, load64(at), now_us):
                return
            take_bell(waiter, descriptor)
        for at in range(controls, end, 8):
            wake(load64(load64(at) + Control.queue), load64(load64(at) + Control.bell))
        if load64(outbox + Out.is_asked) | load64(outbox + Out.traced_count):
            return
        ready = wait(waiter)


@compiled
def settle(outbox: int, merge: int, fate: int, now_us: int) -> None:
    """Go on with a merge that was asked: its oldest packet has this fate."""
    open_outbox(outbox, now_us)
    store64(merge + MergeRecord.is_asked, 0)
    release(outbox, merge, head_id(merge, 0), fate)
    decide(outbox, merge)
    take_here(outbox)
    flush(outbox)


@compiled
def expire(outbox: int, merge: int, now_us: int) -> None:
    """Give up what waited in a merge for too long."""
    open_outbox(outbox, now_us)
    give_up(outbox, merge)
    take_here(outbox)
    flush(outbox)
