"""Other usual notations of addresses and lists. Text that is in none of them is returned as it is."""

import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from ipaddress import IPv4Interface, ip_address, ip_interface
from itertools import product
from typing import Any, Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import parse_mac, parse_port_ranges, split_list

_NETMASK: Final = re.compile(r"\s*([0-9.]{7,15})(?:\s+(?:(?:net)?mask\s+)?|/)(255\.[0-9.]{5,11})\s*")
_SERVICE: Final = re.compile(r"((?:\w+=)?(?:tcp|udp|dscp):)[0-9:-]+", re.IGNORECASE)
_SLASHED_SERVICE: Final = re.compile(r"(\w+=)?(?:(tcp|udp)/([0-9:-]+)|([0-9:-]+)/(tcp|udp))", re.IGNORECASE)


def with_prefix_length(text: str) -> str:
    """Replace a netmask.

    >>> with_prefix_length("10.55.0.1 255.255.255.0")
    '10.55.0.1/24'
    """
    if found := _NETMASK.fullmatch(text):
        with suppress(ValueError):
            return str(IPv4Interface(f"{found[1]}/{found[2]}"))
    return text


def list_items(text: str) -> list[str]:
    """Return the items of a list. A port after a service has the protocol of that service.

    >>> list_items("tcp:80,443 10.1.0.0 255.255.0.0")
    ['tcp:80', 'tcp:443', '10.1.0.0/16']
    >>> list_items("tcp/25,587 53/udp")
    ['tcp:25', 'tcp:587', 'udp:53']
    """
    items: list[str] = []
    for item in split_list(text):
        previous = items[-1] if items else ""
        if _SLASHED_SERVICE.fullmatch(item):
            items.append(_SLASHED_SERVICE.sub(r"\1\2\5:\3\4", item))
        elif (service := _SERVICE.fullmatch(previous)) and re.fullmatch("[0-9]+([:-][0-9]+)?", item):
            items.append(service[1] + item)
        elif " " not in (joined := with_prefix_length(f"{previous} {item}")) and previous:
            items[-1] = joined
        else:
            items.append(with_prefix_length(item))
    return items


def canonical_address(text: str) -> str:
    """Return a MAC or IP address in the notation in which it is stored.

    >>> [canonical_address(each) for each in ("0200.5E10.0001", "[FD00:0::07]", "010.001.001.007", "till")]
    ['02:00:5e:10:00:01', 'fd00::7', '10.1.1.7', 'till']
    """
    with suppress(ValueError):
        bare = text.strip("[]").partition("%")[0]
        return str(ip_address(bare if ":" in bare else re.sub(r"\b0+(?=\d)", "", bare)))
    with suppress(InvalidInputError):
        return parse_mac("", text)
    return text


def is_address(text: str) -> bool:
    """Whether a text is an IP address, with or without a prefix length."""
    with suppress(ValueError):
        return bool(ip_interface(text))
    return False


def per_port_range(
    path: str, match: Mapping[str, Any], names: Collection[str], most: int
) -> list[dict[str, Any]]:
    """Return a copy of a match for each combination of the ports that some of its fields list."""
    lists = {
        name: parse_port_ranges(f"{path}.{name}", match[name], most) for name in names if match.get(name)
    }
    return [{**match, **dict(zip(lists, each, strict=True))} for each in product(*lists.values())]
