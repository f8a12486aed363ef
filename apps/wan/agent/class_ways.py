"""Keeps classes of traffic off links that they should use only when nothing else works.

Such a packet is treated as if it came from, or went to, another virtual subnet of its branch: one that rides on a link
without that reserve. So it follows that one's nexthop, and moves as fast as everything else when a link fails.

nft marks the packet with the number of the other subnet's table, and a rule for the mark looks there. Side ``a`` has
such tables (``kernel_routes.py``), side ``b`` gets one with the prefixes that take another way.
Disjoint paths (``subflow_rules.py``) use the same marks, so such a pair gets a rule and table for each subnet.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from itertools import product
from typing import Any, Final

from apps.wan.agent.commands import run_command
from apps.wan.agent.gateway_spec import PairSpec
from apps.wan.agent.kernel_routes import IPV6, LEAST_MTU_6, id_of
from apps.wan.agent.nft_tables import FAMILIES, has_table, matches_of, tables_replace
from apps.wan.engine.addresses import version_of

TABLE: Final = "nfvportal_wan_ways"
PROTOCOL: Final = "201"
# Before the rules of virtual subnets.
RULE_PRIORITY: Final = 9_500
# Site pairs with their ``other_ways``.
Ways = Collection[tuple[PairSpec, Mapping[str, Mapping[int, int]]]]


class ClassWays:
    """Keeps marks, rules and tables in line with the site pairs. Its calls wait for commands."""

    def __init__(self) -> None:
        self._marking = ""

    def follow(self, pairs: Collection[PairSpec], states: Mapping[int, Mapping[str, Any]]) -> None:
        """Lead the classes of these site pairs around the links that they avoid, as far as others work.

        Args:
            states: of the running pairs by number, see ``SitePair.state``.

        Raises:
            InvalidInputError: the device lacks a program.
            OSError: a command failed.
        """
        ways = [(pair, other_ways(pair, states.get(pair.number, {}).get("map", {}))) for pair in pairs]
        ways = [(pair, found) for pair, found in ways if found]
        detours = [(pair, _all_detours(pair)) for pair in pairs if pair.has_disjoint_paths]
        if not ways and not detours and not has_table(TABLE):
            return
        marking = "\n".join(line for version in FAMILIES for line in _marking(ways, version))
        if detours and not marking:
            marking = f"table ip {TABLE} {{\n}}"  # shows a later run that there are rules to remove
        # Nobody is led to a table that is not there yet, or no more.
        unused = {
            version: _tables_fill([*ways, *detours], version, states)
            for version in FAMILIES
            if version == 4 or IPV6.exists()
        }
        if marking != self._marking or has_table(TABLE) != bool(marking):
            tables_replace(TABLE, marking)
        self._marking = marking
        for version, tables in unused.items():
            _batch(
                version, [*(f"rule delete {_rule(table)}" for table in tables), *_deletions(tables, version)]
            )


def _all_detours(pair: PairSpec) -> dict[str, dict[int, int]]:
    """Return, in the shape of ``other_ways``, the route of every subnet for every subnet of its IP version."""
    versions = {index: version_of(prefix) for index, prefix in pair.subnets.items()}
    return {
        str(other): {index: other for index in versions if versions[index] == version}
        for other, version in versions.items()
    }


def _mtu_bytes(state: Mapping[str, Any], version: int) -> int:
    """Return the smallest path MTU of a pair's links, as its main routes have it; 0 if none is limited."""
    least = min((link["mtu_bytes"] for link in state.get("links", ()) if link.get("mtu_bytes")), default=0)
    return max(least, LEAST_MTU_6) if least and version == 6 else least


def _tables_fill(ways: Ways, version: int, states: Mapping[int, Mapping[str, Any]]) -> set[int]:
    """Make the rules and routes that marked packets of a version of IP need; return the tables that none needs."""
    routes: defaultdict[int, set[str]] = defaultdict(set)
    for pair, found in _of_version(ways, version):
        mtu_bytes = _mtu_bytes(states.get(pair.number, {}), version)
        for index, other in (item for each in found.values() for item in each.items()):
            routes[id_of(pair.number, other)] |= (
                {f"{pair.subnets[index]} mtu {mtu_bytes}"} if pair.side == "b" else set()
            )
    shown = _run("ip", f"-{version}", "-json", "rule", "show", "priority", str(RULE_PRIORITY))
    held = {int(rule["fwmark"], 16) for rule in json.loads(shown or "[]")}
    lines = [
        f"route replace {target} nhid {table} table {table} proto {PROTOCOL}"
        for table, targets in routes.items()
        for target in targets
    ]
    _batch(
        version, lines + [f"rule add {_rule(table)} protocol {PROTOCOL}" for table in routes.keys() - held]
    )
    return held - routes.keys()


