"""Parses single values as users type them: numbers, rates, ports, MAC addresses, booleans and lists.

Each parser takes the field's path and a value, which may be text or already typed (from JSON or YAML). It returns the
normalised value or raises ``InvalidInputError``. ``decimal_mark`` is ``.`` or ``,`` where the context establishes it.
"""

import math
import re
from collections.abc import Iterable, Sequence
from decimal import Decimal
from typing import Final

from nfvportal.common.errors import InvalidInputError

MAX_RATE_BPS: Final = 10**13
MAX_PORT: Final = 65_535
_MAX_NUMBER_LENGTH: Final = 64
_MAX_WHOLE: Final = 2**63 - 1

_NUMBER: Final = re.compile(r"([+-]?)([0-9.,][0-9.,_ '’]*?)([eE][+-]?[0-9]{1,3})?")
_GROUPED: Final = re.compile(r"[1-9][0-9]{0,2}([.,_ '’])(?:[0-9]{3}\1)*[0-9]{3}")
_AMBIGUOUS: Final = re.compile(r"[+-]?[1-9][0-9]{0,2}([.,])[0-9]{3}")
_RATE: Final = re.compile(r"(.*[0-9.]) ?([kmgt]?) ?(bits?(?:/s|/sec|ps)?|b(?:/s|ps)?)?", re.IGNORECASE)
_RATE_FACTORS: Final = {"": 1, "k": 10**3, "m": 10**6, "g": 10**9, "t": 10**12}
_RANGE_MARK: Final = r"\s*(?:-|–|:|\.\.|\bto\b)\s*"
_MAC: Final = re.compile(
    r"[0-9a-f]{1,2}([:-])(?:[0-9a-f]{1,2}\1){4}[0-9a-f]{1,2}"
    r"|[0-9a-f]{2}([. ])(?:[0-9a-f]{2}\2){4}[0-9a-f]{2}"
    r"|[0-9a-f]{4}([.:-])[0-9a-f]{4}\3[0-9a-f]{4}"
    r"|[0-9a-f]{6}[:-]?[0-9a-f]{6}"
)
# Spreadsheets write TRUE and FALSE in the language of their user interface.
_TRUE: Final = (
    "yes",
    "y",
    "true",
    "t",
    "on",
    "1",
    "x",
    "wahr",
    "ja",
    "vrai",
    "oui",
    "verdadero",
    "vero",
    "waar",
)
_FALSE: Final = ("no", "n", "false", "f", "off", "0", "falsch", "nein", "faux", "non", "falso", "onwaar")


def quoted(value: object) -> str:
    """Return a value in quotes for an error message, shortened to 40 characters."""
    text = str(value)
    return repr(text if len(text) <= 40 else f"{text[:39]}…")


def decimal_mark_of(texts: Iterable[str]) -> str:
    """Return the decimal mark that some numbers establish: ``.`` or ``,``; empty if none does, or if they disagree."""
    marks = {
        found[1]
        for text in texts
        if (found := re.fullmatch(r"[+-]?[0-9]*([.,])[0-9]+", text)) and not _AMBIGUOUS.fullmatch(text)
    }
    return marks.pop() if len(marks) == 1 else ""


def parse_decimal(
    field: str, value: object, low: float = -math.inf, high: float = math.inf, *, decimal_mark: str = ""
) -> Decimal:
    """Return an exact number from forms such as ``7.1``, ``7,1``, ``1E+11``, ``1 000`` and ``1.234,5``.

    ``1.500`` and ``1,500`` are rejected as ambiguous, unless ``decimal_mark`` or the range leaves one reading.
    """
    if isinstance(value, bool) or not isinstance(value, str | int | float | Decimal):
        raise InvalidInputError(field, "must be a number")
    if isinstance(value, str):
        number = _read_number(field, _tidy(value), low, high, decimal_mark)
    else:
        number = Decimal(repr(value) if isinstance(value, float) else value)
    if number is None or not number.is_finite() or not math.isfinite(number):
        raise InvalidInputError(field, f"must be a number, not {quoted(value)}")
    if not low <= float(number) <= high:
        raise InvalidInputError(field, f"must be a number from {low:g} to {high:g}")
    return number


def parse_number(
    field: str, value: object, low: float = -math.inf, high: float = math.inf, *, decimal_mark: str = ""
) -> float:
    """Return a finite number from ``low`` to ``high``; see ``parse_decimal``."""
    return float(parse_decimal(field, value, low, high, decimal_mark=decimal_mark))


