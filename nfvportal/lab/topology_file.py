"""Reads a topology file, converting rates with units, MAC addresses and booleans as users type them."""

from collections.abc import Mapping
from typing import Any, Final

from nfvportal.common.inputs.documents import (
    Converter,
    Document,
    flag_or_text,
    number_or_text,
    plain_value,
    read_document,
)
from nfvportal.common.inputs.values import parse_mac, parse_rate


def _rate_bps(text: str) -> Any:
    value = number_or_text(text)
    return parse_rate("", value) if isinstance(value, str) else value


_CONVERTERS: Final[Mapping[str, Converter]] = {
    **dict.fromkeys(
        ("delay_ms", "loss_ratio", "queue_bytes", "mtu", "metric"), plain_value
    ),  # also when quoted
    "kind": str.lower,
    "title": str,
    "program": str,
    "breakable": flag_or_text,
    "mac": lambda text: parse_mac("", text),
    "rate_bps": _rate_bps,
}


def read_topology_document(data: bytes | str, source: str, max_bytes: int) -> Document:
    """Return the document in a topology file.

    Raises:
        DocumentError: the file is malformed or too large, or has an invalid rate or MAC address.
    """
    return read_document(data, source, max_bytes=max_bytes, converters=_CONVERTERS)
