"""What chains want of the same: packets, and public ports. ``stack`` has what happens to shared packets."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum
from ipaddress import ip_address, ip_network
from itertools import combinations, product
from typing import Any

from apps.chains.engine.nfs.nat import Nat


class Rewriting(IntEnum):
    """How much a chain hides from the chains behind it."""

    NOTHING = 0
    CONNECTIONS = 1  # a proxy or a bridge may end them, and respond itself
    ADDRESSES = 2


@dataclass(frozen=True, slots=True)
class Rule:
    """Which packets a chain takes. ``match`` as in its definition; what it leaves out matches everything.

    Args:
        site_networks: name -> prefixes, if the match names networks.
        skips: the site chains that it is set to skip, by their names or by ``copy_of``.
    """

    chain: str
    match: Mapping[str, Any]
    priority: int
    path: int
    is_managed: bool = False
    skips_site_chain: bool = False
    site_networks: Mapping[str, Sequence[str]] = field(default_factory=dict)
    skips: Sequence[str] = ()
    copy_of: str = ""
    rewrites: Rewriting = Rewriting.NOTHING

    @property
    def parts(self) -> list["Rule"]:
        """The same without names: a rule for each prefix of its networks."""
        if "networks" not in self.match:
            return [self]
        rest = {name: value for name, value in self.match.items() if name != "networks"}
        return [
            replace(self, match={**rest, "src": prefix})
            for name in self.match["networks"]
            for prefix in self.site_networks.get(name, ())
            if (":" in prefix) == (":" in rest.get("dst", prefix))
        ]

    @property
    def missing_networks(self) -> list[str]:
        """The names in its match that the site lacks."""
        return [name for name in self.match.get("networks", ()) if name not in self.site_networks]

    @property
    def rank(self) -> tuple[int, int, int]:
        """Its place among its kind: the highest priority first, then the most specific match, then the oldest chain."""
        if "networks" in self.match and self.parts:
            return self.parts[0].rank
        bits = sum(ip_network(self.match[side]).prefixlen for side in ("src", "dst") if side in self.match)
        bits += 8 * ("proto" in self.match) + 16 * ("dst_port" in self.match)
        return -self.priority, -bits, self.path

    def covers(self, other: "Rule") -> bool:
        """Whether it matches every packet that the other one matches.

        >>> wide, narrow = Rule("a", {"src": "10.0.0.0/8"}, 0, 1), Rule("b", {"src": "10.1.0.0/16"}, 0, 2)
        >>> wide.covers(narrow), narrow.covers(wide), narrow.meets(wide)
        (True, False, True)
        """
        if "networks" in (*self.match, *other.match):
            return bool(other.parts) and all(
                any(one.covers(each) for one in self.parts) for each in other.parts
            )
        return all(
            name in other.match and _holds(name, value, other.match[name])
            for name, value in self.match.items()
        )

    def meets(self, other: "Rule") -> bool:
        """Whether some packet matches both."""
        if "networks" in (*self.match, *other.match):
            return any(one.meets(each) for one, each in product(self.parts, other.parts))
        sides = [rule.match[side] for rule in (self, other) for side in ("src", "dst") if side in rule.match]
        return len({":" in prefix for prefix in sides}) < 2 and all(
            _shares(name, value, other.match[name])
            for name, value in self.match.items()
            if name in other.match
        )

    def wants_to_skip(self, other: "Rule") -> bool:
        """Whether it is set to skip another chain, with which it shares traffic."""
        is_named = self.skips_site_chain or other.chain in self.skips or other.copy_of in self.skips
        return is_named and not other.is_managed and other.chain != self.chain and self.meets(other)


def ports_shared(mine: Mapping[str, Nat], others: Mapping[str, Nat]) -> list[str]:
    """Return which address translations hand out the same ports of an address: there two hosts sit behind one port.

    Args:
        mine, others: by what people call them; those of others are not compared with each other.
    """
    pairs = [*combinations(mine.items(), 2), *product(mine.items(), others.items())]
    return [
        f"{name} and {other} both allocate ports {max(one.port_low, two.port_low)} to "
        f"{min(one.port_high, two.port_high)} of {ip_address(one.public)}: use separate port ranges"
        for (name, one), (other, two) in pairs
        if one.public == two.public and one.port_low <= two.port_high and two.port_low <= one.port_high
    ]


def _holds(name: str, value: Any, other: Any) -> bool:
    if name in ("src", "dst"):
        outer, inner = ip_network(value), ip_network(other)
        return outer.version == inner.version and inner.subnet_of(outer)  # type: ignore[arg-type]  # same version
    return set(other) <= set(value) if name == "dst_port" else bool(value == other)


def _shares(name: str, value: Any, other: Any) -> bool:
    if name in ("src", "dst"):
        return ip_network(value).overlaps(ip_network(other))
    return bool(set(other) & set(value)) if name == "dst_port" else bool(value == other)
