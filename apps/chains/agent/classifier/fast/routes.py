"""What the classifier's fast path knows of each route of a path.

A route has a *record*: the ids of its packets, counters, and where they go first. Before a burst the record gets the
current values of the path's ``PathFlow``, which afterwards gets the results. Rules lead to a path's *fork*, which
chooses among the records of its routes as ``PathFlow.route_of`` does.
"""

import struct
from typing import TYPE_CHECKING, Final

from apps.chains.agent.classifier.fast.next_hops import NEXT_HOPS, NOTES_BYTES, SOURCES, note_entry, readdress
from apps.chains.agent.classifier.fast.parking import QUEUE_BYTES
from apps.chains.agent.classifier.fast.replies import MAY_REPLY, REPLIES_BYTES, SUPPRESSED, keep_original
from apps.chains.agent.classifier.matching import BINS, EGRESS, LATENCIES_MAX, PathFlow
from apps.chains.agent.fast.exits import (
    NIL,
    TRACED,
    Exit,
    id_of,
    pass_on,
    tell,
)
from apps.chains.agent.fast.lanes import time_of
from apps.chains.agent.shared.runs import PathRun
from apps.chains.engine.plane.bulk import LongFrames
from apps.chains.engine.plane.shim import (
    DROPPED_BY_UNKNOWN,
    EPOCH_AT,
    FLAGS_AT,
    HEADER_BYTES,
    PACKET_ID_AT,
    TIME_AT,
)
from apps.chains.engine.streams.segments import MP_JOIN, MPTCP_KIND
from nfvportal.plane.flow_table import KEY_BYTES, VALUE, flow_add, flow_get, key_crc
from nfvportal.plane.headers import ASKED, L4, VERSION, header_bytes
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.memory import add64, load8, load64, store64, store_net16, store_net32
from nfvportal.plane.rule_table import rule_value
from nfvportal.plane.shared_memory import SharedMemory

if TYPE_CHECKING:
    from apps.chains.formats.device_spec import Stepped

# A record: what holds now; what was counted since the last look; how long packets took; which function dropped them.
NEXT_ID, LAST_ID, IS_OPEN, START_US, STEP_US = range(0, 40, 8)
IN, CAME_OUT, DROPPED, LATE, LOST, OFFLOADED, OFFLOADED_BYTES, FLOWS_SEEN, COUNTED_END = range(40, 112, 8)
EXIT, EPOCH, IS_RETURN, LONG_FRAMES, PIECE_MAX, BUSY_PACKETS, IS_FULL = range(
    COUNTED_END, COUNTED_END + 56, 8
)
NEXT_RULES: Final = IS_FULL + 8  # the rule table for packets that come out; 0 if they leave
TIMED: Final = NEXT_RULES + 8
DROPPED_BY = TIMED + 8
BINS_AT = DROPPED_BY + 8 * 256
LATENCIES_US = BINS_AT + 8 * BINS
NOTES = LATENCIES_US + 8 * LATENCIES_MAX  # see ``next_hops``
REPLIES: Final = NOTES + NOTES_BYTES  # see ``replies``
PARKED: Final = REPLIES + REPLIES_BYTES
HELD: Final = PARKED + QUEUE_BYTES  # see ``handover``
RECORD_BYTES: Final = HELD + QUEUE_BYTES
AS_SEGMENTS, AS_PAYLOAD, AS_HEADERS, AS_PIECES = range(4)
# BUSY_PACKETS: a flow with this many packets within a second is worth offloading; 0 if none is. Where NFs must release
# it first, the many short flows that they never release are not worth asking about. IS_FULL: no more may be.
_BUSY, _BUSY_IF_RELEASED = 64, 250
_MODES: Final = {
    LongFrames.SEGMENTS: AS_SEGMENTS,
    LongFrames.PAYLOAD: AS_PAYLOAD,
    LongFrames.HEADERS: AS_HEADERS,
}
_COUNTERS: Final = ("in", "out", "dropped", "late", "lost", "offloaded", "offloaded_bytes", "flows_seen")
_WORDS: Final = struct.Struct(f"={COUNTED_END // 8}q")
# A fork: its routes (0: frames pass by), buckets, known connections, which key counts, whether Python steers
# Multipath TCP handshakes, its masks for IPv4 and IPv6; then the routes' records, and the route of each bucket.
ROUTE_COUNT, BUCKET_COUNT, KNOWN, KEY_AT, KEEPS_SIBLINGS, MASKS = range(0, 48, 8)
ROUTES: Final = MASKS + 2 * KEY_BYTES
FOR_PYTHON: Final = -1


