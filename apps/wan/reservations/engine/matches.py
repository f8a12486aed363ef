"""The traffic that a reservation matches."""

import contextlib
import re
from dataclasses import asdict, dataclass, fields
from ipaddress import ip_network
from typing import Final

from apps.wan.shared.engine.addresses import version_of
from nfvportal.common.checks import choice_of, fields_of, list_of, object_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.notations import per_port_range

MAX_MATCHES: Final = 16
MAX_NUMBER: Final = 2**53
PROTOCOLS: Final = ("tcp", "udp", "icmp")
_PORTS: Final = re.compile(r"([0-9]{1,5})(?:-([0-9]{1,5}))?")


@dataclass(frozen=True, slots=True)
class TrafficMatch:
    """Packets that meet all given conditions, in either direction."""

    protocol: str | None
    branch_prefix: str | None
    remote_prefix: str | None
    branch_ports: str | None
    remote_ports: str | None
    dscp: int | None

    @property
    def has_ports(self) -> bool:
        """Whether it reads the transport header."""
        return bool(self.branch_ports or self.remote_ports)

    def to_json(self) -> dict[str, object]:
        """Return the conditions that are given."""
        return {name: value for name, value in asdict(self).items() if value is not None}

    def applies_to(self, version: int) -> bool:
        """Whether it can match packets of an IP version."""
        return all(version_of(each) == version for each in (self.branch_prefix, self.remote_prefix) if each)


def parse_matches(field: str, value: object) -> tuple[TrafficMatch, ...]:
    """Return checked matches in canonical form, or raise ``InvalidInputError``."""
    matches: list[TrafficMatch] = []
    for at, item in enumerate(list_of(field, value, 1, MAX_MATCHES)):
        path = f"{field}[{at}]"
        singles = per_port_range(path, object_of(path, item), ("branch_ports", "remote_ports"), MAX_MATCHES)
        matches += (_match(path, each) for each in singles)
    return tuple(list_of(field, matches, 1, MAX_MATCHES))


def _match(path: str, value: object) -> TrafficMatch:
    item = fields_of(path, value, optional=[each.name for each in fields(TrafficMatch)])
    protocol, dscp = item.get("protocol"), item.get("dscp")
    match = TrafficMatch(
        protocol=None if protocol is None else choice_of(f"{path}.protocol", protocol, PROTOCOLS),
        branch_prefix=_prefix(f"{path}.branch_prefix", item.get("branch_prefix")),
        remote_prefix=_prefix(f"{path}.remote_prefix", item.get("remote_prefix")),
        branch_ports=_ports(f"{path}.branch_ports", item.get("branch_ports")),
        remote_ports=_ports(f"{path}.remote_ports", item.get("remote_ports")),
        dscp=None if dscp is None else whole_of(f"{path}.dscp", dscp, 0, 63),
    )
    if match.has_ports and match.protocol == "icmp":
        raise InvalidInputError(f"{path}.protocol", "must be tcp or udp if ports are given")
    if not match.applies_to(4) and not match.applies_to(6):
        raise InvalidInputError(f"{path}.remote_prefix", "must have the IP version of branch_prefix")
    return match


def _prefix(field: str, value: object) -> str | None:
    if value is None:
        return None
    if isinstance(value, str) and "%" not in value:
        with contextlib.suppress(ValueError):
            return str(ip_network(value))
    raise InvalidInputError(field, "must be a prefix like 10.1.1.0/24 or 2001:db8:1::/64")


def _ports(field: str, value: object) -> str | None:
    if value is None:
        return None
    if isinstance(value, str) and (found := _PORTS.fullmatch(value)):
        first, last = int(found[1]), int(found[2] or found[1])
        if 1 <= first <= last <= 65_535:
            return str(first) if first == last else f"{first}-{last}"
    raise InvalidInputError(field, "must be a port from 1 to 65535, or a range like 5000-5010")
