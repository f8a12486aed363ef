"""The one address to which a program may send its records."""

import re
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple

from nfvportal.common.errors import InvalidInputError

_FORM: Final = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([0-9.]+)):([0-9]{1,5})")


class Collector(NamedTuple):
    """A UDP endpoint."""

    address: IPv4Address | IPv6Address
    port: int


def collector_of(field: str, text: str, *, may_be_local: bool) -> Collector:
    """Return the endpoint in ``ADDRESS:PORT``, or raise ``InvalidInputError``.

    Args:
        may_be_local: whether it may be a loopback address. Only the server's administrator may choose one.

    >>> collector_of("collector", "[2001:db8::9]:4739", may_be_local=False)
    Collector(address=IPv6Address('2001:db8::9'), port=4739)
    """
    found, collector = _FORM.fullmatch(text), None
    if found and 0 < int(found[3]) < 65_536:
        with suppress(ValueError):
            collector = Collector(IPv6Address(found[1]) if found[1] else ip_address(found[2]), int(found[3]))
    if collector is None:
        limit = "must be an IP address and a UDP port, such as 192.0.2.9:4739 or [2001:db8::9]:4739"
        raise InvalidInputError(field, limit)
    address = collector.address
    is_special = address.is_unspecified or address.is_multicast or address.is_link_local
    if address.is_loopback and not may_be_local:
        raise InvalidInputError(field, "must not be a loopback address, unless a program's manifest names it")
    if is_special or (address.is_reserved and not address.is_loopback):
        raise InvalidInputError(field, "must be a routable unicast address")
    return collector
