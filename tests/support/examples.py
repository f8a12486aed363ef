"""How many examples or repetitions a test uses: all in ``make test-long``, fewer in the other runs."""

import os
from typing import Final

PROFILE: Final = os.environ.get("HYPOTHESIS_PROFILE", "suite")
_DIVISORS: Final = {"search": 1, "suite": 3, "quick": 20}


def examples(count: int) -> int:
    """Return ``count`` in ``make test-long``, a third in ``make test``, a twentieth in ``make quick``; at least 3."""
    return max(3, count // _DIVISORS.get(PROFILE, 1))


def repetitions(usual, *, long):
    """Return ``long`` in ``make test-long``. It may repeat a scenario or scale it up."""
    return long if PROFILE == "search" else usual
