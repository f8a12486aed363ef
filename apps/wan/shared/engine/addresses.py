"""Addresses and prefixes of either version of IP, as text."""

import contextlib
import re
from collections.abc import Iterable
from ipaddress import ip_interface, ip_network
from typing import Final

from nfvportal.common.checks import list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import parse_ports

SHARED: Final = re.compile("([A-Za-z0-9._-]{1,15})=([0-9A-Fa-f.:]+/[0-9]+)")
MAX_SHARED: Final = 128
MAX_BYPASSED_PORTS: Final = 256
EVERYWHERE = {4: "0.0.0.0/0", 6: "::/0"}


def version_of(text: str) -> int:
    """Return 4 or 6, for an address or a prefix."""
    return 6 if ":" in text else 4


def of_version(version: int, texts: Iterable[str]) -> list[str]:
    """Return the addresses or prefixes of one version."""
    return [text for text in texts if version_of(text) == version]


def is_port(value: object) -> bool:
    """Whether text is written as a port or a range of ports, and not as a prefix."""
    return isinstance(value, str) and re.fullmatch("[1-9][0-9]{0,4}(?:[-:][0-9]{1,5})?", value) is not None


def bypassed_ports(items: Iterable[object]) -> list[int]:
    """Return the ports that a list of ports, ranges and prefixes names.

    Raises:
        InvalidInputError: a port or range is invalid, or there are more ports than an agent accepts.

    >>> bypassed_ports(["443", "10.20.0.7/32", "20-22"])
    [443, 20, 21, 22]
    """
    return parse_ports("tcp_bypass", [item for item in items if is_port(item)], MAX_BYPASSED_PORTS)


def is_within(part: str, whole: str) -> bool:
    """Whether a prefix is part of another, or the same.

    >>> is_within("10.1.0.0/24", "10.0.0.0/8"), is_within("10.0.0.0/8", "10.0.0.0/24"), is_within("::/64", "0.0.0.0/0")
    (True, False, False)
    """
    small, large = ip_network(part), ip_network(whole)
    return small.prefixlen >= large.prefixlen and small.network_address in large


def parse_shared(field: str, value: object) -> tuple[tuple[str, str], ...]:
    """Return interface and address of what two gateways of a site have in common.

    Raises:
        InvalidInputError: names the field.

    >>> parse_shared("addresses", ["lan0=10.1.1.1/24", "lan0=FD00:0::1/64"])
    (('lan0', '10.1.1.1/24'), ('lan0', 'fd00::1/64'))
    """
    found = tuple(dict.fromkeys(_one(field, item) for item in list_of(field, value, 1, MAX_SHARED)))
    if ":" in found[0][1]:
        raise InvalidInputError(field, "must begin with an IPv4 address: VRRP runs on its interface")
    return found


def _one(field: str, item: object) -> tuple[str, str]:
    if found := SHARED.fullmatch(str(item)):
        with contextlib.suppress(ValueError):
            return found[1], str(ip_interface(found[2]))
    raise InvalidInputError(
        field, f"{str(item)[:70]!r} must be an interface and an address, like lan0=10.1.1.1/24"
    )


def check_prefix(field: str, value: object) -> None:
    """Raise ``InvalidInputError`` for anything but a prefix without host bits."""
    try:
        network = ip_network(value, strict=False) if isinstance(value, str) and "/" in value else None
    except ValueError:
        network = None
    if network is None or "%" in str(value):
        raise InvalidInputError(
            field, f"{value!r} must be an IPv4 prefix like 10.1.1.0/24, or an IPv6 prefix"
        )
    if str(network) != value:
        raise InvalidInputError(field, f"{value!r} has host bits set; the prefix is {network}")
