"""Routes each reservation over the link that it is granted."""

import socket
import threading
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.reservations.agent.rules import branch_prefixes
from apps.wan.reservations.engine.grants import Grant, allocate, reservable
from apps.wan.shared.agent.marks import mark_of
from apps.wan.shared.agent.part import LinkHealth
from apps.wan.shared.engine.addresses import EVERYWHERE
from nfvportal.datapath.linux.netlink import ROUTE_BLACK_HOLE, Route, Rule
from nfvportal.datapath.linux.numbers import RESERVATION_MARKS, RESERVATION_RULE, STEERING_PROTOCOL
from nfvportal.datapath.linux.policy_routes import BLACK_HOLE_METRIC, LEAST_MTU_6, PolicyRoutes


@dataclass(frozen=True, slots=True)
class _Plan:
    inputs: object
    grants: dict[int, Grant]
    entries: list[Route | Rule]


class ReservationRoutes:
    """Thread-safe. ``health`` is by the number of the pair, and ``grants`` by that of the reservation."""

    def __init__(self) -> None:
        self.health: dict[int, LinkHealth] = {}
        self.grants: Mapping[int, Grant] = {}
        self._lock = threading.Lock()
        self._kernel = PolicyRoutes("reservation", STEERING_PROTOCOL, RESERVATION_MARKS)
        self._pairs: Collection[PairSpec] = ()
        self._plans: dict[int, _Plan] = {}

    def ensure(self, pairs: Collection[PairSpec] | None = None) -> None:
        """Make the kernel follow the health of these pairs, by default those of the last call. Raises ``OSError``."""
        with self._lock:
            if pairs is not None:
                self._pairs = pairs
            elif not self._pairs:  # the kernel may still hold the routes of the agent's last run
                return
            interfaces = {name: number for number, name in socket.if_nameindex()}
            self._plans = {
                pair.number: self._plan(pair, interfaces) for pair in self._pairs if pair.reservations
            }
            plans = self._plans.values()
            self.grants = {number: grant for plan in plans for number, grant in plan.grants.items()}
            entries = [entry for plan in plans for entry in plan.entries]
            self._kernel.ensure(
                (each for each in entries if isinstance(each, Route)),
                (each for each in entries if isinstance(each, Rule)),
            )

    def _plan(self, pair: PairSpec, interfaces: Mapping[str, int]) -> _Plan:
        present = {
            link.name: interfaces[link.interface] for link in pair.links if link.interface in interfaces
        }
        health = self.health.get(pair.number, LinkHealth((frozenset(present),)))
        inputs = pair, present, health
        if (known := self._plans.get(pair.number)) and known.inputs == inputs:
            return known
        rates = {link.name: link.rates for link in pair.links} | dict(health.rates)
        grants = allocate(
            [each.demand for each in pair.reservations],
            {name: reservable(each.down_bps, each.up_bps) for name, each in rates.items()},
            [tier.intersection(present) for tier in health.tiers],
        )
        return _Plan(inputs, grants, list(_entries(pair, grants, present, health.mtu_bytes)))


def _entries(
    pair: PairSpec, grants: Mapping[int, Grant], oifs: Mapping[str, int], mtu_bytes: int
) -> Iterator[Route | Rule]:
    for version in (4, 6) if branch_prefixes(pair, 6) else (4,):
        everywhere = EVERYWHERE[version]
        prefixes = [everywhere] if pair.side == "a" else branch_prefixes(pair, version)
        peers = {link.name: link.peer_of(version) for link in pair.links}
        mtu = max(mtu_bytes, LEAST_MTU_6) if mtu_bytes and version == 6 else mtu_bytes
        for each in pair.reservations:
            table, link = mark_of(pair, each.slot), grants[each.demand.number].link
            yield Rule(everywhere, table, RESERVATION_RULE, STEERING_PROTOCOL, mark=table)
            yield Route(everywhere, table, 0, STEERING_PROTOCOL, BLACK_HOLE_METRIC, ROUTE_BLACK_HOLE)
            if link and peers[link]:
                for prefix in prefixes:
                    yield Route(
                        prefix,
                        table,
                        0,
                        STEERING_PROTOCOL,
                        oif=oifs[link],
                        gateway=peers[link],
                        mtu_bytes=mtu,
                    )
