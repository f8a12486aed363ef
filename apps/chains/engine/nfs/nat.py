"""Source NAT over IPv4: inside addresses share one public address, told apart by port, or by ICMP's identifier.

Parameters: ``inside``: prefix of the inside; ``public``: address outside of it; ``port_low``, ``port_high`` (1024,
65535): the pool. A mapping belongs to an inside address, port and protocol, whatever the destination
(endpoint-independent, RFC 4787 REQ-1). Ports are handed out in order; when all are taken, the mapping unused for the
longest gives its port. Later fragments follow their first. ICMP errors are translated as packets of the connection
that they are about, with the headers that they quote (RFC 5508), see ``frame``. From inside, a fragment without its
first, an error about no mapping, and other ICMP are dropped: they would tell an inside address. What else has no
mapping passes as it is, as do other protocols and IPv6.

Deviation from RFC 4787: no timers (REQ-5), since state may depend on packets alone; a mapping ends when its port is
needed. Ports keep neither parity nor range (REQ-4 and its kin are recommendations).
"""

from collections.abc import Mapping
from typing import Any, Final

from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.network_function import FlowFunction, FlowTable
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.packets.packet import WITH_PORTS, Packet
from apps.chains.engine.packets.protocols import ICMP

_TRANSLATED: Final = WITH_PORTS | {ICMP}


class Nat(FlowFunction):
    """See the module. Attributes: ``counters``: ``outbound, inbound, other, recycled, lone``. Complexity: O(1)."""

    def __init__(self, params: Mapping[str, object]) -> None:
        super().__init__()
        settings = Settings(params, "params", ("inside", "public", "port_low", "port_high"))
        inside = settings.prefix("inside")
        if inside is None or inside.version != 4:
            settings.refuse("inside", "must be an IPv4 prefix such as 10.0.0.0/8")
        version, self.public = settings.address("public")
        self._public_value = int.from_bytes(self.public, "big")
        if version != 4 or inside.has(4, self._public_value):
            settings.refuse("public", "must be an IPv4 address outside of the inside prefix")
        self.inside = inside
        self.port_low = settings.integer("port_low", 1, 65535, 1024)
        self.port_high = settings.integer("port_high", self.port_low, 65535, 65535)
        # Inside address, port and protocol to public port, and back.
        self.flows: FlowTable[int] = FlowTable(self.port_high - self.port_low + 1)
        self.owners: FlowTable[bytes] = FlowTable(self.flows.size_max)

    def can_continue(self, older: Any) -> bool:
        """Mappings stay valid as long as the public address and its ports do."""
        return super().can_continue(older) and (self.public, self.port_low) == (older.public, older.port_low)

    def process(self, packet: Packet, at_us: int) -> bool:
        """Rewrite source address and port outwards, destination address and port inwards."""
        if packet.ip_version != 4 or packet.proto not in _TRANSLATED:
            self.counters["other"] += 1
            return True
        key, has_ports = self.flow_of(packet)
        inside = self.inside
        is_src_inside = inside.has(4, int.from_bytes(key[:4], "big"))
        if is_src_inside and not inside.has(4, int.from_bytes(key[4:8], "big")):
            owner = key[:4] + key[8:10] + key[12:]
            # An answer of ICMP has no port of its own: nobody outside could have asked.
            is_answer = key[12] == ICMP and key[10:12] != b"\0\0"
            if not has_ports or is_answer or (packet.quote and owner not in self.flows):
                self.counters["lone"] += 1
                return False
            packet.set(Field.IP_SRC, self._public_value)
            packet.set(Field.SRC_PORT, self._port(owner))
            self.counters["outbound"] += 1
        elif key[4:8] == self.public and has_ports and self._is_inbound(key):
            owner = self.owners[key[10:12]]
            packet.set(Field.IP_DST, int.from_bytes(owner[:4], "big"))
            packet.set(Field.DST_PORT, int.from_bytes(owner[4:6], "big"))
            self.counters["inbound"] += 1
        else:
            self.counters["other"] += 1
        return True

    def _port(self, owner: bytes) -> int:
        """Return the public port of an inside endpoint, handing one out if need be."""
        port = self.flows.touch(owner)
        if port is None:
            if len(self.flows) < self.flows.size_max:
                # Mappings end only by handing their port on, so ports so far are the lowest ones.
                port = self.port_low + len(self.flows)
            else:
                port = next(iter(self.flows.values()))
                self.counters["recycled"] += 1
            self.flows.put(owner, port)
            self.owners.put(port.to_bytes(2, "big"), owner)
        return port

    def _is_inbound(self, key: bytes) -> bool:
        owner = self.owners.get(key[10:12])
        if owner is None or owner[-1] != key[12]:
            return False
        self.flows.move_to_end(owner)
        return True
