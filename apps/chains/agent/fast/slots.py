"""Packets in shared memory, and the loop that leads them through the network functions of a path.

The forwarder fills slots up to ``tail``. The NF's process works on them in order, up to ``done``, and the forwarder
empties them. A process that dies has done a packet whole or not at all, see ``plane.journal``.
"""

from typing import Final

from apps.chains.agent.fast.exits import PROBE, PROGRAM_MAX, REJECT
from apps.chains.agent.fast.functions import ASK, BALANCER, DROP, DROP_AND_REJECT, NAT, PASS, Function, handle
from apps.chains.agent.fast.pieces import cut_segment, dropped_of
from apps.chains.agent.fast.releases import IS_RELEASED, release_of
from apps.chains.agent.fast.rooms import PAGE_BYTES, ROOM_BYTES, ROOM_STRIDE, room_at
from apps.chains.agent.fast.signatures import detect
from apps.chains.agent.fast.streams import needs_reassembly
from apps.chains.engine.plane.shim import HEADER_BYTES, ShimFlag
from nfvportal.datapath.plane.bursts import FREE_BEFORE
from nfvportal.datapath.plane.frame_ring import HELD_MAX
from nfvportal.datapath.plane.headers import SEEN_BYTES, read_plain
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.journal import JOURNAL_BYTES, begin, put64
from nfvportal.datapath.plane.memory import fence, fetch, load64, load_shared, store64, store_shared
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word, words
from nfvportal.datapath.plane.system_calls import recv, send
from nfvportal.datapath.plane.waiting import now_ns

SLOTS: Final = 4096
# Beyond, packets become nils; those still need room.
FULL: Final = SLOTS - 512


class Queue(Record):
    """The packets of one process."""

    tail = word()
    base = (
        word()
    )  # the number of the packet in the first slot; an empty queue starts there, to touch little memory
    done = word(align=LINE_BYTES)
    is_asleep = word(align=LINE_BYTES)  # the process waits to be woken
    has_rung = word(align=LINE_BYTES)  # the forwarder has been woken
    bell = room(16, align=LINE_BYTES)
    clock = room(16)
    is_alone = word()  # it runs one NF, without a program
    ring_mask = word()  # the forwarder is woken after this many packets, less one
    stops_probes = word()
    releases = word()  # 0 for none
    signatures = word()  # likewise
    streams = word()  # likewise
    seen = room(SEEN_BYTES)
    journal = room(JOURNAL_BYTES, align=LINE_BYTES)
    slots = room(SLOTS * ROOM_STRIDE, align=PAGE_BYTES)


class Slot(Record):
    """One packet."""

    size = word()
    verdict = word()  # ``KEPT``, ``TAKEN``, or which NF of the program dropped it
    at_us = word()
    program = word()
    stage = word()
    flags = word()
    entered_ns = word()
    done_ns = words(PROGRAM_MAX)
    started_ns = word()
    # Of a piece: a bit for each segment that this NF dropped, and from bit 8 on how many segments it has had.
    segment_verdicts = word()
    headroom = room(FREE_BEFORE)  # with it, an IP header begins at a multiple of 8
    shim = room(HEADER_BYTES, align=1)
    frame = room(HELD_MAX, align=1)


class Program(Record):
    """The NFs that a packet passes in one process."""

    count = word()
    functions = words(PROGRAM_MAX)


assert Slot.BYTES <= ROOM_BYTES
KEPT, TAKEN = -1, -2  # the packet goes on; an appliance has it
NIL: Final = int(ShimFlag.NIL)
# Flags beside those of the shim.
QUESTION, TIMED = 1 << 8, 1 << 9
_DONT_WAIT, _NO_SIGNAL = 0x40, 0x4000


@inlined
def slot_offset(base: int, number: int) -> int:
    """Return where in its host the slot of a packet lies, by the packet's running number."""
    return Queue.slots + room_at((number - base) & (SLOTS - 1))


@inlined
def slot_at(host: int, number: int) -> int:
    """Return the slot of a packet, for the NF's process. The forwarder does not trust ``Queue.base``."""
    return host + slot_offset(load64(host + Queue.base), number)


@inlined
def fetch_ahead(host: int, base: int, number: int) -> None:
    """Ask for words and headers of a packet that is soon to follow."""
    slot = host + slot_offset(base, number + 6)
    fetch(slot, Slot.done_ns)
    fetch(slot + Slot.shim, HEADER_BYTES + 64)


@inlined
def ring(host: int, flag: int, bell: int, is_wanted: int) -> None:
    """Wake the other side, if its flag says that it waits to be woken."""
    fence()
    if load64(host + flag) == is_wanted:
        store64(host + flag, 1 - is_wanted)
        send(bell, host + Queue.bell, 1, _DONT_WAIT | _NO_SIGNAL)


