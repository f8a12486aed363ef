"""The checker itself: known histories, and every order of small ones."""

import math
from itertools import permutations
from random import Random

import pytest

from tests.unit.cluster.agent.linearizability import Operation, is_linearizable


@pytest.mark.parametrize(
    ("history", "is_right"),
    [
        ([Operation(0, 1, "a"), Operation(2, 3, saw="a")], True),
        ([Operation(0, 1, "a"), Operation(2, 3, saw="")], False),  # a stale read
        ([Operation(0, 3, "a"), Operation(1, 2, saw="")], True),  # both at once: either order
        ([Operation(0, 9, "a"), Operation(1, 2, saw="a"), Operation(3, 4, saw="")], False),  # and back again
        (
            [Operation(0, math.inf, "a"), Operation(1, 2, saw=""), Operation(3, 4, saw="a")],
            True,
        ),  # late, unanswered
        ([Operation(0, 1, "a"), Operation(2, 3, "b"), Operation(4, 5, saw="a")], False),  # a lost write
        ([Operation(0, 9, "a", "", True), Operation(0, 9, "b", "", True)], False),  # both won
        ([Operation(0, 9, "a", "", True), Operation(0, 9, "b", "", False)], True),
        (
            [Operation(0, 1, "a"), Operation(2, 3, "b"), Operation(4, 5, "c", "a", True)],
            False,
        ),  # written twice
    ],
)
def test_known_histories(history: list[Operation], is_right: bool) -> None:
    assert is_linearizable(history) is is_right


def test_agrees_with_trying_every_order() -> None:
    rng, counts = Random(5), {True: 0, False: 0}
    for _ in range(400):
        history = [_any_operation(rng) for _ in range(5)]
        verdict = any(_explains(order) for order in permutations(history))
        assert is_linearizable(history) is verdict, history
        counts[verdict] += 1
    assert min(counts.values()) > 50


def _any_operation(rng: Random) -> Operation:
    began_s = rng.randrange(8)
    ended_s = began_s + rng.randrange(1, 6)
    kind, text = rng.randrange(3), rng.choice("ab")
    if kind == 0:
        return Operation(began_s, ended_s, saw=text)
    return Operation(
        began_s, ended_s, text, rng.choice("ab") if kind == 1 else None, kind != 1 or rng.random() < 0.5
    )


def _explains(order: tuple[Operation, ...]) -> bool:
    value = ""
    for place, one in enumerate(order):
        if any(later.ended_s < one.began_s for later in order[place + 1 :]):
            return False
        is_done = one.expected in (None, value)
        if one.saw != (value if one.wrote is None else is_done):
            return False
        if one.wrote is not None and is_done:
            value = one.wrote
    return True
