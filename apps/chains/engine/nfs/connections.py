"""The connection table of firewall, NAT and load balancer. ``agent/fast/connections`` is its compiled form.

| table | holds | expires after | when the table is full |
|---|---|---|---|
| ``tcp`` | TCP from its handshake to its RST or second FIN | 2 h 4 min (RFC 5382) | stays |
| ``udp`` | other protocols, once answered | 5 min (RFC 4787) | stays |
| ``transitory`` | half-open, unanswered and ended connections; DNS, NTP and ICMP | 4 min | the oldest is evicted |

A host may establish connections while it has fewer than three times the free room. So one host can take three quarters
of the table, and the next three quarters of the rest. This is the dynamic threshold of Choudhury and Hahne (1998).

Time is that of the packets, and entries expire only when packets arrive. So state depends on the packets alone.
Sequence numbers are not checked, because offloaded packets pass unseen. Instead, any packet takes an RST back (RFC
7857).
"""

import struct
from dataclasses import dataclass
from typing import ClassVar, Final

from apps.chains.engine.nfs.network_function import FLOWS_MAX, FlowFunction, FlowTable
from apps.chains.engine.packets.protocols import ACK, FIN, ICMP, ICMPV6, RST, SYN, TCP, UDP

TRANSITORY_US, UDP_US, TCP_US = 240_000_000, 300_000_000, 7_440_000_000
DNS_PORT, NTP_PORT = 53, 123
# Clients take their ports from here on: Linux from this one, others from 49152 (RFC 6335).
EPHEMERAL_PORT = 32_768
# The bits of a connection's state. ``CONFIRMED``: its initiator has sent an ACK.
ANSWERED, CONFIRMED, FIN_SENT, FIN_RECEIVED, RESET, ESTABLISHED = 1, 2, 4, 8, 16, 32
HOST_SHARE: Final = 3
# A new connection removes up to this many expired ones from each table, so they go faster than new ones come.
EXPIRED_AT_ONCE: Final = 2
DATA_BYTES: Final = 24
ENTRY: Final = struct.Struct(f"=qq{DATA_BYTES}s")


def next_state(state: int, flags: int, is_reply: int) -> int:
    """Return a connection's state after a packet with these TCP flags."""
    if flags & RST:
        return state | RESET
    state &= ~RESET
    if is_reply:
        return state | ANSWERED | (FIN_RECEIVED if flags & FIN else 0)
    return state | (CONFIRMED if flags & (SYN | ACK) == ACK else 0) | (FIN_SENT if flags & FIN else 0)


def is_from_client(proto: int, flags: int, source_port: int, destination_port: int) -> bool:
    """Whether the sender of an unknown flow has opened it. In the middle of a TCP connection, only the ports tell."""
    if proto != TCP or flags & (SYN | ACK) == SYN:
        return True
    return destination_port < min(source_port, EPHEMERAL_PORT)


def has_ended(state: int) -> bool:
    """Whether a TCP connection was reset, or closed by both ends."""
    return state & RESET != 0 or state & (FIN_SENT | FIN_RECEIVED) == FIN_SENT | FIN_RECEIVED


def is_lasting(state: int, proto: int, port: int) -> bool:
    """Whether a connection to a port belongs in ``tcp`` or ``udp``."""
    if proto == TCP:
        return (
            state & (ANSWERED | CONFIRMED) == ANSWERED | CONFIRMED
            and not state & RESET
            and (state & (FIN_SENT | FIN_RECEIVED) != FIN_SENT | FIN_RECEIVED)
        )
    is_short = proto in (ICMP, ICMPV6) or (proto == UDP and port in (DNS_PORT, NTP_PORT))
    return state & ANSWERED != 0 and not is_short


def timeout_us(state: int, proto: int) -> int:
    """Return how long a connection may be idle."""
    return (TCP_US if proto == TCP else UDP_US) if state & ESTABLISHED else TRANSITORY_US


@dataclass(slots=True)
class Connection:
    """A copy of an entry. ``key``: the flow of its initiator. ``data``: what the NF has decided for it."""

    key: bytes
    seen_us: int
    state: int
    data: bytes

    @property
    def number(self) -> int:
        """The first word of its data."""
        return int(struct.unpack_from("=q", self.data)[0])


def as_data(number: int) -> bytes:
    """Return the data of a connection whose ``number`` is this."""
    return struct.pack("=q", number)


