"""Predicts what a firewall does to a class of packets.

A match may apply to all, none or only some of the packets, or be one that is not understood. In the last two cases both
outcomes are followed, so a single predicted verdict is certain.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from functools import cache, lru_cache
from ipaddress import ip_network
from typing import Final

Range = tuple[int, int]
Value = str | Range
Packets = Mapping[str, Collection[Value]]
"""Field -> possible values: names for iif, oif, family, protocol, state and status; ranges for saddr, daddr, dport."""


@dataclass(frozen=True, slots=True)
class Match:
    """A field has one of some values. Names may end with ``*``."""

    field: str
    values: tuple[Value, ...] = ()
    is_negated: bool = False


UNKNOWN: Final = Match("")


@dataclass(frozen=True, slots=True)
class Rule:
    """``verdict`` is accept, drop, nat or return, or jump or goto with a ``target`` chain."""

    matches: tuple[Match, ...]
    verdict: str
    target: str = ""


@dataclass(slots=True)
class Table:
    """A table of nftables or iptables.

    Args:
        program: the command that edits it.
        family: ip, ip6 or inet.
        hooks: base chain -> its hook and policy.
    """

    program: str
    family: str
    name: str
    chains: dict[str, list[Rule]] = field(default_factory=dict)
    hooks: dict[str, tuple[str, str]] = field(default_factory=dict)


@lru_cache(maxsize=4096)
def range_of(prefix: str) -> Range:
    """Return the first and last address of a prefix.

    Raises:
        ValueError: it is neither a prefix nor an address.
    """
    network = ip_network(prefix, strict=False)
    return int(network.network_address), int(network.broadcast_address)


def verdicts_of(table: Table, chain: str, packets: Packets) -> set[str]:
    """Return the verdicts that a base chain may reach. Linear in the rules of the table."""

    @cache
    def walk(name: str) -> set[str]:
        found: set[str] = set()
        for rule in table.chains.get(name, ()):
            outcomes = {_applies(match, packets) for match in rule.matches}
            if False in outcomes:
                continue
            reached = walk(rule.target) if rule.target else {rule.verdict}
            comes_back = rule.verdict == "jump" and "return" in reached
            found |= reached - {"return"} if comes_back else reached
            if None not in outcomes and not comes_back:
                return found
        return found | {"return"}

    if table.family not in ("inet", *packets["family"]):
        return {"accept"}
    return {table.hooks[chain][1] if verdict == "return" else verdict for verdict in walk(chain)}


def _applies(match: Match, packets: Packets) -> bool | None:
    """Return whether a match applies; ``None`` if that is unknown or differs between the packets."""
    outcomes = {_is_among(value, match.values) for value in packets.get(match.field, ())}
    return None if len(outcomes) != 1 or None in outcomes else outcomes.pop() != match.is_negated


def _is_among(value: Value, values: Collection[Value]) -> bool | None:
    if isinstance(value, str):
        return any(fnmatchcase(value, each) for each in values if isinstance(each, str))
    first, last = value
    overlapping = [
        each for each in values if isinstance(each, tuple) and each[0] <= last and first <= each[1]
    ]
    if any(low <= first and last <= high for low, high in overlapping):
        return True
    return None if overlapping else False
