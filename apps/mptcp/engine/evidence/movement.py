"""The test of movement (T7) and the veto: do two subflows' numbers move together in time?

A connection's number never falls, and no subflow trails another by more than a lag. So a number seen at time t lies
between what any sibling showed before t - lag and after t + lag. That bracket needs no rate and no model of the
traffic; where one side is open, as beside the first or last sample, the measured rate bounds it.

Seen from one subflow, all brackets together allow the other's numbers to be shifted by so many bytes and still fit;
their share of the circle is the chance of a stranger with the same times and rates, and 0 must be among them. A
number far outside is a veto: these two are no siblings.
"""

from typing import Any, Final, NamedTuple

import numpy as np

from apps.mptcp.engine import thresholds
from apps.mptcp.engine.evidence.handshakes import are_two, count_of
from apps.mptcp.engine.subflows import layout
from apps.mptcp.engine.subflows.sequence_numbers import count_points, point
from nfvportal.datapath.plane.jit.kernels import compiled, inlined

UNKNOWN, HOLDS, OUTSIDE, VETO = 0, 1, 2, 3
UNPACED_BYTES: Final = 65_536.0  # the burst assumed where no rate is known
UNPACED_BPS: Final = 250_000.0  # bytes per second, where single samples show no rate
MEMBERS_MAX: Final = 8
# Marks of rows: a soft link holds their connection; it was looked at, and numbers are far apart.
SOFT, RESTLESS = 1, 2


class Alignment(NamedTuple):
    """How two subflows, or connections, stand to each other."""

    state: float  # ``UNKNOWN``, ``HOLDS``, ``OUTSIDE`` or ``VETO``
    chance: float  # of one stranger
    gap_0: float  # bytes between them, by the sides of the first; NaN: not compared
    gap_1: float
    spaces: float  # directions that both showed
    i: float  # rows of the pair that says this; -1: none holds
    j: float


@compiled
def pace_of(space: Any) -> Any:
    """Return (bytes per second, most bytes between two points); a rate below 0 is unknown."""
    count = count_points(space)
    if count < 2:
        return -1.0, 0.0
    first_us, first = point(space, 0)
    last_us, last = first_us, first
    most = 0.0
    for k in range(1, count):
        before = last
        last_us, last = point(space, k)
        most = max(most, float(np.int64(last - before)))
    if last_us == first_us:
        return -1.0, 0.0
    return float(np.int64(last - first)) / max(float(last_us - first_us) * 1e-6, 0.5), most


@compiled
def difference(one: Any, other: Any, is_64: bool) -> Any:
    """Return one - other, signed, on the circle of the narrower of the two."""
    if is_64:
        return float(np.int64(one - other))
    return float(np.int32(np.uint32(one) - np.uint32(other)))


