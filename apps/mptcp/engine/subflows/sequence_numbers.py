"""What a number space of a subflow learns from mappings and acknowledgements.

Numbers are unsigned 64 bits and compared by signed difference, so that they may wrap. A number of 32 bits is taken as
the one nearest to the highest so far; the first of 64 bits lifts all that came before.
"""

from typing import Any, Final

import numpy as np

from apps.mptcp.engine.packets.records import Has
from apps.mptcp.engine.subflows import layout
from apps.mptcp.engine.subflows.fallback import INFINITE_MAPPING, fall_back
from apps.mptcp.engine.thresholds import OUTLIER_BYTES, OUTLIERS_BELIEVED
from nfvportal.datapath.plane.jit.kernels import inlined

PAST_STEP_US: Final = 1_000_000
NEVER_US: Final = -(1 << 62)


@inlined
def lift(space: Any, value: Any, is_64: Any) -> Any:
    """Return a number unwrapped beside those of its space; a first one of 64 bits lifts the others."""
    if space.points == 0:
        space.is_64 = np.uint8(1 if is_64 else 0)
        return value
    if is_64 and space.is_64 == 1:
        return value
    near = np.int64(np.int32(np.uint32(value) - np.uint32(space.hi)))
    if not is_64:
        return space.hi + np.uint64(near)
    shift = value - np.uint64(near) - space.hi
    space.lo += shift
    space.hi += shift
    space.data_lo += shift
    space.data_hi += shift
    space.fin += shift
    for index in range(layout.PAST):
        space.past_hi[index] += shift
    space.is_64 = np.uint8(1)
    return value


@inlined
def add_span(space: Any, first: Any, after: Any, at_us: Any, is_in_order: Any) -> bool:
    """Let a space learn unwrapped numbers; returns False for such as are too far away to believe.

    Numbers that are learned out of their order (``is_in_order``) make no point in time.
    """
    if space.points > 0:
        low, high = space.lo, space.hi
        above, below = np.int64(after - high), np.int64(low - first)
        if above <= OUTLIER_BYTES and below <= OUTLIER_BYTES and above >= -(1 << 62):
            # Chosen, not branched: which packets carry the numbers on is nothing a processor could guess.
            space.hi = after if above > 0 else high
            space.hi_us = at_us if above > 0 else space.hi_us
            space.lo = first if below > 0 else low
            space.first_us = min(space.first_us, at_us)
            space.last_us = max(space.last_us, at_us)
            space.outliers = np.uint8(0)
            space.points += np.uint32(1)
            # Below the highest: sent again, perhaps, and no word of how far the connection is now.
            if is_in_order and at_us - space.pushed_us >= PAST_STEP_US and above >= 0:
                push(space, at_us)
            return True
        space.outliers += np.uint8(1)
        if space.outliers < OUTLIERS_BELIEVED:
            return False
        forget(space)
    space.lo = first
    space.hi = after
    space.first_us = at_us
    space.last_us = at_us
    space.hi_us = at_us
    space.points = np.uint32(1)
    if is_in_order:
        push(space, at_us)
    return True


@inlined
def forget(space: Any) -> None:
    """Drop all numbers of a space."""
    space.points = np.uint32(0)
    space.data_points = np.uint32(0)
    space.past_count = np.uint8(0)
    space.pushed_us = NEVER_US
    space.outliers = np.uint8(0)


@inlined
def push(space: Any, at_us: Any) -> None:
    """Keep (time, highest so far) as the last point; the oldest makes room."""
    if space.past_count == layout.PAST:
        for k in range(layout.PAST - 1):
            space.past_us[k], space.past_hi[k] = space.past_us[k + 1], space.past_hi[k + 1]
    else:
        space.past_count += np.uint8(1)
    last = np.int64(space.past_count) - 1
    space.past_us[last], space.past_hi[last] = at_us, space.hi
    space.pushed_us = at_us


@inlined
def count_points(space: Any) -> Any:
    """Return how many points in time a space tells: those kept, and the highest number, where it is newer."""
    kept = np.int64(space.past_count)
    has_newer = space.points > 0 and (kept == 0 or space.hi_us > space.past_us[kept - 1])
    return kept + 1 if has_newer else kept


