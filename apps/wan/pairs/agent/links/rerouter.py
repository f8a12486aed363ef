"""Carries out the maps of all site pairs: the fast path replaces pre-packed nexthops, the slow path reconciles."""

import logging
import socket
import threading
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.agent.links.site_routes import (
    KernelRoutes,
    add_missing,
    carried_routes,
    nexthop_of,
    read_routes,
    remove_unwanted,
    routes_of,
    wanted_routes,
)
from apps.wan.pairs.engine.map_planner import Move
from apps.wan.shared.agent.marks import id_of
from apps.wan.shared.agent.uplinks import Surroundings, look_around
from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.netlink import Netlink, NetlinkError
from nfvportal.datapath.linux.numbers import SITE_PROTOCOL
from nfvportal.datapath.linux.repairs import record_repair

logger = logging.getLogger(__name__)
MAX_RETRIES = 5


@dataclass(slots=True)
class _Routed:
    """The map of one pair, and the messages that carry out every move it can make."""

    pair: PairSpec
    mapping: dict[int, str]
    around: Surroundings
    mtu_bytes: int = 0
    # What the kernel held after the last pass, unless a failover has changed it since.
    confirmed: KernelRoutes = field(default_factory=KernelRoutes)
    nexthops: dict[tuple[int, str], bytes] = field(default_factory=dict)
    routes: dict[int, list[bytes]] = field(default_factory=dict)
    _wanted: tuple[object, KernelRoutes] | None = None

    def __post_init__(self) -> None:
        self.pack(self.around)

    def pack(self, around: Surroundings) -> None:
        """Pack the messages for the interfaces and networks that there are now."""
        pair, self.around = self.pair, around
        self.nexthops = {
            (index, link.name): netlink.pack_nexthop_replace(nexthop)
            for index in pair.subnets
            for link in pair.links
            if (nexthop := nexthop_of(pair, index, link.name, around.interfaces)) is not None
        }
        # Losing its carrier makes the kernel drop a link's nexthops and their routes: a flip sets both.
        self.routes = {
            index: [
                netlink.pack_route_replace(route)
                for of in (routes_of, carried_routes)
                for route in of(pair, index, around.connected, self.mtu_bytes)
            ]
            for index in pair.subnets
        }

    def wanted(self) -> KernelRoutes:
        """Return what the kernel should hold for this pair; to be read only."""
        given = dict(self.mapping), self.around, self.mtu_bytes
        known = self._wanted
        if known is None or known[0] != given:
            known = self._wanted = given, wanted_routes(self.pair, *given)
        return known[1]


@dataclass(frozen=True, slots=True)
class Reconciled:
    """How many kernel entries were changed, and what the kernel refused, by the number of the pair."""

    change_count: int = 0
    refused: Mapping[int, str] = field(default_factory=dict)


