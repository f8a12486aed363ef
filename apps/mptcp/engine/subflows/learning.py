"""The loop over packets: find or make the subflow, and let its record learn what the packet says.

Tens of nanoseconds per packet. What needs more than arithmetic (keys, tokens, addresses) is handed on as *news*: the
packet's index, the subflow's row and why.
"""

from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from apps.mptcp.engine.packets.records import Has, TcpFlag
from apps.mptcp.engine.subflows import fallback, layout
from apps.mptcp.engine.subflows.fallback import is_unmapped
from apps.mptcp.engine.subflows.port_reuse import has_jumped, is_new_epoch
from apps.mptcp.engine.subflows.sequence_numbers import add_ack, add_data_fin, add_mapping, forget
from apps.mptcp.engine.thresholds import QUIET_US
from nfvportal.datapath.plane.jit.kernels import compiled, inlined

Rows = NDArray[Any]

# Why a packet is news, bit by bit.
NEWS_SUBFLOW, NEWS_KEY, NEWS_JOIN, NEWS_CLOSED, NEWS_DATA_FIN, NEWS_ADDRESS = (1 << bit for bit in range(6))
NEWS_OF_B: Final = 1 << 6  # sent by side b

# Indexes of the table's ``state``: records from ``USED`` on were never used; a free one names the next by ``packets``.
USED, LIVE, NEXT_ID, FIRST_FREE, SLOTS_TAKEN = range(5)

# Indexes of ``counts``.
PACKETS, WITHOUT_SUBFLOW, DUPLICATES, OUTLIERS, REFUSED, NEW_EPOCHS = range(6)
COUNT_NAMES: Final = (
    "packets", "packets_without_subflow", "duplicates", "outliers", "subflows_refused", "epochs_renewed",
)  # fmt: skip

# Packets of the last seconds, by the lowest bits of their hash.
SEEN: Final = np.dtype([("hash", "u8"), ("at_us", "i8"), ("observer", "u2")], align=True)
SEEN_SLOTS: Final = 1 << 16
SEEN_US: Final = 10_000_000

_NOT_MPTCP = Has.TRUNCATED | Has.MALFORMED
_NUMBERS = Has.DSN | Has.DSN_64 | Has.DATA_ACK | Has.DATA_ACK_64


class Table(NamedTuple):
    """All subflows with their hash, as compiled functions take them; see ``table.SubflowTable``."""

    rows: Any
    slots: Any
    state: Any
    counts: Any


@inlined
def mix(value: Any) -> Any:
    """Scatter 64 bits (the finaliser of splitmix64)."""
    value = (value ^ (value >> np.uint64(30))) * np.uint64(0xBF58476D1CE4E5B9)
    value = (value ^ (value >> np.uint64(27))) * np.uint64(0x94D049BB133111EB)
    return value ^ (value >> np.uint64(31))


@inlined
def flow_hash(ends: Any) -> Any:
    """Hash a 4-tuple, given as by ``ends_of``."""
    a_hi, a_lo, b_hi, b_lo, ports = ends
    value = (a_lo + ports) * np.uint64(0x9E3779B97F4A7C15) ^ a_hi
    other = (b_lo ^ (ports << np.uint64(29))) * np.uint64(0xBF58476D1CE4E5B9) ^ b_hi
    return mix(value ^ other << np.uint64(1) ^ other >> np.uint64(31))


@inlined
def learn(row: Any, side: Any, packet: Any, counts: Any) -> Any:
    """Let a subflow's record learn a packet; returns why it is news, 0 for most."""
    news = learn_opening(row, side, packet)
    learn_numbers(row, side, packet, counts)
    if packet.has & Has.DATA_FIN != 0 and add_data_fin(row, side, packet):
        news |= NEWS_DATA_FIN
    return news | learn_closing(row, side, packet)


@inlined
def is_plain(packet: Any) -> bool:
    """Return whether a packet says nothing but numbers."""
    opens_or_ends = TcpFlag.SYN | TcpFlag.FIN | TcpFlag.RST
    return bool(packet.has & ~(_NUMBERS | _NOT_MPTCP) == 0 and packet.tcp_flags & opens_or_ends == 0)


@inlined
def learn_numbers(row: Any, side: Any, packet: Any, counts: Any) -> None:
    """Let a subflow's record learn that there was a packet, and its mapping and DATA_ACK."""
    row.first_us = min(row.first_us, packet.at_us)
    row.last_us = max(row.last_us, packet.at_us)
    row.packets += 1
    if packet.has & Has.DSN != 0 and not add_mapping(row, side, packet):
        counts[OUTLIERS] += 1
    if packet.has & Has.DATA_ACK != 0 and not add_ack(row, side, packet):
        counts[OUTLIERS] += 1