def parse_whole(
    field: str, value: object, low: int = -_MAX_WHOLE, high: int = _MAX_WHOLE, *, decimal_mark: str = ""
) -> int:
    """Return a whole number from ``low`` to ``high``. ``50.000`` is never read as 50."""
    number = parse_decimal(field, value, decimal_mark=_grouping_only(value, decimal_mark))
    if number != number.to_integral_value() or not low <= number <= high:
        limits = f" from {low} to {high}" if (low, high) != (-_MAX_WHOLE, _MAX_WHOLE) else ""
        raise InvalidInputError(field, f"must be a whole number{limits}")
    return int(number)


def parse_rate(
    field: str,
    value: object,
    low: int = 1,
    high: int = MAX_RATE_BPS,
    *,
    unit_bps: int = 1,
    decimal_mark: str = "",
) -> int:
    """Return a rate in bit/s from forms such as ``50 Mbit/s``, ``50Mbps``, ``1G``, ``2,5 G`` and ``1E+11``.

    Prefixes are decimal. A number without a unit counts in ``unit_bps``. Units of bytes are rejected.
    """
    amount, factor = value, unit_bps
    if isinstance(value, str):
        amount, factor = _split_rate(field, value, unit_bps)
        # 1.544 Mbit/s is a common rate, whereas 1.000 Mbit/s and 2.048 kbit/s often have a thousands separator.
        is_fraction = factor >= 10**6 and "." in amount and not amount.endswith("0")
        decimal_mark = (decimal_mark or ".") if is_fraction else _grouping_only(amount, decimal_mark)
    rate_bps = parse_decimal(field, amount, decimal_mark=decimal_mark) * factor
    if not low <= rate_bps <= high:
        raise InvalidInputError(field, f"must be a rate from {format_rate(low)} to {format_rate(high)}")
    if factor == 1 and rate_bps != rate_bps.to_integral_value():
        raise InvalidInputError(
            field, f"{quoted(value)} is not a whole number of bit/s; add a unit, as in 2.5 Mbit/s"
        )
    return round(rate_bps)


def format_rate(rate_bps: int) -> str:
    """Return a rate with a unit, such as ``50 Mbit/s``, that ``parse_rate`` reads back exactly."""
    for prefix, factor in (("T", 10**12), ("G", 10**9), ("M", 10**6), ("k", 10**3)):
        if rate_bps >= factor and rate_bps * 100 % factor == 0:
            return f"{(Decimal(rate_bps) / factor).normalize():f} {prefix}bit/s"
    return f"{rate_bps} bit/s"


def parse_port(field: str, value: object, low: int = 1, high: int = MAX_PORT) -> int:
    """Return one TCP or UDP port."""
    try:
        return parse_whole(field, value, low, high)
    except InvalidInputError as error:
        raise InvalidInputError(field, f"must be a port from {low} to {high}, not {quoted(value)}") from error


def parse_port_range(field: str, value: object, low: int = 1) -> tuple[int, int]:
    """Return the first and last port of ``443``, ``20-23``, ``20:23`` or ``20..23``."""
    ends = re.split(_RANGE_MARK, _tidy(value), maxsplit=1) if isinstance(value, str) else [value]
    try:
        first, last = parse_port(field, ends[0], low), parse_port(field, ends[-1], low)
    except InvalidInputError as error:
        expected = f"a port from {low} to {MAX_PORT} or a range such as 20-23"
        raise InvalidInputError(field, f"must be {expected}, not {quoted(value)}") from error
    if first > last:
        raise InvalidInputError(field, f"the range {quoted(value)} must start with its lower port")
    return first, last


def parse_port_ranges(field: str, value: object, most: int) -> list[str]:
    """Return the ports and ranges of a list.

    >>> parse_port_ranges("ports", "80, 443 5000 - 5010", 8)
    ['80', '443', '5000-5010']
    """
    text = ",".join(map(str, value)) if isinstance(value, list) else value
    items: Sequence[object] = (
        split_list(re.sub(_RANGE_MARK, "-", _tidy(text))) if isinstance(text, str) else []
    )
    ranges: dict[tuple[int, int], None] = {}
    for item in list(dict.fromkeys(items)) or [value]:
        ranges[parse_port_range(field, item)] = None
        if len(ranges) > most:
            raise InvalidInputError(field, f"must be at most {most} ports or ranges")
    return [str(first) if first == last else f"{first}-{last}" for first, last in ranges]


def parse_ports(field: str, value: object, most: int, low: int = 1) -> list[int]:
    """Return at most ``most`` distinct ports, in the given order, from a port, a range, or a list of both."""
    items: list[object] = list(value) if isinstance(value, list | tuple) else [value]
    ports: dict[int, None] = {}
    for item in items:
        parts = split_list(re.sub(_RANGE_MARK, "-", _tidy(item))) if isinstance(item, str) else [item]
        for part in parts:
            first, last = parse_port_range(field, part, low)
            ports.update(dict.fromkeys(range(first, last + 1)))
            if len(ports) > most:
                raise InvalidInputError(
                    field, f"must be at most {most} ports, counting every port of a range"
                )
    return list(ports)


