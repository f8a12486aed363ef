"""The packet that a package's NF gets: each field is a property that knows whether the action profile allows it.

So every access of every packet is checked, and an allowed access costs nothing extra. An undeclared read is reported;
an undeclared write is reported and has no effect.
"""

from collections.abc import Callable, Iterable
from ipaddress import IPv4Address, IPv6Address
from typing import Any, Final

from apps.chains.engine.fields import FIVE_TUPLE, WRITABLE, Field
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.packets.packet_fields import GETTERS, SETTERS, Value
from apps.chains.engine.packets.protocols import TCP
from apps.chains.engine.profiles import ActionProfile, Flag
from nfvportal.common.checks import whole_of
from nfvportal.sdk import nf as sdk

# Takes "read" or "write", and the field.
Report = Callable[[str, str], None]
Reader = Callable[["GuardedPacket"], Any]

GROWN_IP_BYTES_MAX: Final = 1500
_ADDRESSES: Final = (Field.IP_SRC, Field.IP_DST)
_BITS: Final = {
    **dict.fromkeys((Field.IP_PROTO, Field.IP_TTL, Field.IP_TOS, Field.TCP_FLAGS), 8),
    **dict.fromkeys((Field.VLAN, Field.IP_ID, Field.SRC_PORT, Field.DST_PORT, Field.TCP_WINDOW), 16),
    Field.FLOW_LABEL: 20,
    **dict.fromkeys((Field.TCP_SEQ, Field.TCP_ACK), 32),
    **dict.fromkeys((Field.ETH_DST, Field.ETH_SRC), 48),
}


class GuardedPacket(sdk.Packet):
    """Base of the classes that ``guarded_packet_class`` makes."""

    __slots__ = ("_packet",)

    def __init__(self, packet: Packet, at_us: int) -> None:
        self._packet, self.time_us = packet, at_us

    def __repr__(self) -> str:
        """Describe the packet without counting as a read."""
        fields = (f"{name}={_reader(Field(name))(self)}" for name in (*sdk.FIVE_TUPLE, "length"))
        return f"Packet({', '.join(fields)})"


def guarded_packet_class(profile: ActionProfile, report: Report) -> type[GuardedPacket]:
    """Return the packet class for NFs with this profile."""
    reads = profile.reads | ({Field.LENGTH} if Field.RATE in profile.reads else set())

    def guarded(read: Reader, fields: Iterable[Field]) -> Reader:
        undeclared = sorted(set(fields) - reads)

        def report_and_read(packet: GuardedPacket) -> Any:
            for field in undeclared:
                report("read", field.value)
            return read(packet)

        return report_and_read if undeclared else read

    members: dict[str, object] = {
        field.value: property(guarded(_reader(field), [field]), _writer(field, profile, report))
        for field in WRITABLE
    }
    members |= {
        "__slots__": (),
        "ip_version": property(lambda packet: packet._packet.ip_version),
        "tcp_options": property(_tcp_options),
        "length": property(guarded(_reader(Field.LENGTH), [Field.LENGTH])),
        "flow_key": property(guarded(lambda packet: packet._packet.flow_key(), FIVE_TUPLE)),
        "frame": property(guarded(lambda packet: bytes(packet._packet.data), WRITABLE)),
    }
    return type("Packet", (GuardedPacket,), members)


def _tcp_options(guarded: GuardedPacket) -> bytes:
    packet = guarded._packet
    return bytes(packet.data[packet.l4 + 20 : packet.payload]) if packet.l4 and packet.proto == TCP else b""


def _address(packet: Packet, value: object) -> IPv4Address | IPv6Address:
    return IPv4Address(value) if packet.ip_version == 4 else IPv6Address(value)


def _reader(field: Field) -> Reader:
    get = GETTERS[field]
    if field in _ADDRESSES:
        return lambda guarded: _address(guarded._packet, get(guarded._packet))
    if field is Field.PAYLOAD:
        return lambda guarded: get(guarded._packet) or b""
    return lambda guarded: get(guarded._packet)


def _writer(field: Field, profile: ActionProfile, report: Report) -> Callable[[GuardedPacket, Any], None]:
    if field not in profile.writes:
        return lambda guarded, value: report("write", field.value)
    put, name, may_resize = SETTERS[field], f"packet.{field}", Flag.LEN_CHANGE in profile.flags

    def write(guarded: GuardedPacket, value: Any) -> None:
        packet = guarded._packet
        checked: Value
        if field in _BITS:
            checked = whole_of(name, value, 0, (1 << _BITS[field]) - 1)
        elif field is Field.PAYLOAD:
            checked = _payload(packet, value, may_resize)
        else:
            checked = int(_address(packet, value))
        put(packet, checked)

    return write


def _payload(packet: Packet, value: Any, may_resize: bool) -> bytes:
    payload = bytes(memoryview(value))
    growth = len(payload) - (packet.end - packet.payload)
    if growth and not may_resize:
        raise ValueError("changing the payload's length needs the profile flag len_change")
    if growth > 0 and packet.ip_bytes + growth > GROWN_IP_BYTES_MAX:
        raise ValueError(f"a packet may grow to at most {GROWN_IP_BYTES_MAX} bytes")
    return payload
