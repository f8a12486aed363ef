"""One Multipath TCP connection: turns the segments of its subflows into those of a plain TCP connection."""

from collections import Counter
from dataclasses import dataclass, field
from enum import StrEnum

from apps.chains.engine.packets.protocols import ACK, FIN, RST, SYN
from apps.chains.engine.streams.plain_tcp import CLIENT, SERVER, WINDOW_BYTES, PlainTcp
from apps.chains.engine.streams.reorder_buffer import ReorderBuffer
from apps.chains.engine.streams.segments import Segment, token_and_idsn, unwrapped
from apps.chains.engine.streams.senders import Sender


class Fault(StrEnum):
    """Why a packet could not be reassembled. The value is the name of its counter."""

    CONFLICT = "conflicting_packets"
    UNMAPPED = "unmapped_packets"
    OVERFLOW = "overflow_packets"
    FRAGMENT = "fragmented_packets"
    UNKNOWN_JOIN = "unknown_joins"


@dataclass(slots=True)
class Stream:
    """What one side sends.

    Args:
        first_dsn: the data sequence number of offset 0.
        acked: the offset up to which the receiver has acknowledged.
        end: the offset of the FIN, once announced; ``is_closed``: all before it was released.
        is_confirmed: whether the receiver has shown that it follows mappings. Until then it may have fallen back.
    """

    buffer: ReorderBuffer = field(default_factory=ReorderBuffer)
    key: bytes = b""
    first_dsn: int | None = None
    acked: int = 0
    end: int | None = None
    is_closed: bool = False
    is_confirmed: bool = False

    def offset_of(self, dsn: int) -> int:
        """Return the offset of a data sequence number."""
        return unwrapped(dsn - (self.first_dsn or 0), self.buffer.next)


