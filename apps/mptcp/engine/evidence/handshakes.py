"""Who belongs together, compiled: circles of siblings, and the hard evidence of names that joins them.

A second holder of the same token, key or DATA_FIN is evidence. What is told on is written as edges and *notes*; the
caller sees to it that there is room for what one packet can cause.

Source: RFC 8684 sections 3.1, 3.2; docs/mptcp/association.md, tests T1, T2, T4.
"""

from typing import Any, Final, NamedTuple

import numpy as np

from apps.mptcp.engine import thresholds
from apps.mptcp.engine.answers.values import EvidenceKind
from apps.mptcp.engine.evidence import tokens
from apps.mptcp.engine.evidence.links import CODE
from apps.mptcp.engine.packets.records import Has, TcpFlag
from apps.mptcp.engine.subflows import layout, learning
from apps.mptcp.engine.subflows.learning import mix
from apps.mptcp.engine.subflows.sequence_numbers import add_data, forget, lift
from nfvportal.datapath.plane.jit.kernels import compiled, inlined

# Where an address is an alias of the one that stands for its host.
ALIAS: Final = np.dtype([("hi", "u8"), ("lo", "u8"), ("to_hi", "u8"), ("to_lo", "u8"), ("is_used", "u8")])

# Indexes of what is told: how many edges and notes there are.
EDGES, NOTES = range(2)
# Columns of a note, and what it can be of.
NOTE_KIND, NOTE_US, NOTE_CONNECTION, NOTE_OTHER, NOTE_SUBFLOW, NOTE_IS_HANDSHAKE = range(6)
NOTE_FIELDS: Final = 6
FOUND, UNITED, LEFT, KEY_CHANGED, VOID = range(5)
TOLD_COUNTS: Final = 2

# More than one packet can add of edges, notes or holders: two keys, each with the token of either version, and its own.
ROOM: Final = 5 * thresholds.HOLDERS_TRIED + 16

_BY_TOKEN, _BY_KEY, _BY_DATA_FIN = (
    CODE[kind] for kind in (EvidenceKind.TOKEN, EvidenceKind.KEY, EvidenceKind.DATA_FIN)
)


class Known(NamedTuple):
    """What handshakes are judged by, and what comes of it."""

    siblings: Any  # see ``connections.groups``
    names: Any  # see ``tokens``
    aliases: Any  # see ``hosts``
    told: Any  # links and notes that are written, and how many there are


@compiled
def unite(label: Any, following: Any, parity: Any, i: int, j: int, flip: int) -> Any:
    """Join the connections of two rows; returns (id kept, id gone), equal when they were one already.

    Args:
        flip: 1 when side a of row ``i`` is the same host as side b of row ``j``.
    """
    if label[i] == label[j]:
        return label[i], label[j]
    if label[j] < label[i]:
        i, j = j, i
    kept, gone = label[i], label[j]
    turn = np.uint8(parity[i] ^ parity[j] ^ np.uint8(flip))
    k = j
    while True:
        label[k] = kept
        parity[k] ^= turn
        k = following[k]
        if k == j:
            break
    following[i], following[j] = following[j], following[i]
    return kept, gone


@compiled
def unite_all(label: Any, following: Any, parity: Any, ends: Any, out: Any) -> None:
    """Join many pairs of rows in order, int32[pairs, 3] of row, row, flip; ``out`` is int64[pairs, 4].

    It takes ids kept and gone, a row of the one gone, and whether that was alone.
    """
    for k in range(len(ends)):
        i, j, flip = ends[k, 0], ends[k, 1], ends[k, 2]
        younger = i if label[i] > label[j] else j
        out[k, 2] = younger
        out[k, 3] = 1 if following[younger] == younger else 0
        out[k, 0], out[k, 1] = unite(label, following, parity, i, j, flip)


@inlined
def find_alias(aliases: Any, hi: Any, lo: Any) -> Any:
    """Return the place of an address, or -1 - the place where it may be put."""
    mask = len(aliases) - 1
    place: Any = np.int64(mix(hi * np.uint64(0x9E3779B97F4A7C15) ^ lo) & np.uint64(mask))
    while aliases[place].is_used != 0:
        if aliases[place].hi == hi and aliases[place].lo == lo:
            return place
        place = (place + 1) & mask
    return -1 - place


