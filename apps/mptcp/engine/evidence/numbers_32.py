"""Candidates at 32 bit: connections whose recent numbers meet, and those of which a direction stands at one number.

At 32 bit the circle is full of chance: range overlap alone has a precision of .24 with 200 connections. So what meets
here is only worth a closer look (``movement``), and where both spaces are known must meet in both even for that.

A host that was sent no data answers with the 32-bit number at which that direction stands, on all subflows the same,
for as long as the connection lives. A subflow of which only such an answer was sampled shows nothing else. A stranger
shows it with the probability (La + Lb + 2 delta) / 2^32: where lengths are a few bytes that is as good as a token.
"""

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from apps.mptcp.engine import thresholds
from apps.mptcp.engine.connections.groups import Siblings
from apps.mptcp.engine.evidence.numbers_64 import KNOWN_32, KNOWN_64, UNKNOWN, Units, meeting_intervals
from apps.mptcp.engine.subflows.sequence_numbers import point
from nfvportal.datapath.plane.jit.kernels import compiled

WIDEST_BYTES: Final = 1 << 31


@compiled
def _write_spans(siblings: Any, head: Any, is_recent: bool, lo: Any, length: Any, rate: Any) -> None:
    """Write where each connection's spaces begin, modulo 2^32, how far they reach and how fast they go.

    A length or rate below 0 is unknown.

    Args:
        is_recent: look at the last points only; else at all that was seen.
    """
    rows, following, parity = siblings.rows, siblings.following, siblings.parity
    for u in range(len(head)):
        for side in range(2):
            is_begun, low, high, reference = False, 0.0, 0.0, np.uint32(0)
            rate[u, side] = -1.0
            row = head[u]
            while True:
                space = rows[row].space[side ^ int(parity[row])]
                if space.points > 0:
                    if not is_begun:
                        is_begun, reference = True, np.uint32(space.hi)
                    apart = float(np.int32(np.uint32(space.hi) - reference))
                    oldest = point(space, 0)[1] if is_recent else space.lo
                    low, high = min(low, apart - float(space.hi - oldest)), max(high, apart)
                    if space.last_us > space.first_us:
                        span = max(0.5, float(space.last_us - space.first_us) * 1e-6)
                        rate[u, side] = max(rate[u, side], float(space.hi - space.lo) / span)
                row = following[row]
                if row == head[u]:
                    break
            length[u, side] = high - low if is_begun else -1.0
            lo[u, side] = np.uint32(np.int64(reference) + np.int64(low))


def _spans(
    siblings: Siblings, units: Units, is_recent: bool
) -> tuple[NDArray[Any], NDArray[Any], NDArray[Any]]:
    lo, length, rate = np.empty(units.lo.shape, np.uint32), np.empty(units.lo.shape), np.empty(units.lo.shape)
    _write_spans(siblings, units.head, is_recent, lo, length, rate)
    return lo, length, rate


@compiled
def _overlap(lo_one: Any, length_one: Any, lo_other: Any, length_other: Any) -> bool:
    return bool(
        float(np.uint32(lo_other - lo_one)) <= length_one
        or float(np.uint32(lo_one - lo_other)) <= length_other
    )


@compiled
def _candidates(
    unit: Any, side: Any, order: Any, lo: Any, length: Any, known: Any, spaces: int, is_crowded: Any, out: Any
) -> int:
    count, n = 0, len(order)
    for place in range(n):
        one = order[place]
        u, su = unit[one], side[one]
        before, met = count, 0
        for step in range(1, min(n - 1, thresholds.TRIED_MAX_32) + 1):
            other = order[(place + step) % n]
            v, sv = unit[other], side[other]
            if float(np.uint32(lo[v, sv] - lo[u, su])) > length[u, su]:
                break
            has_both = length[u, 1 - su] >= 0 and length[v, 1 - sv] >= 0
            if u == v or has_both != (spaces == 2):
                continue
            is_wide = known[u, su] == KNOWN_64 and known[v, sv] == KNOWN_64
            if has_both:
                is_wide = is_wide and known[u, 1 - su] == KNOWN_64 and known[v, 1 - sv] == KNOWN_64
            if is_wide or (
                has_both and not _overlap(lo[u, 1 - su], length[u, 1 - su], lo[v, 1 - sv], length[v, 1 - sv])
            ):
                continue
            met += 1
            if met > thresholds.CROWD_MIN:
                is_crowded[u] = 1
            if is_crowded[u] != 0:
                is_crowded[v] = 1
            if met > 2 * thresholds.CROWD_MIN:
                break
            if count < len(out):
                out[count, 0], out[count, 1], out[count, 2] = u, v, su ^ sv
            count += 1
        if is_crowded[u] != 0:
            count = before
    return count


