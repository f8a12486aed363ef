"""Source NAT over IPv4: inside addresses share one public address, told apart by port, or by ICMP's identifier.

A mapping belongs to an inside address, port and protocol, whatever the destination (RFC 4787 REQ-1), and ends with the
last of its ``connections``. Only packets from inside open a connection. Ports keep neither parity nor range.
A packet from inside to a public port is translated twice (hairpinning, REQ-9), and the next router sends it back.

Later fragments follow their first. ICMP errors are translated as packets of the connection that they are about, with
the headers that they quote (RFC 5508), see ``frame``. From inside, a fragment without its first, an error about no
connection, and other ICMP are dropped: they would reveal an inside address. What else has no mapping passes unchanged,
as do other protocols and IPv6.

Several instances each take new ports from their own part of the pool, so a reply's port tells its instance. Answered
connections keep their ports when the pool or its parts change.
"""

import struct
from collections.abc import Mapping
from typing import Any, Final
from zlib import crc32

from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.connections import ANSWERED, Connection, ConnectionFunction, as_data
from apps.chains.engine.nfs.network_function import FLOWS_MAX, FlowTable
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.packets.packet import WITH_PORTS, Packet
from apps.chains.engine.packets.protocols import ICMP

_TRANSLATED: Final = WITH_PORTS | {ICMP}
# A free port is sought by hashing: so many tries, a prime apart. Then so many transitory connections are evicted for
# it.
PORT_TRIES, PORT_STRIDE, EVICTIONS_MAX = 64, 100_003, 8
# Of a public port: its inside address, port and protocol, and the number of its connections.
OWNER: Final = struct.Struct("=7sxq")


def part_of_port(port: int, port_low: int, pool_size: int, parts: int) -> int:
    """Return which part of a pool has a port; 0 for one outside the pool.

    >>> [part_of_port(port, 10, 5, 2) for port in range(9, 16)]
    [0, 0, 0, 1, 1, 1, 0]
    """
    return ((port - port_low + 1) * parts - 1) // pool_size if 0 <= port - port_low < pool_size else 0


