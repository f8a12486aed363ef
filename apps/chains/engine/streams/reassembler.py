"""Tracks Multipath TCP connections in bounded memory, and decides what an NF sees in place of each packet.

No packet is held back. One that arrives ahead of a gap is copied and forwarded: its receiver cannot deliver it before
the gap is filled. The packet that fills the gap then carries the NF's verdict on all the data that it releases. So an
application never reads a byte that an inline NF has not passed, provided that all subflows take the chain.
"""

from collections import Counter, OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from apps.chains.engine.nfs.network_function import FlowTable, reverse_key
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.protocols import SYN, TCP
from apps.chains.engine.streams.connection import Connection, Fault
from apps.chains.engine.streams.plain_tcp import CLIENT
from apps.chains.engine.streams.segments import Segment
from apps.chains.engine.streams.senders import Sender

BLOCKED_FLOWS_MAX: Final = 65_536
_NOT_BLOCKED, _FROM_INITIATOR, _FROM_RESPONDER = range(3)


@dataclass(frozen=True, slots=True)
class Limits:
    """Memory bounds. When memory is short, a connection that was idle for ``idle_us`` loses its waiting data."""

    connections: int = 16_384
    subflows: int = 32_768
    subflows_per_connection: int = 32
    total_bytes: int = 128 << 20
    connection_bytes: int = 32 << 20
    idle_us: int = 60_000_000


class BlockedFlows(Protocol):
    """A bounded table: flow key -> nonzero if blocked. It outlives connections, and may outlive the process."""

    def get(self, key: bytes, /) -> int | None:
        """Return a flow's entry."""

    def put(self, key: bytes, entry: int, /) -> object:
        """Set a flow's entry."""


class TrackedFlows(Protocol):
    """A table with room for both directions of all subflows."""

    def put(self, key: bytes, entry: int, /) -> object:
        """Add a flow."""

    def __delitem__(self, key: bytes, /) -> None: ...


class Outcome(NamedTuple):
    """What to do about one packet.

    Args:
        frames: what the NF sees in its place. If the NF drops any, drop the packet and ``block`` its connection.
        may_pass: false if the packet must be dropped whatever the NF decides.
    """

    frames: Sequence[bytes]
    connection: Connection | None = None
    may_pass: bool = True


@dataclass(slots=True)
class _Flow:
    """One direction of a subflow. ``new_syn``: a SYN that reuses its ports, until the peer accepts it.

    ``is_member``: whether it is the first subflow, or its responder has accepted the join.
    """

    connection: Connection
    sender: Sender
    peer: Sender
    seen_at_us: int = 0
    new_syn: Segment | None = None
    is_member: bool = False