@inlined
def learn_opening(row: Any, side: Any, packet: Any) -> Any:
    """Learn what SYN, keys, joins and addresses say; returns why it is news."""
    has, tcp = packet.has, packet.tcp_flags
    news = 0
    if tcp & TcpFlag.SYN != 0:
        row.isn[side] = packet.seq
        row.flags |= layout.ISN_A << side
        row.flags |= np.uint32(layout.CLIENT_A << (1 - side if tcp & TcpFlag.ACK != 0 else side))
        is_opening = row.flags & (layout.OPENED | layout.JOINED) == layout.OPENED
        if is_opening and tcp & TcpFlag.ACK != 0 and has & (Has.CAPABLE | Has.TRUNCATED) == 0:
            is_mirrored = has & Has.MALFORMED != 0
            fallback.fall_back(
                row, fallback.MIRRORED_OPTIONS if is_mirrored else fallback.PLAIN_ANSWER, packet.at_us
            )
    if has & Has.CAPABLE != 0:
        row.flags |= layout.OPENED
    if has & Has.JOIN != 0:
        row.flags |= layout.JOINED
        if tcp & TcpFlag.SYN != 0:
            news |= NEWS_JOIN
    if has & (Has.KEY | Has.PEER_KEY | Has.CAPABLE_MAP) != 0:
        news |= NEWS_KEY
    if has & Has.REMOVE_ADDR != 0 or has & (Has.ADD_ADDR | Has.ADD_ADDR_ECHO) == Has.ADD_ADDR:
        news |= NEWS_ADDRESS
    return news


@inlined
def learn_closing(row: Any, side: Any, packet: Any) -> Any:
    """Learn priorities and ends; returns why it is news."""
    has = packet.has
    news = 0
    if has & (Has.PRIO | Has.JOIN) != 0:
        if has & Has.BACKUP != 0:
            row.flags |= layout.BACKUP_A << side
        elif has & Has.PRIO != 0:
            row.flags &= ~(layout.BACKUP_A << side)
    if has & Has.FASTCLOSE != 0:
        row.flags |= layout.FASTCLOSED
    if has & Has.FAIL != 0:
        fallback.fall_back(row, fallback.CHECKSUM, packet.at_us)
    if has == 0 and packet.tcp_flags & TcpFlag.FIN != 0 and is_unmapped(row, side, packet):
        fallback.fall_back(row, fallback.NO_OPTIONS, packet.at_us)
    is_over = packet.tcp_flags & (TcpFlag.FIN | TcpFlag.RST) != 0 or has & Has.TCPRST != 0
    if is_over and row.flags & layout.CLOSED == 0:
        row.flags |= layout.CLOSED
        news |= NEWS_CLOSED
    return news


@inlined
def is_duplicate(packet: Any, hashed: Any, seen: Any) -> bool:
    """Return whether another observation point saw this very packet within seconds."""
    value = hashed ^ (np.uint64(packet.seq) << np.uint64(32)) ^ np.uint64(packet.ack)
    value = mix(value + packet.dsn * np.uint64(0x9E3779B97F4A7C15) + packet.data_ack)
    value = mix(value ^ np.uint64(packet.has) ^ (np.uint64(packet.payload_bytes) << np.uint64(32)))
    value ^= np.uint64(packet.tcp_flags)
    one = seen[value & np.uint64(SEEN_SLOTS - 1)]
    if one.hash == value and abs(packet.at_us - one.at_us) < SEEN_US:
        return bool(one.observer != packet.observer)
    one.hash, one.at_us, one.observer = value, packet.at_us, packet.observer
    return False


@inlined
def ends_of_row(row: Any) -> Any:
    """Return (a_hi, a_lo, b_hi, b_lo, ports) of a subflow's 4-tuple; ports holds a's in the upper half."""
    ports = np.uint64(row.a_port) << np.uint64(16) | np.uint64(row.b_port)
    return row.a_hi, row.a_lo, row.b_hi, row.b_lo, ports


