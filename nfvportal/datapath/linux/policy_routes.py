"""Keeps routing tables, and the rules that lead to them, equal to what a feature wants."""

import os
from collections.abc import Container, Iterable
from dataclasses import dataclass, field
from typing import Final

from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.netlink import (
    EXISTS,
    GONE,
    PROTOCOL_BOOT,
    PROTOCOL_DHCP,
    PROTOCOL_KERNEL,
    PROTOCOL_OSPF,
    PROTOCOL_STATIC,
    ROUTE_UNICAST,
    TABLE_MAIN,
    Netlink,
    Route,
    Rule,
)
from nfvportal.datapath.linux.numbers import STATIC_PROTOCOL
from nfvportal.datapath.linux.repairs import record_repair

# Of a black hole behind the other routes to its prefix.
BLACK_HOLE_METRIC: Final = 1 << 31
# Of routes to prefixes learned by BGP: the administrator's own route to the same prefix stays, and wins.
LEARNED_METRIC: Final = 2000
LEAST_MTU_6: Final = 1280
# An entry and its interface, which routes leave out of comparisons.
_Entry = tuple[Route | Rule, int]


@dataclass(frozen=True, slots=True)
class RouteChanges:
    """The tables that received a route or rule, and the kernel's reason for each table where it rejected one."""

    changed: set[int] = field(default_factory=set)
    refused: dict[int, str] = field(default_factory=dict)


class PolicyRoutes:
    """Owns all routes and rules of one protocol number in some tables.

    Args:
        label: names the feature in reports of repairs.
    """

    def __init__(self, label: str, protocol: int, tables: Container[int]) -> None:
        self._label, self._protocol, self._tables = label, protocol, tables
        self._confirmed: set[_Entry] = set()

    def ensure(self, routes: Iterable[Route], rules: Iterable[Rule]) -> RouteChanges:
        """Add what the kernel lacks and remove the rest. Prefixes must be in canonical form, with their length.

        Raises:
            OSError: the kernel did not respond, or kept an entry that should go.
        """
        wanted = dict.fromkeys([*map(_entry, routes), *map(_entry, rules)])
        with Netlink() as kernel:
            found: list[Route | Rule] = [*kernel.rules(self._protocol), *kernel.routes(self._protocol)]
            held = dict.fromkeys(_entry(item) for item in found if item.table in self._tables)
            places = {item.place for item, _ in wanted if isinstance(item, Route)}
            # Removals come first: the kernel takes a selector that a rule omits as a wildcard.
            removals = [
                netlink.pack_rule_delete(item) if isinstance(item, Rule) else netlink.pack_route_delete(item)
                for item, oif in held
                if (item, oif) not in wanted and (isinstance(item, Rule) or item.place not in places)
            ]
            kernel.send_all(removals, ignore=GONE)
            missing = [entry for entry in wanted if entry not in held]
            codes = kernel.send([_addition(item) for item, _ in missing])
        changes, repaired = RouteChanges(), set()
        for entry, code in zip(missing, codes, strict=True):
            item = entry[0]
            if not code:
                changes.changed.add(item.table)
                if entry in self._confirmed:
                    repaired.add("rules" if isinstance(item, Rule) else "routes")
            elif code not in EXISTS:
                changes.refused[item.table] = os.strerror(code)
                del wanted[entry]
        self._confirmed = set(wanted)
        for kind in repaired:
            record_repair(f"{self._label} {kind}")
        return changes


def _entry(item: Route | Rule) -> _Entry:
    if isinstance(item, Route) and item.kind == ROUTE_UNICAST and not item.nexthop_id:
        return item, item.oif
    return item, 0


def _addition(item: Route | Rule) -> bytes:
    if isinstance(item, Rule):
        return netlink.pack_rule_add(item)
    return netlink.pack_route_replace(item, is_limit_news=item.nexthop_id != 0)


def main_routes(kernel: Netlink) -> list[Route]:
    """Return the main table. What BGP brings is left out: the Internet is no network of the site."""
    return [
        route
        for protocol in (
            PROTOCOL_KERNEL,
            PROTOCOL_BOOT,
            PROTOCOL_STATIC,
            PROTOCOL_DHCP,
            PROTOCOL_OSPF,
            STATIC_PROTOCOL,
        )
        for route in kernel.routes(protocol)
        if route.table == TABLE_MAIN
    ]
