"""How sure an answer is, and how complete.

An edge's false probability is the expected number of strangers that would have passed its test: the chance of one
stranger times the strangers in play. A connection is right when all its edges are.
"""

import math
from collections.abc import Iterable, Sequence
from typing import Final

import numpy as np

from apps.mptcp.engine.answers.coverage import find_surplus, shares
from apps.mptcp.engine.answers.translation import translated
from apps.mptcp.engine.answers.values import AlarmKind
from apps.mptcp.engine.connections.domain import Domain

PARTS: Final = 8
SUSPECTS_MAX: Final = 256


def confidence_of(false_probabilities: Iterable[float]) -> float:
    """Return the probability that all edges are right; 1 for a subflow alone."""
    sure = 1.0
    for probability in false_probabilities:
        sure *= 1.0 - probability
    return sure


def coverage_of(domain: Domain, oldest: Sequence[int]) -> list[tuple[float | None, float | None]]:
    """Return the share of bytes seen per direction, a to b first, of connections by the rows of their oldest."""
    out = np.empty((len(oldest), 2))
    shares(domain.siblings, np.array(oldest, np.int32), out)
    return [
        (None if math.isnan(there) else there, None if math.isnan(back) else back)
        for there, back in out.tolist()
    ]


def suspect(domain: Domain) -> None:
    """Raise an alarm for connections whose subflows carried clearly more than there was to carry (T8).

    Who is seen on both sides of an address translation is counted twice: no reason for an alarm.

    Each second an eighth of the subflows. Complexity: O(edges + subflows / 8).
    """
    table, groups = domain.table, domain.groups
    is_soft = domain.edges.soft_rows(groups.following)
    if is_soft is None:
        return
    found = np.empty(SUSPECTS_MAX, np.int32)
    count = find_surplus(domain.siblings, table.used, is_soft, int(domain.now_s) % PARTS, PARTS, found)
    for row in found[:count].tolist():
        label = int(groups.label[row])
        if label not in domain.suspects and not translated(domain, np.array(groups.members(row))):
            domain.suspects.add(label)
            seen = [share for share in coverage_of(domain, [row])[0] if share is not None]
            words = (
                f"The subflows carried {max(seen):.1f} times the connection's bytes: one may be a false match"
            )
            domain.alarm(AlarmKind.FALSE_MERGE_SUSPECTED, row, words)