def candidates(siblings: Siblings, units: Units, spaces: int) -> NDArray[np.int64]:
    """Return int64[pairs, 3]: unit, unit, flip, where recent numbers meet at 32 bit.

    Args:
        spaces: 2: in both; 1: in the only one that both units showed.

    Complexity: O(n log n + pairs that meet in one space).
    """
    if spaces == 1 and not ((units.known == UNKNOWN).sum(axis=1) == 1).any():
        return np.zeros((0, 3), np.int64)
    lo, length, rate = _spans(siblings, units, is_recent=True)
    paced = thresholds.AHEAD_S_32 * rate + thresholds.AHEAD_BYTES_32
    wider = np.where(rate >= 0, paced, thresholds.AHEAD_UNPACED_BYTES_32)
    length = np.where(length < 0, -1.0, np.minimum(length + 2.0 * wider, 2.0 * WIDEST_BYTES - 1.0))
    lo -= wider.astype(np.int64).astype(np.uint32)
    place = np.flatnonzero((length >= 0) & (length < WIDEST_BYTES))
    unit, side = place >> 1, place & 1
    order = np.argsort(lo[unit, side])
    out = np.empty((4 * len(unit) + 16, 3), np.int64)
    is_crowded = np.zeros(len(units.head), np.uint8)
    count = _candidates(unit, side, order, lo, length, units.known, spaces, is_crowded, out)
    if count > len(out):
        out = np.empty((count, 3), np.int64)
        is_crowded[:] = 0
        _candidates(unit, side, order, lo, length, units.known, spaces, is_crowded, out)
    found = np.unique(out[:count], axis=0)
    kept: NDArray[np.int64] = found[(is_crowded[found[:, 0]] | is_crowded[found[:, 1]]) == 0]
    return kept


def standing(siblings: Siblings, units: Units) -> tuple[NDArray[np.int32], NDArray[np.float64]]:
    """Return int32[pairs, 4]: unit, its space, unit, its space, that stand at one number; and a stranger's chance.

    One of them is known by 32 bits only. A direction that moved stood where its numbers begin, and where they end.
    """
    lo, length, _ = (column.reshape(-1) for column in _spans(siblings, units, is_recent=False))
    has_moved = length > thresholds.STANDING_BYTES_32
    still, moved = np.flatnonzero((length >= 0) & ~has_moved), np.flatnonzero(has_moved)
    highest = lo[moved] + length[moved].astype(np.uint64).astype(np.uint32)
    length[moved] = 0.0
    place = np.concatenate((still, moved, moved)).astype(np.int32)
    # The circle of 2^64 is the same with 2^32 times the numbers.
    start = np.concatenate((lo[still], lo[moved], highest)).astype(np.uint64) << np.uint64(32)
    reach = (length[place] + thresholds.STANDING_TOLERANCE_BYTES_32).astype(np.uint64) << np.uint64(32)
    pairs = meeting_intervals(place, start, reach)
    one, other = 2 * pairs[:, 0] + pairs[:, 1], 2 * pairs[:, 2] + pairs[:, 3]
    known = units.known.reshape(-1)
    kept = np.minimum(known[one], known[other]) == KNOWN_32
    width = length[one] + length[other] + 2.0 * thresholds.STANDING_TOLERANCE_BYTES_32 + 1.0
    tries = (1.0 + has_moved[one]) * (1.0 + has_moved[other])
    return pairs[kept], (tries * width)[kept] / 2.0**32