def parse_mac(field: str, value: object) -> str:
    """Return a MAC address as ``aa:bb:cc:00:00:05``, from any case and with colons, hyphens, dots or no separator."""
    text = _tidy(value).lower() if isinstance(value, str) else ""
    if not _MAC.fullmatch(text):
        raise InvalidInputError(
            field, f"must be a MAC address such as 02:00:5e:10:00:01, not {quoted(value)}"
        )
    groups = re.split(r"[:. -]", text)
    return bytes.fromhex("".join(group.zfill(2) for group in groups)).hex(":")


def parse_flag(field: str, value: object) -> bool:
    """Return a boolean from yes/no, true/false, on/off or 1/0, in any case."""
    word = str(value).strip().lower()
    if word not in _TRUE and word not in _FALSE:
        raise InvalidInputError(field, f"must be yes or no, not {quoted(value)}")
    return word in _TRUE


def parse_choice(field: str, value: object, choices: Iterable[str]) -> str:
    """Return the choice that a text names, ignoring case and surrounding spaces."""
    allowed = tuple(choices)
    text = value.strip() if isinstance(value, str) else None
    matches = [choice for choice in allowed if text is not None and choice.casefold() == text.casefold()]
    if text in matches:
        return str(text)
    if len(matches) != 1:
        raise InvalidInputError(field, f"must be one of {', '.join(allowed)}")
    return matches[0]


def split_list(text: str) -> list[str]:
    """Return the items of a list that is separated by spaces, commas, semicolons, ``|`` or line breaks."""
    return re.findall(r"[^\s,;|]+", text)


def _tidy(text: str) -> str:
    """Collapse all kinds of spaces, and replace the typographic minus sign."""
    return " ".join(text.split()).replace("−", "-")


def _grouping_only(value: object, decimal_mark: str) -> str:
    """Return ``decimal_mark``, unless it would turn ``50.000`` into 50 where no fraction is expected."""
    found = _AMBIGUOUS.fullmatch(_tidy(value)) if isinstance(value, str) else None
    return "" if found and found[1] == decimal_mark else decimal_mark


def _split_rate(field: str, value: str, unit_bps: int) -> tuple[str, int]:
    """Return a rate's number and the bit/s of its unit."""
    text = _tidy(value)
    found = _RATE.fullmatch(text) if len(text) <= _MAX_NUMBER_LENGTH else None
    if found is None or not _NUMBER.fullmatch(found[1]):
        raise InvalidInputError(field, f"must be a rate such as 50 Mbit/s, 1G or 64000, not {quoted(value)}")
    amount, prefix, unit = found[1], found[2].lower(), found[3] or ""
    if unit.startswith("B") and not unit.lower().startswith("bit"):
        raise InvalidInputError(
            field, f"{quoted(value)} may mean bytes; write the rate in bits, as in 50 Mbit/s"
        )
    return amount, _RATE_FACTORS[prefix] if prefix or unit else unit_bps


def _read_number(field: str, text: str, low: float, high: float, decimal_mark: str) -> Decimal | None:
    found = _NUMBER.fullmatch(text) if len(text) <= _MAX_NUMBER_LENGTH else None
    if found is None:
        return None
    sign, digits, exponent = found[1], found[2], found[3] or ""
    if ambiguous := _AMBIGUOUS.fullmatch(text):
        fraction, whole = Decimal(text.replace(",", ".")), Decimal(text.replace(ambiguous[1], ""))
        if ambiguous[1] == decimal_mark or not low <= whole <= high:
            return fraction
        if decimal_mark or not low <= fraction <= high:
            return whole
        short = f"{fraction.normalize():f}"
        readings = f"{whole} or {short}0" if _AMBIGUOUS.fullmatch(short) else f"{whole} or {short}"
        raise InvalidInputError(field, f"{quoted(text)} is ambiguous; write {readings}")
    if not exponent and _GROUPED.fullmatch(digits):
        return Decimal(sign + re.sub("[^0-9]", "", digits))
    parts = re.fullmatch(r"(.*?)(?:([.,])([0-9]*))?", digits)
    assert parts is not None
    integer, mark, decimals = parts[1], parts[2], parts[3] or ""
    grouped = _GROUPED.fullmatch(integer)
    if not (re.fullmatch("[0-9]*", integer) or (grouped and grouped[1] != mark)) or not integer + decimals:
        return None
    return Decimal(f"{sign}{re.sub('[^0-9]', '', integer) or 0}{'.' if decimals else ''}{decimals}{exponent}")