@compiled
def put_alias(aliases: Any, hi: Any, lo: Any, to_hi: Any, to_lo: Any) -> None:
    """Let an address stand for another."""
    place = find_alias(aliases, hi, lo)
    one = aliases[-1 - place if place < 0 else place]
    one.hi, one.lo, one.to_hi, one.to_lo, one.is_used = hi, lo, to_hi, to_lo, 1


@inlined
def host_of(aliases: Any, hi: Any, lo: Any) -> Any:
    """Return the address that stands for an address's host."""
    place = find_alias(aliases, hi, lo)
    if place < 0:
        return hi, lo
    return aliases[place].to_hi, aliases[place].to_lo


@inlined
def is_near(rows: Any, aliases: Any, i: Any, j: Any) -> bool:
    """Return whether two rows have a host in common."""
    one, other = rows[i], rows[j]
    a, b = host_of(aliases, one.a_hi, one.a_lo), host_of(aliases, one.b_hi, one.b_lo)
    c, d = host_of(aliases, other.a_hi, other.a_lo), host_of(aliases, other.b_hi, other.b_lo)
    return bool(
        (a[0] == c[0] and a[1] == c[1])
        or (a[0] == d[0] and a[1] == d[1])
        or (b[0] == c[0] and b[1] == c[1])
        or (b[0] == d[0] and b[1] == d[1])
    )


@inlined
def note(
    told: Any, kind: Any, at_us: Any, connection: Any, other: Any, subflow: Any, is_handshake: Any
) -> None:
    """Write down what is to be told."""
    _, notes, counts = told
    n = counts[NOTES]
    notes[n, NOTE_KIND], notes[n, NOTE_US], notes[n, NOTE_CONNECTION] = kind, at_us, connection
    notes[n, NOTE_OTHER], notes[n, NOTE_SUBFLOW], notes[n, NOTE_IS_HANDSHAKE] = other, subflow, is_handshake
    counts[NOTES] = n + 1


@inlined
def count_of(following: Any, row: Any) -> Any:
    """Return how many subflows a connection has."""
    count: Any = 1
    one: Any = np.int64(following[row])
    while one != row:
        one = np.int64(following[one])
        count += 1
    return count


@inlined
def opener_of(siblings: Any, row: Any) -> Any:
    """Return the row of the subflow that opened a connection by MP_CAPABLE; -1: it was not seen."""
    rows, following = siblings.rows, siblings.following
    one: Any = np.int64(row)
    while True:
        if rows[one].flags & layout.OPENED != 0:
            return one
        one = np.int64(following[one])
        if one == row:
            return -1


@inlined
def is_translated(one: Any, other: Any, flip: Any) -> bool:
    """Return whether two records are one subflow, seen on both sides of an address translation.

    They live at the same time, and both initial sequence numbers, or both keys, are the same.
    """
    if one.first_us > other.last_us or other.first_us > one.last_us:
        return False
    both, seen = layout.ISN_A | layout.ISN_B, one.flags & other.flags
    if seen & both == both and one.isn[0] == other.isn[flip] and one.isn[1] == other.isn[1 - flip]:
        return True
    both = layout.KEY_A | layout.KEY_B
    return bool(seen & both == both and one.key[0] == other.key[flip] and one.key[1] == other.key[1 - flip])


@inlined
def are_two(siblings: Any, i: Any, j: Any, flip: Any) -> bool:
    """Return whether the connections of two rows were opened apart, or are too large to be one.

    MP_CAPABLE opens a connection, MP_JOIN adds to one.

    Args:
        flip: 1 when side a of row ``i`` is the same host as side b of row ``j``.
    """
    rows, following, parity = siblings.rows, siblings.following, siblings.parity
    if count_of(following, i) + count_of(following, j) > thresholds.SIBLINGS_MAX:
        return True
    one = opener_of(siblings, i)
    if one < 0:
        return False
    other = opener_of(siblings, j)
    if other < 0:
        return False
    turn = np.int64(parity[i]) ^ np.int64(parity[one]) ^ np.int64(parity[j]) ^ np.int64(parity[other])
    return not is_translated(rows[one], rows[other], turn ^ flip)