def host_of(key: bytes) -> bytes:
    """Return the source address of a flow."""
    return key[: (len(key) - 5) // 2]


class ConnectionFunction(FlowFunction):
    """An NF with a connection table.

    Args:
        limit: connections in all three tables.
        instances: how many instances divide ``limit`` among them. A host's share is that much smaller.

    Attributes:
        hosts: the number of established connections of each initiator.
    """

    tables: ClassVar[tuple[str, ...]] = ("transitory", "tcp", "udp", "hosts", "datagrams")

    def __init__(self, limit: int, instances: int = 1) -> None:
        super().__init__()
        self.limit, self.instances = limit, instances
        self.host_weight = (HOST_SHARE + 1) * instances - HOST_SHARE
        # They never evict by themselves. With the same size for most limits, new parameters can keep them.
        size = max(limit, FLOWS_MAX)
        self.transitory, self.tcp, self.udp = (FlowTable[bytes](size) for _ in range(3))
        self.hosts: FlowTable[int] = FlowTable(size)

    @property
    def established_count(self) -> int:
        """Connections that are never evicted."""
        return len(self.tcp) + len(self.udp)

    def find(self, key: bytes, at_us: int, flags: int) -> Connection | None:
        """Return the connection that a flow began. One that has expired, or that a SYN starts again, is removed."""
        entry = self._table_of(key, ESTABLISHED).get(key) or self.transitory.get(key)
        if entry is None:
            return None
        found = Connection(key, *ENTRY.unpack(entry))
        is_reopened = flags & (SYN | ACK) == SYN and has_ended(found.state)
        if is_reopened or at_us - found.seen_us > timeout_us(found.state, key[-1]):
            self.remove(found)
            return None
        return found

    def expire(self, at_us: int) -> bool:
        """Remove some expired connections; return whether none is left."""
        is_done = True
        for table in (self.transitory, self.tcp, self.udp):
            for count in range(EXPIRED_AT_ONCE + 1):
                oldest = self.oldest_of(table)
                if not oldest or at_us - oldest.seen_us <= timeout_us(oldest.state, oldest.key[-1]):
                    break
                if count == EXPIRED_AT_ONCE:
                    is_done = False
                else:
                    self.remove(oldest)
        return is_done

    def make_room(self, key: bytes, at_us: int) -> bool:
        """Return whether a flow may begin a connection; if so, there is room for it."""
        self.expire(at_us)
        if not self._has_share(key):
            return False
        is_full = len(self.transitory) + self.established_count >= self.limit
        if is_full and (oldest := self.oldest_of(self.transitory)):
            self.remove(oldest)
        return True

    def add(self, key: bytes, data: bytes) -> Connection:
        """Return a new connection, after ``make_room``. ``track`` must follow."""
        self.transitory.put(key, ENTRY.pack(0, 0, data))
        return Connection(key, 0, 0, data)

    def track(self, connection: Connection, at_us: int, flags: int, *, is_reply: bool) -> None:
        """Account for a packet, and store the connection."""
        key, state = connection.key, next_state(connection.state, flags, is_reply)
        was_established = bool(state & ESTABLISHED)
        is_established = is_lasting(state, key[-1], int.from_bytes(key[-3:-1])) and (
            was_established or self._has_share(key)
        )
        if is_established != was_established:
            del self._table_of(key, state)[key]
            self._count_host(key, 1 if is_established else -1)
            state ^= ESTABLISHED
        table = self._table_of(key, state)
        table.put(key, ENTRY.pack(at_us, state, connection.data))
        table.move_to_end(key)

    def remove(self, connection: Connection) -> None:
        """Forget a connection."""
        del self._table_of(connection.key, connection.state)[connection.key]
        if connection.state & ESTABLISHED:
            self._count_host(connection.key, -1)

    @staticmethod
    def oldest_of(table: FlowTable[bytes]) -> Connection | None:
        """Return the connection that has been idle for the longest."""
        return next((Connection(key, *ENTRY.unpack(entry)) for key, entry in table.items()), None)

    def _table_of(self, key: bytes, state: int) -> FlowTable[bytes]:
        return (self.tcp if key[-1] == TCP else self.udp) if state & ESTABLISHED else self.transitory

    def _has_share(self, key: bytes) -> bool:
        own = self.hosts.get(host_of(key)) or 0
        return own * self.host_weight < HOST_SHARE * (self.limit - self.established_count)

    def _count_host(self, key: bytes, change: int) -> None:
        if count := (self.hosts.get(host := host_of(key)) or 0) + change:
            self.hosts.put(host, count)
        else:
            del self.hosts[host]