@inlined
def point(space: Any, k: Any) -> Any:
    """Return (time, highest number so far) of a point, the oldest first."""
    return (space.past_us[k], space.past_hi[k]) if k < space.past_count else (space.hi_us, space.hi)


@inlined
def exact_offset(row: Any, side: Any, seq: Any, ssn: Any, map_bytes: Any, payload: Any) -> Any:
    """Return how far into its mapping a packet is: segmentation offload repeats one mapping over many packets.

    Without SYN the initial sequence number is taken as the lowest that mappings allow.
    """
    start = seq - ssn
    if row.flags & (layout.ISN_A << side) == 0:
        guess = layout.GUESS_A << side
        if row.flags & guess == 0 or np.int32(start - row.isn[side]) < 0:
            row.isn[side] = start
            row.flags |= guess
    offset = np.int64(np.int32(start - row.isn[side]))
    return offset if offset >= 0 and offset + payload <= map_bytes else np.int64(0)


@inlined
def add_mapping(row: Any, side: Any, packet: Any) -> bool:
    """Let the sender's space learn a mapping; returns False for numbers too far away to believe."""
    if packet.map_bytes == 0:  # from here on nothing is mapped any more
        fall_back(row, INFINITE_MAPPING, packet.at_us)
    number = lift(row.space[side], packet.dsn, (packet.has & Has.DSN_64) != 0)
    return add_data(row, side, packet, number, packet.ssn, True)


@inlined
def add_data(row: Any, side: Any, packet: Any, number: Any, ssn: Any, is_in_order: Any) -> bool:
    """Let the sender's space learn what a packet carries of a mapping that begins with an unwrapped number."""
    space = row.space[side]
    payload, length, offset = np.int64(packet.payload_bytes), np.int64(packet.map_bytes), np.int64(0)
    is_carried = payload > 0 and length > 0
    if is_carried:
        offset = exact_offset(row, side, packet.seq, ssn, length, payload)
        length = min(payload, length - offset)
    first = number + np.uint64(offset)
    after = first + np.uint64(length)
    if not add_span(space, first, after, packet.at_us, is_in_order):
        return False
    if is_carried:
        add_carried(space, first, after, np.uint64(ssn) + np.uint64(offset), np.uint64(length))
    return True


@inlined
def add_carried(space: Any, first: Any, after: Any, ssn: Any, length: Any) -> None:
    """Let a space learn that a mapping's bytes were carried, with their subflow sequence number."""
    if space.data_points == 0:
        space.data_lo, space.data_hi = first, after
        space.ssn_lo, space.ssn_hi = ssn, ssn + length
    else:
        ssn_lo, ssn_hi, data_lo, data_hi = space.ssn_lo, space.ssn_hi, space.data_lo, space.data_hi
        ssn = ssn_hi + np.uint64(np.int64(np.int32(np.uint32(ssn) - np.uint32(ssn_hi))))
        space.ssn_lo = ssn if np.int64(ssn - ssn_lo) < 0 else ssn_lo
        space.ssn_hi = ssn + length if np.int64(ssn + length - ssn_hi) > 0 else ssn_hi
        space.data_lo = first if np.int64(first - data_lo) < 0 else data_lo
        space.data_hi = after if np.int64(after - data_hi) > 0 else data_hi
    space.data_points += np.uint32(1)


@inlined
def add_data_fin(row: Any, side: Any, packet: Any) -> bool:
    """Keep the number of a DATA_FIN; returns whether it is new."""
    space = row.space[side]
    number = lift(space, packet.dsn, (packet.has & Has.DSN_64) != 0)
    length = np.int64(packet.map_bytes)
    if length > 1:
        number += np.uint64(length - 1)
    if space.has_fin == 1 and space.fin == number:
        return False
    space.fin = number
    space.has_fin = np.uint8(1)
    return True


@inlined
def add_ack(row: Any, side: Any, packet: Any) -> bool:
    """Let the other side's space learn a DATA_ACK."""
    space = row.space[1 - side]
    number = lift(space, packet.data_ack, (packet.has & Has.DATA_ACK_64) != 0)
    if not add_span(space, number, number, packet.at_us, True):
        return False
    if space.has_fin == 1 and np.int64(number - space.fin) > 0:
        space.is_fin_acked = np.uint8(1)
    return True
