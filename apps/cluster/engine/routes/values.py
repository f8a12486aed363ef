"""The control network of a cluster, and the routes that its switches carry out."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from apps.cluster.engine.values import MAX_MEMBERS
from nfvportal.common.errors import InvalidInputError

SWITCHES_MAX: Final = 100
LINKS_MAX: Final = 200
FROM_MEMBER: Final = ""  # the in-port of packets that members at this switch, or the switch itself, send
# In-port -> destination member -> out-ports; ports are called by the names of their links.
SwitchTable = Mapping[str, Mapping[str, tuple[str, ...]]]


@dataclass(frozen=True, slots=True)
class ControlLink:
    """A link between two switches, the same delay both ways; ``delay_ms`` >= 0."""

    name: str
    a: str
    b: str
    delay_ms: float = 1.0


@dataclass(frozen=True, slots=True)
class ControlNetwork:
    """Switches, the links between them, and who of a cluster's members is attached to which switch.

    It may be in several pieces, and two switches may share several links.

    Args:
        switches: 1 to 100 different names.
        links: at most 200 with different names.
        members: member -> its switch; at most nine.

    Raises:
        InvalidInputError: naming the field and the limit.
    """

    switches: tuple[str, ...]
    links: tuple[ControlLink, ...]
    members: Mapping[str, str]

    def __post_init__(self) -> None:
        """Refuse what is no network."""
        known = set(self.switches)
        if not 1 <= len(known) == len(self.switches) <= SWITCHES_MAX:
            raise InvalidInputError("switches", f"must be 1 to {SWITCHES_MAX} different names")
        if len(self.links) > LINKS_MAX or len({link.name for link in self.links}) < len(self.links):
            raise InvalidInputError("links", f"must be at most {LINKS_MAX} with different names")
        for index, link in enumerate(self.links):
            if not {link.a, link.b} <= known or link.a == link.b or link.name == FROM_MEMBER:
                raise InvalidInputError(f"links[{index}]", "must have a name and join two different switches")
            if not 0 <= link.delay_ms < math.inf:
                raise InvalidInputError(f"links[{index}].delay_ms", "must be a number of at least 0")
        if len(self.members) > MAX_MEMBERS or not known.issuperset(self.members.values()):
            raise InvalidInputError("members", f"must be at most {MAX_MEMBERS}, each at a known switch")


@dataclass(frozen=True, slots=True)
class Allowance:
    """How much slower than the shortest route a route may be while all links work; both limits hold.

    Args:
        ratio: at most so many times the shortest delay, >= 1.
        extra_ms: at most so much longer, >= 0.
    """

    ratio: float = math.inf
    extra_ms: float = math.inf

    def __post_init__(self) -> None:
        """Refuse limits that not even the shortest route keeps."""
        if not self.ratio >= 1:
            raise InvalidInputError("ratio", "must be at least 1")
        if not self.extra_ms >= 0:
            raise InvalidInputError("extra_ms", "must be at least 0")

    def limit_ms(self, shortest_ms: float) -> float:
        """Return the longest delay that is allowed."""
        slowest_ms = math.inf if self.ratio == math.inf else self.ratio * shortest_ms
        return min(slowest_ms, shortest_ms + self.extra_ms)


@dataclass(frozen=True, slots=True)
class Routes:
    """What every switch does with packets to members.

    A packet that came in by ``in_port`` for ``member`` leaves by the first port of ``tables[switch][in_port][member]``
    whose link is up; that may be the port it came from. A switch has no entry for members attached to it, nor for those
    it has no way to.

    Args:
        tables: switch -> in-port -> member -> out-ports, best first. In-port ``FROM_MEMBER``: packets that begin here.
        heights: empty when the tables do all by themselves. Else member -> switch -> height, the state of link
            reversal: see ``link_reversal``.
    """

    tables: Mapping[str, SwitchTable]
    heights: Mapping[str, Mapping[str, int]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class RoutedPort:
    """A switch's end of a link: its interface, and the IPv4 address of the other end."""

    interface: str
    next_hop: str


# What a plain Linux kernel needs for such routes, below net/ipv4/conf, for ``all`` and every interface of a link. It
# must also forward at all.
SYSCTLS: Final[Mapping[str, str]] = {
    "ignore_routes_with_linkdown": "1",
    "rp_filter": "0",  # packets come by ways that answers do not take
    "send_redirects": "0",  # and may leave by the port they came from
    "accept_local": "1",  # also to the switch where their sender runs
}
