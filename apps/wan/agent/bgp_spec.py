"""The ``bgp`` part of a gateway's spec."""

import contextlib
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address
from typing import Any, Final

from apps.wan.formats.gateway_spec import MAX_LEARNED, MAX_LISTED, parse_prefixes
from nfvportal.lib.checks import flag_of, list_of, object_of, whole_of
from nfvportal.lib.errors import InvalidInputError

MAX_NEIGHBOURS: Final = 8
MAX_AS: Final = 2**32 - 2
# BIRD's strings have no escapes in common across its versions.
_PASSWORD: Final = re.compile(r"[ !#-\[\]-~]{0,80}")


@dataclass(frozen=True, slots=True)
class Neighbour:
    """A LAN router. ``accepted`` are those of its prefixes that the portal has approved."""

    address: str
    remote_as: int
    local_as: int
    max_prefixes: int
    allowed: tuple[str, ...] = ()
    accepted: frozenset[str] = frozenset()
    announces_default: bool = False
    password: str = field(default="", repr=False)


def parse_neighbours(spec: Mapping[str, Any]) -> tuple[Neighbour, ...]:
    """Return the checked neighbours of a gateway's spec.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    items = object_of("bgp", spec.get("bgp", {})).get("neighbours", [])
    return tuple(
        _neighbour(f"bgp.neighbours[{at}]", item)
        for at, item in enumerate(list_of("bgp.neighbours", items, 0, MAX_NEIGHBOURS))
    )


def parse_unicast(field: str, value: object) -> str:
    """Return the address of another machine in its standard form.

    Raises:
        InvalidInputError: it is not such an address.
    """
    with contextlib.suppress(ValueError):
        address = ip_address(str(value))
        is_special = (
            address.is_multicast or address.is_unspecified or address.is_loopback or address.is_reserved
        )
        if not is_special and "%" not in str(value) and not (address.version == 6 and address.is_link_local):
            return str(address)
    raise InvalidInputError(
        field, "must be a unicast address like 10.1.1.2 or fd00:1::2, without a prefix length"
    )


def parse_password(field: str, value: object) -> str:
    """Return a TCP MD5 password.

    Raises:
        InvalidInputError: BIRD or the kernel would not accept it.
    """
    if not isinstance(value, str) or not _PASSWORD.fullmatch(value):
        raise InvalidInputError(field, 'must be at most 80 printable ASCII characters, without " and \\')
    return value


def _neighbour(path: str, value: object) -> Neighbour:
    item = object_of(path, value)
    return Neighbour(
        address=parse_unicast(f"{path}.address", item.get("address")),
        remote_as=whole_of(f"{path}.remote_as", item.get("remote_as"), 1, MAX_AS),
        local_as=whole_of(f"{path}.local_as", item.get("local_as"), 1, MAX_AS),
        max_prefixes=whole_of(f"{path}.max_prefixes", item.get("max_prefixes"), 1, MAX_LEARNED),
        allowed=parse_prefixes(f"{path}.allowed", item.get("allowed", []), MAX_LISTED),
        accepted=frozenset(parse_prefixes(f"{path}.accepted", item.get("accepted", []), MAX_LEARNED)),
        announces_default=flag_of(f"{path}.announces_default", item.get("announces_default", False)),
        password=parse_password(f"{path}.password", item.get("password", "")),
    )
