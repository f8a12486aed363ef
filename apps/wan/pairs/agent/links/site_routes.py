"""What the kernel of a gateway should hold for the maps of its site pairs, and the difference to what it holds.

Virtual subnet v of pair p has one nexthop object N_pv that every route of v uses: moving v to another link is one
replace of N_pv, however many routes there are. Everything carries protocol number 200 and ids that tell the
pair; entries of others are never touched.

Side ``a`` sorts by source: ``from PREFIX_v lookup T_pv`` and, in table T_pv, the remote prefixes over N_pv. Side ``b``
sorts by destination: PREFIX_v over N_pv in the main table. Two more kinds of routes keep packets where they belong:

- behind every site route stands a black hole: without it, a packet whose link lost its carrier would follow another
  default route to the Internet;
- networks of the gateway's own site are none of a site route's business: T_pv throws back to the main table what is
  connected, or routed more exactly by an interface that is no link of the pair. Else a remote prefix ``0.0.0.0/0``
  would take the gateway away from its own LAN. What lies behind an Internet uplink is never part of the site.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from ipaddress import ip_address, ip_network

from apps.wan.formats.pair_spec import MAX_PAIR_NUMBER, PairSpec
from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.shared.agent.marks import carrier_mark, id_of
from apps.wan.shared.agent.uplinks import Surroundings, site_prefixes
from apps.wan.shared.engine.addresses import EVERYWHERE, is_within, of_version, version_of
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.netlink import (
    EXISTS,
    GONE,
    ROUTE_BLACK_HOLE,
    ROUTE_THROW,
    TABLE_MAIN,
    Netlink,
    Nexthop,
    Route,
    Rule,
)
from nfvportal.datapath.linux.numbers import (
    CARRIER_RULE,
    FORMER_SITE_TABLES,
    SITE_PROTOCOL,
    SITE_RULES,
    SITE_TABLES,
    STEERING_PROTOCOL,
)
from nfvportal.datapath.linux.policy_routes import BLACK_HOLE_METRIC, LEARNED_METRIC, LEAST_MTU_6

# Rules follow by falling length of their pair's shortest remote prefix, from /128 on.
_LONGEST = 128


@dataclass(frozen=True, slots=True)
class KernelRoutes:
    """Nexthops, routes and rules of one site pair."""

    nexthops: set[Nexthop] = field(default_factory=set)
    routes: set[Route] = field(default_factory=set)
    rules: set[Rule] = field(default_factory=set)


def nexthop_of(pair: PairSpec, index: int, link_name: str, interfaces: Mapping[str, int]) -> Nexthop | None:
    """Return the nexthop of a virtual subnet when it rides on a link; ``None`` when the link's interface is missing."""
    link = next(link for link in pair.links if link.name == link_name)
    peer = link.peer_of(version_of(pair.subnets[index]))
    if link.interface not in interfaces or not peer:
        return None
    return Nexthop(id_of(pair.number, index), peer, interfaces[link.interface], SITE_PROTOCOL)


@lru_cache(maxsize=4096)  # a headquarters asks for hundreds of prefixes each time it compares its routes
def _is_own(prefix: str, connected: frozenset[str], peers: tuple[str, ...]) -> bool:
    """Whether a prefix is, or is part of, a network that the gateway itself is in.

    A part of a provider's wide network, in which a peer of the pair is, may well be somebody else's site.
    """
    return prefix in connected or any(
        is_within(prefix, network) and not any(ip_address(peer) in ip_network(network) for peer in peers)
        for network in connected
    )


def routes_of(pair: PairSpec, index: int, connected: frozenset[str], mtu_bytes: int = 0) -> list[Route]:
    """Return the site routes of one virtual subnet; the same whatever link it is on.

    None leads away from the gateway's own LAN, whatever the portal says: it may stand there.

    Args:
        mtu_bytes: what every link of the pair takes, where that is less than their interfaces do: who sends larger
            packets is told by the kernel, before the way drops them.
    """
    number = id_of(pair.number, index)
    table, prefixes = (
        (number, pair.remote_prefixes) if pair.side == "a" else (TABLE_MAIN, pair.prefixes_of(index))
    )
    if pair.is_unreachable and pair.side == "b":  # another route may lead to the branch's other headquarters
        return []
    version = version_of(pair.subnets[index])
    peers = tuple(link.peer_of(version) for link in pair.links if link.peer_of(version))
    if version == 6 and mtu_bytes:
        mtu_bytes = max(mtu_bytes, LEAST_MTU_6)
    learned = set(prefixes[1:] if pair.side == "b" else ())
    return [
        Route(
            prefix,
            table,
            number,
            SITE_PROTOCOL,
            LEARNED_METRIC if prefix in learned else 0,
            mtu_bytes=mtu_bytes,
        )
        for prefix in of_version(version, prefixes)
        if not _is_own(prefix, connected, peers)
    ]


