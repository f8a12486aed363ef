"""What the kernel of a switch should hold for the clusters that are protected, and the difference to what it holds.

Each in-port has a routing table, chosen by a rule, as in ``formats/linux.py``. The numbers of the tables follow from
their content: other routes get other tables, which are complete before a rule leads to them, and the old ones go last.
Entries of others are never touched.
"""

import errno
import socket
import zlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from apps.cluster.agent.switches.spec import ClusterRoutes
from apps.cluster.engine.routes.values import FROM_MEMBER, RoutedPort
from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.netlink import EXISTS, GONE, Netlink, Route, Rule
from nfvportal.datapath.linux.numbers import (
    PROTECTION_PROTOCOL,
    PROTECTION_RULES,
    PROTECTION_TABLES,
    STEERING_PROTOCOL,
)

PLANS: Final = len(PROTECTION_TABLES) // 256
# Each cluster has two rule priorities, the second for packets that come by no link. Their order is the same everywhere.
PRIORITIES: Final = len(PROTECTION_RULES) // 2
# Added to the metrics of links that are not fit: they come after all others, and before nothing at all.
LAST_RESORT: Final = 1_000
# Detours precede the static routes of their table. Not 0: deleting a route without a metric deletes any route.
DETOUR_METRIC: Final = 1
ANY: Final = "0.0.0.0/0"


@dataclass(frozen=True, slots=True)
class SwitchRoutes:
    """Routes and rules of one switch."""

    routes: set[Route] = field(default_factory=set)
    rules: set[Rule] = field(default_factory=set)


def wanted_routes(
    clusters: Iterable[ClusterRoutes], interfaces: Mapping[str, int], unfit: Collection[str]
) -> SwitchRoutes:
    """Return what the kernel should hold.

    Args:
        interfaces: name -> number of those that exist; routes over others are left out.
        unfit: interfaces whose links should be the last to be taken.
    """
    wanted = SwitchRoutes()
    for cluster in clusters:
        priority = PROTECTION_RULES[2 * (cluster.number % PRIORITIES)]
        for in_port, table in _table_numbers(cluster).items():
            begins = in_port == FROM_MEMBER
            iif, source = ("", cluster.source) if begins else (cluster.ports[in_port].interface, "")
            wanted.rules.add(Rule(ANY, table, priority + begins, PROTECTION_PROTOCOL, iif))
            for member, out_ports in cluster.table[in_port].items():
                for rank, port in enumerate((cluster.ports[name] for name in out_ports), DETOUR_METRIC + 1):
                    if oif := interfaces.get(port.interface):
                        metric = rank + LAST_RESORT * (port.interface in unfit)
                        wanted.routes.add(_route(cluster.members[member], table, metric, port, oif, source))
    return wanted


def detour_routes(
    cluster: ClusterRoutes, interfaces: Mapping[str, int], detours: Mapping[tuple[str, str], str]
) -> set[Route]:
    """Return the routes that override static ones. ``detours``: (in-port, member's address) -> out-port."""
    tables, routes = _table_numbers(cluster), set()
    for (in_port, address), out_port in detours.items():
        port, source = cluster.ports[out_port], cluster.source if in_port == FROM_MEMBER else ""
        if oif := interfaces.get(port.interface):
            routes.add(_route(address, tables[in_port], DETOUR_METRIC, port, oif, source))
    return routes


def _table_numbers(cluster: ClusterRoutes) -> dict[str, int]:
    content = repr((cluster.number, cluster.source, cluster.members, cluster.ports, cluster.table)).encode()
    first = PROTECTION_TABLES[256 * (zlib.crc32(content) % PLANS)]
    return {in_port: number for number, in_port in enumerate(cluster.table, first)}


def _route(address: str, table: int, metric: int, port: RoutedPort, oif: int, source: str) -> Route:
    return Route(
        f"{address}/32", table, 0, PROTECTION_PROTOCOL, metric, oif=oif, gateway=port.next_hop, source=source
    )


def read_routes(kernel: Netlink) -> SwitchRoutes:
    """Return what the kernel holds of ours. Up to release 0.8.0, it had the protocol number of other features."""
    protocols = PROTECTION_PROTOCOL, STEERING_PROTOCOL
    return SwitchRoutes(
        {route for each in protocols for route in kernel.routes(each) if route.table in PROTECTION_TABLES},
        {rule for each in protocols for rule in kernel.rules(each) if rule.table in PROTECTION_TABLES},
    )


def pack_changes(held: SwitchRoutes, wanted: SwitchRoutes) -> list[bytes]:
    """Return the messages that make the kernel hold what is wanted, new before old; none when it does."""
    places = {route.place for route in wanted.routes}
    added = [netlink.pack_route_replace(route) for route in sorted(wanted.routes - held.routes)]
    added += [netlink.pack_rule_add(rule) for rule in sorted(wanted.rules - held.rules)]
    removed = [netlink.pack_rule_delete(rule) for rule in sorted(held.rules - wanted.rules)]
    removed += [
        netlink.pack_route_delete(route)
        for route in sorted(held.routes - wanted.routes)
        if route.place not in places  # else it has been replaced
    ]
    return [*added, *removed]


def change_routes(kernel: Netlink, changes: Sequence[bytes]) -> None:
    """Send what ``pack_changes`` returned.

    An interface that is down takes no routes: they are still missing at the next comparison.

    Raises:
        NetlinkError: the first refusal; all the rest was changed nevertheless.
    """
    kernel.send_all(changes, ignore=EXISTS | GONE | {errno.ENETDOWN})


def interfaces_now() -> dict[str, int]:
    """Return name -> number of the interfaces that exist."""
    return {name: number for number, name in socket.if_nameindex()}
