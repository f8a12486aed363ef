"""Is a packet of the use of a 4-tuple that is on record, or of a later one? A late SYN/ACK is judged here.

Ports are used again. Times alone never say so where numbers can tell: networks are slow, pause for hours, and clocks
jump.
"""

from typing import Any

import numpy as np

from apps.mptcp.engine.packets.records import Has, TcpFlag
from apps.mptcp.engine.subflows import layout
from apps.mptcp.engine.thresholds import (
    IDLE_BYTES_32,
    JUMP_BYTES_32,
    LAG_ONE_DIRECTION_US,
    OUTLIER_BYTES,
    QUIET_US,
)
from nfvportal.datapath.plane.jit.kernels import inlined


@inlined
def is_elsewhere(space: Any, value: Any, is_64: Any, quiet_us: Any, is_idle: bool) -> bool:
    """Return whether a number is where its space cannot have come to since it was last heard of.

    Who was idle (``is_idle``) sent nothing: its number stands where it stood, but for packets that a sample missed.
    """
    if is_64 and space.is_64 == 1:
        return bool(abs(np.int64(value - space.hi)) > OUTLIER_BYTES)
    jump = abs(float(np.int32(np.uint32(value) - np.uint32(space.hi))))
    if is_idle:
        return bool(jump > IDLE_BYTES_32)
    life_us = float(max(space.last_us - space.first_us, 1_000_000))
    carried = float(np.int64(space.hi - space.lo)) / life_us * float(quiet_us)
    return bool(jump > JUMP_BYTES_32 and jump > 16.0 * carried)


@inlined
def has_jumped(row: Any, side: Any, packet: Any) -> bool:
    """Return whether a packet of a busy subflow has a 32-bit number of another connection.

    Linux reuses a port at once, and a sample may miss both the close and the SYN. A record with the numbers of two
    connections would then join them. At 64 bits, ``add_span`` rejects such numbers.
    """
    has, quiet_us = packet.has, packet.at_us - row.last_us
    if (
        has & (Has.DSN | Has.DSN_64) == Has.DSN
        and row.space[side].points > 0
        and is_elsewhere(row.space[side], packet.dsn, False, quiet_us, False)
    ):
        return True
    return bool(
        has & (Has.DATA_ACK | Has.DATA_ACK_64) == Has.DATA_ACK
        and row.space[1 - side].points > 0
        and is_elsewhere(row.space[1 - side], packet.data_ack, False, quiet_us, False)
    )


@inlined
def is_other_syn(row: Any, side: Any, packet: Any, may_be_over: bool) -> bool:
    """Return whether a SYN, or its answer, opens another use of the 4-tuple than the one on record.

    Its numbers tell, however late it comes: the same SYN again has the same one, an answer acknowledges the SYN.
    Where none is known, a pause, a close or data before it decides.
    """
    if row.flags & ((layout.ISN_A | layout.GUESS_A) << side) != 0:
        return bool(row.isn[side] != packet.seq)
    if (
        packet.tcp_flags & TcpFlag.ACK != 0
        and row.flags & ((layout.ISN_A | layout.GUESS_A) << (1 - side)) != 0
    ):
        # Data in the SYN are acknowledged with it, and a guess may be a whole mapping too high.
        ahead = np.int64(np.int32(np.uint32(packet.ack - row.isn[1 - side])))
        return bool(ahead > 0x10000 or ahead < (1 if may_be_over else -0x10000))
    # Numbers of the data stream follow the handshake.
    has_numbers = row.space[0].points > 0 or row.space[1].points > 0
    return bool(may_be_over or (has_numbers and packet.at_us - row.first_us > LAG_ONE_DIRECTION_US))


@inlined
def is_new_epoch(row: Any, side: Any, packet: Any, idle_us: Any) -> bool:
    """Return whether a packet belongs to a later use of the 4-tuple than the record.

    Times alone never say so where numbers can: one clock that jumped would end all that was before.
    """
    quiet = packet.at_us - row.last_us
    may_be_over = quiet > QUIET_US or row.flags & layout.CLOSED != 0
    if packet.tcp_flags & TcpFlag.SYN != 0:
        return is_other_syn(row, side, packet, may_be_over)
    if not may_be_over:
        return has_jumped(row, side, packet)
    has, is_idle, is_told = packet.has, quiet > idle_us, False
    if has & Has.DSN != 0 and row.space[side].points > 0:
        is_told = True
        if is_elsewhere(row.space[side], packet.dsn, has & Has.DSN_64 != 0, quiet, is_idle):
            return True
    if has & Has.DATA_ACK != 0 and row.space[1 - side].points > 0:
        is_told = True
        if is_elsewhere(row.space[1 - side], packet.data_ack, has & Has.DATA_ACK_64 != 0, quiet, is_idle):
            return True
    return bool(is_idle and not is_told)
