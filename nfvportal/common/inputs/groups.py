"""The members of named groups, which rules refer to as ``addresses:NAME`` and ``ports:NAME``.

A member of an address group is an address, a prefix, a range or a host name, and one of a port group is a service.
Parsers raise ``InvalidInputError``.
"""

import contextlib
import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from ipaddress import ip_address, ip_network, summarize_address_range
from typing import Final

from nfvportal.common.checks import list_of, object_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.domain_names import ascii_name
from nfvportal.common.inputs.notations import list_items
from nfvportal.common.inputs.services import parse_services
from nfvportal.common.inputs.values import quoted

ADDRESSES, PORTS = "addresses", "ports"
MAX_MEMBERS: Final = {ADDRESSES: 10_000, PORTS: 256}
MAX_HOST_NAMES: Final = 256
REFERENCE: Final = re.compile(rf"({ADDRESSES}|{PORTS}):([a-z0-9][a-z0-9._-]{{0,63}})")
# Reference -> members.
Groups = Mapping[str, tuple[str, ...]]

_LABEL: Final = r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9])?"
_HOST_NAME: Final = re.compile(rf"(?=.{{1,253}}$)(?:{_LABEL}\.)+[a-z][a-z0-9-]{{0,61}}[a-z0-9]")
_PORT_GROUP: Final = re.compile(rf"(?<![^\s,;]){PORTS}:[a-z0-9][a-z0-9._-]{{0,63}}")
_DASH: Final = re.compile(r"(?<=[0-9a-f:]) *[-–] *(?=[0-9a-f]*[.:]|[0-9]+(?:$|[\s,;]))")


def is_host_name(member: str) -> bool:
    """Whether a member of an address group is a name."""
    return ":" not in member and not member.rpartition(".")[2][:1].isdigit()


def parse_host_name(field: str, text: str) -> str:
    """Return a DNS name with at least two labels."""
    with contextlib.suppress(UnicodeError):
        if _HOST_NAME.fullmatch(name := ascii_name(text).decode().lower()):
            return name
    raise InvalidInputError(field, f"{quoted(text)} must be a whole host name, like pay.example.com")


def parse_range(text: str) -> str:
    """Return a range of addresses; empty if the text is none. The end may be only the last byte of IPv4.

    >>> parse_range("10.1.1.5-20"), parse_range("10.1.1.5-10.1.1.4")
    ('10.1.1.5-10.1.1.20', '')
    """
    start, _, end = text.partition("-")
    with contextlib.suppress(ValueError):
        first = ip_address(start)
        last = ip_address(f"{start.rpartition('.')[0]}.{end}" if end.isdigit() else end)
        if first.version == last.version and int(first) <= int(last) and "%" not in text:
            return f"{first}-{last}"
    return ""


def parse_address_member(field: str, text: str) -> str:
    """Return the canonical form of a member of an address group."""
    with contextlib.suppress(ValueError):
        if "%" not in text:
            network = ip_network(text)
            return str(network if network.num_addresses > 1 else network.network_address)
    with contextlib.suppress(InvalidInputError):
        return parse_range(text) or parse_host_name(field, text)
    choices = "an address, a prefix without host bits, a range like 10.1.1.5-10.1.1.20, or a whole host name"
    raise InvalidInputError(field, f"{quoted(text)} must be {choices}")


def parse_members(field: str, kind: str, text: str) -> list[str]:
    """Return the members on one line."""
    if kind == PORTS:
        return [str(each) for each in parse_services(field, text, MAX_MEMBERS[PORTS])]
    return [parse_address_member(field, each) for each in list_items(_DASH.sub("-", text.lower()))]


def parse_groups(path: str, value: object) -> dict[str, tuple[str, ...]]:
    """Return the groups of a spec."""
    groups = {}
    for reference, members in object_of(path, value).items():
        if not (found := REFERENCE.fullmatch(reference)):
            raise InvalidInputError(path, f"{quoted(reference)} must be addresses:NAME or ports:NAME")
        listed = list_of(f"{path}.{reference}", members, 0, MAX_MEMBERS[found[1]])
        groups[reference] = _checked(f"{path}.{reference}", found[1], tuple(map(str, listed)))
    return groups


@lru_cache(maxsize=64)  # most changes of a spec leave its groups alone
def _checked(field: str, kind: str, members: tuple[str, ...]) -> tuple[str, ...]:
    if kind == PORTS:
        return tuple(parse_members(field, kind, " ".join(members)))
    return tuple(parse_address_member(field, each) for each in members)


@lru_cache(maxsize=4096)
def prefixes_in(members: tuple[str, ...]) -> tuple[str, ...]:
    """Return the prefixes of the members that are no names.

    >>> prefixes_in(("10.1.1.7", "10.1.1.8-10.1.1.12", "pay.example.com"))
    ('10.1.1.7/32', '10.1.1.8/30', '10.1.1.12/32')
    """
    prefixes: list[str] = []
    for member in (each for each in members if not is_host_name(each)):
        first, dash, last = member.partition("-")
        if dash:
            prefixes += map(str, summarize_address_range(ip_address(first), ip_address(last)))
        else:
            prefixes.append(member if "/" in member else f"{member}/{128 if ':' in member else 32}")
    return tuple(prefixes)


@lru_cache(maxsize=4096)
def host_names_in(members: tuple[str, ...]) -> tuple[str, ...]:
    """Return the members that are names."""
    return tuple(filter(is_host_name, members))


def split_port_groups(text: str) -> tuple[str, list[str]]:
    """Return a list of services without its groups, and the references to those.

    >>> split_port_groups("udp:53, Ports:web")
    ('udp:53,  ', ['ports:web'])
    """
    return _PORT_GROUP.sub(" ", text.lower()), list(dict.fromkeys(_PORT_GROUP.findall(text.lower())))


def expanded(items: Iterable[str], groups: Groups) -> list[str]:
    """Return a list of prefixes or services, with those of each group in place of its reference."""
    found: list[str] = []
    for item in items:
        members = groups.get(item, ()) if REFERENCE.fullmatch(item) else (item,)
        found += prefixes_in(members) if item.startswith(f"{ADDRESSES}:") else members
    return list(dict.fromkeys(found))