@inlined
def _is_mptcp_handshake(frame: int, seen: int) -> int:
    """Return whether a plain packet has the option MP_CAPABLE or MP_JOIN."""
    at, end = frame + load64(seen + L4) + 20, frame + header_bytes(frame, seen)
    while at + 2 < end and load8(at):
        if load8(at) == MPTCP_KIND and load8(at + 2) >> 4 <= MP_JOIN:
            return 1
        at += 1 if load8(at) == 1 else max(2, load8(at + 1))
    return 0


@inlined
def route_of(rules: int, frame: int, seen: int) -> int:
    """Return the record of the route that a plain packet takes; 0 if it has no path, or ``FOR_PYTHON``."""
    return route_in(rule_value(0, rules, seen), frame, seen)


@compiled
def route_in(fork: int, frame: int, seen: int) -> int:
    """Like ``route_of``, for a packet whose path is known."""
    if not fork or not load64(fork + ROUTE_COUNT):
        return 0
    count, known, connection = load64(fork + ROUTE_COUNT), load64(fork + KNOWN), seen + ASKED
    if not load64(fork + BUCKET_COUNT):
        return load64(fork + ROUTES)
    if load64(fork + KEEPS_SIBLINGS) and _is_mptcp_handshake(frame, seen):
        return FOR_PYTHON
    key, mask = seen + load64(fork + KEY_AT), fork + MASKS + (0 if load64(seen + VERSION) == 4 else KEY_BYTES)
    for at in range(0, KEY_BYTES, 8):
        store64(connection + at, load64(key + at) & load64(mask + at))
    entry = flow_get(0, known, connection, 1) if known else 0
    route = load64(entry + VALUE) if entry else count
    if route >= count:
        route = load8(fork + ROUTES + 8 * count + key_crc(connection) % load64(fork + BUCKET_COUNT))
        if known:
            store64((entry or flow_add(0, known, connection)) + VALUE, route)
    return load64(fork + ROUTES + 8 * route)


@inlined
def note_packet(record: int, frame: int, size: int) -> None:
    """Remember the addresses of the next packet, on a path that translates them or that replies."""
    if load64(record + REPLIES + MAY_REPLY):
        keep_original(record + REPLIES, load64(record + NEXT_ID), frame, size)
    if load64(record + NOTES + SOURCES) | load64(record + NOTES + NEXT_HOPS):
        note_entry(record + NOTES, load64(record + NEXT_ID), frame, size)


@inlined
def send_packet(desk: int, record: int, frame: int, size: int, flags: int, now_us: int) -> None:
    """Give a packet its number and send it to where its path begins."""
    packet_id, step_us, shim = load64(record + NEXT_ID), load64(record + STEP_US), frame - HEADER_BYTES
    at_us = load64(record + START_US) + packet_id * step_us if step_us else now_us
    store64(record + NEXT_ID, packet_id + 1)
    store_net16(shim + EPOCH_AT, load64(record + EPOCH))
    store_net32(shim + PACKET_ID_AT, packet_id >> 16)
    store_net16(shim + PACKET_ID_AT + 4, packet_id)
    store_net16(shim + TIME_AT, at_us >> 32)
    store_net32(shim + TIME_AT + 2, at_us)
    pass_on(desk, load64(record + EXIT), shim, HEADER_BYTES + size, flags)


@inlined
def has_next_hop(record: int, packet_id: int, frame: int, size: int) -> int:
    """Address a packet to its next hop, on a path that translates destinations; return whether it goes on."""
    if not load64(record + NOTES + NEXT_HOPS):
        return 1
    return readdress(record + NOTES, packet_id, frame, size)


@inlined
def count_dropped(record: int, nf_index: int, packets: int) -> None:
    """Count packets that an NF dropped."""
    add64(record + DROPPED, packets)
    add64(record + DROPPED_BY + 8 * nf_index, packets)


@inlined
def came_back(desk: int, record: int, frame: int, now_us: int) -> int:
    """Note the id and latency of what came out of a path; return whether it was still expected."""
    packet_id, flags, latency_us = id_of(frame), load8(frame + FLAGS_AT), now_us - time_of(frame, now_us)
    if flags & TRACED:
        more = tell(desk, record, frame, flags)
        store64(more, load8(frame + HEADER_BYTES))
        store64(more + 8, latency_us)
    last_id = load64(record + LAST_ID)
    if packet_id <= last_id or packet_id >= load64(record + NEXT_ID):
        store64(record + LATE, load64(record + LATE) + 1)
        return 0
    store64(record + LOST, load64(record + LOST) + packet_id - last_id - 1)
    store64(record + LAST_ID, packet_id)
    if flags & NIL:
        return 1
    order = 0
    while order < BINS - 1 and latency_us >> (order + 1) > 0:
        order += 1
    store64(record + BINS_AT + 8 * order, load64(record + BINS_AT + 8 * order) + 1)
    timed = load64(record + TIMED)
    if timed < LATENCIES_MAX:
        store64(record + LATENCIES_US + 8 * timed, latency_us)
        store64(record + TIMED, timed + 1)
    return 1


