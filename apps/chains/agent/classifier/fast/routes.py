"""What the classifier's fast path knows of each route of a path.

A route has a *record*: the ids of its packets, counters, and where they go first. Before a burst the record gets the
current values of the path's ``PathFlow``, which afterwards gets the results. Rules lead to a path's *fork*, which
chooses among the records of its routes as ``PathFlow.route_of`` does.
"""

from collections import Counter
from collections.abc import Collection
from typing import Final

from apps.chains.agent.classifier.fast.layer_table import LayerRecord, fork_of
from apps.chains.agent.classifier.fast.next_hops import Notes, note_entry, own_fields, readdress
from apps.chains.agent.classifier.fast.parking import Parking
from apps.chains.agent.classifier.fast.replies import Replies, keep_original
from apps.chains.agent.classifier.matching import (
    BINS,
    EGRESS,
    LATENCIES_MAX,
    ROUTE_BITS,
    ROUTE_MASK,
    PathFlow,
    is_current,
)
from apps.chains.agent.fast.exits import NIL, TRACED, Exit, TraceNote, id_of, pass_on, tell
from apps.chains.agent.fast.lanes import time_of
from apps.chains.agent.shared.runs import PathRun
from apps.chains.engine.nfs.connections import DNS_PORT
from apps.chains.engine.nfs.nat import part_of_port
from apps.chains.engine.packets.protocols import ACK, SYN, UDP
from apps.chains.engine.plane.bulk import LongFrames
from apps.chains.engine.plane.operators import ROUTES_MAX
from apps.chains.engine.plane.shim import (
    DROPPED_BY_UNKNOWN,
    EPOCH_AT,
    FLAGS_AT,
    HANDED_OVER,
    HEADER_BYTES,
    PACKET_ID_AT,
    TIME_AT,
)
from apps.chains.engine.streams.segments import MP_JOIN, MPTCP_KIND
from apps.chains.formats.device_spec import BUCKETS_MAX, Stepped
from nfvportal.datapath.plane.flow_table import KEY_BYTES, VALUE, flow_add, flow_get, key_crc
from nfvportal.datapath.plane.headers import ASKED, L4, PROTO, VERSION, header_bytes, tcp_flags
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import (
    add64,
    load8,
    load32,
    load64,
    net16,
    store64,
    store_net16,
    store_net32,
)
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word, words
from nfvportal.datapath.plane.shared_memory import SharedMemory

AS_SEGMENTS, AS_PAYLOAD, AS_HEADERS, AS_PIECES = range(4)
# Where NFs must release a flow first, the many short ones that they never release are not worth a probe.
_BUSY, _BUSY_IF_RELEASED = 64, 250
# Each pass through user space adds to a stage's latency, so there the kernel takes short and slow flows too.
BUSY_IF_EAGER: Final = 2
_MODES: Final = {
    LongFrames.SEGMENTS: AS_SEGMENTS,
    LongFrames.PAYLOAD: AS_PAYLOAD,
    LongFrames.HEADERS: AS_HEADERS,
}
FOR_PYTHON: Final = -1
_is_current, _part_of_port = inlined(is_current), inlined(part_of_port)


class RouteRecord(Record):
    """One route of a path."""

    next_id = word()
    last_id = word()
    is_open = word()
    start_us = word()  # see ``Stepped``
    step_us = word()
    counters = room(0)  # since Python last looked, in the order of ``_COUNTERS``
    entered = word()
    came_out = word()
    dropped = word()
    late = word()
    lost = word()
    offloaded = word()
    offloaded_bytes = word()
    flows_seen = word()
    exit = word()
    epoch = word()
    is_return = word()
    is_direct = word()  # it has no NFs: it leads into a stage, or from the last one out
    side = word()  # by which packets leave, unless another record takes them
    long_frames = word()
    piece_max = word()
    busy_packets = word()  # a flow with this many within a second is worth offloading; 0 if none is
    is_full = word()  # no more flows may be offloaded
    next_layer = word()  # the first layer for packets that come out; 0 if they leave
    next_segment = word()  # its record, if the path goes on
    tracked_path = word()  # its number, if connections are noted as they leave this record
    timed = word()
    dropped_by = words(256)
    bins = words(BINS)
    latencies_us = words(LATENCIES_MAX)
    notes = room(Notes.BYTES)
    replies = room(Replies.BYTES)
    parked = room(Parking.BYTES, align=LINE_BYTES)
    held = room(Parking.BYTES, align=LINE_BYTES)  # see ``handover``


