"""What a class of traffic asks of a link, and why a link falls short of that."""

import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from apps.wan.qos.engine.traffic_classes import CLASSES
from nfvportal.common.errors import InvalidInputError

# TABLE: unit of a limit -> what is said of a link beyond it.
UNITS: Final = {
    "ms": "RTT over {} ms",
    "%": "loss over {} %",
    "/GB": "cost over {} per GB",
    "GB": "monthly quota of {} GB used",
}
# What is measured goes up and down. A link that was beyond such a limit must come back to this share of it.
MEASURED, RETURN_SHARE = ("ms", "%"), 0.8
JUDGED_OVER_S: Final = 30
_LIMIT: Final = re.compile(rf"([a-z]+)=([0-9]{{1,7}}(?:\.[0-9]{{1,4}})?)({'|'.join(UNITS)})")


class Limit(NamedTuple):
    """The most that the class ``name`` puts up with."""

    name: str
    most: float
    unit: str


def parse_limit(field: str, text: object) -> Limit:
    """Return a limit as people write it.

    Raises:
        InvalidInputError: names the field.

    >>> parse_limit("class_limits", "voice=0.5%")
    Limit(name='voice', most=0.5, unit='%')
    """
    found, names = _LIMIT.fullmatch(str(text)), [each.name for each in CLASSES]
    if found is None or found[1] not in names:
        words = (
            f"must be like voice=150ms, voice=1%, bulk=0.5/GB or backup=20GB, for one of {', '.join(names)}"
        )
        raise InvalidInputError(field, words)
    return Limit(found[1], float(found[2]), found[3])


def shortfall(limits: Iterable[Limit], figures: Mapping[str, float | None], before: str) -> str:
    """Return why a link does not keep the limits of a class; empty: it does.

    Args:
        figures: of the link by unit; ``None``: not known, which breaks no limit.
        before: what this function last returned.

    >>> limits = [Limit("voice", 150, "ms")]
    >>> why = shortfall(limits, {"ms": 160}, "")
    >>> why, shortfall(limits, {"ms": 140}, why) == why, shortfall(limits, {"ms": 110}, why)
    ('RTT over 150 ms', True, '')
    """
    reasons = []
    for _, most, unit in limits:
        words, figure = UNITS[unit].format(f"{most:g}"), figures.get(unit)
        share = RETURN_SHARE if unit in MEASURED and words in before else 1.0
        if figure is not None and figure > share * most:
            reasons.append(words)
    return ", ".join(reasons)
