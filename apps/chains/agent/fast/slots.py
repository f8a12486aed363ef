"""Packets in shared memory, and the loop that leads them through the network functions of a path.

    host     TAIL, DONE, ASLEEP, RUNG, OUT (each in a cache line of its own), notes of the loop, journal, slots
    slot     the words below, then when each function was done with it, the frame on the wire: shim, packet
    program  number of network functions, then their instances; a host whose function is ALONE has none

The forwarder fills slots up to TAIL; the loop's process works on them up to DONE, one after the other; the forwarder
empties them up to OUT. A process that dies has done a packet whole or not at all, see ``plane.journal``.
"""

from typing import Final

from apps.chains.agent.fast.exits import PROBE, REJECT
from apps.chains.agent.fast.functions import ASK, BALANCER, DROP, DROP_AND_REJECT, NAT, PASS, handle
from apps.chains.agent.fast.pieces import cut_segment, dropped_of
from apps.chains.agent.fast.releases import IS_RELEASED, release_of
from apps.chains.agent.fast.rooms import ROOM_BYTES, ROOM_STRIDE, page_up, room_at
from apps.chains.agent.fast.signatures import detect
from apps.chains.engine.plane.shim import HEADER_BYTES, ShimFlag
from nfvportal.plane.bursts import FREE_BEFORE
from nfvportal.plane.frame_ring import HELD_MAX
from nfvportal.plane.headers import SEEN_BYTES, read_plain
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.journal import JOURNAL_BYTES, begin, put64
from nfvportal.plane.memory import fence, fetch, load64, load_shared, store64, store_shared
from nfvportal.plane.system_calls import recv, send
from nfvportal.plane.waiting import now_ns

SLOTS: Final = 4096
# Beyond, packets become nils; those still need room.
FULL: Final = SLOTS - 512
TAIL, DONE, ASLEEP, RUNG, OUT = range(0, 320, 64)
BELL, CLOCK, IS_ALONE, RING_MASK = 320, 336, 352, 360
# The number of a packet in the first slot. An empty queue starts there again, so light traffic touches little memory.
BASE: Final = TAIL + 8
# Of a function that is alone: whether probes end there, and its ``releases`` and ``signatures``; 0 for none.
STOPS_PROBES, RELEASES, SIGNATURES, SEEN = range(368, 400, 8)
JOURNAL: Final = 1024
assert SEEN + SEEN_BYTES <= JOURNAL
FIRST_SLOT: Final = page_up(JOURNAL + JOURNAL_BYTES)

SIZE, FATE, AT_US, PROGRAM, STAGE, FLAGS, ENTERED_NS, TIMES = range(0, 64, 8)
PROGRAM_MAX: Final = 16
STARTED_NS: Final = TIMES + 8 * PROGRAM_MAX
# Of a piece: a bit for each segment that this function dropped, and from bit 8 on how many segments it has had.
SEGMENT_FATES: Final = STARTED_NS + 8
SHIM: Final = STARTED_NS + 16 + FREE_BEFORE  # an IP header begins at a multiple of 16
FRAME: Final = SHIM + HEADER_BYTES
assert FRAME + HELD_MAX <= ROOM_BYTES
HOST_BYTES: Final = FIRST_SLOT + SLOTS * ROOM_STRIDE

KEPT: Final = -1  # in FATE; else which function of the program dropped the packet
NIL: Final = int(ShimFlag.NIL)
# Flags beside those of the shim.
QUESTION, TIMED = 1 << 8, 1 << 9
_DONT_WAIT, _NO_SIGNAL = 0x40, 0x4000


@inlined
def slot_offset(base: int, number: int) -> int:
    """Return where in its host the slot of a packet lies, by the packet's running number."""
    return FIRST_SLOT + room_at((number - base) & (SLOTS - 1))


@inlined
def slot_at(host: int, number: int) -> int:
    """Return the slot of a packet."""
    return host + slot_offset(load64(host + BASE), number)


@inlined
def fetch_ahead(host: int, number: int) -> None:
    """Ask for words and headers of a packet that is soon to follow."""
    fetch(slot_at(host, number + 6), TIMES)
    fetch(slot_at(host, number + 6) + SHIM, HEADER_BYTES + 64)


@inlined
def ring(host: int, flag: int, bell: int, is_wanted: int) -> None:
    """Wake the other side, if its flag says that it waits to be woken."""
    fence()
    if load64(host + flag) == is_wanted:
        store64(host + flag, 1 - is_wanted)
        send(bell, host + BELL, 1, _DONT_WAIT | _NO_SIGNAL)