class Fork(Record):
    """Chooses among the routes of a path."""

    route_count = word()  # 0: frames pass by
    bucket_count = word()
    known = word()  # the table of known connections
    key_at = word()  # which key of a packet counts
    keeps_siblings = word()  # Python steers Multipath TCP handshakes
    has_ports = word()  # the masks keep the source port, and so tell connections apart
    now_s = word()
    pool_size = word()  # 0 without a ``PoolSpec``
    port_low = word()
    public = room(4)
    masks = room(2 * KEY_BYTES)  # for IPv4 and IPv6
    routes = words(ROUTES_MAX)
    buckets = room(BUCKETS_MAX)


_COUNTERS: Final = ("in", "out", "dropped", "late", "lost", "offloaded", "offloaded_bytes", "flows_seen")


@inlined
def _is_mptcp_handshake(frame: int, seen: int) -> int:
    """Return whether a plain packet has the option MP_CAPABLE or MP_JOIN."""
    at, end = frame + load64(seen + L4) + 20, frame + header_bytes(frame, seen)
    while at + 2 < end and load8(at):
        if load8(at) == MPTCP_KIND and load8(at + 2) >> 4 <= MP_JOIN:
            return 1
        at += 1 if load8(at) == 1 else max(2, load8(at + 1))
    return 0


@compiled
def route_of(tracker: int, layer: int, frame: int, seen: int) -> int:
    """Return the record of the next route of a plain packet, from a layer on; 0 if it has none, or ``FOR_PYTHON``."""
    record = 0
    while not record and load64(layer + LayerRecord.rules):
        fork = fork_of(tracker, layer, frame, seen)
        record = route_in(fork, frame, seen) if fork else 0
        layer += LayerRecord.BYTES
    return record


@compiled
def route_in(fork: int, frame: int, seen: int) -> int:
    """Like ``route_of``, for a packet whose path is known."""
    if not fork or not load64(fork + Fork.route_count):
        return 0
    if not load64(fork + Fork.bucket_count):
        return load64(fork + Fork.routes)
    if load64(fork + Fork.keeps_siblings) and _is_mptcp_handshake(frame, seen):
        return FOR_PYTHON
    count, known, selector = load64(fork + Fork.route_count), load64(fork + Fork.known), seen + ASKED
    key, is_ipv4, proto = seen + load64(fork + Fork.key_at), load64(seen + VERSION) == 4, load64(seen + PROTO)
    for at in range(0, KEY_BYTES, 8):
        store64(
            selector + at, load64(key + at) & load64(fork + Fork.masks + (0 if is_ipv4 else KEY_BYTES) + at)
        )
    pool_size, flags = load64(fork + Fork.pool_size), tcp_flags(frame, seen)
    is_public = pool_size != 0 and is_ipv4 and load32(key) == load32(fork + Fork.public)
    is_new = (
        flags & SYN != 0 if is_public else flags & (SYN | ACK) == SYN and load64(fork + Fork.has_ports) != 0
    )
    if pool_size and proto == UDP and net16(key + (10 if is_ipv4 else 34)) == DNS_PORT:
        known = 0
    connection, now_s = key if pool_size else selector, load64(fork + Fork.now_s)
    entry = flow_get(0, known, connection, 1) if known else 0
    if entry and not is_new and _is_current(load64(entry + VALUE), count, proto, now_s):
        route = load64(entry + VALUE) & ROUTE_MASK
    elif count == 1:
        route = 0
    elif is_public:
        route = _part_of_port(net16(key + 8), load64(fork + Fork.port_low), pool_size, count)
    else:
        route = load8(fork + Fork.buckets + key_crc(selector) % load64(fork + Fork.bucket_count))
    if known:
        seen_s = now_s if load64(fork + Fork.has_ports) else 0
        store64((entry or flow_add(0, known, connection)) + VALUE, seen_s << ROUTE_BITS | route)
    return load64(fork + Fork.routes + 8 * route)


@inlined
def note_packet(record: int, frame: int, size: int) -> None:
    """Remember the addresses of the next packet, on a path that translates them or that replies."""
    if load64(record + RouteRecord.replies + Replies.may_reply):
        keep_original(record + RouteRecord.replies, load64(record + RouteRecord.next_id), frame, size)
    if load64(record + RouteRecord.notes + Notes.sources) | load64(
        record + RouteRecord.notes + Notes.next_hops
    ):
        note_entry(record + RouteRecord.notes, load64(record + RouteRecord.next_id), frame, size)


@inlined
def send_packet(outbox: int, record: int, frame: int, size: int, flags: int, now_us: int) -> None:
    """Give a packet its number and send it to where its path begins."""
    packet_id, step_us, shim = (
        load64(record + RouteRecord.next_id),
        load64(record + RouteRecord.step_us),
        frame - HEADER_BYTES,
    )
    at_us = load64(record + RouteRecord.start_us) + packet_id * step_us if step_us else now_us
    store64(record + RouteRecord.next_id, packet_id + 1)
    store_net16(shim + EPOCH_AT, load64(record + RouteRecord.epoch))
    store_net32(shim + PACKET_ID_AT, packet_id >> 16)
    store_net16(shim + PACKET_ID_AT + 4, packet_id)
    store_net16(shim + TIME_AT, at_us >> 32)
    store_net32(shim + TIME_AT + 2, at_us)
    pass_on(outbox, load64(record + RouteRecord.exit), shim, HEADER_BYTES + size, flags)