@inlined
def find_slot(rows: Rows, slots: Any, hashed: Any, ends: Any) -> Any:
    """Return the slot of a 4-tuple, or -1 - the slot where it may be put."""
    mask = len(slots) - 1
    place: Any = np.int64(hashed & np.uint64(mask))
    vacant: Any = -1
    while True:
        index = slots[place]
        if index == layout.EMPTY:
            return -1 - (vacant if vacant >= 0 else place)
        if index == layout.DELETED:
            if vacant < 0:
                vacant = place
        elif ends_of_row(rows[index]) == ends:
            return place
        place = (place + 1) & mask


@inlined
def take_row(table: Any) -> Any:
    """Return a cleared record for a new subflow, or -1 when none is left."""
    rows, state = table.rows, table.state
    index = state[FIRST_FREE]
    if index >= 0:
        state[FIRST_FREE] = rows[index].packets
    elif state[USED] < len(rows):
        index = state[USED]
        state[USED] += 1
    else:
        return -1
    state[LIVE] += 1
    row = rows[index]
    row.id = state[NEXT_ID]
    state[NEXT_ID] += 1
    row.packets = 0
    row.observers = np.uint64(0)
    row.flags = np.uint32(0)
    row.epoch = np.uint32(0)
    row.fallback = np.uint8(0)
    for side in range(2):
        row.address_id[side] = -1
        space = row.space[side]
        forget(space)
        space.is_64 = np.uint8(0)
        space.has_fin = np.uint8(0)
        space.is_fin_acked = np.uint8(0)
        space.has_start = np.uint8(0)
    return index


@inlined
def side_of(packet: Any) -> Any:
    """Return which side sent a packet: 0, side a, is the lower (address, port). Without a branch to be guessed."""
    is_lower = (packet.src_lo < packet.dst_lo) | (
        (packet.src_lo == packet.dst_lo) & (packet.src_port <= packet.dst_port)
    )
    is_lower = (packet.src_hi < packet.dst_hi) | ((packet.src_hi == packet.dst_hi) & is_lower)
    return np.int64(not is_lower)


@inlined
def ends_of(packet: Any, side: Any) -> Any:
    """Return (a_hi, a_lo, b_hi, b_lo, ports) of a packet's 4-tuple."""
    src, dst = np.uint64(packet.src_port), np.uint64(packet.dst_port)
    turn = np.uint64(0) - np.uint64(side)  # all bits or none
    hi, lo = (packet.src_hi ^ packet.dst_hi) & turn, (packet.src_lo ^ packet.dst_lo) & turn
    ports = (src << np.uint64(16) | dst) ^ ((src ^ dst) * np.uint64(0x10001) & turn)
    return packet.src_hi ^ hi, packet.src_lo ^ lo, packet.dst_hi ^ hi, packet.dst_lo ^ lo, ports


@inlined
def find_or_make(table: Any, packet: Any, side: Any, idle_us: Any, hashed: Any, ends: Any) -> Any:
    """Return the row of a packet's subflow, -1 when it is none, -2 when the table is full, -3 - row for a new one."""
    rows, slots, state, counts = table.rows, table.slots, table.state, table.counts
    place = find_slot(rows, slots, hashed, ends)
    is_mptcp = packet.has & ~_NOT_MPTCP != 0
    epoch = np.uint32(0)
    if place >= 0:
        index = np.int64(slots[place])
        row = rows[index]
        if not is_new_epoch(row, side, packet, idle_us):
            return index
        if not is_mptcp:
            if packet.tcp_flags & TcpFlag.SYN != 0:  # plain TCP took the 4-tuple over
                row.flags |= layout.CLOSED | layout.REPLACED
                slots[place] = layout.DELETED
            return -1
        epoch = row.epoch + np.uint32(1)
    elif not is_mptcp:
        return -1
    made = take_row(table)
    if made < 0:
        return -2
    if place >= 0:
        rows[slots[place]].flags |= layout.CLOSED | layout.REPLACED
        counts[NEW_EPOCHS] += 1
        slots[place] = made
    else:
        if slots[-1 - place] == layout.EMPTY:
            state[SLOTS_TAKEN] += 1
        slots[-1 - place] = made
    row = rows[made]
    row.a_hi, row.a_lo, row.b_hi, row.b_lo = ends[0], ends[1], ends[2], ends[3]
    row.a_port, row.b_port = np.uint16(ends[4] >> np.uint64(16)), np.uint16(ends[4] & np.uint64(0xFFFF))
    row.epoch = epoch
    row.first_us = packet.at_us
    row.last_us = packet.at_us
    return -3 - made