@inlined
def link(known: Any, i: Any, j: Any, flip: Any, kind: Any, chance: Any, number: Any, at_us: Any) -> None:
    """Join two rows' connections by an edge, unless they are one, or two by what opened them."""
    siblings, told = known.siblings, known.told
    rows, label, following, parity = siblings.rows, siblings.label, siblings.following, siblings.parity
    if label[i] == label[j] or are_two(siblings, i, j, flip):
        return
    edges, _, counts = told
    edge = edges[counts[EDGES]]
    edge.i, edge.j, edge.flip, edge.kind = i, j, flip, kind
    edge.at_s, edge.false_probability, edge.number = at_us / 1e6, min(1.0, chance), number
    edge.gap[0], edge.gap[1], edge.rivals = np.nan, np.nan, 1.0
    edge.is_dead, edge.is_inherited, edge.strikes = 0, 0, 0
    counts[EDGES] += 1
    younger = i if label[i] > label[j] else j
    subflow = rows[younger].id if following[younger] == younger else -1
    kept, gone = unite(label, following, parity, i, j, flip)
    note(told, UNITED, at_us, kept, gone, subflow, 0)


@inlined
def join_by_token(known: Any, row: Any, side: Any, key: Any, token: Any, at_us: Any) -> None:
    """Link a holder of a token to the others, the newest first, and let it hold it (T1).

    Servers that give out one key again and again have several connections with one token. A join is then of the one
    that lives; where several do, the token does not say of which.
    """
    siblings, names, aliases = known.siblings, known.names, known.aliases
    rows, label = siblings.rows, siblings.label
    slots, holders, _, counts = names
    place = tokens.find_name(slots, holders, tokens.TOKEN, token)
    newest: Any = np.int64(holders[slots[place]].last) if place >= 0 else -1
    alive: Any = -1
    is_told = True
    index = newest
    for _ in range(thresholds.HOLDERS_TRIED):
        if index < 0 or key != 0:
            break
        other = holders[index]
        if other.key != 0 and rows[other.row].flags & layout.CLOSED == 0:
            is_told = is_told and (alive < 0 or label[alive] == label[other.row])
            alive = np.int64(other.row)
        index = np.int64(other.before)
    index = newest
    for _ in range(thresholds.HOLDERS_TRIED):
        if index < 0 or not is_told:
            break
        other = holders[index]
        index = np.int64(other.before)
        is_other = label[row] != label[other.row] and (alive < 0 or label[alive] == label[other.row])
        # Two keys with one token are told apart by the keys.
        if is_other and (key == 0 or other.key == 0):
            near = is_near(rows, aliases, row, other.row)
            if near or counts[tokens.TOKEN] <= thresholds.TOKENS_MAX:
                chance = 2.0**-32 * (1.0 if near else max(1.0, float(counts[tokens.TOKEN])))
                flip = np.int64(side) ^ np.int64(other.side)
                link(known, row, np.int64(other.row), flip, _BY_TOKEN, chance, token, at_us)
    tokens.put(names, tokens.TOKEN, token, row, side, key)


@inlined
def join_by_name(known: Any, row: Any, side: Any, kind: Any, number: Any, at_us: Any) -> Any:
    """Let a row's side hold a key or DATA_FIN number; returns who else does and may be linked to, -1: nobody.

    A name that a crowd holds says nothing, nor did it before: what it joined is to be taken back.
    """
    siblings, names, told = known.siblings, known.names, known.told
    label = siblings.label
    index = tokens.newest_other(names, kind, number, row)
    tokens.put(names, kind, number, row, side, number if kind == tokens.KEY else np.uint64(0))
    if index == tokens.CROWDED:
        slots, holders, _, _ = names
        holders[slots[tokens.find_name(slots, holders, kind, number)]].is_void = 1
        note(
            told,
            VOID,
            at_us,
            label[row],
            np.int64(number),
            _BY_KEY if kind == tokens.KEY else _BY_DATA_FIN,
            0,
        )
        return -1
    return index