@inlined
def has_next_hop(record: int, packet_id: int, frame: int, size: int) -> int:
    """Address a packet to its next hop, on a path that translates destinations; return whether it goes on."""
    if not load64(record + RouteRecord.notes + Notes.next_hops):
        return 1
    return readdress(record + RouteRecord.notes, packet_id, frame, size)


@inlined
def count_dropped(record: int, nf_index: int, packets: int) -> None:
    """Count packets that an NF dropped."""
    if nf_index == HANDED_OVER:
        return
    add64(record + RouteRecord.dropped, packets)
    add64(record + RouteRecord.dropped_by + 8 * nf_index, packets)


@inlined
def came_back(outbox: int, record: int, frame: int, now_us: int) -> int:
    """Note the id and latency of what came out of a path; return whether it was still expected."""
    packet_id, flags, latency_us = id_of(frame), load8(frame + FLAGS_AT), now_us - time_of(frame, now_us)
    if flags & TRACED:
        told = tell(outbox, record, frame, flags)
        store64(told + TraceNote.verdict, load8(frame + HEADER_BYTES))
        store64(told + TraceNote.latency_us, latency_us)
    last_id = load64(record + RouteRecord.last_id)
    if packet_id <= last_id or packet_id >= load64(record + RouteRecord.next_id):
        store64(record + RouteRecord.late, load64(record + RouteRecord.late) + 1)
        return 0
    store64(record + RouteRecord.lost, load64(record + RouteRecord.lost) + packet_id - last_id - 1)
    store64(record + RouteRecord.last_id, packet_id)
    if flags & NIL and load8(frame + HEADER_BYTES) != HANDED_OVER:
        return 1
    order = 0
    while order < BINS - 1 and latency_us >> (order + 1) > 0:
        order += 1
    store64(record + RouteRecord.bins + 8 * order, load64(record + RouteRecord.bins + 8 * order) + 1)
    timed = load64(record + RouteRecord.timed)
    if timed < LATENCIES_MAX:
        store64(record + RouteRecord.latencies_us + 8 * timed, latency_us)
        store64(record + RouteRecord.timed, timed + 1)
    return 1