@inlined
def run_plain(table: Any, packets: Rows, first: int, bits: Any, quiet_us: int, now_us: int) -> int:
    """Take packets from ``first`` on while they say nothing but numbers, of known subflows; returns how many.

    Nearly all do, and a loop of their own leaves them the processor's registers: a sixth less time.
    """
    rows, slots, counts = table.rows, table.slots, table.counts
    k = first
    while k < len(packets):
        packet = packets[np.uint64(k)]  # unsigned: no look at whether it is negative
        if not is_plain(packet):
            break
        side = side_of(packet)
        ends = ends_of(packet, side)
        place = find_slot(rows, slots, flow_hash(ends), ends)
        if place < 0:
            break
        row = rows[np.uint64(slots[place])]
        if (
            packet.at_us - row.last_us > quiet_us
            or row.flags & layout.CLOSED != 0
            or has_jumped(row, side, packet)
        ):
            break
        row.observers |= np.uint64(1) << np.uint64(bits[packet.observer])
        row.touched_us = now_us
        learn_numbers(row, side, packet, counts)
        k += 1
    counts[PACKETS] += k - first
    return k - first


@compiled
def run(
    table: Any, packets: Rows, first: int, bits: Any, seen: Any, idle_us: int, now_us: int, news: Any
) -> Any:
    """Take packets from ``first`` on until all are done, the table is full, or slots or news run out.

    Returns the index of the next packet, and how many ``news`` there are: index of the packet, row of its subflow, why.
    """
    news_record, news_row, news_why = news
    rows, slots, state, counts = table.rows, table.slots, table.state, table.counts
    k, found, is_deduped = first, 0, len(seen) > 0
    while state[SLOTS_TAKEN] * 2 < len(slots) and found < len(news_record):
        if not is_deduped:
            k += run_plain(table, packets, k, bits, min(idle_us, QUIET_US), now_us)
        if k == len(packets):
            break
        packet = packets[np.uint64(k)]
        side = side_of(packet)
        ends = ends_of(packet, side)
        hashed = flow_hash(ends)
        index = find_or_make(table, packet, side, idle_us, hashed, ends)
        if index == -2:
            break
        counts[PACKETS] += 1
        if index == -1:
            counts[WITHOUT_SUBFLOW] += 1
        else:
            why = 0
            if index <= -3:
                index = -3 - index
                why = NEWS_SUBFLOW
            row = rows[index]
            row.observers |= np.uint64(1) << np.uint64(bits[packet.observer])
            row.touched_us = now_us
            if is_deduped and is_duplicate(packet, hashed, seen):
                counts[DUPLICATES] += 1
            else:
                why |= learn(row, side, packet, counts)
            if why != 0:
                news_record[found], news_row[found] = k, index
                news_why[found] = why | (NEWS_OF_B if side == 1 else 0)
                found += 1
        k += 1
    return k, found


@compiled
def first_unnamed(packets: Rows, bits: Any) -> int:
    """Return the index of the first packet of an observation point without a bit; -1: there is none."""
    for k in range(len(packets)):
        if bits[packets[np.uint64(k)].observer] < 0:
            return k
    return -1


@compiled
def rehash(rows: Rows, used: int, slots: Any) -> Any:
    """Fill empty slots anew from the records in use; returns how many are taken."""
    mask = len(slots) - 1
    taken = 0
    for index in range(used):
        row = rows[index]
        if row.id < 0 or row.flags & layout.REPLACED != 0:
            continue
        place = np.int64(flow_hash(ends_of_row(row)) & np.uint64(mask))
        while slots[place] != layout.EMPTY:
            place = (place + 1) & mask
        slots[place] = index
        taken += 1
    return taken


@compiled
def find_row(rows: Rows, slots: Any, ends: Any) -> Any:
    """Return the row of a 4-tuple's newest epoch, or -1."""
    place = find_slot(rows, slots, flow_hash(ends), ends)
    return np.int64(slots[place]) if place >= 0 else -1


@compiled
def release(table: Any, index: int) -> None:
    """Free a record; its 4-tuple is no longer found."""
    rows, slots, state = table.rows, table.slots, table.state
    row = rows[index]
    ends = ends_of_row(row)
    place = find_slot(rows, slots, flow_hash(ends), ends)
    if place >= 0 and slots[place] == index:  # else the 4-tuple was used again
        slots[place] = layout.DELETED
    row.id, row.packets = -1, state[FIRST_FREE]
    state[FIRST_FREE] = index
    state[LIVE] -= 1