@inlined
def join_by_fin(known: Any, row: Any, side: Any, at_us: Any) -> None:
    """Link the DATA_FIN that a row's side sent to those of the same number (T4)."""
    siblings, names, aliases = known.siblings, known.names, known.aliases
    rows = siblings.rows
    _, holders, _, counts = names
    space = rows[row].space[side]
    number, is_64 = space.fin, space.is_64 == 1
    wide: Any = -1
    if is_64:
        index = join_by_name(known, row, side, tokens.FIN_64, number, at_us)
        if index >= 0:
            wide = np.int64(holders[index].row)
            flip = np.int64(side) ^ np.int64(holders[index].side)
            link(known, row, wide, flip, _BY_DATA_FIN, 2.0**-64, number, at_us)
    low = number & np.uint64(0xFFFFFFFF)
    index = join_by_name(known, row, side, tokens.FIN_32, low, at_us)
    if index < 0 or counts[tokens.FIN_64] + counts[tokens.FIN_32] > thresholds.DATA_FINS_MAX_32:
        return
    other, other_side = np.int64(holders[index].row), np.int64(holders[index].side)
    both_64 = is_64 and rows[other].space[other_side].is_64 == 1
    if other != wide and not both_64 and is_near(rows, aliases, row, other):
        link(known, row, other, side ^ other_side, _BY_DATA_FIN, 2.0**-32, low, at_us)


@inlined
def set_start(space: Any, idsn: Any, at_us: Any, is_handshake: Any) -> None:
    """Let a space learn where it began, from its sender's key: the first byte has IDSN + 1 (T3).

    Whether packets behind the handshake were learned before makes no difference: a step takes all its packets first.
    So the number makes no point in time.
    """
    value = idsn + np.uint64(1)
    if space.points == 0:
        if is_handshake:
            space.is_64 = np.uint8(1)
            space.points = np.uint32(1)
            space.lo, space.hi, space.hi_us = value, value, at_us
            space.first_us, space.last_us = at_us, at_us
    else:
        value = lift(space, value, True)
        below = np.int64(space.lo - value)
        if 0 <= below < thresholds.OUTLIER_BYTES:
            space.lo = value
            if is_handshake:
                space.points += np.uint32(1)
                space.first_us, space.last_us = min(space.first_us, at_us), max(space.last_us, at_us)
                space.hi_us = min(space.hi_us, at_us) if space.hi == value else space.hi_us
    space.start = value
    space.has_start = np.uint8(1)


@inlined
def drop_starts(row: Any) -> None:
    """Forget where spaces began: the keys were no word of the other side."""
    for side in range(2):
        space = row.space[side]
        if space.has_start == 1 and space.points <= 1:
            forget(space)
        space.has_start = np.uint8(0)


@inlined
def take_key(known: Any, row: Any, side: Any, key: Any, derived: Any, at_us: Any, is_handshake: Any) -> None:
    """Take the first key of a row's side: link the row to others with the key (T2), or that name its token (T1)."""
    siblings, names = known.siblings, known.names
    rows = siblings.rows
    record = rows[row]
    flags = record.flags
    if key == 0 or flags & (layout.MIRRORED | layout.KEY_A << side) != 0:
        return
    if flags & (layout.KEY_A << (1 - side)) != 0 and record.key[1 - side] == key:
        record.flags = flags | layout.MIRRORED
        tokens.drop_row(names, row, -1, 0)
        drop_starts(record)
        return
    record.key[side] = key
    record.flags = flags | (layout.KEY_A << side)
    other = join_by_name(known, row, side, tokens.KEY, key, at_us)
    if other >= 0:
        one = names[1][other]
        flip = np.int64(side) ^ np.int64(one.side)
        link(known, row, np.int64(one.row), flip, _BY_KEY, 2.0**-64, key, at_us)
    is_0, is_1 = flags & layout.VERSION_0 != 0, flags & layout.VERSION_1 != 0
    for turn in range(2):
        version = 1 - turn
        if (version == 1 and is_0) or (version == 0 and is_1 and not is_0):
            continue
        if is_0 or is_1:
            set_start(record.space[side], derived[version, 1], at_us, is_handshake)
        join_by_token(known, row, side, key, derived[version, 0], at_us)