class Route:
    """The record of a path's route or segment; it takes the place of the one ``before``, to which known flows lead.

    Args:
        route: its index. Behind a path's last stage there is one more record, without a segment.
        ports: if the segment is a stage, the number of its LAN port. The WAN port has the next.

    Attributes:
        following: the record that takes what comes out. Without one, that leaves by the side or port ``target``.
        is_fed: whether its packets come from a side or a port, so that the kernel could take them there.
    """

    def __init__(
        self, flow: PathFlow, route: int, run: PathRun, exit: Exit, before: "Route | None", ports: int = 0
    ) -> None:
        self.flow, self.run, self.exit = flow, run, exit
        self.numbers, segments = flow.routes[route], run.spec.segments
        self.index, self.segment = route, segments[route] if route < len(segments) else None
        self.entry_port, self.exit_port = (ports + flow.side, ports + 1 - flow.side) if ports else (0, 0)
        self.is_first, self.is_last = not (segments and route), route >= len(segments) - 1 and not ports
        self.is_direct = bool(ports or (segments and not self.segment))
        self.following: Route | None = None
        self.source, self.target, self.is_fed = flow.side, 1 - flow.side, self.is_first
        self.counts_offload = True
        self._recent = Counter[str]()
        self._memory: SharedMemory = before._memory if before else SharedMemory(RouteRecord.BYTES)
        self.address = self._memory.address
        self._memory.fill(
            {
                RouteRecord.exit: exit.address,
                RouteRecord.epoch: run.spec.epoch,
                RouteRecord.is_return: flow.side == EGRESS,
                RouteRecord.is_direct: self.is_direct,
                RouteRecord.replies + Replies.may_reply: run.spec.may_reply,
            }
        )

    @property
    def table_flows(self) -> int:
        """The size of the smallest table that offloaded flows of its path fill."""
        spec = self.run.spec
        return min((one.table_flows for one in spec.segments if one.table_flows), default=spec.table_flows)

    @property
    def is_offloadable_leg(self) -> bool:
        """Whether the kernel may carry its flows to or from a stage."""
        is_decided = self.is_direct or bool(
            self.segment and self.segment.table_flows and not self.segment.stage
        )
        return is_decided and self.is_fed and not self.following

    def use(self, sources: int, next_hops: int, own: Collection[bytes] = ()) -> None:
        """Learn sources into one host table and look next hops up in another, by their addresses; 0 for neither."""
        tables = {Notes.sources: sources, Notes.next_hops: next_hops}
        self._memory.fill(tables | own_fields(own), RouteRecord.notes)

    def link(self, layer: int, side: int) -> None:
        """Give what comes out to ``following``; else to the layers from one on, if any; else send it by a side."""
        segment = self.following.address if self.following else 0
        self._memory.fill(
            {RouteRecord.next_segment: segment, RouteRecord.next_layer: layer, RouteRecord.side: side}
        )

    def set_tracked(self, is_tracked: bool) -> None:
        """Note the connections that leave its path, or stop that."""
        self._memory.set(RouteRecord.tracked_path, self.run.spec.path if is_tracked and self.is_last else 0)

    def allow_stand_ins(
        self, piece_max: int, *, is_offloading: bool, is_current: bool, is_eager: bool
    ) -> None:
        """Use the shortcuts of the path's spec, with stand-ins up to this length; with 0, use none.

        Args:
            is_current: whether all servers of the path know pieces and probes.
            is_eager: whether short and slow flows through stages are offloaded.
        """
        spec = self.run.spec
        part = self.segment or spec
        mode = AS_PIECES if is_current and part.takes_pieces else _MODES[part.long_frames]
        is_offloadable = spec.is_offloadable or (is_current and spec.offloads_released)
        busy_packets = (_BUSY if spec.is_offloadable else _BUSY_IF_RELEASED) * (
            is_offloading and is_offloadable
        )
        if is_offloading and self.is_offloadable_leg:
            busy_packets = BUSY_IF_EAGER if is_eager else _BUSY
        self._memory.fill(
            {
                RouteRecord.long_frames: mode if piece_max else AS_SEGMENTS,
                RouteRecord.piece_max: piece_max,
                RouteRecord.busy_packets: busy_packets if piece_max else 0,
            }
        )

    def set_full(self, is_full: bool) -> None:
        """Stop proposing flows for offload, or start again."""
        self._memory.set(RouteRecord.is_full, is_full)

    def give(self, is_open: bool, stepped: Stepped | None) -> None:
        """Let the record know what holds now."""
        self._memory.fill(
            {
                RouteRecord.next_id: self.numbers.next_id,
                RouteRecord.last_id: self.numbers.last_id,
                RouteRecord.is_open: is_open,
                RouteRecord.start_us: stepped.start_us if stepped else 0,
                RouteRecord.step_us: stepped.step_us if stepped else 0,
            }
        )
        self._memory.write(RouteRecord.counters, bytes(8 * len(_COUNTERS)))

    def take(self, now_us: int) -> None:
        """Learn from the record what happened."""
        numbers, memory = self.numbers, self._memory
        known_id = numbers.next_id
        numbers.next_id, numbers.last_id = memory.get(RouteRecord.next_id), memory.get(RouteRecord.last_id)
        for name, count in zip(
            _COUNTERS, memory.get_array(RouteRecord.counters, len(_COUNTERS)), strict=True
        ):
            if count:
                self._recent[name] += count
                self.flow.counters[name] += count * self._counts(name)
        if numbers.next_id != known_id:
            numbers.mark_sent(now_us)
            self.exit.count(numbers.next_id - known_id)
        numbers.forget_marks()

    def _counts(self, name: str) -> bool:
        """A packet enters its path once, leaves it once, and is offloaded once."""
        if name.startswith("offloaded"):
            return self.counts_offload
        return self.is_first if name == "in" else self.is_last if name == "out" else True

    def take_is_skipped(self) -> bool:
        """Return whether most packets since the last call were offloaded."""
        recent, self._recent = self._recent, Counter()
        return 2 * recent["offloaded"] > recent["in"]

    def count(self) -> tuple[list[int], list[int]]:
        """Move who dropped packets and suppressed replies to the flow; return the new latencies and their histogram."""
        flow, memory = self.flow, self._memory
        for index, count in enumerate(memory.get_array(RouteRecord.dropped_by, 256)):
            if count:
                flow.dropped_by[index if index != DROPPED_BY_UNKNOWN else -1] += count
        latencies_us = memory.get_array(RouteRecord.latencies_us, memory.get(RouteRecord.timed))
        bins = memory.get_array(RouteRecord.bins, BINS)
        memory.write(RouteRecord.timed, bytes(RouteRecord.latencies_us - RouteRecord.timed))
        if suppressed := memory.take(RouteRecord.replies + Replies.suppressed):
            flow.counters["replies_suppressed"] += suppressed
        return latencies_us, bins
