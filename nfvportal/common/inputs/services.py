"""The services of a firewall rule as people type them: ``tcp:80,443 udp/53 icmp``."""

import re
from collections.abc import Collection
from typing import Final, NamedTuple

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import parse_port_range, quoted, split_list

# A longer list is refused before it is parsed, however many of its items are repeated.
_ITEMS_MAX: Final = 1024
_PORTS: Final = r"[0-9]+(?:[:-][0-9]+)?"
_PROTOCOL_FIRST: Final = re.compile(r"([a-z][a-z0-9]*)[:/=-](.*)")
_PORTS_FIRST: Final = re.compile(rf"({_PORTS})/([a-z]+)")


class Service(NamedTuple):
    """A protocol, with destination ports such as ``554`` or ``5000-5010``; empty: all."""

    protocol: str
    ports: str = ""

    def __str__(self) -> str:
        return ":".join(filter(None, self))


def parse_services(
    field: str,
    text: str,
    most: int,
    *,
    with_ports: Collection[str] = ("tcp", "udp"),
    without_ports: Collection[str] = ("icmp",),
) -> tuple[Service, ...]:
    """Return the distinct services of a list. A port after a service has the protocol of that service.

    Args:
        with_ports, without_ports: the protocols that are allowed.

    >>> " ".join(map(str, parse_services("services", "TCP/25, 587 53/udp udp 5000 - 5010 icmp", 16)))
    'tcp:25 tcp:587 udp:53 udp:5000-5010 icmp'
    """
    services: list[Service] = []
    current = ""
    if len(items := _items(text)) > _ITEMS_MAX:
        raise InvalidInputError(field, f"must have at most {most} services")
    for item in items:
        if current and re.fullmatch(_PORTS, item):
            protocol, ports = current, item
            if not services[-1].ports:  # "tcp 25"
                services.pop()
        else:
            protocol, ports = _split(item)
            current = protocol if protocol in with_ports and not item[0].isdigit() else ""
        if protocol not in with_ports and item not in without_ports:
            limit = "must be a service like tcp:443, udp:5000-5010, tcp, udp or icmp"
            raise InvalidInputError(field, f"{quoted(item)} {limit}")
        is_whole = item == protocol
        services.append(Service(protocol, "" if is_whole else ports_text(*parse_port_range(field, ports))))
    distinct = tuple(dict.fromkeys(services))
    if len(distinct) > most:
        raise InvalidInputError(field, f"must have at most {most} services")
    return distinct


def ports_text(first: int, last: int) -> str:
    """Return a port or a range as rules and nftables write it."""
    return str(first) if first == last else f"{first}-{last}"


def _items(text: str) -> list[str]:
    tidy = " ".join(text.lower().split())
    tidy = re.sub(r" ?(?:[-–]|\.\.) ?", "-", tidy)
    return split_list(re.sub(r" ?([:/=]) ?", r"\1", tidy))


def _split(item: str) -> tuple[str, str]:
    """Return the protocol and the ports of one item."""
    if found := _PORTS_FIRST.fullmatch(item):
        return found[2], found[1]
    if found := _PROTOCOL_FIRST.fullmatch(item):
        return found[1], found[2]
    return item, ""
