"""Merges by compiled loops: the branches of a packet become one again, as ``engine.merging`` says.

    merge    words below, fates, waits, then the queue of each branch: first and next place, newest id
    entry    length, id, when it came, flags, then the frame with room before it

The loop decides where all branches hold the same bytes, or differ in addresses, ports and service class as declared.
Else ``merge_packets`` does: the loop leaves the merge on the desk as asked, and goes on with it after ``settle``.

Deviation from ``engine.merging.Merger``: what finds its queue full is gone, instead of the oldest packet.
"""

import struct
from typing import Final

from apps.chains.agent.fast.exits import (
    ASKED,
    HEADER_ONLY,
    NIL,
    NOW_NS,
    SEEN,
    TRACED,
    Exit,
    id_of,
    pass_on,
    tell,
)
from apps.chains.agent.fast.pieces import DROPPED_SHIFT, DROPPER_SHIFT, dropped_of
from apps.chains.agent.fast.rooms import ROOM_BYTES, ROOM_STRIDE, page_up, room_at
from apps.chains.agent.shared.runs import PathRun
from apps.chains.engine.fields import Field
from apps.chains.engine.packets.packet import Packet, parse
from apps.chains.engine.packets.protocols import TCP, UDP
from apps.chains.engine.plane.merging import Conflict, Fate, merge_packets
from apps.chains.engine.plane.operators import NEXT_MAX, Operator, OperatorKind
from apps.chains.engine.plane.shim import BRANCH_AT, DROPPED_BY_UNKNOWN, FLAGS_AT, HEADER_BYTES
from nfvportal.plane.bursts import FRAMES_MAX
from nfvportal.plane.frame_ring import HELD_MAX
from nfvportal.plane.headers import (
    L3,
    L4,
    L4_SUM,
    PROTO,
    SEEN_BYTES,
    VERSION,
    header_bytes,
    read_plain,
    write_address,
    write_dscp,
    write_port,
)
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.memory import add64, load8, load64, net16, store8, store64
from nfvportal.plane.shared_memory import SharedMemory
from nfvportal.plane.system_calls import memcmp, memcpy

EXIT, BRANCHES, BASE, HAS_TTL, TIMEOUT_NS, IS_ASKED, LAST_ID, IN, FATES = range(0, 72, 8)
MERGED, DROPPED, CONFLICT, LOST, TIMED_OUT, LATE, TABLE_FULL = range(7)
NAMES: Final = (Fate.MERGED, Fate.DROPPED, Fate.CONFLICT, Fate.LOST, Fate.TIMED_OUT, "late", "table_full")
WAITS: Final = FATES + 8 * len(NAMES)
WAITS_MAX: Final = 512
# Fields that loops merge. Which branch has the last word on each, -1 for the base; then by bits what each may write.
FIELDS: Final = (Field.IP_SRC, Field.IP_DST, Field.SRC_PORT, Field.DST_PORT, Field.IP_TOS)
_FIELD_COUNT: Final = len(FIELDS)
_TOS, OTHER = 4, 1 << 5
OWNERS: Final = WAITS + 8 * WAITS_MAX
WRITES: Final = OWNERS + 8 * _FIELD_COUNT
QUEUES: Final = WRITES + 8 * NEXT_MAX
NEXT, NEWEST, _QUEUE_BYTES = 8, 16, 24
_HEADER_MAX: Final = 200
_ENTRIES: Final = page_up(QUEUES + NEXT_MAX * _QUEUE_BYTES)
_PLACES: Final = 4096
# What was sent lately may still lie in the places before the first.
_DEPTH_MAX: Final = _PLACES - FRAMES_MAX - 1
_ID, _CAME_NS, _FLAGS, _SHIM = 8, 16, 24, 64
assert _SHIM + HELD_MAX <= ROOM_BYTES
_NO_ID: Final = 1 << 62


@inlined
def _entry_at(merge: int, branch: int, number: int) -> int:
    return merge + _ENTRIES + room_at(branch * _PLACES + (number & (_PLACES - 1)))


@inlined
def head_id(merge: int, branch: int) -> int:
    """Return the id of the oldest packet of a branch; ``_NO_ID`` where none waits."""
    queue = merge + QUEUES + branch * _QUEUE_BYTES
    first = load64(queue)
    return _NO_ID if first == load64(queue + NEXT) else load64(_entry_at(merge, branch, first) + _ID)


