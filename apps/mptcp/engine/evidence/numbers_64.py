"""T5 and T6 at 64 bit: which connections' intervals of data sequence numbers meet, by sort and sweep.

A connection has an interval per space, the union of its subflows'. All intervals lie on one circle of 2^64 numbers;
random initial numbers leave it almost empty, so whoever meets there belongs together. Intervals are widened by the
tolerance, sorted by their start and swept once: O(n log n), and the pairs are few.
"""

from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from apps.mptcp.engine.answers.values import EvidenceKind
from apps.mptcp.engine.connections.groups import Siblings
from apps.mptcp.engine.evidence.links import CODE
from apps.mptcp.engine.thresholds import AFTER_KEY_BYTES, CROWD_MIN
from nfvportal.datapath.plane.jit.kernels import compiled

UNKNOWN, KNOWN_32, KNOWN_64 = 0, 1, 2
# Verdicts: the code of the evidence, or none.
_KINDS: Final = (EvidenceKind.ONE_SPACE_64, EvidenceKind.BOTH_SPACES, EvidenceKind.IDSN)
ONE_SPACE, BOTH_SPACES, FROM_KEY = (CODE[kind] for kind in _KINDS)
REFUSED: Final = 255


class Units(NamedTuple):
    """Connections as the sweep sees them: a row each, and two columns for the sides of the connection."""

    head: NDArray[np.int32]  # one of the connection's rows
    known: NDArray[np.uint8]  # width of each space
    lo: NDArray[np.uint64]
    hi: NDArray[np.uint64]
    has_start: NDArray[np.uint8]  # whether a key tells where a space begins
    start: NDArray[np.uint64]  # the first number, by the key


@compiled
def _gather(siblings: Any, used: int, units: Any, visited: Any) -> int:
    rows, following, parity = siblings.rows, siblings.following, siblings.parity
    head, known, lo, hi, has_start, start = units
    count = 0
    for first in range(used):
        if rows[first].id < 0 or visited[first] != 0:
            continue
        head[count] = first
        known[count, 0] = UNKNOWN
        known[count, 1] = UNKNOWN
        row = first
        while True:
            visited[row] = 1
            for side in range(2):
                space = rows[row].space[side]
                at = side ^ int(parity[row])
                if space.has_start == 1:
                    has_start[count, at] = 1
                    start[count, at] = space.start
                if space.points == 0:
                    continue
                width = KNOWN_64 if space.is_64 == 1 else KNOWN_32
                if width > known[count, at]:
                    known[count, at] = width
                    lo[count, at] = space.lo
                    hi[count, at] = space.hi
                elif width == known[count, at] and width == KNOWN_64:
                    if np.int64(space.lo - lo[count, at]) < 0:
                        lo[count, at] = space.lo
                    if np.int64(space.hi - hi[count, at]) > 0:
                        hi[count, at] = space.hi
            row = following[row]
            if row == first:
                break
        count += 1
    return count


def gather(siblings: Siblings, used: int) -> Units:
    """Return all connections with the union of their members' intervals. Complexity: O(subflows)."""
    units = Units(
        head=np.empty(used, np.int32),
        known=np.empty((used, 2), np.uint8),
        lo=np.zeros((used, 2), np.uint64),
        hi=np.zeros((used, 2), np.uint64),
        has_start=np.zeros((used, 2), np.uint8),
        start=np.zeros((used, 2), np.uint64),
    )
    count = _gather(siblings, used, units, np.zeros(used, np.uint8))
    return Units._make(column[:count] for column in units)


@compiled
def _meet(place: Any, start: Any, length: Any, order: Any, out: Any, is_crowded: Any) -> int:
    """Write pairs of intervals that overlap on the circle; returns how many there are, also beyond ``out``.

    Args:
        order: of the intervals, by their start. is_crowded: uint8 by interval, marked where too many meet.
    """
    count, n = 0, len(order)
    for k in range(n):
        one, before = order[k], count
        for step in range(1, min(n - 1, CROWD_MIN + 1) + 1):
            other = order[(k + step) % n]
            if start[other] - start[one] > length[one]:  # unsigned: the way forward on the circle
                break
            if step > CROWD_MIN:
                count = before
                for met in range(step + 1):
                    is_crowded[order[(k + met) % n]] = 1
                break
            if place[other] >> 1 != place[one] >> 1:
                if count < len(out):
                    out[count, 0], out[count, 1] = place[one] >> 1, place[one] & 1
                    out[count, 2], out[count, 3] = place[other] >> 1, place[other] & 1
                count += 1
    return count