def _carriers(pair: PairSpec, version: int) -> list[int]:
    """Return the subnets whose routes spread flows and the proxy's short transfers may take."""
    return pair.carriers(version) if pair.spreads_flows or (pair.proxy and version == 4) else []


def carried_routes(pair: PairSpec, index: int, connected: frozenset[str], mtu_bytes: int = 0) -> list[Route]:
    """Return a headquarters' routes for packets with a subnet's ``carrier_mark``. A branch has such tables anyway."""
    version = version_of(pair.subnets[index])
    if pair.side == "a" or index not in _carriers(pair, version):
        return []
    return [
        replace(route, table=carrier_mark(pair, index), nexthop_id=id_of(pair.number, index))
        for other, prefix in pair.subnets.items()
        if version_of(prefix) == version
        for route in routes_of(pair, other, connected, mtu_bytes)
        if route.prefix == prefix
    ]


def carrier_rules(pair: PairSpec) -> list[Rule]:
    """Return the rules for those marks. A branch's belong to the pair, and a headquarters' to all its pairs."""
    protocol = SITE_PROTOCOL if pair.side == "a" else STEERING_PROTOCOL
    marks = ((version, carrier_mark(pair, index)) for version in (4, 6) for index in _carriers(pair, version))
    return [Rule(EVERYWHERE[version], mark, CARRIER_RULE, protocol, mark=mark) for version, mark in marks]


def _guards_of(pair: PairSpec, index: int, around: Surroundings) -> Iterable[Route]:
    """Yield the black holes behind the site routes of a virtual subnet, and what its table leaves to the main one."""
    for route in routes_of(pair, index, around.connected):
        metric = BLACK_HOLE_METRIC + pair.number  # in the main table, this tells whose it is
        yield Route(route.prefix, route.table, 0, SITE_PROTOCOL, metric, ROUTE_BLACK_HOLE)
    if pair.side == "a":
        links = {around.interfaces.get(link.interface) for link in pair.links}
        inner = {
            prefix for prefix, oif in around.routed if oif not in links and prefix not in pair.remote_prefixes
        }
        outer = {prefix for prefix, oif in around.routed if oif in around.uplinks}
        if pair.internet:  # DHCP clients add routes to public name servers, which are not part of the site
            uplinks = {around.interfaces.get(link.tunnel.underlay) for link in pair.links if link.tunnel}
            inner -= {
                prefix for prefix, oif in around.routed if oif in uplinks and not containing(prefix, PRIVATE)
            }
        remote = of_version(version_of(pair.subnets[index]), pair.remote_prefixes)
        sites = site_prefixes(pair)
        inner = {prefix for prefix in inner if not (prefix in outer and containing(prefix, sites))}
        inner |= {prefix for prefix in around.nearby if not containing(prefix, sites)}
        for prefix in around.connected | inner | set(pair.lan_prefixes).difference(remote):
            if containing(prefix, remote):
                yield Route(prefix, id_of(pair.number, index), 0, SITE_PROTOCOL, kind=ROUTE_THROW)


def wanted_routes(
    pair: PairSpec, mapping: Mapping[int, str], around: Surroundings, mtu_bytes: int = 0
) -> KernelRoutes:
    """Return what the kernel should hold for the map of a pair."""
    wanted = KernelRoutes(rules=set(carrier_rules(pair) if pair.side == "a" else ()))
    for index, link in mapping.items():
        nexthop = nexthop_of(pair, index, link, around.interfaces)
        if nexthop is not None:
            wanted.nexthops.add(nexthop)
            wanted.routes.update(routes_of(pair, index, around.connected, mtu_bytes))
            wanted.routes.update(carried_routes(pair, index, around.connected, mtu_bytes))
        wanted.routes.update(_guards_of(pair, index, around))
        if pair.side == "a":
            table = id_of(pair.number, index)
            # The pair with the longest prefixes is asked first: one that carries 0.0.0.0/0 gets what no other wants.
            remote = of_version(version_of(pair.subnets[index]), pair.remote_prefixes)
            shortest = min((int(prefix.rpartition("/")[2]) for prefix in remote), default=32)
            priority, (own, *learned) = SITE_RULES[_LONGEST - shortest], pair.prefixes_of(index)
            if pair.is_unreachable:  # last, so that it gets only what no other headquarters takes
                priority = SITE_RULES[-1]
            wanted.rules.add(Rule(own, table, priority, SITE_PROTOCOL))
            priority = min(priority + 1, SITE_RULES[-1])
            # After the virtual subnets, which a learned prefix may contain.
            wanted.rules.update(Rule(prefix, table, priority, SITE_PROTOCOL) for prefix in learned)
    return wanted