@inlined
def join(desk: int, merge: int, shim: int, size: int, flags: int) -> None:
    """Take a frame of a branch."""
    branch, packet_id = load8(shim + BRANCH_AT), id_of(shim)
    queue = merge + QUEUES + branch * _QUEUE_BYTES
    add64(merge + IN, 1)
    if branch >= load64(merge + BRANCHES) or packet_id <= max(
        load64(merge + LAST_ID), load64(queue + NEWEST)
    ):
        add64(merge + FATES + 8 * LATE, 1)
        return
    place = load64(queue + NEXT)
    if place - load64(queue) >= _DEPTH_MAX:
        add64(merge + FATES + 8 * TABLE_FULL, 1)
        return
    entry = _entry_at(merge, branch, place)
    store64(entry, size)
    store64(entry + _ID, packet_id)
    store64(entry + _FLAGS, flags)
    store64(entry + _CAME_NS, load64(desk + NOW_NS))
    memcpy(entry + _SHIM, shim, size)
    store64(queue + NEWEST, packet_id)
    store64(queue + NEXT, place + 1)
    decide(desk, merge)


@compiled
def decide(desk: int, merge: int) -> None:
    """Decide packets for as long as the oldest ones of all branches tell."""
    while not load64(merge + IS_ASKED):
        lowest = highest = head_id(merge, 0)
        for branch in range(1, load64(merge + BRANCHES)):
            packet_id = head_id(merge, branch)
            lowest, highest = min(lowest, packet_id), max(highest, packet_id)
        if highest == _NO_ID:
            return
        fate = LOST if lowest != highest else _compare(merge)
        if fate == CONFLICT and _fuse(merge, desk + SEEN):
            fate = MERGED
        if fate == CONFLICT:
            store64(merge + IS_ASKED, 1)
            store64(desk + ASKED, 1)
        else:
            release(desk, merge, lowest, fate)


@inlined
def _compare(merge: int) -> int:
    """Return what becomes of a packet that all branches have delivered; CONFLICT where bytes differ."""
    base = _entry_at(
        merge, load64(merge + BASE), load64(merge + QUEUES + load64(merge + BASE) * _QUEUE_BYTES)
    )
    size, is_alike = load64(base), not load64(merge + HAS_TTL)
    for branch in range(load64(merge + BRANCHES)):
        entry = _entry_at(merge, branch, load64(merge + QUEUES + branch * _QUEUE_BYTES))
        flags = load8(entry + _SHIM + FLAGS_AT)
        if flags & NIL:
            return DROPPED
        if is_alike and entry != base:
            length = load64(entry)
            is_alike = length == size or (flags & HEADER_ONLY != 0 and length < size)
            if is_alike:
                shorter = length - HEADER_BYTES
                is_alike = memcmp(entry + _SHIM + HEADER_BYTES, base + _SHIM + HEADER_BYTES, shorter) == 0
    return MERGED if is_alike else CONFLICT


@inlined
def _head_of(merge: int, branch: int) -> int:
    """Return the oldest packet of a branch."""
    entry = _entry_at(merge, branch, load64(merge + QUEUES + branch * _QUEUE_BYTES))
    return entry + _SHIM + HEADER_BYTES


@inlined
def _place_of(seen: int, field: int) -> int:
    """Return where a field lies in a plain packet, and in the lowest bits how long it is; 0 where it has none."""
    l3, l4, is_v4 = load64(seen + L3), load64(seen + L4), load64(seen + VERSION) == 4
    if field < 2:
        return (l3 + 12 + 4 * field) << 5 | 4 if is_v4 else (l3 + 8 + 16 * field) << 5 | 16
    if field == _TOS:
        return (l3 + 1) << 5 | 1 if is_v4 else 0
    return (l4 + 2 * (field - 2)) << 5 | 2 if load64(seen + PROTO) in (TCP, UDP) else 0


@inlined
def _agree(merge: int, one: int, other: int, header: int, seen: int) -> int:
    """Whether two branches differ in nothing but what they may write, and in checksums."""
    writes = load64(merge + WRITES + 8 * one) | load64(merge + WRITES + 8 * other)
    left, right, room = _head_of(merge, one), _head_of(merge, other), seen + SEEN_BYTES
    rest = (
        min(load64(left - _SHIM - HEADER_BYTES), load64(right - _SHIM - HEADER_BYTES)) - HEADER_BYTES - header
    )
    if writes & OTHER or rest < 0:
        return 0
    memcpy(room, right, header)
    for field in range(_FIELD_COUNT):
        place = _place_of(seen, field)
        if writes >> field & 1 and place:
            memcpy(room + (place >> 5), left + (place >> 5), place & 31)
    if load64(seen + VERSION) == 4:
        memcpy(room + load64(seen + L3) + 10, left + load64(seen + L3) + 10, 2)
    if load64(seen + L4_SUM):
        memcpy(room + load64(seen + L4_SUM), left + load64(seen + L4_SUM), 2)
    return 0 if memcmp(room, left, header) | memcmp(right + header, left + header, rest) else 1