def meeting_intervals(
    place: NDArray[np.int32], start: NDArray[np.uint64], length: NDArray[np.uint64]
) -> NDArray[np.int32]:
    """Return int32[pairs, 4]: unit, its space, unit, its space, for intervals that meet; those in a crowd do not count.

    Args:
        place: of each interval, twice its unit and its space.

    Complexity: O(n log n + pairs).
    """
    order, is_crowded = np.argsort(start).astype(np.int32), np.zeros(len(place), np.uint8)
    out = np.empty((len(place) + 16, 4), np.int32)  # takes memory only where something is written
    count = _meet(place, start, length, order, out, is_crowded)
    if count > len(out):
        out = np.empty((count, 4), np.int32)
        _meet(place, start, length, order, out, is_crowded)
    pairs, crowded = out[:count], place[is_crowded != 0]
    if len(crowded):
        one, other = 2 * pairs[:, 0] + pairs[:, 1], 2 * pairs[:, 2] + pairs[:, 3]
        pairs = pairs[~(np.isin(one, crowded) | np.isin(other, crowded))]
    return pairs


def meeting_pairs(units: Units, tolerance_bytes: int) -> NDArray[np.int32]:
    """Return the pairs of 64-bit intervals that meet within the tolerance, as ``meeting_intervals``."""
    place = np.flatnonzero(units.known.reshape(-1) == KNOWN_64).astype(np.int32)
    lo, hi, half = units.lo.reshape(-1)[place], units.hi.reshape(-1)[place], np.uint64(tolerance_bytes // 2)
    return meeting_intervals(place, lo - half, hi - lo + np.uint64(2) * half)


@compiled
def interval_gap(lo_one: Any, hi_one: Any, lo_other: Any, hi_other: Any) -> Any:
    """Return the numbers between two intervals, 0 where they overlap."""
    ahead = np.int64(lo_other - hi_one)
    behind = np.int64(lo_one - hi_other)
    return max(np.int64(0), ahead, behind)


@compiled
def _follows(units: Any, u: Any, su: Any, v: Any, sv: Any) -> bool:
    """Return whether v's numbers begin where u's key says that the space begins (T3)."""
    if units.has_start[u, su] == 0:
        return False
    return bool(0 <= np.int64(units.lo[v, sv] - units.start[u, su]) <= AFTER_KEY_BYTES)


@compiled
def _judge(pairs: Any, units: Any, near: float, far: float, verdict: Any, gap: Any,
           chance: Any) -> None:  # fmt: skip
    known, lo, hi = units.known, units.lo, units.hi
    for k in range(len(pairs)):
        u, side_u, v, side_v = pairs[k, 0], pairs[k, 1], pairs[k, 2], pairs[k, 3]
        gap[k, 0], gap[k, 1], chance[k], verdict[k] = np.nan, np.nan, 1.0, REFUSED
        spaces, most, follows = 0, 0.0, False
        for turn in range(2):
            su, sv = side_u ^ turn, side_v ^ turn
            if known[u, su] != KNOWN_64 or known[v, sv] != KNOWN_64:
                continue
            spaces += 1
            between = float(interval_gap(lo[u, su], hi[u, su], lo[v, sv], hi[v, sv]))
            gap[k, su] = between
            most = max(most, between)
            width = (
                float(hi[u, su] - lo[u, su]) + float(hi[v, sv] - lo[v, sv]) + 2.0 * max(between, near) + 1.0
            )
            chance[k] *= min(1.0, width / 2.0**64)
            follows = follows or _follows(units, u, su, v, sv) or _follows(units, v, sv, u, su)
        if spaces == 2 and most <= far:
            verdict[k] = BOTH_SPACES
        elif follows and most <= far:
            verdict[k] = FROM_KEY
            chance[k] = float(AFTER_KEY_BYTES) / 2.0**64
        elif spaces == 1 and most <= near:
            verdict[k] = ONE_SPACE


def judge(
    pairs: NDArray[np.int32], units: Units, near_bytes: float, far_bytes: float
) -> tuple[NDArray[np.uint8], NDArray[np.float64], NDArray[np.float64]]:
    """Return verdict, gaps by the first unit's spaces (NaN: not compared) and chance of each pair.

    Args:
        near_bytes: tolerance where one space alone is known; far_bytes: where both are.
    """
    verdict = np.zeros(len(pairs), np.uint8)
    gap = np.empty((len(pairs), 2))
    chance = np.empty(len(pairs))
    _judge(pairs, units, near_bytes, far_bytes, verdict, gap, chance)
    return verdict, gap, chance