@compiled
def work_alone(host: int, slot: int) -> int:
    """Do what takes no Python for a function that is alone; return ASK for the rest."""
    journal, seen, flags = host + Queue.journal, host + Queue.seen, load64(slot + Slot.flags)
    frame, size, releases = slot + Slot.frame, load64(slot + Slot.size), load64(host + Queue.releases)
    verdict = ASK
    if flags & QUESTION or load64(slot + Slot.segment_verdicts):
        return ASK
    if releases and release_of(releases, frame, size, load64(slot + Slot.entered_ns)) == IS_RELEASED:
        verdict = PASS
    elif load64(host + Queue.streams) and needs_reassembly(load64(host + Queue.streams), frame, size):
        return ASK
    elif flags & PROBE and load64(host + Queue.stops_probes):
        put64(journal, slot + Slot.flags, flags | NIL)
        verdict = PASS
    elif load64(host + Queue.signatures) and not dropped_of(flags) and read_plain(frame, size, seen):
        verdict = detect(journal, load64(host + Queue.signatures), frame, size, seen)
    if verdict == ASK:
        return ASK
    if verdict == DROP:
        put64(journal, slot + Slot.verdict, 0)
    if flags & TIMED:
        store64(slot + Slot.done_ns, now_ns(host + Queue.clock))
    return PASS


@compiled
def segment_of(host: int, slot: int, number: int, to: int) -> int:
    """Write a segment of the piece in a slot; return its length, or 0 if it is dropped or there is none."""
    frame, size, seen = slot + Slot.frame, load64(slot + Slot.size), host + Queue.seen
    return (
        cut_segment(frame, size, seen, load64(slot + Slot.flags), number, to)
        if read_plain(frame, size, seen)
        else 0
    )


@inlined
def work(host: int, slot: int) -> int:
    """Lead a packet through what is left of its program; return ASK where a twin must go on."""
    journal, seen, flags = host + Queue.journal, host + Queue.seen, load64(slot + Slot.flags)
    program, stage = load64(slot + Slot.program), load64(slot + Slot.stage)
    if flags & NIL:
        return PASS
    if flags & TIMED and not stage:
        store64(slot + Slot.started_ns, now_ns(host + Queue.clock))
    if load64(host + Queue.is_alone):
        return PASS if stage else work_alone(host, slot)
    count = load64(program + Program.count)
    frame, size = slot + Slot.frame, load64(slot + Slot.size)
    is_plain = 0
    while stage < count:
        instance, verdict = load64(program + Program.functions + 8 * stage), ASK
        if not is_plain and not flags & QUESTION:
            is_plain = read_plain(frame, size, seen)
        if is_plain:
            verdict = handle(journal, instance, frame, seen, load64(slot + Slot.at_us), flags)
        if verdict == ASK:
            put64(journal, slot + Slot.stage, stage)
            return ASK
        if flags & TIMED:
            store64(slot + Slot.done_ns + 8 * stage, now_ns(host + Queue.clock))
        if verdict != PASS:
            put64(journal, slot + Slot.verdict, stage)
            if verdict == DROP_AND_REJECT:
                put64(journal, slot + Slot.flags, flags | REJECT)
            return PASS
        stage += 1
        if load64(instance + Function.kind) in (BALANCER, NAT):
            is_plain = 0  # it is, but has another key
    return PASS


@compiled
def answer(host: int, bell: int, done: int) -> None:
    """Hand back all packets before number ``done``."""
    store_shared(host + Queue.done, done)
    ring(host, Queue.has_rung, bell, 0)


@compiled
def fall_asleep(host: int, number: int) -> int:
    """Ask to be woken; return whether packet ``number`` is there already."""
    store64(host + Queue.is_asleep, 1)
    fence()
    return 1 if load_shared(host + Queue.tail) != number else 0


@compiled
def wake(host: int, bell: int) -> None:
    """Let the loop's process go on if it sleeps although there is work."""
    if load64(host + Queue.tail) != load64(host + Queue.done):
        ring(host, Queue.is_asleep, bell, 1)


@compiled
def serve(host: int, bell: int) -> int:
    """Work until a packet needs a twin, and return its slot; return 0 when the other side has closed the bell.

    Who did the twin's part sets the slot's stage to the end of its program and calls again.
    """
    done = load64(host + Queue.done)
    while True:
        while load_shared(host + Queue.tail) == done:
            ring(host, Queue.has_rung, bell, 0)
            store64(host + Queue.is_asleep, 1)
            fence()
            if load_shared(host + Queue.tail) == done and recv(bell, host + Queue.bell + 8, 8, 0) <= 0:
                return 0
            store64(host + Queue.is_asleep, 0)
        if load64(host + Queue.journal + 8) != done:
            begin(host + Queue.journal, done)
        slot = slot_at(host, done)
        fetch_ahead(host, load64(host + Queue.base), done)
        if work(host, slot) == ASK:
            return slot
        done += 1
        store_shared(host + Queue.done, done)
        if not done & load64(host + Queue.ring_mask):
            ring(host, Queue.has_rung, bell, 0)


@compiled
def write_back(journal: int, to: int, source: int, size: int) -> None:
    """Change a frame to other bytes; those behind it up to a multiple of 8 are of no account."""
    for at in range(0, size, 8):
        if load64(to + at) != load64(source + at):
            put64(journal, to + at, load64(source + at))