class Reassembler:
    """See the module. Packets of other protocols, and of connections whose start was not seen, are shown unchanged.

    Args:
        is_inline: whether packets that cannot be reassembled are dropped; otherwise they are only counted.
        tracked: gets the keys of all subflows. With ``blocked``, it tells the fast path which packets must come here.
        is_offloading: see ``PlainTcp``.

    Attributes:
        counters: see ``counters``.
        size_bytes: memory in use for data.
    """

    def __init__(
        self,
        *,
        is_inline: bool,
        limits: Limits = Limits(),
        blocked: BlockedFlows | None = None,
        tracked: TrackedFlows | None = None,
        is_offloading: bool = False,
    ) -> None:
        self.counters: Counter[str] = Counter()
        self.size_bytes = 0
        self._is_inline, self._limits = is_inline, limits
        self._blocked: BlockedFlows = FlowTable[int](BLOCKED_FLOWS_MAX) if blocked is None else blocked
        self._tracked: TrackedFlows = FlowTable[int](2 * limits.subflows) if tracked is None else tracked
        self._is_offloading = is_offloading
        self._flows: dict[bytes, _Flow] = {}
        self._tokens: dict[int, Connection] = {}
        # Least recently used first. Half-open and ended connections are evicted first, so a SYN flood does no harm.
        self._active: OrderedDict[Connection, None] = OrderedDict()
        self._inactive: OrderedDict[Connection, None] = OrderedDict()
        self._sizes: OrderedDict[Connection, int] = OrderedDict()
        self._frames: list[bytes] = []

    def take(self, frame: bytes, at_us: int) -> Outcome:
        """Take the next packet of either direction."""
        packet = parse(frame)
        if packet.proto != TCP or packet.is_later_fragment:
            return Outcome((frame,))
        if not packet.l4:
            return self._refuse(frame, Fault.FRAGMENT) if packet.datagram >= 0 else Outcome((frame,))
        segment, key = Segment(packet), packet.flow_key()
        if packet.datagram >= 0 and (segment.is_mptcp or key in self._flows):
            return self._refuse(frame, Fault.FRAGMENT)
        if self._is_inline and self._is_still_blocked(segment, key):
            self.counters["blocked_packets"] += 1
            return Outcome((), may_pass=False)
        if segment.flags & SYN and not self._take_syn(segment, key, at_us):
            return Outcome((), may_pass=not (self._is_inline and segment.payload))
        flow = self._flows.get(key)
        if flow is None:
            return self._take_unknown(frame, segment)
        if segment.is_join and segment.flags & SYN and not segment.is_syn:
            flow.is_member = self._flows[reverse_key(key)].is_member = True
        if self.is_released(key):
            flow.seen_at_us = at_us
            return Outcome((), flow.connection)
        may_pass = self._take_known(segment, flow, at_us)
        frames, self._frames = self._frames, []
        return Outcome(frames, flow.connection, may_pass)

    def connection_of(self, key: bytes) -> Connection | None:
        """Return the connection of a flow in either direction."""
        flow = self._flows.get(key)
        return flow.connection if flow else None

    def release(self, key: bytes) -> bool:
        """Show no more of a flow's connection, on any current or future subflow; return whether it has one."""
        connection = self.connection_of(key)
        if connection is not None and not connection.is_blocked:
            self.counters["released_connections"] += not connection.is_released
            connection.is_released = True
            for stream in connection.streams:
                stream.buffer.clear()
            self._collect(connection)
        return connection is not None

    def is_released(self, key: bytes) -> bool:
        """Whether a flow is a subflow of a released connection. That connection then counts as used."""
        flow = self._flows.get(key)
        if flow is None or flow.connection.is_blocked or not (flow.connection.is_released and flow.is_member):
            return False
        self._inactive.pop(flow.connection, None)
        self._active[flow.connection] = None
        self._active.move_to_end(flow.connection)
        return True

    def block(self, connection: Connection) -> None:
        """Drop all further packets of a connection's current and future subflows."""
        self.counters["blocked_connections"] += not connection.is_blocked
        connection.is_blocked = True
        for key in connection.subflows:
            self._mark_blocked(key)
        for stream in connection.streams:
            stream.buffer.clear()
        self._collect(connection)

    def finish(self) -> list[bytes]:
        """Return the data that still waits behind gaps, at the end of a capture."""
        for connection in [*self._inactive, *self._active]:
            connection.skip_gaps()
            self._collect(connection)
        frames, self._frames = self._frames, []
        return frames

    def _refuse(self, frame: bytes, fault: Fault) -> Outcome:
        self.counters[fault.value] += 1
        return Outcome((), may_pass=False) if self._is_inline else Outcome((frame,))

    def _is_still_blocked(self, segment: Segment, key: bytes) -> bool:
        """Whether a flow of a forgotten connection is blocked. That ends when its responder accepts a new SYN."""
        flow = self._flows.get(key)
        if segment.is_syn or (flow and flow.connection.is_answered):
            return False
        entry = self._blocked.get(key)
        if entry == _FROM_RESPONDER and segment.flags & SYN:
            self._blocked.put(key, _NOT_BLOCKED)
            self._blocked.put(reverse_key(key), _NOT_BLOCKED)
            return False
        return bool(entry)

    def _take_unknown(self, frame: bytes, segment: Segment) -> Outcome:
        if segment.is_join and segment.flags & SYN:
            return self._refuse(frame, Fault.UNKNOWN_JOIN)
        if segment.is_mptcp:
            self.counters["unknown_packets"] += 1
        return Outcome((frame,))

    def _take_known(self, segment: Segment, flow: _Flow, at_us: int) -> bool:
        connection = flow.connection
        if connection.is_blocked:
            self.counters["blocked_packets"] += 1
            return False
        if connection.is_released:
            # A host that ignored the join would read this subflow as plain TCP, which nobody has inspected.
            self.counters[Fault.UNMAPPED.value] += bool(segment.payload)
            return not (segment.payload and self._is_inline)
        connection.seen_at_us = flow.seen_at_us = at_us
        fault = connection.take(segment, flow.sender, flow.peer, self._make_room(connection, at_us))
        if fault:
            self.counters[fault.value] += 1
        if segment.version is not None:
            for token in connection.tokens:
                if token not in self._tokens or self._tokens[token].is_ended:
                    self._tokens[token] = connection
        is_active = connection.is_established and not connection.is_ended
        order, other = (self._active, self._inactive) if is_active else (self._inactive, self._active)
        other.pop(connection, None)
        order[connection] = None
        order.move_to_end(connection)
        self._collect(connection)
        return not (fault and self._is_inline)

    def _take_syn(self, segment: Segment, key: bytes, at_us: int) -> bool:
        """Open a subflow or connection. Return false for a SYN on ports in use: it counts once the peer accepts it."""
        flow = self._flows.get(key)
        if segment.is_syn:
            if flow and flow.connection.is_ended and not flow.connection.is_blocked:
                self._remove(flow.connection)
            elif flow:
                flow.new_syn = segment if segment.seq != flow.sender.isn else None
                return flow.new_syn is None
            self._open(segment, key)
        elif flow and (syn := self._flows[reverse_key(key)].new_syn) and segment.ack == (syn.seq + 1) % 2**32:
            if flow.sender.is_initial:
                self._remove(flow.connection)
            else:
                self._remove_subflow(flow.connection, key)
            if opened := self._open(syn, reverse_key(key)):
                self._take_known(syn, opened, at_us)
        return True

    def _open(self, syn: Segment, key: bytes) -> _Flow | None:
        if syn.version is None and syn.join_token not in self._tokens:
            return None
        self._evict()
        if syn.version is not None:
            connection, side = Connection(syn, self.counters, self._is_offloading), CLIENT
            self.counters["connections"] += 1
        elif syn.join_token in self._tokens:
            connection = self._tokens[syn.join_token]
            side = 1 - connection.tokens[syn.join_token]
        else:
            return None
        if len(connection.subflows) >= self._limits.subflows_per_connection:
            oldest = min(connection.subflows[1:], key=lambda one: self._flows[one].seen_at_us)
            self._remove_subflow(connection, oldest)
            self._mark_blocked(oldest)
        is_initial = not connection.subflows
        sender, peer = Sender(side, syn.seq, is_initial), Sender(1 - side, None, is_initial)
        self._flows[reverse_key(key)] = _Flow(connection, peer, sender, is_member=is_initial)
        self._flows[key] = _Flow(connection, sender, peer, is_member=is_initial)
        for one in (key, reverse_key(key)):
            self._tracked.put(one, 1)
        connection.subflows.append(key)
        self.counters["subflows"] += 1
        return self._flows[key]

    def _evict(self) -> None:
        """Make room for one more connection and subflow."""
        limits = self._limits
        while (
            len(self._active) + len(self._inactive) >= limits.connections
            or len(self._flows) >= 2 * limits.subflows
        ):
            # Stale connections must not fill the table so that every handshake evicts the previous one.
            is_active = bool(self._active) and len(self._inactive) <= limits.connections // 8
            self.counters["evicted_connections"] += is_active
            self._remove(next(iter(self._active if is_active else self._inactive)))

    def _remove(self, connection: Connection) -> None:
        self._give_up_gaps(connection)
        for key in connection.subflows:
            self._forget_subflow(key)
        # Inline, the connection can only continue on its first subflow, which the NF can follow as plain TCP.
        is_done = connection.is_released or (connection.is_ended and not connection.is_reset)
        for key in () if is_done else connection.subflows[1:]:
            self._mark_blocked(key)
        for token in connection.tokens:
            if self._tokens.get(token) is connection:
                del self._tokens[token]
        self._active.pop(connection, None)
        self._inactive.pop(connection, None)

    def _remove_subflow(self, connection: Connection, key: bytes) -> None:
        keys = {key, reverse_key(key)}
        connection.subflows = [one for one in connection.subflows if one not in keys]
        self._forget_subflow(key)

    def _forget_subflow(self, key: bytes) -> None:
        for one in (key, reverse_key(key)):
            if self._flows.pop(one, None):
                del self._tracked[one]

    def _mark_blocked(self, key: bytes) -> None:
        if self._is_inline:
            self._blocked.put(key, _FROM_INITIATOR)
            self._blocked.put(reverse_key(key), _FROM_RESPONDER)

    def _make_room(self, connection: Connection, at_us: int) -> bool:
        """Free memory if it is short; return whether the connection may buffer more."""
        if self._has_room(connection):
            return True
        is_own_limit = connection.size_bytes >= self._limits.connection_bytes
        for holder in (connection,) if is_own_limit else (next(iter(self._sizes)), connection):
            holder.forget_released()
            self._collect(holder)
            is_idle = at_us - holder.seen_at_us > self._limits.idle_us
            if not self._has_room(connection) and (is_idle or not self._is_inline):
                self._give_up_gaps(holder)
            if self._has_room(connection):
                return True
        return not self._is_inline

    def _has_room(self, connection: Connection) -> bool:
        limits = self._limits
        return (
            self.size_bytes < limits.total_bytes and self._sizes.get(connection, 0) < limits.connection_bytes
        )

    def _give_up_gaps(self, connection: Connection) -> None:
        """Free all data of a connection. Inline, what waits was forwarded uninspected, so its gap must stay open."""
        connection.forget_released()
        if not self._is_inline:
            connection.skip_gaps()
        elif connection.size_bytes:
            self.block(connection)
        self._collect(connection)

    def _collect(self, connection: Connection) -> None:
        """Take the frames that a connection has built, and account for its memory."""
        self._frames += connection.plain.frames
        connection.plain.frames.clear()
        size_bytes = connection.size_bytes
        self.size_bytes += size_bytes - self._sizes.pop(connection, 0)
        if size_bytes:
            self._sizes[connection] = size_bytes
