"""After a failover, sends again what was under way on the failed link: over the links its virtual subnets moved to.

What nobody acknowledged over that link is sent again, before its senders notice the loss. Where no
acknowledgement tells, the peer's probes do: they echo ours, and what left before the last echoed one has arrived. Only
TCP: it sorts out what arrives twice; to other protocols a duplicate may mean something.
The same thread and rings serve ``hedger.py``, which copies what is overdue on a link that has not failed.

Source: the project's brief on WAN-aware MPTCP, which proposes a ring of the frames sent per link. Deviation: the kernel
keeps the ring.
"""

import logging
import queue
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from pathlib import Path

from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.pairs.agent.links.hedger import Hedger
from apps.wan.pairs.agent.links.replay_ring import BRANCH_ADDRESS, ReplayRing, block_count
from apps.wan.pairs.engine.hedging import Hedge
from apps.wan.pairs.engine.map_planner import Move
from apps.wan.pairs.engine.packet_repair import as_on_wire
from apps.wan.pairs.engine.unacknowledged import delivered
from apps.wan.shared.agent.queue_layout import replay_queues

logger = logging.getLogger(__name__)
KEEP_EVERY_S = 0.01
# While three quarters of every ring are free, which is more than this long at the links' full rate.
IDLE_KEEP_EVERY_S = 0.05
# How long frames may have waited behind a probe that overtook them.
QUEUE_S = 0.01
# The kernel hands over a block that is not full after RETIRE_MS, by timers of up to 10 ms.
LATE_BLOCK_S = 0.03
PACE_S = 0.001
# Of the new link's rate. At a slower pace senders repeat the same packets, and their repeats are lost beside ours.
RATE_FACTOR = 3
FRAME_OVERHEAD_BYTES = 14
ARP_TABLE = Path("/proc/net/arp")


@dataclass(frozen=True, slots=True)
class _Order:
    """What left by an interface since a moment goes again, by the virtual subnet it belongs to.

    Args:
        side: of this gateway.
        targets: (virtual subnet, link it rides on now).
    """

    interface: str
    side: str
    targets: tuple[tuple[IPv4Network | IPv6Network, GatewayLink], ...]
    since_s: float
    ordered_s: float

    def link_for(self, packet: bytes) -> GatewayLink | None:
        """Return the link that a packet which left takes now; ``None``: its subnet has not moved."""
        address = ip_address(packet[BRANCH_ADDRESS[packet[0] >> 4, self.side]])
        return next((link for network, link in self.targets if address in network), None)