class Connection:
    """A connection from its MP_CAPABLE SYN on.

    Attributes:
        plain: the connection that an NF sees.
        subflows: the flow key of each subflow's SYN; the first is that of ``plain``.
        tokens: token -> the side whose key it is from.
        is_answered: whether the SYN-ACK was seen.
        is_released: whether the NF needs to see no more of it.
        has_joins: whether a host has accepted a further subflow. Until then, either may fall back to TCP.
    """

    def __init__(self, syn: Segment, counters: Counter[str], is_offloading: bool = False) -> None:
        self.plain, self.streams = PlainTcp(syn, is_offloading), (Stream(), Stream())
        self.subflows: list[bytes] = []
        self.tokens: dict[int, int] = {}
        self.is_answered = self.is_established = self.is_fallback = self.is_reset = self.is_blocked = False
        self.is_released, self.has_joins, self.seen_at_us = False, False, 0
        self._counters = counters

    @property
    def is_ended(self) -> bool:
        """Whether it was reset, or closed by both sides."""
        return self.is_reset or (self.streams[CLIENT].is_closed and self.streams[SERVER].is_closed)

    @property
    def size_bytes(self) -> int:
        """Memory in use for data."""
        return self.streams[CLIENT].buffer.size_bytes + self.streams[SERVER].buffer.size_bytes

    def take(self, segment: Segment, sender: Sender, peer: Sender, has_room: bool) -> Fault | None:
        """Take a segment; ``has_room``: whether data may wait behind a gap."""
        if segment.flags & SYN:
            self._take_syn(segment, sender, peer)
        elif sender.isn is None and not segment.flags & RST:
            return Fault.UNMAPPED
        if segment.version is not None and not self._take_keys(segment, sender, peer):
            return Fault.CONFLICT
        if segment.flags & RST or segment.close_key:
            self._take_reset(segment, sender, peer)
        if segment.flags & RST:
            return None
        if segment.flags & ACK:
            self._take_ack(segment, sender, peer)
        fault = self._take_mapping(segment, sender) or self._take_data(segment, sender, has_room)
        self._release(sender.side)
        return fault

    def forget_released(self) -> None:
        """Free the data that is kept only to check retransmissions."""
        for stream in self.streams:
            stream.buffer.forget(stream.buffer.next)

    def skip_gaps(self) -> None:
        """Stop waiting for missing data, and release all that waits."""
        for side in (CLIENT, SERVER):
            self._release(side, skips_gaps=True)
        self.forget_released()

    def _is_plain(self, sender: Sender) -> bool:
        """Whether the receiver may be reading this subflow as plain TCP."""
        is_unconfirmed = self.is_answered and not self.streams[sender.side].is_confirmed
        return self.is_fallback or (sender.is_initial and is_unconfirmed)

    def _fall_back(self) -> None:
        self._counters["fallbacks"] += not self.is_fallback
        self.is_fallback = True

    def _take_syn(self, segment: Segment, sender: Sender, peer: Sender) -> None:
        if segment.is_join:
            self.streams[peer.side].is_confirmed = True
            self.has_joins |= not segment.is_syn
        if sender.isn is not None:
            return
        sender.isn = segment.seq
        if sender.is_initial:
            self.is_answered = True
            peer.early_bytes = max(0, min(peer.position_of(segment.ack), self.streams[CLIENT].buffer.next))
            self.plain.accept(segment.seq)
            if segment.version is None:
                self._fall_back()

    def _take_keys(self, segment: Segment, sender: Sender, peer: Sender) -> bool:
        """Learn the keys; return false if the segment contradicts earlier ones."""
        if not sender.is_initial or segment.is_syn:
            return True
        for owner, key in ((sender, segment.sender_key), (peer, segment.receiver_key)):
            stream = self.streams[owner.side]
            if key and not stream.key:
                token, idsn = token_and_idsn(key, segment.version or 0)
                stream.key, stream.first_dsn = key, idsn + 1 - owner.early_bytes
                self.tokens[token] = owner.side
            elif key and key != stream.key:
                return False
        return not segment.first_bytes or sender.map(
            sender.early_bytes, segment.first_bytes, sender.early_bytes
        )

    def _take_reset(self, segment: Segment, sender: Sender, peer: Sender) -> None:
        """End the connection if the receiver would. A plain RST ends only its subflow, unless that is plain TCP."""
        stream = self.streams[sender.side]
        if segment.close_key:
            is_valid = segment.close_key == self.streams[peer.side].key
        elif sender.isn is None:
            is_valid = sender.is_initial
        else:
            offset = sender.position_of(segment.seq) + sender.shift
            is_valid = self._is_plain(sender) and offset == stream.buffer.next + stream.is_closed
        if is_valid and not self.is_ended:
            self.is_reset = True
            self.plain.close(sender.side, stream.buffer.next, RST)

    def _take_ack(self, segment: Segment, sender: Sender, peer: Sender) -> None:
        if not self.is_established and not segment.flags & SYN:
            self.is_established = True
            self.plain.establish()
        stream, acked = self.streams[peer.side], 0
        if peer.isn is None:  # the SYN-ACK was not seen
            peer.isn = segment.ack - 1
        peer.acked = max(peer.acked, peer.position_of(segment.ack))
        if segment.data_ack is not None and not self.is_fallback:
            stream.is_confirmed = True
            if stream.first_dsn is not None:
                acked = stream.offset_of(segment.data_ack)
        elif self._is_plain(peer):
            acked = peer.acked + peer.shift
            if (
                not segment.is_mptcp
                and acked > peer.early_bytes
                and not self.streams[sender.side].is_confirmed
            ):
                self._fall_back()
        if acked > stream.acked:
            stream.acked = acked
            self._release(peer.side)
            stream.buffer.forget(min(acked, stream.buffer.next))

    def _take_mapping(self, segment: Segment, sender: Sender) -> Fault | None:
        mapping, stream = segment.mapping, self.streams[sender.side]
        if mapping is None:
            return None
        if not mapping.size_bytes and not mapping.is_final:
            self._fall_back()
            return None
        start = sender.mapped_position(mapping.ssn)
        if stream.first_dsn is None:  # the key was not seen
            if not (sender.is_initial and mapping.size_bytes):
                return Fault.UNMAPPED
            stream.first_dsn = mapping.dsn - start
        offset = stream.offset_of(mapping.dsn)
        if mapping.size_bytes:
            is_ambiguous = self._is_plain(sender) and offset - start != sender.shift
            if is_ambiguous or not sender.map(start, mapping.size_bytes, offset):
                return Fault.CONFLICT
            sender.shift = offset - start
        if mapping.is_final and not stream.is_closed:
            stream.end = offset + mapping.size_bytes
        return None

    def _take_data(self, segment: Segment, sender: Sender, has_room: bool) -> Fault | None:
        stream, data = self.streams[sender.side], segment.payload
        if not data and not segment.flags & FIN:
            return None
        position = sender.position_of(segment.seq) + bool(segment.flags & SYN)
        is_plain = self._is_plain(sender) or (sender.is_initial and segment.flags & SYN)
        pieces = None if is_plain else sender.pieces(position, data)
        if not is_plain and pieces is None and sender.is_initial and not self.has_joins:
            self._fall_back()  # as Linux does when data arrives without a mapping
            is_plain = True
        if is_plain:
            if segment.flags & FIN and not stream.is_closed:
                stream.end = position + sender.shift + len(data)
            return self._store(stream, position + sender.shift, data, has_room) if data else None
        if pieces is None:
            return Fault.UNMAPPED
        for offset, piece in pieces:
            if fault := self._store(stream, offset, piece, has_room):
                return fault
        return None

    def _store(self, stream: Stream, offset: int, data: bytes, has_room: bool) -> Fault | None:
        buffer, end = stream.buffer, offset + len(data)
        if end <= min(stream.acked, buffer.next) and offset >= -1:  # -1: a keep-alive probe
            self._counters["duplicate_bytes"] += len(data)
            return None
        is_late = (stream.is_closed or self.is_reset) and end > buffer.next
        if is_late or not 0 <= offset <= max(buffer.next, stream.acked) + WINDOW_BYTES:
            return Fault.CONFLICT
        if not has_room and offset > max(buffer.next, stream.acked):
            return Fault.OVERFLOW
        new_bytes = buffer.add(offset, data)
        if new_bytes is None:
            return Fault.CONFLICT
        if new_bytes < len(data):
            self._counters["duplicate_bytes"] += len(data) - new_bytes
        return None

    def _release(self, side: int, *, skips_gaps: bool = False) -> None:
        """Pass on what is in order. A gap that the receiver has acknowledged took another path, and is skipped."""
        stream, buffer = self.streams[side], self.streams[side].buffer
        while True:
            for offset, data in buffer.release():
                self._counters["reassembled_bytes"] += len(data)
                self.plain.send(side, offset, data)
            gap_end = buffer.gap_end or stream.end or 0
            if gap_end <= buffer.next or not (skips_gaps or stream.acked >= gap_end):
                break
            self._counters["missing_bytes"] += gap_end - buffer.next
            buffer.next = gap_end
        if self.is_reset:
            return
        if stream.end == buffer.next and not stream.is_closed:
            stream.is_closed = True
            self.plain.close(side, buffer.next, FIN)
        # A passive IDS inspects data once it is acknowledged, also where only one direction was captured.
        self.plain.acknowledge(side, stream.acked if self.is_answered else buffer.next + 1)