class Route:
    """The record of a path's route; it takes the place of the one ``before``, to which known flows lead."""

    def __init__(self, flow: PathFlow, route: int, run: PathRun, exit: Exit, before: "Route | None") -> None:
        self.flow, self.run, self.exit = flow, run, exit
        self.numbers = flow.routes[route]
        self._memory: SharedMemory = before._memory if before else SharedMemory(RECORD_BYTES)
        self.address = self._memory.address
        self._memory.write(EXIT, struct.pack("=3q", exit.address, run.spec.epoch, flow.side == EGRESS))
        self._memory.write(REPLIES + MAY_REPLY, struct.pack("=q", run.spec.may_reply))

    def use(self, sources: int, next_hops: int) -> None:
        """Learn sources into one segment and look next hops up in another, by their addresses; 0 for neither."""
        self._memory.write(NOTES + SOURCES, struct.pack("=2q", sources, next_hops))

    def continue_with(self, rules: int) -> None:
        """Match the packets that come out against the rule table at this address; with 0, let them leave."""
        self._memory.write(NEXT_RULES, struct.pack("=q", rules))

    def allow_stand_ins(self, piece_max: int, *, is_offloading: bool, is_current: bool) -> None:
        """Use the shortcuts of the path's spec, with stand-ins up to this length; with 0, use none.

        Args:
            is_current: whether all servers of the path know pieces and probes.
        """
        spec = self.run.spec
        mode = AS_PIECES if is_current and spec.takes_pieces else _MODES[spec.long_frames]
        is_offloadable = spec.is_offloadable or (is_current and spec.offloads_released)
        busy_packets = (_BUSY if spec.is_offloadable else _BUSY_IF_RELEASED) * (
            is_offloading and is_offloadable
        )
        words = (mode, piece_max, busy_packets) if piece_max else (AS_SEGMENTS, 0, 0)
        self._memory.write(LONG_FRAMES, struct.pack("=3q", *words))

    def set_full(self, is_full: bool) -> None:
        """Stop proposing flows for offload, or start again."""
        self._memory.write(IS_FULL, struct.pack("=q", is_full))

    def give(self, is_open: bool, stepped: "Stepped | None") -> None:
        """Let the record know what holds now."""
        times = (stepped.start_us, stepped.step_us) if stepped is not None else (0, 0)
        numbers = self.numbers
        words = _WORDS.pack(numbers.next_id, numbers.last_id, is_open, *times, *[0] * len(_COUNTERS))
        self._memory.write(0, words)

    def take(self, now_us: int) -> None:
        """Learn from the record what happened."""
        numbers = self.numbers
        known_id = numbers.next_id
        numbers.next_id, numbers.last_id, _, _, _, *counts = _WORDS.unpack(self._memory.read(0, COUNTED_END))
        for name, count in zip(_COUNTERS, counts, strict=True):
            if count:
                self.flow.counters[name] += count
        if numbers.next_id != known_id:
            numbers.mark_sent(now_us)
            self.exit.count(numbers.next_id - known_id)
        numbers.forget_marks()

    def count(self) -> None:
        """Move latencies, who dropped packets and suppressed replies to the flow."""
        flow, size = self.flow, LATENCIES_US - TIMED
        timed, *counts = struct.unpack(f"={size // 8}q", self._memory.read(TIMED, size))
        for index, count in enumerate(counts[:256]):
            if count:
                flow.dropped_by[index if index != DROPPED_BY_UNKNOWN else -1] += count
        flow.bins = [one + other for one, other in zip(flow.bins, counts[256:], strict=True)]
        flow.latencies_us += struct.unpack(f"={timed}q", self._memory.read(LATENCIES_US, 8 * timed))
        self._memory.write(TIMED, bytes(size))
        if suppressed := struct.unpack("=q", self._memory.read(REPLIES + SUPPRESSED, 8))[0]:
            flow.counters["replies_suppressed"] += suppressed
            self._memory.write(REPLIES + SUPPRESSED, bytes(8))