class Rerouter:
    """Holds the maps that the kernel of this gateway should follow, by the number of the pair.

    ``flip`` and ``limit`` are for the probing thread, all else for one other; a lock keeps the slow path from undoing
    the fast one.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._fast = Netlink()
        self._slow = Netlink()
        self._version = 0
        self._pairs: dict[int, _Routed] = {}
        self._around = look_around(self._slow)

    def close(self) -> None:
        """Close the sockets; the kernel's routes stay."""
        self._fast.close()
        self._slow.close()

    def mapping(self, number: int) -> Mapping[int, str]:
        """Return the map of a pair that was last carried out; empty if it does not run."""
        routed = self._pairs.get(number)
        return routed.mapping if routed else {}

    def adopt(self, pair: PairSpec, mapping: Mapping[int, str]) -> None:
        """Follow a new or changed pair, starting from a map; ``reconcile`` sets its routes."""
        own = {index: link for index, link in mapping.items() if index in pair.subnets}
        routed = _Routed(pair, own, self._around)
        with self._lock:
            self._pairs[pair.number] = routed
            self._version += 1

    def drop(self, number: int) -> None:
        """Forget a pair; ``reconcile`` removes its routes."""
        with self._lock:
            self._pairs.pop(number, None)
            self._version += 1

    def held_mapping(self, pair: PairSpec) -> dict[int, str]:
        """Return the map of a pair that the kernel holds now, as far as its nexthops lead over known links."""
        numbers = {name: number for number, name in socket.if_nameindex()}
        by_path = {
            (peer, numbers.get(link.interface)): link.name
            for link in pair.links
            for peer in (link.peer, link.peer6)
        }
        links = {
            item.id: by_path.get((item.gateway, item.oif)) for item in self._slow.nexthops(SITE_PROTOCOL)
        }
        held = {index: links.get(id_of(pair.number, index)) for index in pair.subnets}
        return {index: link for index, link in held.items() if link is not None}

    def flip(self, number: int, moves: Sequence[Move]) -> bool:
        """Move virtual subnets at once, all nexthops first; return whether the kernel took everything."""
        with self._lock:
            routed = self._pairs[number]
            messages = [routed.nexthops.get((move.index, move.to_link), b"") for move in moves]
            is_complete = all(messages)
            for move in moves:
                messages.extend(routed.routes[move.index])
                routed.mapping[move.index] = move.to_link
            routed.confirmed = KernelRoutes(rules=routed.confirmed.rules)
            self._version += 1
            try:
                return not any(self._fast.send([message for message in messages if message])) and is_complete
            except OSError as error:
                logger.warning("the kernel did not acknowledge a reroute: %s", error)
                self._fast.close()  # late answers must not be taken for those of the next flip
                self._fast = Netlink()
                return False

    def limit(self, number: int, mtu_bytes: int) -> None:
        """Have all that goes to the other site fit into so many bytes; 0: into what the interfaces take."""
        with self._lock:
            routed = self._pairs[number]
            routed.mtu_bytes = mtu_bytes
            routed.pack(routed.around)
            self._version += 1
            routes = routed.wanted().routes
            try:
                self._fast.send(
                    [
                        netlink.pack_route_replace(each, is_limit_news=True)
                        for each in routes
                        if each.nexthop_id
                    ]
                )
            except OSError as error:
                logger.warning("the kernel did not acknowledge an MTU change: %s", error)
                self._fast.close()
                self._fast = Netlink()

    def reconcile(self, kept: Collection[int] = (), uplinks: Collection[str] = ()) -> Reconciled:
        """Make the kernel follow all maps, whatever others did to our entries.

        All is read without the lock: with many pairs that takes milliseconds, and a flip must not wait for it.

        Args:
            kept: pairs that we do not carry out but whose routes stay.
            uplinks: the names of a branch's Internet uplinks.

        Raises:
            OSError: the kernel did not answer, or kept what should go.
        """
        around = self._around = look_around(self._slow, uplinks)
        for _ in range(MAX_RETRIES):
            version, pairs, wanted = self._version, dict(self._pairs), {}
            for number, routed in pairs.items():
                if routed.around != around:
                    routed.pack(around)
                wanted[number] = routed.wanted()
            held = read_routes(self._slow)
            if {number: pair for number, pair in held.items() if number not in kept} == wanted:
                for number, routed in pairs.items():
                    routed.confirmed = wanted[number]
                return Reconciled()
            with self._lock:
                if version == self._version:
                    return self._change(held, wanted, kept)
        return Reconciled()

    def _change(
        self, held: Mapping[int, KernelRoutes], wanted: Mapping[int, KernelRoutes], kept: Collection[int]
    ) -> Reconciled:
        refused: dict[int, str] = {}
        count, repaired = 0, set[str]()
        for number, pair in wanted.items():
            routed, found = self._pairs[number], held.get(number, KernelRoutes())
            try:
                count += add_missing(self._slow, found, pair)
            except NetlinkError as error:
                refused[number] = f"the kernel rejected a route: {error.strerror}"
                routed.confirmed = KernelRoutes()
            else:
                repaired.update(_lost(routed.confirmed, pair, found))
                routed.confirmed = pair
        for kind in repaired:
            record_repair(f"site {kind}")
        count += remove_unwanted(self._slow, held, wanted, kept)
        logger.info("changed %d kernel entries, %d site pairs had entries rejected", count, len(refused))
        return Reconciled(count, refused)


def _lost(before: KernelRoutes, wanted: KernelRoutes, held: KernelRoutes) -> list[str]:
    """Return the kinds of entries that the kernel has lost although they are still wanted."""
    lost = {
        "nexthops": (wanted.nexthops - held.nexthops) & before.nexthops,
        "routes": (wanted.routes - held.routes) & before.routes,
        "rules": (wanted.rules - held.rules) & before.rules,
    }
    return [kind for kind, entries in lost.items() if entries]