@inlined
def _fuse(merge: int, seen: int) -> int:
    """Give the base the fields that others have the last word on; return whether that is all there is to do."""
    count, frame = load64(merge + BRANCHES), _head_of(merge, load64(merge + BASE))
    size = load64(frame - _SHIM - HEADER_BYTES) - HEADER_BYTES
    if load64(merge + HAS_TTL) or not read_plain(frame, size, seen):
        return 0
    header = header_bytes(frame, seen)
    if header > _HEADER_MAX:
        return 0
    for one in range(count):
        for other in range(one + 1, count):
            if not _agree(merge, one, other, header, seen):
                return 0
    for field in range(_FIELD_COUNT):
        branch, place = load64(merge + OWNERS + 8 * field), _place_of(seen, field) >> 5
        if branch >= 0 and place:
            source = _head_of(merge, branch) + place
            if field < 2:
                write_address(0, frame, seen, field, source)
            elif field == _TOS:
                write_dscp(0, frame, seen, load8(source) >> 2)
            else:
                write_port(0, frame, seen, field - 2, net16(source))
    return 1


@compiled
def release(desk: int, merge: int, packet_id: int, fate: int) -> None:
    """Let a packet whose branches are the oldest go on, as a nil if it was not merged."""
    chosen, dropped_by, traced = 0, DROPPED_BY_UNKNOWN, 0
    first_nil, is_cause_unknown = 0, False
    first_ns, last_ns = _NO_ID, 0
    dropped_segments = segment_dropper = 0
    for branch in range(load64(merge + BRANCHES)):
        if head_id(merge, branch) != packet_id:
            continue
        queue = merge + QUEUES + branch * _QUEUE_BYTES
        entry = _entry_at(merge, branch, load64(queue))
        store64(queue, load64(queue) + 1)
        flags, came_ns = load64(entry + _FLAGS), load64(entry + _CAME_NS)
        dropped_segments |= dropped_of(flags)
        segment_dropper = segment_dropper or flags >> DROPPER_SHIFT
        first_ns, last_ns, traced = min(first_ns, came_ns), max(last_ns, came_ns), traced | (flags & TRACED)
        if fate == DROPPED and flags & NIL:
            nf_index = load8(entry + _SHIM + HEADER_BYTES)
            is_cause_unknown |= nf_index == DROPPED_BY_UNKNOWN
            if nf_index < dropped_by:
                first_nil, dropped_by = entry, nf_index
        if not chosen or branch == load64(merge + BASE):
            chosen = entry
    store64(merge + LAST_ID, packet_id)
    shim, size = chosen + _SHIM, load64(chosen)
    flags = load64(chosen + _FLAGS) & (1 << DROPPED_SHIFT) - 1 | traced
    if fate == MERGED:
        flags |= dropped_segments << DROPPED_SHIFT | segment_dropper << DROPPER_SHIFT
        merged = load64(merge + FATES + 8 * MERGED)
        store64(merge + WAITS + 8 * (merged % WAITS_MAX), last_ns - first_ns)
    elif first_nil and not is_cause_unknown:  # it may carry a reply
        shim, size = first_nil + _SHIM, load64(first_nil)
        flags = load8(shim + FLAGS_AT) | traced
    else:
        flags, size = NIL | traced, HEADER_BYTES + 1
        store8(shim + HEADER_BYTES, dropped_by)
    add64(merge + FATES + 8 * fate, 1)
    if traced:
        tell(desk, merge, shim, flags)
    pass_on(desk, load64(merge), shim, size, flags)


@inlined
def give_up(desk: int, merge: int) -> None:
    """Decide what waits for a branch that was silent for too long."""
    while not load64(merge + IS_ASKED):
        lowest, came_ns = head_id(merge, 0), load64(desk + NOW_NS)
        for branch in range(1, load64(merge + BRANCHES)):
            lowest = min(lowest, head_id(merge, branch))
        for branch in range(load64(merge + BRANCHES)):
            if head_id(merge, branch) == lowest != _NO_ID:
                came_ns = min(came_ns, load64(_head_of(merge, branch) - _SHIM - HEADER_BYTES + _CAME_NS))
        if came_ns + load64(merge + TIMEOUT_NS) > load64(desk + NOW_NS):
            return
        release(desk, merge, lowest, TIMED_OUT)
        decide(desk, merge)