def _of_version(ways: Ways, version: int) -> Ways:
    """Return the ways of the virtual subnets of one version of IP."""
    kept = []
    for pair, found in ways:
        own = {
            name: {
                index: other for index, other in each.items() if version_of(pair.subnets[index]) == version
            }
            for name, each in found.items()
        }
        if any(own.values()):
            kept.append((pair, {name: each for name, each in own.items() if each}))
    return kept


def _batch(version: int, lines: list[str]) -> None:
    if lines:
        _run("ip", f"-{version}", "-batch", "-", text="\n".join(lines))


def other_ways(pair: PairSpec, mapping: Mapping[str, str]) -> dict[str, dict[int, int]]:
    """Return class -> virtual subnet -> the one whose way it takes instead; empty where all ride where they may.

    Args:
        mapping: index, as text -> link that the subnet rides on now.
    """
    rates = {link.name: link.rate_bps for link in pair.links}
    riding = {index: mapping[str(index)] for index in pair.subnets if mapping.get(str(index)) in rates}
    found: dict[str, dict[int, int]] = {}
    for each, version in product(pair.classes, FAMILIES):
        own = [index for index in riding if version_of(pair.subnets[index]) == version]
        free = [index for index in own if riding[index] not in each.avoids]
        if free and len(free) < len(own):
            best = max(free, key=lambda index: (rates[riding[index]], -index))
            found.setdefault(each.name, {}).update({index: best for index in own if index not in free})
    return found


def _marking(ways: Ways, version: int) -> Iterator[str]:
    """Yield the rules for nft; who has a mark already belongs to somebody else."""
    ways, family = _of_version(ways, version), FAMILIES[version]
    if not ways:
        return
    yield f"table {family} {TABLE} {{"
    places = []
    for pair, found in ways:
        end = "saddr" if pair.side == "a" else "daddr"
        yield f"chain sort_{pair.number} {{"
        chains = []
        for at, each in enumerate(sorted(pair.classes, key=lambda each: not each.match)):
            does = "return"
            if each.name in found:
                tables = ", ".join(
                    f"{pair.subnets[index]} : {id_of(pair.number, other):#x}"
                    for index, other in found[each.name].items()
                )
                does = f"goto mark_{pair.number}_{at}"
                chains.append(
                    f"chain mark_{pair.number}_{at} {{\nmeta mark set {family} {end} map {{ {tables} }}\n}}"
                )
            yield from (f"{match} {does}" for match in matches_of(each.match, version))
            if not each.match:
                yield does
        yield "}"
        yield from chains
        moved = {index for each in found.values() for index in each}
        places += [(end, f"{pair.subnets[index]} : jump sort_{pair.number}") for index in sorted(moved)]
    yield "chain arrive {\ntype filter hook prerouting priority mangle + 1"
    for end in ("saddr", "daddr"):
        if own := ", ".join(place for where, place in places if where == end):
            yield f"meta mark 0 {family} {end} vmap {{ {own} }}"
    yield "}\n}"


def _deletions(tables: Collection[int], version: int) -> Iterator[str]:
    """Yield the lines for ``ip`` that take back our routes in some tables."""
    shown = (
        _run("ip", f"-{version}", "-json", "route", "show", "table", "all", "proto", PROTOCOL)
        if tables
        else ""
    )
    for route in json.loads(shown or "[]"):
        if route.get("table") in map(str, tables):
            yield f"route delete {route['dst']} table {route['table']} proto {PROTOCOL}"


def _rule(table: int) -> str:
    return f"fwmark {table} lookup {table} priority {RULE_PRIORITY}"


def _run(*words: str, text: str = "") -> str:
    return run_command(*words, text=text, packages="nftables and iproute2")
