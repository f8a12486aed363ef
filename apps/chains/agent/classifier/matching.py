"""The classifier's part: the routes of packets, their ids and times, and when an epoch may follow another.

Packets of a path come out in the order of their ids, and what was dropped comes out as a nil, so what is in flight is
known exactly: ids given out, less the newest id that came back. A new epoch starts when nothing of the old one is in
flight any more; packets that arrive meanwhile wait. So each network function sees them in one order, across epochs.
"""

from collections import Counter, deque
from operator import and_
from socket import inet_aton
from typing import Final
from zlib import crc32

from apps.chains.engine.nfs.connections import DNS_PORT, UDP_US
from apps.chains.engine.nfs.nat import part_of_port
from apps.chains.engine.nfs.network_function import FlowFunction, reverse_key
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.protocols import ACK, SYN, TCP, UDP
from apps.chains.engine.streams.segments import Segment
from apps.chains.engine.streams.siblings import SiblingRoutes
from apps.chains.formats.device_spec import PathSpec
from nfvportal.datapath.plane.flow_table import SharedFlowTable, number_table

# Where packets of a path come in: they leave by the other side.
INGRESS, EGRESS = 0, 1
# The fast path numbers the fabric and the ports of stages like these two sides.
FABRIC, FIRST_PORT, SIDES_MAX = 2, 3, 67
BINS: Final = 32
LATENCIES_MAX: Final = 4000
KNOWN_MAX: Final = 131_072
# An entry of ``PathFlow.known`` has the route, and above it the time of the last packet if it is one connection's.
ROUTE_BITS, ROUTE_MASK = 8, 0xFF
_IPV4_KEY_BYTES: Final = 13


def is_current(known: int, route_count: int, proto: int, now_s: int) -> bool:
    """Whether a connection's route still exists, and the NFs there still know the connection."""
    seen_s = known >> ROUTE_BITS
    is_expired = proto != TCP and seen_s != 0 and now_s - seen_s > UDP_US // 1_000_000
    return known & ROUTE_MASK < route_count and not is_expired


class RouteFlow:
    """The numbers of one route's packets.

    Attributes:
        next_id: id of the next packet.
        last_id: newest id that came back.
    """

    def __init__(self) -> None:
        self.next_id = 1
        self.last_id = 0
        self.sent_marks: deque[tuple[int, int]] = deque()

    @property
    def in_flight(self) -> int:
        """Packets under way."""
        return self.next_id - 1 - self.last_id

    def forget_marks(self) -> None:
        """Forget when packets were sent that are no longer under way."""
        while self.sent_marks and self.sent_marks[0][0] <= self.last_id:
            self.sent_marks.popleft()

    def mark_sent(self, now_us: int) -> None:
        """Remember when the newest id was given out, to a millisecond."""
        newest = self.next_id - 1
        if self.sent_marks and now_us - self.sent_marks[-1][1] < 1000:
            self.sent_marks[-1] = (newest, self.sent_marks[-1][1])
        else:
            self.sent_marks.append((newest, now_us))

    def give_up(self, until_us: int) -> int:
        """Give up what was sent until then; return how many packets that are."""
        known_id = self.last_id
        while self.sent_marks and self.sent_marks[0][1] <= until_us:
            self.last_id = max(self.last_id, self.sent_marks.popleft()[0])
        return self.last_id - known_id


class PathFlow:
    """What the classifier knows of one path.

    Args:
        side: where its packets come in: ``EGRESS`` for replies.
        known: connection -> its route; shared with the way back, and with the loop.
        siblings: shared with the way back.

    Attributes:
        epoch: epoch that new packets take; 0 for none.
        wanted: epoch that follows once nothing is in flight; equal to ``epoch`` when nothing is to change.
        plan_epoch: ``epoch`` as the portal knows it. They differ in the steered form.
        stages_us: the latencies that its stages have reported, by port.
    """

    def __init__(
        self,
        side: int = INGRESS,
        known: SharedFlowTable[int] | None = None,
        siblings: SiblingRoutes | None = None,
    ) -> None:
        self.side = side
        self.epoch = self.now_s = 0
        self.plan_epoch = 0
        self.stages_us: dict[int, list[float]] = {}
        self.wanted = 0
        self.routes = [RouteFlow()]
        self.counters: Counter[str] = Counter()
        self.dropped_by: Counter[int] = Counter()
        self.held: deque[tuple[bytes, int]] = deque()
        self.wait_until_us = 0
        self.wait_since_us = 0
        self.latencies_us: list[float] = []
        self.bins = [0] * BINS
        self.known = number_table(KNOWN_MAX) if known is None else known
        self._siblings = siblings or SiblingRoutes()
        self._ports = FlowFunction()

    @property
    def in_flight(self) -> int:
        """Packets under way."""
        return sum(route.in_flight for route in self.routes)

    def want(self, epoch: int) -> None:
        """Set the epoch that follows. A change that is called off leaves no deadline for the next one."""
        self.wanted = epoch
        if epoch == self.epoch:
            self.wait_until_us = 0

    def give_up(self, now_us: int, timeout_us: int) -> None:
        """Count what is under way for too long as timed out."""
        self.counters["timed_out"] += sum(route.give_up(now_us - timeout_us) for route in self.routes)

    def route_of(self, path: PathSpec, frame: bytes) -> int:
        """Return the route of a packet: the one on which NFs know its connection, or else that of its bucket.

        Behind a NAT with a ``pool``, each side of a connection has its own entry. DNS is too short to need one.
        """
        if (split := path.split) is None:
            return 0
        route_count = len(path.table.entries)
        packet = parse(frame)
        key, _ = self._ports.flow_of(packet)
        key = reverse_key(key) if self.side == EGRESS else key
        selector = bytes(map(and_, key, split.mask((len(key) - 5) // 2)))
        route, flags = split.buckets[crc32(selector) % len(split.buckets)], packet.tcp_flags
        is_new = flags & (SYN | ACK) == SYN and "src_port" in split.by
        if (pool := split.pool) and len(key) == _IPV4_KEY_BYTES and key[:4] == inet_aton(pool.public):
            route = part_of_port(int.from_bytes(key[8:10]), pool.port_low, pool.size, route_count)
            is_new = bool(flags & SYN)
        if not split.is_remembered or (pool and key[-1] == UDP and int.from_bytes(key[-3:-1]) == DNS_PORT):
            return route
        connection = key if pool else selector
        known = self.known.touch(connection)
        if known is not None and not is_new and is_current(known, route_count, key[-1], self.now_s):
            route = known & ROUTE_MASK
        if split.keeps_siblings and route_count > 1 and packet.proto == TCP and packet.l4:
            segment = Segment(packet)
            self._siblings.learn(segment, route)
            # Without the source port, a known entry also stands for other connections and must stay.
            if segment.is_syn and segment.join_token is not None and (known is None or is_new):
                route = self._siblings.route_of(segment.join_token) % route_count
        self.known.put(connection, self.now_s << ROUTE_BITS | route if "src_port" in split.by else route)
        return route


def try_switch(flow: PathFlow, now_us: int, timeout_us: int) -> bool:
    """Move to the wanted epoch if nothing is in flight, or if that takes too long; return whether it moved."""
    if flow.epoch == flow.wanted:
        return False
    if not flow.wait_until_us:
        flow.wait_since_us, flow.wait_until_us = now_us, now_us + timeout_us
    if flow.in_flight and now_us < flow.wait_until_us:
        return False
    flow.give_up(now_us, 0)
    flow.epoch = flow.wanted
    flow.wait_until_us = 0
    return True