def read_routes(kernel: Netlink) -> dict[int, KernelRoutes]:
    """Return what the kernel holds of ours, by the number of the pair; the host role has the protocol number too."""
    held: dict[int, KernelRoutes] = defaultdict(KernelRoutes)
    for nexthop in kernel.nexthops(SITE_PROTOCOL):
        if (number := _pair_of(nexthop.id)) is not None:
            held[number].nexthops.add(nexthop)
    for route in kernel.routes(SITE_PROTOCOL):
        number = _pair_of(route.nexthop_id or route.table)
        if route.table == TABLE_MAIN and route.kind == ROUTE_BLACK_HOLE:
            number = route.metric - BLACK_HOLE_METRIC
        if number is not None and 0 <= number <= MAX_PAIR_NUMBER:
            held[number].routes.add(route)
    for rule in kernel.rules(SITE_PROTOCOL):
        if (number := _pair_of(rule.table)) is not None:
            held[number].rules.add(rule)
    return dict(held)


def _pair_of(number: int) -> int | None:
    """Return the pair that a nexthop's or table's number tells, ``None`` when it is not ours."""
    if number in FORMER_SITE_TABLES:
        return 0
    pair, index = divmod(number - SITE_TABLES.start, 256)
    return pair if index and 0 <= pair <= MAX_PAIR_NUMBER else None


def add_missing(kernel: Netlink, held: KernelRoutes, wanted: KernelRoutes) -> int:
    """Make the kernel hold what a pair wants; return the number of changes, 0 when it did.

    Nexthops come first (routes need them), then routes, then rules.

    Raises:
        NetlinkError: the first refusal; all the rest was set nevertheless.
    """
    changes = [netlink.pack_nexthop_replace(nexthop) for nexthop in sorted(wanted.nexthops - held.nexthops)]
    changes += [
        netlink.pack_route_replace(route, is_limit_news=route.nexthop_id != 0)
        for route in sorted(wanted.routes - held.routes)
    ]
    changes += [netlink.pack_rule_add(rule) for rule in sorted(wanted.rules - held.rules)]
    kernel.send_all(changes, ignore=EXISTS)
    return len(changes)


def remove_unwanted(
    kernel: Netlink,
    held: Mapping[int, KernelRoutes],
    wanted: Mapping[int, KernelRoutes],
    kept: Collection[int],
) -> int:
    """Remove what is ours and nobody wants any more, rules first; return the number of changes.

    Args:
        kept: pairs whose entries all stay, because what they want is not known.

    Raises:
        NetlinkError: the kernel refused a change.
    """
    places = {route.place for pair in wanted.values() for route in pair.routes}
    rules, routes, nexthops = [], [], []
    for number in held.keys() - kept:
        old, new = held[number], wanted.get(number, KernelRoutes())
        rules += [netlink.pack_rule_delete(rule) for rule in old.rules - new.rules]
        routes += [
            netlink.pack_route_delete(route)
            for route in old.routes - new.routes
            if route.place not in places  # else it has been replaced
        ]
        wanted_ids = {nexthop.id for nexthop in new.nexthops}
        nexthops += [
            netlink.pack_nexthop_delete(item.id) for item in old.nexthops if item.id not in wanted_ids
        ]
    # An IPv6 nexthop caches one of its routes. Once that is deleted, ``ip route get`` fails for the others.
    stale = {
        route.nexthop_id
        for each in held.values()
        for route in each.routes
        if ":" in route.prefix and route.place not in places
    }
    renewed = [
        netlink.pack_nexthop_replace(each)
        for pair in wanted.values()
        for each in pair.nexthops
        if each.id in stale
    ]
    kernel.send_all([*rules, *routes, *nexthops], ignore=GONE)
    if renewed:
        kernel.send(renewed)
    return len(rules) + len(routes) + len(nexthops)
