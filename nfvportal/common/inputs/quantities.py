"""Parses numbers that users type with a unit: durations, sizes and percentages.

A field's name ends in its unit, as ``latency_ms`` does. A value without a unit counts in that one.
"""

import re
from collections.abc import Mapping
from decimal import Decimal
from typing import Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import parse_decimal, parse_rate, quoted

_QUANTITY: Final = re.compile(r"(.*[0-9.]) ?([^\W\d_]+|%)")
_LENGTH_MAX: Final = 80


def _units(factors: Mapping[str, int | str]) -> dict[str, Decimal]:
    return {name: Decimal(factor) for names, factor in factors.items() for name in names.split()}


# A lone "m" is missing because it may mean minutes, milliseconds or months.
_SECONDS: Final = _units({
    "us μs usec microsecond microseconds": "1e-6",
    "ms msec millisecond milliseconds": "1e-3",
    "s sec secs second seconds": 1,
    "min mins minute minutes": 60,
    "h hr hrs hour hours": 3600,
    "d day days": 86_400,
})  # fmt: skip
# By the suffix of a field's name: its units, the size of its own unit, and an example.
_SUFFIXES: Final[Mapping[str, tuple[Mapping[str, Decimal], Decimal, str]]] = {
    "s": (_SECONDS, _SECONDS["s"], "a duration such as 30 s, 5 min or 2 h"),
    "ms": (_SECONDS, _SECONDS["ms"], "a duration such as 30 ms or 1.5 s"),
    "us": (_SECONDS, _SECONDS["us"], "a duration such as 20 us or 1 ms"),
    "minutes": (_SECONDS, _SECONDS["min"], "a duration such as 30 min, 12 h or 7 d"),
    "h": (_SECONDS, _SECONDS["h"], "a duration such as 6 h or 1 d"),
    "percent": (_units({"% percent": 1}), Decimal(1), "a percentage such as 90 %"),
    "gb": (_units({"mb": "0.001", "g gb": 1, "t tb": 1000}), Decimal(1), "a volume such as 20 GB"),
    "ratio": (_units({"% percent": "0.01"}), Decimal(1), "a ratio such as 0.01, or a percentage such as 1%"),
    "percentile": (_units({"% th": 1}), Decimal(1), "a percentile such as 99 or p99"),
    "bytes": (_units({"b byte bytes": 1}), Decimal(1), "a size such as 200 bytes"),
    "mb": (_units({"m mb mib": 1, "g gb gib": 1024}), Decimal(1), "a size such as 256 MB or 2 GB"),
}


def has_unit(field: str) -> bool:
    """Whether a field's name ends in a unit of ``parse_quantity``, other than a rate's."""
    return field.rpartition("_")[2] in _SUFFIXES and "_per_" not in field


def parse_quantity(field: str, text: str) -> int | float:
    """Return a number in the unit with which the field's name ends. A whole number is an ``int``.

    >>> parse_quantity("latency_ms", "0.03 s"), parse_quantity("loss_ratio", "0,5 %")
    (30, 0.005)

    Raises:
        InvalidInputError: the number is malformed or ambiguous, or the unit does not fit the field.
    """
    suffix = field.rpartition(".")[2].rpartition("_")[2]
    if suffix == "bps":
        return parse_rate(field, text, low=0)
    units, own_unit, expected = _SUFFIXES.get(suffix, ({}, Decimal(1), "a number"))
    amount, factor = " ".join(text.casefold().split()), own_unit
    if suffix == "percentile":
        amount = amount.removeprefix("p")
    if len(amount) <= _LENGTH_MAX and (found := _QUANTITY.fullmatch(amount)) and found[2] in units:
        amount, factor = found[1], units[found[2]]
    if not re.fullmatch(r"[+−-]?[0-9.,][0-9.,_ '’]*(e[+-]?[0-9]+)?", amount):
        raise InvalidInputError(field, f"must be {expected}, not {quoted(text)}")
    number = parse_decimal(field, amount) * factor / own_unit
    return int(number) if number == number.to_integral_value() else float(number)