@inlined
def take_keys(known: Any, row: Any, side: Any, packet: Any, derived: Any) -> None:
    """Take what MP_CAPABLE or MP_FASTCLOSE say of keys. A key that differs from an earlier one is not taken."""
    siblings, told = known.siblings, known.told
    rows, label = siblings.rows, siblings.label
    record, has = rows[row], packet.has
    is_handshake = has & Has.CAPABLE != 0
    if is_handshake:
        record.flags |= np.uint32(layout.VERSION_0 if packet.version == 0 else layout.VERSION_1)
    for turn in range(2):
        if has & np.uint32(Has.PEER_KEY if turn == 1 else Has.KEY) == 0:
            continue
        key, owner = packet.peer_key if turn == 1 else packet.key, side ^ turn
        mine = record.key[owner]
        is_known = record.flags & (layout.KEY_A << owner) != 0 and record.flags & layout.MIRRORED == 0
        if is_known and mine != 0 and mine != key:
            record.flags &= ~layout.FASTCLOSED
            note(told, KEY_CHANGED, packet.at_us, label[row], -1, record.id, 1 if is_handshake else 0)
        else:
            take_key(known, row, owner, key, derived[turn], packet.at_us, is_handshake)
    space = record.space[side]
    if has & Has.CAPABLE_MAP != 0 and record.flags & layout.MIRRORED == 0 and space.has_start == 1:
        add_data(record, side, packet, space.start, np.uint32(1), False)


@inlined
def take(known: Any, row: Any, side: Any, packet: Any, why: Any, derived: Any) -> None:
    """Take what a packet says, but for addresses."""
    siblings, told = known.siblings, known.told
    rows, label, following, parity = siblings.rows, siblings.label, siblings.following, siblings.parity
    if why & learning.NEWS_SUBFLOW != 0:
        label[row], following[row], parity[row] = rows[row].id, row, 0
        note(told, FOUND, packet.at_us, rows[row].id, -1, rows[row].id, 0)
    if why & learning.NEWS_KEY != 0:
        take_keys(known, row, side, packet, derived)
    if why & learning.NEWS_JOIN != 0:
        rows[row].address_id[side] = packet.address_id
        # An answer names no token; one that does was sent back by a middlebox.
        if packet.tcp_flags & TcpFlag.ACK == 0 and packet.has & Has.TOKEN != 0:
            token, nobody = np.uint64(packet.token), np.uint64(0)
            join_by_token(known, row, 1 - side, nobody, token, packet.at_us)
    if why & learning.NEWS_DATA_FIN != 0:
        join_by_fin(known, row, side, packet.at_us)
    if why & learning.NEWS_CLOSED != 0:
        note(told, LEFT, packet.at_us, label[row], -1, rows[row].id, 0)


@compiled
def judge(known: Any, packets: Any, news: Any, derived: Any, start: int, count: int) -> int:
    """Take news from ``start`` on; returns how many are taken.

    It stops before a packet when the room for what that may cause is used up.

    Args:
        derived: uint64[news, 2, 2, 2], where there are keys: of sender and peer, by version, token and IDSN.
    """
    slots, holders, _, counts = known.names
    edges, notes, written = known.told
    news_record, news_row, news_why = news
    n = start
    while (
        n < count
        and counts[tokens.HOLDERS_USED] + ROOM <= len(holders)
        and (counts[tokens.SLOTS_TAKEN] + ROOM) * 2 <= len(slots)
        and written[EDGES] + ROOM <= len(edges)
        and written[NOTES] + ROOM <= len(notes)
    ):
        why = np.int64(news_why[n])
        side = np.int64(1 if why & learning.NEWS_OF_B != 0 else 0)
        take(known, np.int64(news_row[n]), side, packets[news_record[n]], why, derived[n])
        n += 1
    return n