class Merge:
    """One merge of one path and epoch."""

    def __init__(self, run: PathRun, operator: Operator, exit: Exit) -> None:
        assert operator.merge is not None
        self.run, self.operator, self.exit, self.rule = run, operator, exit, operator.merge
        self._memory = SharedMemory(_ENTRIES + self.rule.branch_count * _PLACES * ROOM_STRIDE)
        self.address = self._memory.address
        has_ttl, timeout_ns = self.rule.ttl_decrements > 0, run.spec.timeout_us * 1000
        words = (exit.address, self.rule.branch_count, self.rule.base, has_ttl, timeout_ns)
        self._memory.write(0, struct.pack("=5q", *words))
        last = dict(self.rule.overlays)
        known = frozenset(FIELDS)
        writes = [
            sum(1 << bit for bit, field in enumerate(FIELDS) if field in fields)
            | (0 if fields <= known else OTHER)
            for fields in self.rule.writes
        ]
        owners = [last.get(field, -1) for field in FIELDS]
        self._memory.write(OWNERS, struct.pack(f"={len(owners + writes)}q", *owners, *writes))
        self._counted = (0,) * (1 + len(NAMES))

    def _heads(self) -> list[int]:
        """Return where the entries lie that are to be merged."""
        heads = []
        for branch in range(self.rule.branch_count):
            (first,) = struct.unpack("=q", self._memory.read(QUEUES + branch * _QUEUE_BYTES, 8))
            heads.append(_entry_at(0, branch, first))
        return heads

    def merge(self) -> int | Conflict:
        """Merge packets whose branches differ, in the place of the base; return the fate."""
        heads = self._heads()
        merged = merge_packets(
            self.rule, [self._packet(at) for at in heads], is_checked=self.run.spec.is_checked
        )
        if isinstance(merged, Conflict):
            return merged
        at = heads[self.rule.base]
        self._memory.write(at, struct.pack("=q", HEADER_BYTES + len(merged.data)))
        self._memory.write(at + _SHIM + HEADER_BYTES, bytes(merged.data))
        return MERGED

    def conflict(self, found: Conflict) -> dict[str, object]:
        """Return what is told of an undeclared write."""
        (packet_id,) = struct.unpack("=q", self._memory.read(self._heads()[0] + _ID, 8))
        return {
            "path": self.run.spec.path,
            "epoch": self.run.spec.epoch,
            "chain": self.run.spec.chain,
            "operator": self.operator.id,
            "branches": list(found.suspects),
            "nf_indexes": sorted(_behind(self.run, self.operator.id, set(found.suspects))),
            "field": found.field.value,
            "packet_id": packet_id,
        }

    def _packet(self, at: int) -> Packet:
        (size,) = struct.unpack("=q", self._memory.read(at, 8))
        frame = self._memory.read(at + _SHIM, size)
        return parse(frame[HEADER_BYTES:], bool(frame[FLAGS_AT] & HEADER_ONLY))

    @property
    def is_asked(self) -> bool:
        """Whether its oldest packet waits for ``merge``."""
        return self._memory.read(IS_ASKED, 8) != bytes(8)

    @property
    def depth(self) -> int:
        """Packets and nils that wait."""
        queues = self._memory.read(QUEUES, _QUEUE_BYTES * self.rule.branch_count)
        return sum(end - first for first, end, _ in struct.iter_unpack("=3q", queues))

    def count(self) -> None:
        """Bring counters and waits up to date."""
        now = struct.unpack(f"={len(self._counted)}q", self._memory.read(IN, 8 * len(self._counted)))
        came, *fates = (new - old for new, old in zip(now, self._counted, strict=True))
        merged = now[1 + MERGED]
        self._counted = now
        counters = self.run.counters[self.operator.id]
        for name, count in zip(NAMES, fates, strict=True):
            if count:
                counters[str(name)] += count
        counters["in"] += came
        counters["out"] += fates[MERGED]
        self.exit.count(sum(fates[:LATE]))
        waits = struct.unpack(f"={WAITS_MAX}q", self._memory.read(WAITS, 8 * WAITS_MAX))
        self.run.waits_us[self.operator.id] += [
            waits[number % WAITS_MAX] / 1000
            for number in range(max(merged - fates[MERGED], merged - WAITS_MAX), merged)
        ]


def _behind(run: PathRun, merge: int, branches: set[int]) -> set[int]:
    """Return the network functions that lead into these branches of a merge, back to where the block begins."""
    found: set[int] = set()
    operators = run.spec.table.operators
    wanted = {
        one.id for one in operators for hop in one.next if hop.operator == merge and hop.branch in branches
    }
    while wanted:
        identity = wanted.pop()
        index = run.by_id[identity].nf_index
        if index is not None:
            found.add(index)
            wanted |= {
                one.id
                for one in operators
                if one.kind is OperatorKind.NF and any(hop.operator == identity for hop in one.next)
            }
    return found
