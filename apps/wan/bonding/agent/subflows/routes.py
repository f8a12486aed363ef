"""Decides which MPTCP subflows take a detour, for the site pairs with disjoint paths. It does no I/O."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from functools import lru_cache
from ipaddress import ip_network

from apps.wan.bonding.engine.disjoint_paths import Demand, plan_routes
from apps.wan.bonding.engine.subflow_packets import SubflowPacket
from apps.wan.bonding.engine.subflow_table import Connection, Subflow, SubflowTable
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.detours import class_detours
from apps.wan.shared.engine.addresses import version_of


class _Planner:
    """Plans for one site pair with one subnet map."""

    def __init__(self, pair: PairSpec, mapping: Mapping[int, str]) -> None:
        self.pair, self.mapping = pair, mapping
        self.interfaces = {link.interface for link in pair.links}
        self._rates_bps = {link.name: link.rate_bps for link in pair.links}
        self._reserved = pair.drained | {link.name for link in pair.links if link.idle_s}
        self._class_routes = class_detours(pair, {str(index): link for index, link in mapping.items()})
        self._classes = sorted(pair.classes, key=lambda each: not each.match)
        self.routes = lru_cache(maxsize=64)(self._routes)

    def demand(self, subflow: Subflow) -> Demand:
        """Return a subflow's normal route and excluded links, classifying it as QoS steering does."""
        flow = subflow.flow
        values = {
            "dscp": (subflow.dscp,),
            "tcp": (flow.src_port, flow.dst_port),
            "prefix6" if flow.version == 6 else "prefix": (
                int.from_bytes(flow.src),
                int.from_bytes(flow.dst),
            ),
        }
        for each in self._classes:
            hits = (
                one.first <= value <= one.last for one in each.match for value in values.get(one.kind, ())
            )
            if not each.match or any(hits):
                subnet = self._class_routes.get(each.name, {}).get(subflow.subnet, subflow.subnet)
                return Demand(subnet, self._reserved.union(each.avoids))
        return Demand(subflow.subnet, self._reserved)

    def _routes(self, demands: tuple[Demand, ...], version: int) -> list[int]:
        current = {
            index: self.mapping[index]
            for index, prefix in self.pair.subnets.items()
            if version_of(prefix) == version and self.mapping.get(index) in self._rates_bps
        }
        if any(demand.subnet not in current for demand in demands):  # a new subnet has no link yet
            return [demand.subnet for demand in demands]
        home = {index: self.pair.home.get(index, link) for index, link in current.items()}
        return plan_routes(demands, home, current, self._rates_bps)


class SubflowRoutes:
    """Keeps the detours in ``table`` in line with handshakes, specs and subnet maps."""

    def __init__(self) -> None:
        self.table = SubflowTable()
        self._planners: dict[int, _Planner] = {}
        # (address bytes, host bits) -> network -> (number of the pair, index of the virtual subnet)
        self._subnets: dict[tuple[int, int], dict[int, list[tuple[int, int]]]] = {}

    def reconcile(self, pairs: Collection[PairSpec], mappings: Mapping[int, Mapping[int, str]]) -> None:
        """Plan again for the site pairs whose spec or subnet map changed, and forget all that are not listed."""
        before, self._planners = self._planners, {}
        for pair in pairs:
            old, mapping = before.get(pair.number), mappings[pair.number]
            is_same = old is not None and (old.pair, old.mapping) == (pair, mapping)
            self._planners[pair.number] = old if old and is_same else _Planner(pair, mapping)
        if self._planners == before:
            return
        subnets = {pair.number: pair.subnets for pair in pairs}
        if subnets != {number: old.pair.subnets for number, old in before.items()}:
            self._index(pairs)
            for subflow in list(self.table.subflows.values()):
                if subnets.get(subflow.connection.pair) != before[subflow.connection.pair].pair.subnets:
                    self.table.remove(subflow)
        for connection in {subflow.connection for subflow in self.table.subflows.values()}:
            if self._planners[connection.pair] is not before[connection.pair]:
                self._plan(connection)

    def take(self, packet: SubflowPacket, arrived_by: str, leaves_by: str, now_s: float) -> None:
        """Take a forwarded packet and its interfaces. Between two branches, it crosses two pairs of the hub."""
        for address, sending_side in ((packet.flow.src, "a"), (packet.flow.dst, "b")):
            for number, index in self._subnets_of(address):
                planner = self._planners[number]
                is_outgoing = planner.pair.side == sending_side
                if (leaves_by if is_outgoing else arrived_by) not in planner.interfaces:
                    continue
                if connection := self.table.take(packet, number, index, now_s, is_outgoing=is_outgoing):
                    self._plan(connection)

    def _plan(self, connection: Connection) -> None:
        planner = self._planners[connection.pair]
        # Only joins from one subnet share a link, and so reach both gateways in the same order.
        ranked = sorted(connection.subflows, key=lambda each: (each.is_backup, each.subnet))
        for version in {each.flow.version for each in ranked}:
            subflows = [each for each in ranked if each.flow.version == version and not each.is_closing]
            demands = tuple(map(planner.demand, subflows))
            for subflow, demand, route in zip(
                subflows, demands, planner.routes(demands, version), strict=True
            ):
                self.table.reroute(subflow, None if route == demand.subnet else route)

    def _index(self, pairs: Collection[PairSpec]) -> None:
        self._subnets = defaultdict(dict)
        for pair in pairs:
            for index, prefix in pair.subnets.items():
                network = ip_network(prefix)
                host_bits = network.max_prefixlen - network.prefixlen
                networks = self._subnets[network.max_prefixlen // 8, host_bits]
                networks.setdefault(int(network[0]) >> host_bits, []).append((pair.number, index))

    def _subnets_of(self, address: bytes) -> Iterator[tuple[int, int]]:
        for (size_bytes, host_bits), networks in self._subnets.items():
            if size_bytes == len(address):
                yield from networks.get(int.from_bytes(address) >> host_bits, ())
