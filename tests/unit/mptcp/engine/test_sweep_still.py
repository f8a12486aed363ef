"""Numbers that stand still: candidates against a dumb twin, and as many strangers among them as the law says."""

import math
from itertools import combinations, product

import numpy as np
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.mptcp.engine.connections.groups import Siblings
from apps.mptcp.engine.evidence import numbers_32, numbers_64
from apps.mptcp.engine.subflows.layout import SUBFLOW
from apps.mptcp.engine.thresholds import STANDING_BYTES_32
from tests.support.examples import examples

WHOLE = 1 << 32
Space = tuple[int, int, bool] | None  # lowest number, how far it went, whether of 64 bits


def found(connections: list[tuple[Space, Space]]) -> dict[tuple[int, int, int, int], float]:
    """Return (connection, its space, connection, its space) -> chance, the lower connection first."""
    rows = np.zeros(len(connections), SUBFLOW)
    for row, spaces in zip(rows, connections, strict=True):
        for side, space in enumerate(spaces):
            if space is not None:
                record = row["space"][side]
                record["lo"], record["is_64"], record["points"] = space[0], space[2], 1
                record["hi"] = (space[0] + space[1]) % (1 << 64)
    alone = np.arange(len(rows))
    siblings = Siblings(rows, alone, alone.astype(np.int32), np.zeros(len(rows), np.uint8))
    units = numbers_64.gather(siblings, len(rows))
    pairs, chance = numbers_32.standing(siblings, units)
    ordered = [(min(p[:2], p[2:]), max(p[:2], p[2:])) for p in pairs.tolist()]
    return {(*one, *other): share for (one, other), share in zip(ordered, chance.tolist(), strict=True)}


def places_of(space: tuple[int, int, bool]) -> list[tuple[int, int]]:
    """Return where a direction stood: all that it showed, or both ends of a long way."""
    low, length, _ = space
    return [(low, length)] if length <= STANDING_BYTES_32 else [(low, 0), (low + length, 0)]


def twin(connections: list[tuple[Space, Space]]) -> dict[tuple[int, int, int, int], float]:
    """Every space against every other: plain integers on the circle of 2^32."""
    spaces = [
        (u, side, space) for u, both in enumerate(connections) for side, space in enumerate(both) if space
    ]
    meets = {}
    for (u, su, one), (v, sv, other) in combinations(spaces, 2):
        if u == v or (one[2] and other[2]):
            continue
        stops, others = places_of(one), places_of(other)
        for (low, length), (other_low, other_length) in product(stops, others):
            ahead, behind = (other_low - low) % WHOLE, (low - other_low) % WHOLE
            if ahead <= length + 1 or behind <= other_length + 1:
                meets[(u, su, v, sv)] = len(stops) * len(others) * (length + other_length + 3) / WHOLE
    return meets


spaces = st.one_of(
    st.none(),
    st.tuples(
        st.integers(0, 12).map(lambda n: (WHOLE - 5 + n) % WHOLE),
        st.sampled_from([0, 0, 1, 3]),
        st.booleans(),
    ),
    st.tuples(st.sampled_from([(7 << 40) + 3, (7 << 40) - 5000]), st.sampled_from([0, 5000]), st.booleans()),
)


@settings(deadline=None, max_examples=examples(200))
@given(st.lists(st.tuples(spaces, spaces), max_size=6))
def test_candidates_are_those_of_the_dumb_twin(connections: list[tuple[Space, Space]]) -> None:
    assert found(connections) == twin(connections)


def test_strangers_meet_as_often_as_the_law_says() -> None:
    """(La + Lb + 2 delta + 1) / 2^32 for each pair: what an edge states is what happens."""
    rng, count = np.random.default_rng(3), 20_000
    numbers = rng.integers(0, WHOLE, count).tolist()
    lengths = rng.integers(0, 3000, count).tolist()
    meets = found([((low, length, False), None) for low, length in zip(numbers, lengths, strict=True)])
    expected = count * (count - 1) / 2 * (2 * np.mean(lengths) + 3) / WHOLE
    assert expected > 100
    assert abs(len(meets) - expected) < 5 * math.sqrt(expected)