@compiled
def work_alone(host: int, slot: int) -> int:
    """Do what takes no Python for a function that is alone; return ASK for the rest."""
    journal, seen, flags = host + JOURNAL, host + SEEN, load64(slot + FLAGS)
    frame, size, releases = slot + FRAME, load64(slot + SIZE), load64(host + RELEASES)
    verdict = ASK
    if flags & QUESTION or load64(slot + SEGMENT_FATES):
        return ASK
    if releases and release_of(releases, frame, size, load64(slot + ENTERED_NS)) == IS_RELEASED:
        verdict = PASS
    elif flags & PROBE and load64(host + STOPS_PROBES):
        put64(journal, slot + FLAGS, flags | NIL)
        verdict = PASS
    elif load64(host + SIGNATURES) and not dropped_of(flags) and read_plain(frame, size, seen):
        verdict = detect(journal, load64(host + SIGNATURES), frame, size, seen)
    if verdict == ASK:
        return ASK
    if verdict == DROP:
        put64(journal, slot + FATE, 0)
    if flags & TIMED:
        store64(slot + TIMES, now_ns(host + CLOCK))
    return PASS


@compiled
def segment_of(host: int, slot: int, number: int, to: int) -> int:
    """Write a segment of the piece in a slot; return its length, or 0 if it is dropped or there is none."""
    frame, size, seen = slot + FRAME, load64(slot + SIZE), host + SEEN
    return (
        cut_segment(frame, size, seen, load64(slot + FLAGS), number, to)
        if read_plain(frame, size, seen)
        else 0
    )


@inlined
def work(host: int, slot: int) -> int:
    """Lead a packet through what is left of its program; return ASK where a twin must go on."""
    journal, seen, flags = host + JOURNAL, host + SEEN, load64(slot + FLAGS)
    program, stage = load64(slot + PROGRAM), load64(slot + STAGE)
    if flags & NIL:
        return PASS
    if flags & TIMED and not stage:
        store64(slot + STARTED_NS, now_ns(host + CLOCK))
    if load64(host + IS_ALONE):
        return PASS if stage else work_alone(host, slot)
    count = load64(program)
    frame, size = slot + FRAME, load64(slot + SIZE)
    is_plain = 0
    while stage < count:
        instance, verdict = load64(program + 8 + 8 * stage), ASK
        if not is_plain and not flags & QUESTION:
            is_plain = read_plain(frame, size, seen)
        if is_plain:
            verdict = handle(journal, instance, frame, seen, load64(slot + AT_US), flags)
        if verdict == ASK:
            put64(journal, slot + STAGE, stage)
            return ASK
        if flags & TIMED:
            store64(slot + TIMES + 8 * stage, now_ns(host + CLOCK))
        if verdict != PASS:
            put64(journal, slot + FATE, stage)
            if verdict == DROP_AND_REJECT:
                put64(journal, slot + FLAGS, flags | REJECT)
            return PASS
        stage += 1
        if load64(instance) in (BALANCER, NAT):
            is_plain = 0  # it is, but has another key
    return PASS


@compiled
def answer(host: int, bell: int, done: int) -> None:
    """Hand back all packets before number ``done``."""
    store_shared(host + DONE, done)
    ring(host, RUNG, bell, 0)


@compiled
def fall_asleep(host: int, number: int) -> int:
    """Ask to be woken; return whether packet ``number`` is there already."""
    store64(host + ASLEEP, 1)
    fence()
    return 1 if load_shared(host + TAIL) != number else 0


@compiled
def wake(host: int, bell: int) -> None:
    """Let the loop's process go on if it sleeps although there is work."""
    if load64(host + TAIL) != load64(host + DONE):
        ring(host, ASLEEP, bell, 1)


@compiled
def serve(host: int, bell: int) -> int:
    """Work until a packet needs a twin, and return its slot; return 0 when the other side has closed the bell.

    Who did the twin's part sets the slot's STAGE to the end of its program and calls again.
    """
    done = load64(host + DONE)
    while True:
        while load_shared(host + TAIL) == done:
            ring(host, RUNG, bell, 0)
            store64(host + ASLEEP, 1)
            fence()
            if load_shared(host + TAIL) == done and recv(bell, host + BELL + 8, 8, 0) <= 0:
                return 0
            store64(host + ASLEEP, 0)
        if load64(host + JOURNAL + 8) != done:
            begin(host + JOURNAL, done)
        slot = slot_at(host, done)
        fetch_ahead(host, done)
        if work(host, slot) == ASK:
            return slot
        done += 1
        store_shared(host + DONE, done)
        if not done & load64(host + RING_MASK):
            ring(host, RUNG, bell, 0)


@compiled
def write_back(journal: int, to: int, source: int, size: int) -> None:
    """Change a frame to other bytes; those behind it up to a multiple of 8 are of no account."""
    for at in range(0, size, 8):
        if load64(to + at) != load64(source + at):
            put64(journal, to + at, load64(source + at))
