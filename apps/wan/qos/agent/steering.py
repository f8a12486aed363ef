"""Keeps classes of traffic off links that they should use only when nothing else works.

Such a packet is treated as if it came from, or went to, another virtual subnet of its branch: one that rides on a link
without that reserve. So it follows that one's nexthop, and moves as fast as everything else when a link fails.

nft marks the packet with the number of the other subnet's table, and a rule for the mark looks there. Side ``a`` has
such tables (``links/site_routes.py``), side ``b`` gets one with the prefixes that take another way.
Disjoint paths (``subflows/rules.py``) use the same marks, so such a pair gets a rule and table for each subnet.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.detours import class_detours
from apps.wan.shared.agent.marks import id_of
from apps.wan.shared.agent.nft import matches_of
from apps.wan.shared.engine.addresses import EVERYWHERE, version_of
from nfvportal.datapath.linux.netlink import Route, Rule
from nfvportal.datapath.linux.nftables import FAMILIES, NftTable, chain
from nfvportal.datapath.linux.numbers import (
    CLASS_STEERING,
    CLASS_STEERING_AFTER_NAT,
    DETOUR_RULE,
    SITE_TABLES,
    STEERING_PROTOCOL,
)
from nfvportal.datapath.linux.policy_routes import LEAST_MTU_6, PolicyRoutes

TABLE: Final = "nfvportal_wan_ways"
# Site pairs with their ``class_detours``.
Ways = Collection[tuple[PairSpec, Mapping[str, Mapping[int, int]]]]


class ClassSteering:
    """Keeps marks, rules and tables in line with the site pairs. Its calls wait for commands."""

    def __init__(self) -> None:
        self._table = NftTable(TABLE)
        self._routes = PolicyRoutes("QoS steering", STEERING_PROTOCOL, SITE_TABLES)

    def reconcile(self, pairs: Collection[PairSpec], states: Mapping[int, Mapping[str, Any]]) -> None:
        """Lead the classes of these site pairs around the links that they avoid, as far as others work.

        Args:
            states: of the running pairs by number, see ``SitePair.state``.

        Raises:
            InvalidInputError: the device lacks a program.
            OSError: a command failed.
        """
        ways = [(pair, class_detours(pair, states.get(pair.number, {}).get("map", {}))) for pair in pairs]
        ways = [(pair, found) for pair, found in ways if found]
        detours = [(pair, _all_detours(pair)) for pair in pairs if pair.has_disjoint_paths]
        marking = "\n".join(line for version in FAMILIES for line in _marking(ways, version))
        # The kernel rejects routes over a nexthop without carrier. Their packets take the normal route meanwhile.
        self._routes.ensure(*_routing([*ways, *detours], states))
        self._table.ensure(marking)


def _all_detours(pair: PairSpec) -> dict[str, dict[int, int]]:
    """Return, in the shape of ``class_detours``, the route of every subnet for every subnet of its IP version."""
    versions = {index: version_of(prefix) for index, prefix in pair.subnets.items()}
    return {
        str(other): {index: other for index in versions if versions[index] == version}
        for other, version in versions.items()
    }


def _mtu_bytes(state: Mapping[str, Any], version: int) -> int:
    """Return the smallest path MTU of a pair's links, as its main routes have it; 0 if none is limited."""
    least = min((link["mtu_bytes"] for link in state.get("links", ()) if link.get("mtu_bytes")), default=0)
    return max(least, LEAST_MTU_6) if least and version == 6 else least


def _routing(ways: Ways, states: Mapping[int, Mapping[str, Any]]) -> tuple[set[Route], set[Rule]]:
    """Return the routes and rules that marked packets need."""
    routes, rules = set(), set()
    for version in FAMILIES:
        for pair, found in _of_version(ways, version):
            mtu_bytes = _mtu_bytes(states.get(pair.number, {}), version)
            for index, other in (item for each in found.values() for item in each.items()):
                table = id_of(pair.number, other)
                rules.add(Rule(EVERYWHERE[version], table, DETOUR_RULE, STEERING_PROTOCOL, mark=table))
                if pair.side == "b":
                    routes.add(
                        Route(pair.subnets[index], table, table, STEERING_PROTOCOL, mtu_bytes=mtu_bytes)
                    )
    return routes, rules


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
    # A download from the Internet has its host's address only after NAT.
    for name, end, hook in (
        ("arrive", "saddr", CLASS_STEERING),
        ("to_branches", "daddr", CLASS_STEERING_AFTER_NAT),
    ):
        if own := ", ".join(place for where, place in places if where == end):
            yield chain(name, hook, f"meta mark 0 {family} {end} vmap {{ {own} }}")
    yield "}"
