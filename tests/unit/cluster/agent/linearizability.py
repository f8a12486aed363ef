"""Whether a history of one key could have come from a single copy that did one thing after the other.

Source: Wing and Gong 1993, with the memory of Lowe 2017: equal sets of done operations with equal values
are tried once.
"""

import math
from collections.abc import Iterable
from typing import NamedTuple


class Operation(NamedTuple):
    """One call of a client.

    Args:
        began_s, ended_s: on one clock; ``inf``: never answered, so it may take place at any later time, or never.
        wrote: the value written; ``None``: a read.
        expected: write only if this is the value; ``None``: in any case.
        saw: what a read returned; for a conditional write whether it took place. Means nothing without an answer.
    """

    began_s: float
    ended_s: float
    wrote: str | None = None
    expected: str | None = None
    saw: object = True


def is_linearizable(history: Iterable[Operation], first: str = "") -> bool:
    """Return whether some order that keeps to the times explains all answers. Complexity: exponential in overlaps."""
    operations = sorted(history, key=lambda one: one.began_s)
    answered = sum(1 << place for place, one in enumerate(operations) if one.ended_s < math.inf)
    todo, seen = [(0, first)], {(0, first)}
    while todo:
        done, value = todo.pop()
        if done & answered == answered:
            return True
        earliest_end_s = math.inf
        for place, one in enumerate(operations):
            if one.began_s > earliest_end_s:
                break  # something that has ended before must come first
            if done >> place & 1:
                continue
            earliest_end_s = min(earliest_end_s, one.ended_s)
            for after in _values_after(one, value):
                state = done | 1 << place, after
                if state not in seen:
                    seen.add(state)
                    todo.append(state)
    return False


def _values_after(one: Operation, value: str) -> tuple[str, ...]:
    """Return the value after the operation; nothing: its answer would have been another."""
    if one.wrote is None:
        return (value,) if one.saw == value else ()
    is_done = one.expected in (None, value)
    if one.ended_s < math.inf and one.saw != is_done:
        return ()
    return (one.wrote if is_done else value,)
