"""Merges by compiled loops: the branches of a packet become one again, as ``engine.merging`` says.

The loop decides where all branches hold the same bytes, or differ in addresses, ports and service class as declared.
Else ``merge_packets`` does: the loop leaves the merge in the outbox as asked, and goes on with it after ``settle``.

Deviation from ``engine.merging.Merger``: what finds its queue full is gone, instead of the oldest packet.
"""

from array import array
from typing import Final

from apps.chains.agent.fast.exits import HEADER_ONLY, NIL, TRACED, Exit, Out, id_of, pass_on, tell
from apps.chains.agent.fast.pieces import DROPPED_SHIFT, DROPPER_SHIFT, dropped_of
from apps.chains.agent.fast.rooms import PAGE_BYTES, ROOM_BYTES, ROOM_STRIDE, room_at
from apps.chains.agent.shared.runs import PathRun
from apps.chains.engine.fields import Field
from apps.chains.engine.packets.packet import Packet, parse
from apps.chains.engine.packets.protocols import TCP, UDP
from apps.chains.engine.plane.merging import RESTART_AFTER_US, Conflict, Fate, merge_packets
from apps.chains.engine.plane.operators import NEXT_MAX, Operator, OperatorKind
from apps.chains.engine.plane.shim import BRANCH_AT, DROPPED_BY_UNKNOWN, FLAGS_AT, HEADER_BYTES
from nfvportal.datapath.plane.bursts import FRAMES_MAX
from nfvportal.datapath.plane.frame_ring import HELD_MAX
from nfvportal.datapath.plane.headers import (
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
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import add64, load8, load64, net16, store8, store64
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word, words
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import memcmp, memcpy

MERGED, DROPPED, CONFLICT, LOST, TIMED_OUT, LATE, TABLE_FULL = range(7)
NAMES: Final = (Fate.MERGED, Fate.DROPPED, Fate.CONFLICT, Fate.LOST, Fate.TIMED_OUT, "late", "table_full")
WAITS_MAX: Final = 512
# The fields that the fast path merges.
FIELDS: Final = (Field.IP_SRC, Field.IP_DST, Field.SRC_PORT, Field.DST_PORT, Field.IP_TOS)
_FIELD_COUNT: Final = len(FIELDS)
_TOS, OTHER = 4, 1 << 5
_HEADER_MAX: Final = Out.copies - Out.headers
_PLACES: Final = 4096
# What was sent lately may still lie in the places before the first.
_DEPTH_MAX: Final = _PLACES - FRAMES_MAX - 1
_NO_ID: Final = 1 << 62


class _Branch(Record):
    first = word()  # running numbers of its entries
    next = word()
    newest_id = word()
    accepted_ns = word()


class _Entry(Record):
    size = word()
    packet_id = word()
    came_ns = word()
    flags = word()
    shim = room(HELD_MAX, align=LINE_BYTES)


class MergeRecord(Record):
    """One merge."""

    exit = word()
    branch_count = word()
    base = word()
    has_ttl = word()
    timeout_ns = word()
    is_asked = word()
    last_id = word()
    entered = word()
    fates = words(len(NAMES))
    waits_ns = words(WAITS_MAX)
    owners = words(_FIELD_COUNT)  # the branch that writes each field last; -1 for the base
    writes = words(NEXT_MAX)  # of each branch, a bit for each field
    branches = room(NEXT_MAX * _Branch.BYTES)
    entries = room(0, align=PAGE_BYTES)


assert _Entry.BYTES <= ROOM_BYTES


@inlined
def _entry_at(merge: int, branch: int, number: int) -> int:
    return merge + MergeRecord.entries + room_at(branch * _PLACES + (number & (_PLACES - 1)))


@inlined
def head_id(merge: int, branch: int) -> int:
    """Return the id of the oldest packet of a branch; ``_NO_ID`` where none waits."""
    queue = merge + MergeRecord.branches + branch * _Branch.BYTES
    first = load64(queue + _Branch.first)
    return (
        _NO_ID
        if first == load64(queue + _Branch.next)
        else load64(_entry_at(merge, branch, first) + _Entry.packet_id)
    )


@inlined
def _follow_restart(outbox: int, merge: int, queue: int, packet_id: int) -> None:
    """Let a branch go back to a lower id if it is empty and quiet: the higher ones were another classifier's."""
    quiet_ns = load64(outbox + Out.now_ns) - load64(queue + _Branch.accepted_ns)
    if quiet_ns >= 1000 * RESTART_AFTER_US and load64(queue + _Branch.first) == load64(queue + _Branch.next):
        store64(queue + _Branch.newest_id, 0)
        store64(merge + MergeRecord.last_id, min(load64(merge + MergeRecord.last_id), packet_id - 1))


@inlined
def join(outbox: int, merge: int, shim: int, size: int, flags: int) -> None:
    """Take a frame of a branch."""
    branch, packet_id = load8(shim + BRANCH_AT), id_of(shim)
    queue = merge + MergeRecord.branches + branch * _Branch.BYTES
    add64(merge + MergeRecord.entered, 1)
    if branch < load64(merge + MergeRecord.branch_count) and packet_id < load64(queue + _Branch.newest_id):
        _follow_restart(outbox, merge, queue, packet_id)
    if branch >= load64(merge + MergeRecord.branch_count) or packet_id <= max(
        load64(merge + MergeRecord.last_id), load64(queue + _Branch.newest_id)
    ):
        add64(merge + MergeRecord.fates + 8 * LATE, 1)
        return
    place = load64(queue + _Branch.next)
    if place - load64(queue + _Branch.first) >= _DEPTH_MAX:
        add64(merge + MergeRecord.fates + 8 * TABLE_FULL, 1)
        return
    entry = _entry_at(merge, branch, place)
    store64(entry + _Entry.size, size)
    store64(entry + _Entry.packet_id, packet_id)
    store64(entry + _Entry.flags, flags)
    store64(entry + _Entry.came_ns, load64(outbox + Out.now_ns))
    memcpy(entry + _Entry.shim, shim, size)
    store64(queue + _Branch.accepted_ns, load64(outbox + Out.now_ns))
    store64(queue + _Branch.newest_id, packet_id)
    store64(queue + _Branch.next, place + 1)
    decide(outbox, merge)


@compiled
def decide(outbox: int, merge: int) -> None:
    """Decide packets for as long as the oldest ones of all branches tell."""
    while not load64(merge + MergeRecord.is_asked):
        lowest = highest = head_id(merge, 0)
        for branch in range(1, load64(merge + MergeRecord.branch_count)):
            packet_id = head_id(merge, branch)
            lowest, highest = min(lowest, packet_id), max(highest, packet_id)
        if highest == _NO_ID:
            return
        fate = LOST if lowest != highest else _compare(merge)
        if fate == CONFLICT and _fuse(merge, outbox + Out.seen):
            fate = MERGED
        if fate == CONFLICT:
            store64(merge + MergeRecord.is_asked, 1)
            store64(outbox + Out.is_asked, 1)
        else:
            release(outbox, merge, lowest, fate)


@inlined
def _compare(merge: int) -> int:
    """Return what becomes of a packet that all branches have delivered; CONFLICT where bytes differ."""
    base = _entry_at(
        merge,
        load64(merge + MergeRecord.base),
        load64(merge + MergeRecord.branches + load64(merge + MergeRecord.base) * _Branch.BYTES),
    )
    size, is_alike = load64(base + _Entry.size), not load64(merge + MergeRecord.has_ttl)
    for branch in range(load64(merge + MergeRecord.branch_count)):
        entry = _entry_at(merge, branch, load64(merge + MergeRecord.branches + branch * _Branch.BYTES))
        flags = load8(entry + _Entry.shim + FLAGS_AT)
        if flags & NIL:
            return DROPPED
        if is_alike and entry != base:
            length = load64(entry + _Entry.size)
            is_alike = length == size or (flags & HEADER_ONLY != 0 and length < size)
            if is_alike:
                shorter = length - HEADER_BYTES
                is_alike = (
                    memcmp(entry + _Entry.shim + HEADER_BYTES, base + _Entry.shim + HEADER_BYTES, shorter)
                    == 0
                )
    return MERGED if is_alike else CONFLICT


@inlined
def _head_of(merge: int, branch: int) -> int:
    """Return the oldest packet of a branch."""
    entry = _entry_at(merge, branch, load64(merge + MergeRecord.branches + branch * _Branch.BYTES))
    return entry + _Entry.shim + HEADER_BYTES


@inlined
def _size_of(frame: int) -> int:
    """Return the length, with its shim, of a packet that ``_head_of`` returned."""
    return load64(frame - HEADER_BYTES - _Entry.shim + _Entry.size)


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
    writes = load64(merge + MergeRecord.writes + 8 * one) | load64(merge + MergeRecord.writes + 8 * other)
    left, right, scratch = _head_of(merge, one), _head_of(merge, other), seen + SEEN_BYTES
    rest = min(_size_of(left), _size_of(right)) - HEADER_BYTES - header
    if writes & OTHER or rest < 0:
        return 0
    memcpy(scratch, right, header)
    for field in range(_FIELD_COUNT):
        place = _place_of(seen, field)
        if writes >> field & 1 and place:
            memcpy(scratch + (place >> 5), left + (place >> 5), place & 31)
    if load64(seen + VERSION) == 4:
        memcpy(scratch + load64(seen + L3) + 10, left + load64(seen + L3) + 10, 2)
    if load64(seen + L4_SUM):
        memcpy(scratch + load64(seen + L4_SUM), left + load64(seen + L4_SUM), 2)
    return 0 if memcmp(scratch, left, header) | memcmp(right + header, left + header, rest) else 1


@inlined
def _fuse(merge: int, seen: int) -> int:
    """Give the base the fields that others have the last word on; return whether that is all there is to do."""
    count, frame = load64(merge + MergeRecord.branch_count), _head_of(merge, load64(merge + MergeRecord.base))
    size = _size_of(frame) - HEADER_BYTES
    if load64(merge + MergeRecord.has_ttl) or not read_plain(frame, size, seen):
        return 0
    header = header_bytes(frame, seen)
    if header > _HEADER_MAX:
        return 0
    for one in range(count):
        for other in range(one + 1, count):
            if not _agree(merge, one, other, header, seen):
                return 0
    for field in range(_FIELD_COUNT):
        branch, place = load64(merge + MergeRecord.owners + 8 * field), _place_of(seen, field) >> 5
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
def release(outbox: int, merge: int, packet_id: int, fate: int) -> None:
    """Let a packet whose branches are the oldest go on, as a nil if it was not merged."""
    chosen, dropped_by, traced = 0, DROPPED_BY_UNKNOWN, 0
    first_nil, is_cause_unknown = 0, False
    first_ns, last_ns = _NO_ID, 0
    dropped_segments = segment_dropper = 0
    for branch in range(load64(merge + MergeRecord.branch_count)):
        if head_id(merge, branch) != packet_id:
            continue
        queue = merge + MergeRecord.branches + branch * _Branch.BYTES
        entry = _entry_at(merge, branch, load64(queue + _Branch.first))
        store64(queue + _Branch.first, load64(queue + _Branch.first) + 1)
        flags, came_ns = load64(entry + _Entry.flags), load64(entry + _Entry.came_ns)
        dropped_segments |= dropped_of(flags)
        segment_dropper = segment_dropper or flags >> DROPPER_SHIFT
        first_ns, last_ns, traced = min(first_ns, came_ns), max(last_ns, came_ns), traced | (flags & TRACED)
        if fate == DROPPED and flags & NIL:
            nf_index = load8(entry + _Entry.shim + HEADER_BYTES)
            is_cause_unknown |= nf_index == DROPPED_BY_UNKNOWN
            if nf_index < dropped_by:
                first_nil, dropped_by = entry, nf_index
        if not chosen or branch == load64(merge + MergeRecord.base):
            chosen = entry
    store64(merge + MergeRecord.last_id, packet_id)
    shim, size = chosen + _Entry.shim, load64(chosen + _Entry.size)
    flags = load64(chosen + _Entry.flags) & (1 << DROPPED_SHIFT) - 1 | traced
    if fate == MERGED:
        flags |= dropped_segments << DROPPED_SHIFT | segment_dropper << DROPPER_SHIFT
        merged = load64(merge + MergeRecord.fates + 8 * MERGED)
        store64(merge + MergeRecord.waits_ns + 8 * (merged % WAITS_MAX), last_ns - first_ns)
    elif first_nil and not is_cause_unknown:  # it may carry a reply
        shim, size = first_nil + _Entry.shim, load64(first_nil)
        flags = load8(shim + FLAGS_AT) | traced
    else:
        flags, size = NIL | traced, HEADER_BYTES + 1
        store8(shim + HEADER_BYTES, dropped_by)
    add64(merge + MergeRecord.fates + 8 * fate, 1)
    if traced:
        tell(outbox, merge, shim, flags)
    pass_on(outbox, load64(merge + MergeRecord.exit), shim, size, flags)


@inlined
def give_up(outbox: int, merge: int) -> None:
    """Decide what waits for a branch that was silent for too long."""
    while not load64(merge + MergeRecord.is_asked):
        lowest, came_ns = head_id(merge, 0), load64(outbox + Out.now_ns)
        for branch in range(1, load64(merge + MergeRecord.branch_count)):
            lowest = min(lowest, head_id(merge, branch))
        for branch in range(load64(merge + MergeRecord.branch_count)):
            if head_id(merge, branch) == lowest != _NO_ID:
                came_ns = min(
                    came_ns, load64(_head_of(merge, branch) - _Entry.shim - HEADER_BYTES + _Entry.came_ns)
                )
        if came_ns + load64(merge + MergeRecord.timeout_ns) > load64(outbox + Out.now_ns):
            return
        release(outbox, merge, lowest, TIMED_OUT)
        decide(outbox, merge)


class Merge:
    """One merge of one path and epoch."""

    def __init__(self, run: PathRun, operator: Operator, exit: Exit) -> None:
        assert operator.merge is not None
        self.run, self.operator, self.exit, self.rule = run, operator, exit, operator.merge
        self._memory = SharedMemory(MergeRecord.entries + self.rule.branch_count * _PLACES * ROOM_STRIDE)
        self.address = self._memory.address
        self._memory.fill(
            {
                MergeRecord.exit: exit.address,
                MergeRecord.branch_count: self.rule.branch_count,
                MergeRecord.base: self.rule.base,
                MergeRecord.has_ttl: self.rule.ttl_decrements > 0,
                MergeRecord.timeout_ns: run.spec.timeout_us * 1000,
            }
        )
        last = dict(self.rule.overlays)
        known = frozenset(FIELDS)
        writes = [
            sum(1 << bit for bit, field in enumerate(FIELDS) if field in fields)
            | (0 if fields <= known else OTHER)
            for fields in self.rule.writes
        ]
        owners = [last.get(field, -1) for field in FIELDS]
        self._memory.write(MergeRecord.owners, array("q", owners).tobytes())
        self._memory.write(MergeRecord.writes, array("q", writes).tobytes())
        self._counted = [0] * (1 + len(NAMES))

    def _of_branches(self, field: int) -> list[int]:
        """Return a field of each ``_Branch``."""
        first = MergeRecord.branches + field
        return [self._memory.get(first + branch * _Branch.BYTES) for branch in range(self.rule.branch_count)]

    def _heads(self) -> list[int]:
        """Return where the entries lie that are to be merged."""
        return [_entry_at(0, branch, first) for branch, first in enumerate(self._of_branches(_Branch.first))]

    def merge(self) -> int | Conflict:
        """Merge packets whose branches differ, in the place of the base; return the fate."""
        heads = self._heads()
        merged = merge_packets(
            self.rule, [self._packet(at) for at in heads], is_checked=self.run.spec.is_checked
        )
        if isinstance(merged, Conflict):
            return merged
        at = heads[self.rule.base]
        self._memory.set(at + _Entry.size, HEADER_BYTES + len(merged.data))
        self._memory.write(at + _Entry.shim + HEADER_BYTES, bytes(merged.data))
        return MERGED

    def conflict(self, found: Conflict) -> dict[str, object]:
        """Return what is told of an undeclared write."""
        return {
            "path": self.run.spec.path,
            "epoch": self.run.spec.epoch,
            "chain": self.run.spec.chain,
            "operator": self.operator.id,
            "branches": list(found.suspects),
            "nf_indexes": sorted(_behind(self.run, self.operator.id, set(found.suspects))),
            "field": found.field.value,
            "packet_id": self._memory.get(self._heads()[0] + _Entry.packet_id),
        }

    def _packet(self, at: int) -> Packet:
        frame = self._memory.read(at + _Entry.shim, self._memory.get(at + _Entry.size))
        return parse(frame[HEADER_BYTES:], bool(frame[FLAGS_AT] & HEADER_ONLY))

    @property
    def is_asked(self) -> bool:
        """Whether its oldest packet waits for ``merge``."""
        return self._memory.get(MergeRecord.is_asked) != 0

    @property
    def depth(self) -> int:
        """Packets and nils that wait."""
        return sum(self._of_branches(_Branch.next)) - sum(self._of_branches(_Branch.first))

    def count(self) -> None:
        """Bring counters and waits up to date."""
        now = [self._memory.get(MergeRecord.entered), *self._memory.get_array(MergeRecord.fates, len(NAMES))]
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
        waits = self._memory.get_array(MergeRecord.waits_ns, WAITS_MAX)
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
