"""Converts the values of a chain from the forms that users type into the forms that are stored and sent to agents."""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from apps.chains.engine.nfs.settings import PROTOCOLS
from nfvportal.common.checks import flag_of, number_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import (
    MAX_PORT,
    parse_flag,
    parse_number,
    parse_ports,
    parse_rate,
    quoted,
    split_list,
)

FLAG_PARAMS: Final = ("is_stateful", "is_ignoring_case", "is_varying")
_PACKET_RATE: Final = re.compile(r"(.*[0-9]) ?([kKMG]?) ?(?:pps|p/s|packets/s)?")
_PREFIXES: Final = {"": 1, "k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9}
_PORT_RANGE: Final = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?")


def boolean_of(field: str, value: object) -> bool:
    """Return a boolean; text such as ``yes`` or ``off`` is accepted."""
    return parse_flag(field, value) if isinstance(value, str) else flag_of(field, value)


def packet_rate_of(field: str, value: object, low: float, high: float) -> float:
    """Return packets per second from a number, or from text such as ``2k`` or ``1.5 Mpps``."""
    if isinstance(value, str) and (found := _PACKET_RATE.fullmatch(value.strip()[:80])):
        value = parse_number(field, found[1]) * _PREFIXES[found[2]]
    return number_of(field, value, low, high)


def bit_rate_of(field: str, value: object, low: float, high: float) -> float:
    """Return bit/s from a number, or from text such as ``10G``."""
    return number_of(field, parse_rate(field, value) if isinstance(value, str) else value, low, high)


def ports_of(field: str, value: object, most: int) -> list[int]:
    """Return the ports of a number, or of text with ports and ranges."""
    if not isinstance(value, str):
        return [whole_of(field, value, 0, MAX_PORT)]
    return parse_ports(field, _port_items(field, value), most, low=0)


def params_normalised(field: str, value: Any, key: str = "") -> Any:
    """Return a built-in NF's parameters in the forms that it takes. Values that it already takes stay unchanged."""
    if isinstance(value, dict):
        return {name: params_normalised(f"{field}.{name}", item, name) for name, item in value.items()}
    if key in _PARAM_CONVERTERS:
        return _PARAM_CONVERTERS[key](field, value)
    if isinstance(value, list):
        return [params_normalised(f"{field}[{index}]", item) for index, item in enumerate(value)]
    return value


def _port_items(field: str, text: str) -> list[str]:
    """Return the ports and ranges in a text, each as ``80`` or ``20-23``."""
    items = split_list(re.sub(r" ?(?:[-–]|\.\.) ?", "-", " ".join(text.split())))
    if not items or not all(map(_PORT_RANGE.fullmatch, items)) or re.search(r",0[0-9]", text):
        # YAML tools read 20:23 as the number 1223, and container tools as a port mapping.
        hint = "; write a range with a hyphen instead of a colon" if ":" in text else ""
        raise InvalidInputError(field, f"must be ports or ranges such as 20-23, not {quoted(text)}{hint}")
    return items


def _port_param(field: str, value: object) -> object:
    given = value if isinstance(value, list) else [value]
    items: list[object] = []
    for item in given:
        # An NF reads "80-" as port 80, and stored chains may contain it.
        is_taken = not isinstance(item, str) or re.fullmatch("[0-9]+-", item)
        items += [item] if is_taken else _port_items(field, str(item))
    return items if isinstance(value, list) or len(items) > 1 else items[0]


def _rate_param(field: str, value: object) -> object:
    return parse_rate(field, value, 1_000, 10**12) if isinstance(value, str | float) else value


def _word_param(field: str, value: object) -> object:
    words = (*PROTOCOLS, "any", "allow", "deny")
    return word if isinstance(value, str) and (word := value.strip().lower()) in words else value


_PARAM_CONVERTERS: Final[Mapping[str, Callable[[str, object], object]]] = {
    **dict.fromkeys(("src_port", "dst_port"), _port_param),
    **dict.fromkeys(("proto", "action", "default"), _word_param),
    **dict.fromkeys(FLAG_PARAMS, boolean_of),
    "rate_bps": _rate_param,
}
