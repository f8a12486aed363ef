"""Reads the TCP on links that pause, and finds what a steady one should carry as well (``pairs/engine/hedging.py``)."""

import logging
import math
from collections.abc import Collection, Iterator, Mapping
from functools import cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Final, NamedTuple

from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.pairs.agent.links.replay_ring import BRANCH_ADDRESS, ReplayRing
from apps.wan.pairs.engine.hedging import Hedge, Outstanding

logger = logging.getLogger(__name__)
# Every packet of a hedged interface is read, in the process that also probes. Who finds more of them takes a rest.
MAX_PACKETS_PER_S: Final = 20_000
# Larger packets, which the network card cuts, count as many.
FRAME_BYTES: Final = 1500
REST_S: Final = 10.0
MAX_ADDRESSES: Final = 4096


class _Refuge(NamedTuple):
    """The link for copies, and all interfaces by which its site pair's acknowledgements may come."""

    link: GatewayLink
    interfaces: frozenset[str]


class _Subnet(NamedTuple):
    """A hedged virtual subnet, and where a gateway of which side sees it leave."""

    network: IPv4Network | IPv6Network
    place: tuple[str, str]
    hedge: Hedge[_Refuge]


class Hedger:
    """Serves all site pairs. Other threads may only read ``is_resting``; times are epoch seconds."""

    def __init__(self) -> None:
        self.is_resting = False
        self._subnets: dict[int, list[_Subnet]] = {}
        self._sides: dict[str, set[str]] = {}
        self._found: dict[tuple[str, str, bytes], Hedge[_Refuge] | None] = {}
        self._outstanding = Outstanding[_Refuge]()
        self._counted_s, self._read_count = -math.inf, 0

    @property
    def has_hedges(self) -> bool:
        """Whether any virtual subnet is hedged."""
        return bool(self._subnets)

    def reconcile(self, pair: PairSpec, hedges: Mapping[tuple[int, str], Hedge[str]]) -> None:
        """Take a site pair's hedges by (virtual subnet, its link). The earlier ones hold for what has left already."""
        links = {link.name: link for link in pair.links}
        interfaces = frozenset(link.interface for link in pair.links)
        self._subnets[pair.number] = [
            _Subnet(
                ip_network(pair.subnets[index]),
                (links[name].interface, pair.side),
                Hedge(_Refuge(links[refuge], interfaces), rate_bps, patience_s),
            )
            for (index, name), (refuge, rate_bps, patience_s) in hedges.items()
        ]
        self.keep_only(self._subnets)

    def keep_only(self, numbers: Collection[int]) -> None:
        """Forget the hedges of all other site pairs."""
        self._subnets = {number: each for number, each in self._subnets.items() if each and number in numbers}
        self._found, self._sides = {}, {}
        for interface, side in (subnet.place for each in self._subnets.values() for subnet in each):
            self._sides.setdefault(interface, set()).add(side)

    def overdue(self, rings: Mapping[str, ReplayRing], now_s: float) -> Iterator[tuple[bytes, GatewayLink]]:
        """Read what has passed the interfaces since the last call; yield the packets to copy now, and where to."""
        if abs(now_s - self._counted_s) >= (REST_S if self.is_resting else 1.0):
            self._counted_s, self._read_count, self.is_resting = now_s, 0, False
        for name in self._sides.keys() & rings.keys():
            self._read(name, rings[name])
        newest = cache(lambda name: rings[name].newest())
        for hedge in self._outstanding.due(now_s):
            heads = [head for name in hedge.refuge.interfaces & rings.keys() for head in newest(name)]
            yield from ((packet, hedge.refuge.link) for packet in self._outstanding.take(hedge, now_s, heads))

    def _read(self, interface: str, ring: ReplayRing) -> None:
        for at_s, data, is_whole in () if self.is_resting else ring.unread():
            self._read_count += 1 + len(data) // (FRAME_BYTES + 1)
            if self._read_count > MAX_PACKETS_PER_S:
                logger.info("packet rate too high on %s: hedging paused for %g s", interface, REST_S)
                self.is_resting, self._outstanding = True, Outstanding()
                return
            if is_whole and (hedge := self._hedge_of(interface, data)):
                self._outstanding.leave(data, at_s, hedge)
            else:
                self._outstanding.arrive(data)

    def _hedge_of(self, interface: str, packet: bytes) -> Hedge[_Refuge] | None:
        """Return the hedge of a packet that left; ``None``: it has none, or it arrived."""
        for side in self._sides[interface]:
            key = interface, side, packet[BRANCH_ADDRESS[packet[0] >> 4, side]]
            if key not in self._found:
                if len(self._found) >= MAX_ADDRESSES:
                    self._found.clear()
                self._found[key] = self._search(*key)
            if hedge := self._found[key]:
                return hedge
        return None

    def _search(self, interface: str, side: str, packed: bytes) -> Hedge[_Refuge] | None:
        address = ip_address(packed) if len(packed) in (4, 16) else None
        subnets = (
            each for found in self._subnets.values() for each in found if each.place == (interface, side)
        )
        return next((each.hedge for each in subnets if address and address in each.network), None)