@compiled
def bracket(space: Any, when: Any, lag_us: Any, pace: Any) -> Any:
    """Return (reference number, lowest and highest number a sibling may show at ``when``, relative to it).

    The reference is the bracket's lower end, or its upper one where the lower is open.
    """
    rate, burst = pace
    count, below, above = count_points(space), -1, -1
    for k in range(count):
        at_us = point(space, k)[0]
        if at_us <= when - lag_us:
            below = k
        elif above < 0 and at_us >= when + lag_us:
            above = k
    if below >= 0:
        at_us, reference = point(space, below)
        if above >= 0:
            return reference, 0.0, float(np.int64(point(space, above)[1] - reference))
        ahead = float(when + lag_us - at_us) * 1e-6
        return reference, 0.0, 2.0 * rate * ahead + burst + thresholds.OPEN_BYTES
    if above >= 0:
        at_us, reference = point(space, above)
        behind = float(at_us - when + lag_us) * 1e-6
        return reference, -(2.0 * rate * behind + burst + thresholds.OPEN_BYTES), 0.0
    around = 2.0 * rate * (2.0 * float(lag_us) * 1e-6) + burst + thresholds.OPEN_BYTES
    return point(space, count // 2)[1], -around, around


@compiled
def place(space: Any, when: Any, number: Any, lag_us: Any, pace: Any, is_64: bool) -> Any:
    """Return (lowest, highest) shift that brings a number seen at ``when`` into its bracket; 0 between: it is in."""
    reference, low, high = bracket(space, when, lag_us, pace)
    apart = difference(number, reference, is_64)
    return low - apart, high - apart


@compiled
def is_veto(low: Any, high: Any, lag_us: Any, pace: Any, is_64: bool) -> bool:
    """Return whether a number is so far out of its bracket that no stall of a sibling explains it."""
    rate, burst = pace
    outside = max(0.0, low, -high)
    lag_s = float(lag_us) * 1e-6
    if is_64:  # strangers are rare: long stalls are the likelier reason
        return bool(outside > thresholds.VETO_BYTES_64 + 20.0 * rate * lag_s + 2.0 * (high - low) + burst)
    return bool(outside > thresholds.VETO_BYTES_32 + rate * lag_s + 0.5 * (high - low))


@compiled
def align_spaces(one: Any, other: Any, lag_us: Any, pace: Any) -> Any:
    """Return (state, bytes a stranger would have to hit, widest miss) of two subflows' views of one space."""
    if one.points == 0 or other.points == 0:
        return UNKNOWN, 0.0, 0.0
    is_64 = one.is_64 == 1 and other.is_64 == 1
    slack = thresholds.LAG_SLACK * pace[0] * float(lag_us) * 1e-6
    lowest, highest, miss = -(2.0**63), 2.0**63, 0.0
    for turn in range(2):
        mine, theirs = (one, other) if turn == 0 else (other, one)
        for k in range(count_points(theirs)):
            when, number = point(theirs, k)
            low, high = place(mine, when, number, lag_us, pace, is_64)
            if is_veto(low, high, lag_us, pace, is_64):
                return VETO, 0.0, max(low, -high)
            miss = max(miss, low, -high)
            if turn == 1:
                low, high = -high, -low
            lowest, highest = max(lowest, low - slack), min(highest, high + slack)
    state = HOLDS if lowest <= 0.0 <= highest else OUTSIDE
    return state, max(0.0, highest - lowest), miss


@compiled
def keys_differ(one: Any, other: Any, flip: Any) -> bool:
    """Return whether both keys of one host are known, and differ."""
    if (one.flags | other.flags) & layout.MIRRORED != 0:
        return False
    for side in range(2):
        mate = side ^ flip
        has_both = one.flags & (layout.KEY_A << side) != 0 and other.flags & (layout.KEY_A << mate) != 0
        if has_both and one.key[side] != other.key[mate]:
            return True
    return False


@compiled
def fastest(siblings: Any, i: Any, j: Any, flip: Any, side: Any) -> Any:
    """Return the highest (bytes per second, bytes at once) that members of two connections show in one space."""
    rows, following, parity = siblings.rows, siblings.following, siblings.parity
    rate, burst = -1.0, 0.0
    for turn in range(2):
        first, faced = (i, side) if turn == 0 else (j, side ^ flip)
        row = first
        for _ in range(MEMBERS_MAX):
            found, most = pace_of(rows[row].space[faced ^ int(parity[row])])
            rate, burst = max(rate, found), max(burst, most)
            row = following[row]
            if row == first:
                break
    return (rate, burst) if rate >= 0 else (UNPACED_BPS, UNPACED_BYTES)


@compiled
def align(siblings: Any, i: Any, j: Any, lag_us: Any, flip: Any, paces: Any) -> Any:
    """Test two subflows.

    Args:
        flip: whether side 0 of ``i``'s connection is side 1 of ``j``'s. paces: of ``fastest``, by the former's sides.
    """
    one, other, faced = siblings.rows[i], siblings.rows[j], int(siblings.parity[i])
    turn = faced ^ int(siblings.parity[j]) ^ flip
    worst, chance, spaces, gap_0, gap_1 = UNKNOWN, 1.0, 0.0, np.nan, np.nan
    if keys_differ(one, other, turn):
        return Alignment(float(VETO), chance, gap_0, gap_1, spaces, float(i), float(j))
    for side in range(2):
        mine, theirs = one.space[side], other.space[side ^ turn]
        state, width, miss = align_spaces(mine, theirs, lag_us, paces[side ^ faced])
        if state == UNKNOWN:
            continue
        worst = max(worst, state)
        chance *= min(1.0, (width + 1.0) / (2.0**64 if mine.is_64 == 1 and theirs.is_64 == 1 else 2.0**32))
        gap_0, gap_1 = (miss, gap_1) if side == 0 else (gap_0, miss)
        spaces += 1.0
    return Alignment(float(worst), chance, gap_0, gap_1, spaces, float(i), float(j))


@compiled
def align_connections(siblings: Any, i: Any, j: Any, flip: Any, lag_us: Any) -> Any:
    """Test all pairs of members of two connections (of 8 each at most); the worst state of a pair decides.

    What it says besides is that of the surest pair.

    Args:
        flip: whether side 0 of ``i``'s connection is side 1 of ``j``'s.
    """
    following, parity = siblings.following, siblings.parity
    surest = Alignment(float(UNKNOWN), 1.0, np.nan, np.nan, 0.0, -1.0, -1.0)
    is_crowd = count_of(following, i) + count_of(following, j) > thresholds.CROWD_MIN
    if is_crowd or are_two(siblings, i, j, flip ^ int(parity[i]) ^ int(parity[j])):
        return Alignment(float(VETO), 1.0, np.nan, np.nan, 0.0, -1.0, -1.0)
    paces = fastest(siblings, i, j, flip, 0), fastest(siblings, i, j, flip, 1)
    worst, p = float(UNKNOWN), i
    for _ in range(MEMBERS_MAX):
        q = j
        for _ in range(MEMBERS_MAX):
            found = align(siblings, p, q, lag_us, flip, paces)
            if found.state == VETO:
                return found
            if found.state == HOLDS and (surest.i < 0 or found.chance < surest.chance):
                surest = found
            worst = max(worst, found.state)
            q = following[q]
            if q == j:
                break
        p = following[p]
        if p == i:
            break
    return Alignment(worst, surest.chance, surest.gap_0, surest.gap_1, surest.spaces, surest.i, surest.j)


@compiled
def align_patiently(siblings: Any, i: int, j: int, flip: int, lag_us: int) -> Any:
    """Test two connections with a third of the lag, which says more, then with all of it; see ``align_connections``."""
    found = align_connections(siblings, i, j, flip, lag_us // 3)
    return found if found.state == HOLDS else align_connections(siblings, i, j, flip, lag_us)


@compiled
def align_pairs(siblings: Any, pairs: Any, lag_us: int, out: Any) -> None:
    """Test many pairs of connections, int64[pairs, 3] of row, row, flip; ``out`` takes an ``Alignment`` each."""
    for k in range(len(pairs)):
        found = align_patiently(siblings, pairs[k, 0], pairs[k, 1], pairs[k, 2], lag_us)
        for field in range(len(found)):
            out[k, field] = found[field]


@compiled
def take_without_veto(siblings: Any, ends: Any, grown: Any, is_taken: Any) -> None:
    """Take pairs of connections in order, int32[pairs, 3] of row, row, flip, but those that a veto keeps apart.

    Each connection is taken once: ``grown`` marks its row.
    """
    for k in range(len(ends)):
        i, j = ends[k, 0], ends[k, 1]
        if (
            grown[i] == 0
            and grown[j] == 0
            and align_connections(siblings, i, j, ends[k, 2], thresholds.LAG_US).state != VETO
        ):
            grown[i], grown[j], is_taken[k] = 1, 1, 1


@compiled
def shows_both(row: Any) -> bool:
    """Return whether a subflow showed numbers of both spaces."""
    return bool(row.space[0].points > 0 and row.space[1].points > 0)


@compiled
def find_stronger(siblings: Any, edges: Any, count: int, is_weak: Any, found: Any, out: Any) -> int:
    """Write edges of weaker kinds whose rows meet in both spaces by now; returns how many.

    ``out`` takes the chance and the gaps of each.
    """
    rows = siblings.rows
    written = 0
    for k in range(count):
        edge = edges[k]
        if edge.is_dead != 0 or edge.is_inherited != 0 or is_weak[edge.kind] == 0:
            continue
        i, j = edge.i, edge.j
        if not shows_both(rows[i]) or not shows_both(rows[j]):
            continue
        paces = fastest(siblings, i, i, 0, 0), fastest(siblings, i, i, 0, 1)
        now = align(siblings, i, j, thresholds.LAG_US, 0, paces)
        if now.state == HOLDS:
            found[written] = k
            out[written, 0], out[written, 1], out[written, 2] = now.chance, now.gap_0, now.gap_1
            written += 1
    return written


@inlined
def is_calm(siblings: Any, first: Any) -> bool:
    """Return whether a connection's subflows are all so near each other that none can be a veto, in one round of it.

    A bracket starts at one of the points shown and reaches away from it: where all points lie within the least miss
    that counts as a veto, no number is further from a bracket.
    """
    rows, following, parity = siblings.rows, siblings.following, siblings.parity
    for side in range(2):
        is_begun, width, origin, low, high = False, np.uint8(0), np.uint64(0), 0.0, 0.0
        has_key, key = False, np.uint64(0)
        row: Any = np.int64(first)
        while True:
            one, end = rows[row], side ^ np.int64(parity[row])
            if one.flags & (layout.KEY_A << end) != 0 and one.flags & layout.MIRRORED == 0:
                if has_key and one.key[end] != key:
                    return False
                has_key, key = True, one.key[end]
            space = one.space[end]
            if space.points > 0:
                if not is_begun:
                    is_begun, width, origin = True, space.is_64, space.hi
                if space.is_64 != width:
                    return False
                behind = space.hi - space.lo
                if behind > np.uint64(thresholds.VETO_BYTES_32):  # of its whole life; its points tell less
                    behind = space.hi - point(space, 0)[1]
                apart = difference(space.hi, origin, width == 1)
                high = max(high, apart)
                low = min(low, apart - float(behind))
            row = np.int64(following[row])
            if row == first:
                break
        if high - low > (thresholds.VETO_BYTES_64 if width == 1 else thresholds.VETO_BYTES_32):
            return False
    return True


@compiled
def find_vetoes(siblings: Any, used: int, is_soft: Any, since_us: int, found: Any) -> int:
    """Write pairs of rows of one connection whose numbers moved apart since ``since_us``; returns how many.

    Only the newest point of each is tried: older ones were when they were new. Connections without soft links
    (``is_soft`` by row) are left alone, and so are calm ones, whose marks are taken away.
    """
    rows, following, parity = siblings.rows, siblings.following, siblings.parity
    count = 0
    for p in range(used):
        if is_soft[p] == 0 or rows[p].touched_us <= since_us or following[p] == p:
            continue
        if is_soft[p] == SOFT:
            mark = 0 if is_calm(siblings, p) else RESTLESS
            q = p
            while is_soft[q] == SOFT:
                is_soft[q] = mark
                q = following[q]
            if mark == 0:
                continue
        q = following[p]
        for _ in range(MEMBERS_MAX):
            if q == p:
                break
            flip = int(parity[p]) ^ int(parity[q])
            is_apart = keys_differ(rows[p], rows[q], flip)
            for side in range(2):
                mine, theirs = rows[p].space[side], rows[q].space[side ^ flip]
                if mine.points == 0 or theirs.points == 0 or is_apart:
                    continue
                both_64 = mine.is_64 == 1 and theirs.is_64 == 1
                (rate, burst), (other_rate, other_burst) = pace_of(mine), pace_of(theirs)
                pace = max(rate, other_rate), max(burst, other_burst)
                if pace[0] < 0:
                    pace = UNPACED_BPS, UNPACED_BYTES
                low, high = place(theirs, mine.hi_us, mine.hi, thresholds.LAG_US, pace, both_64)
                is_apart = is_veto(low, high, thresholds.LAG_US, pace, both_64)
            if is_apart and count < len(found):
                found[count, 0], found[count, 1] = p, q
                count += 1
            q = following[q]
    return count