class Replayer(threading.Thread):
    """Keeps a ring per interface, for all site pairs that use it, and replays when told."""

    def __init__(self) -> None:
        super().__init__(name="wan-replayer", daemon=True)
        self._orders: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._rings: dict[tuple[str, int], ReplayRing] = {}
        self._rates_bps: Mapping[tuple[str, int], int] = {}
        self._problems: Mapping[str, str] = {}
        self._hedger = Hedger()
        self._queues: Mapping[tuple[str, str], int] = {}

    def reconcile(self, pairs: Sequence[PairSpec]) -> None:
        """Keep a ring for every interface over which a pair may have to replay; returns at once."""
        numbers = {name: number for number, name in socket.if_nameindex()}
        rates: Counter[tuple[str, int]] = Counter()
        for pair in pairs:
            for link in pair.links:
                if pair.is_rerouting and pair.is_replaying and link.interface in numbers:
                    rates[link.interface, numbers[link.interface]] += link.rate_bps
        self._queues = replay_queues(pairs)
        self._orders.put(partial(self._keep_only, rates))
        self._orders.put(partial(self._hedger.keep_only, {pair.number for pair in pairs}))

    def problem_of(self, pair: PairSpec) -> str:
        """Return why a link of a site pair has no ring although it needs one; empty if all have."""
        problems = (self._problems.get(link.interface, "") for link in pair.links)
        return next(filter(None, problems), "") if pair.is_rerouting and pair.is_replaying else ""

    def hedge(self, pair: PairSpec, hedges: Mapping[tuple[int, str], Hedge[str]]) -> None:
        """From now on copy what is overdue by these hedges of a site pair; see ``Hedger``. Returns at once."""
        self._orders.put(partial(self._hedger.reconcile, pair, hedges))

    def can_hedge(self, pair: PairSpec) -> bool:
        """Whether it would copy for a site pair now."""
        kept = {name for name, _ in list(self._rings)}
        is_asked = pair.is_rerouting and pair.is_replaying
        return is_asked and not self._hedger.is_resting and all(link.interface in kept for link in pair.links)

    def replay(self, pair: PairSpec, link_name: str, moves: Sequence[Move], since_s: float) -> None:
        """Send again what left by a link since a moment (epoch seconds), where its subnets moved; returns at once."""
        links = {link.name: link for link in pair.links}
        targets = tuple(
            (ip_network(prefix), links[move.to_link])
            for move in moves
            if move.from_link == link_name and move.to_link in links
            for prefix in pair.prefixes_of(move.index)
        )
        if targets and (pair.has_disjoint_paths or pair.spreads_flows or pair.proxy):
            # Flows of any other subnet may have been on the link too. The first match counts.
            targets += tuple(
                (other, link)
                for moved, link in targets
                for other in map(ip_network, pair.subnets.values())
                if other.version == moved.version
            )
        if targets and pair.is_replaying:
            order = _Order(
                links[link_name].interface, pair.side, targets, since_s - QUEUE_S, time.monotonic()
            )
            self._orders.put(partial(self._carry_out, order))

    def stop(self) -> None:
        """End the thread and give the rings back."""
        self._orders.put(None)
        if self.is_alive():
            self.join()
        self._keep_only({})

    def run(self) -> None:
        """Keep the rings, copy what is overdue, and do what is asked, until stopped."""
        while True:
            try:
                # Without a ring there is nothing to keep: wait until asked.
                order = self._orders.get(timeout=self._pause_s() if self._rings else None)
            except queue.Empty:
                order = self._keep
            if order is None:
                return
            try:
                order()
            except OSError as error:
                logger.warning("could not retransmit packets: %s", error)
            except Exception:
                # Site pairs rely on the copies: one strange packet must not end them.
                logger.exception("could not retransmit packets")

    def _pause_s(self) -> float:
        is_idle = all(4 * ring.held() < ring.block_count for ring in self._rings.values())
        return IDLE_KEEP_EVERY_S if is_idle and not self._hedger.has_hedges else KEEP_EVERY_S

    def _keep(self) -> None:
        rings = {name: ring for (name, _), ring in self._rings.items()}
        if overdue := list(self._hedger.overdue(rings, time.time())):
            macs = neighbours(ARP_TABLE.read_text())
            for packet, refuge in overdue:
                self._send(packet, refuge, rings, macs)
        for ring in rings.values():
            ring.keep()

    def _send(
        self,
        packet: bytes,
        link: GatewayLink,
        rings: Mapping[str, ReplayRing],
        macs: Mapping[tuple[str, str], bytes],
    ) -> bool:
        """Send a packet to the other end of a link; return whether that is known."""
        ring = rings.get(link.interface)
        mac = macs.get((link.peer, link.interface)) if ring and ring.has_ethernet else b""
        if ring is None or mac is None:
            return False
        ring.use_queue(self._queues.get((link.interface, link.peer), 0))
        for piece in as_on_wire(packet):
            ring.send(piece, mac)
        return True

    def _keep_only(self, rates_bps: Mapping[tuple[str, int], int]) -> None:
        """Open and close rings until there is one for each interface; one that is large enough stays as it is."""
        if rates_bps == self._rates_bps and not self._problems:
            return
        self._rates_bps = rates_bps
        for key, ring in list(self._rings.items()):
            if key not in rates_bps or ring.block_count < block_count(rates_bps[key]):
                self._rings.pop(key).close()
        problems = {}
        for key in rates_bps.keys() - self._rings.keys():
            try:
                self._rings[key] = ReplayRing(key[0], rates_bps[key])
            except OSError as error:
                problems[key[0]] = f"retransmission is unavailable on {key[0]}: {error}"
        self._problems = problems

    def _carry_out(self, order: _Order) -> None:
        """Replay what the ring holds, then what the kernel hands over a moment later."""
        macs = neighbours(ARP_TABLE.read_text())
        rings = {name: ring for (name, _), ring in self._rings.items()}
        if order.interface not in rings:
            return
        ring, count, done_s = rings[order.interface], 0, 0.0
        others = [rings[name] for name in rings.keys() & {link.interface for _, link in order.targets}]
        while True:
            is_last = time.monotonic() >= order.ordered_s + LATE_BLOCK_S
            ring.keep()
            packets = [packet for packet in ring.sent(order.since_s, order.link_for) if packet.at_s > done_s]
            heads = (head for other in others for head in other.newest())
            arrived = delivered([packet.data for packet in packets], heads) if packets else ()
            due_s = time.monotonic()
            for packet in packets:
                if packet.data in arrived or (target := order.link_for(packet.data)) is None:
                    continue
                if self._send(packet.data, target, rings, macs):
                    count += 1
                    due_s += (
                        (len(packet.data) + FRAME_OVERHEAD_BYTES)
                        * 8
                        / (target.rate_from(order.side) * RATE_FACTOR)
                    )
                    if (early_s := due_s - time.monotonic()) > PACE_S:
                        time.sleep(early_s)
            if packets:
                done_s = packets[-1].at_s
            if is_last:
                logger.info("retransmitted %d packets of %s", count, order.interface)
                return
            time.sleep(LATE_BLOCK_S / 8)


def neighbours(table: str) -> Mapping[tuple[str, str], bytes]:
    """Return (address, interface) -> hardware address, from the text of /proc/net/arp."""
    found = {}
    for line in table.splitlines()[1:]:
        fields = line.split()
        if len(fields) == 6 and fields[2] != "0x0":
            found[fields[0], fields[5]] = bytes.fromhex(fields[3].replace(":", ""))
    return found