class Nat(ConnectionFunction):
    """See the module. Complexity: O(1).

    Attributes:
        ports: its part of the pool.
        counters: ``outbound, inbound, other, lone, full``.
    """

    tables = (*ConnectionFunction.tables, "mappings", "owners")

    def __init__(self, params: Mapping[str, object]) -> None:
        known = ("inside", "public", "port_low", "port_high", "pool_parts", "pool_part")
        settings = Settings(params, "params", known)
        inside = settings.prefix("inside")
        if inside is None or inside.version != 4:
            settings.refuse("inside", "must be an IPv4 prefix such as 10.0.0.0/8")
        version, self.public = settings.address("public")
        self._public_value = int.from_bytes(self.public, "big")
        if version != 4 or inside.has(4, self._public_value):
            settings.refuse("public", "must be an IPv4 address outside of the inside prefix")
        self.inside = inside
        self.port_low = low = settings.integer("port_low", 1, 65535, 1024)
        self.port_high = settings.integer("port_high", low, 65535, 65535)
        size = self.port_high - low + 1
        parts = settings.integer("pool_parts", 1, min(8, size), 1)
        part = settings.integer("pool_part", 0, parts - 1, 0)
        self.ports = range(low + size * part // parts, low + size * (part + 1) // parts)
        super().__init__(size, parts)
        self.mappings: FlowTable[int] = FlowTable(FLOWS_MAX)
        self.owners: FlowTable[bytes] = FlowTable(FLOWS_MAX)

    def can_continue(self, older: Any) -> bool:
        """Mappings stay valid as long as the public address does."""
        return bool(self.public == older.public)

    def process(self, packet: Packet, at_us: int) -> bool:
        """Rewrite source address and port outwards, destination address and port inwards."""
        if packet.ip_version != 4 or packet.proto not in _TRANSLATED:
            self.counters["other"] += 1
            return True
        key, has_ports = self.flow_of(packet)
        inside = self.inside
        if inside.has(4, int.from_bytes(key[:4])) and not inside.has(4, int.from_bytes(key[4:8])):
            # An answer of ICMP has no port of its own: nobody outside could have asked.
            is_answer = key[12] == ICMP and key[10:12] != b"\0\0"
            port = self._outbound(packet, key, at_us) if has_ports and not is_answer else 0
            if not port:
                self.counters["full" if has_ports and not (is_answer or packet.quote) else "lone"] += 1
                return False
            packet.set(Field.IP_SRC, self._public_value)
            packet.set(Field.SRC_PORT, port)
            self.counters["outbound"] += 1
            if key[4:8] == self.public and key[12] != ICMP:
                self._translate_inbound(packet, self.public + key[4:8] + port.to_bytes(2) + key[10:], at_us)
        elif key[4:8] == self.public and has_ports and self._translate_inbound(packet, key, at_us):
            self.counters["inbound"] += 1
        else:
            self.counters["other"] += 1
        return True

    def _outbound(self, packet: Packet, key: bytes, at_us: int) -> int:
        """Return a packet's public port; 0 if it gets none."""
        connection = self.find(key, at_us, packet.tcp_flags)
        if packet.quote:
            return connection.number if connection else 0
        if connection and not connection.state & ANSWERED and connection.number not in self.ports:
            self.remove(connection)  # its first reply would reach another instance
            connection = None
        if connection is None:
            if not (self.make_room(key, at_us) and (port := self._map(_owner_of(key)))):
                return 0
            connection = self.add(key, as_data(port))
        self.track(connection, at_us, packet.tcp_flags, is_reply=False)
        return connection.number

    def _translate_inbound(self, packet: Packet, key: bytes, at_us: int) -> bool:
        """Address a packet to the owner of its destination port; return whether that has one."""
        is_current = self.expire(at_us)
        owner = (self.owners.get(key[10:12]) or b"")[:7]
        if owner[6:] != key[12:]:
            return False
        connection = self.find(owner[:4] + key[:4] + owner[4:6] + key[8:10] + key[12:], at_us, 0)
        if not (connection or is_current):  # only expired connections may be keeping the mapping
            return False
        if connection and not packet.quote:
            self.track(connection, at_us, packet.tcp_flags, is_reply=True)
        packet.set(Field.IP_DST, int.from_bytes(owner[:4]))
        packet.set(Field.DST_PORT, int.from_bytes(owner[4:6]))
        return True

    def _map(self, owner: bytes) -> int:
        """Count a new connection of an inside endpoint, and return its public port; 0 if none is free."""
        port = self.mappings.get(owner) or 0
        if port not in self.ports:
            if not (port := self._free_port(owner)):
                return 0
            self.mappings.put(owner, port)
        known = self.owners.get(port.to_bytes(2))
        self.owners.put(port.to_bytes(2), OWNER.pack(owner, OWNER.unpack(known)[1] + 1 if known else 1))
        return port

    def _free_port(self, owner: bytes) -> int:
        start = crc32(owner)
        for step in range(PORT_TRIES):
            port = self.ports[(start + step * PORT_STRIDE) % len(self.ports)]
            if self.owners.get(port.to_bytes(2)) is None:
                return port
        for _ in range(EVICTIONS_MAX):
            if oldest := self.oldest_of(self.transitory):
                self.remove(oldest)
                if oldest.number in self.ports and self.owners.get(oldest.number.to_bytes(2)) is None:
                    return oldest.number
        return 0

    def remove(self, connection: Connection) -> None:
        """Also end a mapping with its last connection."""
        super().remove(connection)
        port = connection.number.to_bytes(2)
        owner, count = OWNER.unpack(self.owners[port])
        if count > 1:
            self.owners.put(port, OWNER.pack(owner, count - 1))
            return
        del self.owners[port]
        if self.mappings.get(owner) == connection.number:
            del self.mappings[owner]


def _owner_of(key: bytes) -> bytes:
    return key[:4] + key[8:10] + key[12:]
