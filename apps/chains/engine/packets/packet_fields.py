"""How each field of a packet is read and written. Values are integers, except the payload's bytes.

Addresses and ports of an ICMP error are those of the flow that it is about, see ``frame``. Writing an address writes
that of the error itself, too: behind a translator nobody may see the other side's.
"""

from collections.abc import Callable
from typing import Final

from apps.chains.engine.fields import MEASURED, Field
from apps.chains.engine.packets.frame import Frame
from apps.chains.engine.packets.protocols import ICMP, TCP

Value = int | bytes
Getter = Callable[[Frame], Value | None]
Setter = Callable[[Frame, Value], None]


def _ethernet(at: int) -> tuple[Getter, Setter]:
    def get(frame: Frame) -> Value | None:
        data = frame.data
        return int.from_bytes(data[at : at + 6], "big") if len(data) >= 14 else None

    def put(frame: Frame, value: Value) -> None:
        assert isinstance(value, int)
        if len(frame.data) >= 14:
            frame.data[at : at + 6] = (value & 0xFFFFFFFFFFFF).to_bytes(6, "big")

    return get, put


def _get_vlan(frame: Frame) -> Value | None:
    at, data = frame.vlan, frame.data
    return data[at] << 8 | data[at + 1] if at else None


def _set_vlan(frame: Frame, value: Value) -> None:
    assert isinstance(value, int)
    at = frame.vlan
    if at:
        frame.data[at], frame.data[at + 1] = value >> 8 & 0xFF, value & 0xFF


def _get_src(frame: Frame) -> Value | None:
    if frame.quote:
        at, size, _ = frame.quoted
        return int.from_bytes(frame.data[at + size : at + 2 * size], "big")
    at = frame.l3
    if frame.ip_version == 4:
        return int.from_bytes(frame.data[at + 12 : at + 16], "big")
    return int.from_bytes(frame.data[at + 8 : at + 24], "big") if frame.ip_version else None


def _get_dst(frame: Frame) -> Value | None:
    at = frame.l3
    if frame.ip_version == 4:
        return int.from_bytes(frame.data[at + 16 : at + 20], "big")
    return int.from_bytes(frame.data[at + 24 : at + 40], "big") if frame.ip_version else None


def _set_src(frame: Frame, value: Value) -> None:
    assert isinstance(value, int)
    if frame.quote:
        if value == _get_src(frame):
            return  # a router on the way keeps its own
        at, size, _ = frame.quoted
        frame.write_quoted(at + size, size, value % (1 << 8 * size))
    frame.set_address(12, 8, value, True)


def _set_dst(frame: Frame, value: Value) -> None:
    assert isinstance(value, int)
    if frame.quote:
        at, size, _ = frame.quoted
        frame.write_quoted(at, size, value % (1 << 8 * size))
    frame.set_address(16, 24, value, frame.is_dst_summed)


def _get_proto(frame: Frame) -> Value | None:
    return frame.proto if frame.ip_version else None


def _set_proto(frame: Frame, value: Value) -> None:
    """Write the protocol where it stands in the IP header itself."""
    assert isinstance(value, int)
    link = frame.l3 + (9 if frame.ip_version == 4 else 6)
    if frame.ip_version and frame.data[link] == frame.proto and value & 0xFF != frame.proto:
        if frame.proto not in (ICMP, -1) or frame.ip_version == 6:
            frame.mend_l4(frame.proto, value & 0xFF)
        frame.write_protocol(link, value & 0xFF)
        frame.reparse()


def _get_ttl(frame: Frame) -> Value | None:
    if frame.ip_version:
        return frame.data[frame.l3 + (8 if frame.ip_version == 4 else 7)]
    return None


def _set_ttl(frame: Frame, value: Value) -> None:
    assert isinstance(value, int)
    data, new = frame.data, value & 0xFF
    if frame.ip_version == 4:
        at = frame.l3 + 8
        frame.mend_ip(data[at] << 8, new << 8)
        data[at] = new
    elif frame.ip_version == 6:
        data[frame.l3 + 7] = new


def _get_tos(frame: Frame) -> Value | None:
    data, at = frame.data, frame.l3
    if frame.ip_version == 4:
        return data[at + 1]
    return (data[at] & 15) << 4 | data[at + 1] >> 4 if frame.ip_version else None


def _set_tos(frame: Frame, value: Value) -> None:
    assert isinstance(value, int)
    data, at, new = frame.data, frame.l3, value & 0xFF
    if frame.ip_version == 4:
        frame.mend_ip(data[at + 1], new)
        data[at + 1] = new
    elif frame.ip_version == 6:
        data[at] = 0x60 | new >> 4
        data[at + 1] = (new & 15) << 4 | data[at + 1] & 15


def _get_id(frame: Frame) -> Value | None:
    data, at = frame.data, frame.l3 + 4
    return data[at] << 8 | data[at + 1] if frame.ip_version == 4 else None


def _set_id(frame: Frame, value: Value) -> None:
    assert isinstance(value, int)
    if frame.ip_version == 4:
        data, at, new = frame.data, frame.l3 + 4, value & 0xFFFF
        frame.mend_ip(data[at] << 8 | data[at + 1], new)
        data[at], data[at + 1] = new >> 8, new & 0xFF


def _get_label(frame: Frame) -> Value | None:
    data, at = frame.data, frame.l3
    return (data[at + 1] & 15) << 16 | data[at + 2] << 8 | data[at + 3] if frame.ip_version == 6 else None


def _set_label(frame: Frame, value: Value) -> None:
    assert isinstance(value, int)
    if frame.ip_version == 6:
        data, at = frame.data, frame.l3
        data[at + 1] = data[at + 1] & 0xF0 | value >> 16 & 15
        data[at + 2], data[at + 3] = value >> 8 & 0xFF, value & 0xFF


def _port(side: int) -> tuple[Getter, Setter]:
    def get(frame: Frame) -> Value | None:
        at = frame.ports[side]
        return frame.data[at] << 8 | frame.data[at + 1] if at else None

    def put(frame: Frame, value: Value) -> None:
        assert isinstance(value, int)
        at = frame.ports[side]
        if frame.quote and at:
            frame.write_quoted(at, 2, value & 0xFFFF)
        elif at:
            frame.replace(at, 2, value & 0xFFFF)

    return get, put


def _tcp(at: int, size: int) -> tuple[Getter, Setter]:
    def get(frame: Frame) -> Value | None:
        start = frame.l4 + at
        if frame.l4 and frame.proto == TCP:
            return int.from_bytes(frame.data[start : start + size], "big")
        return None

    def put(frame: Frame, value: Value) -> None:
        assert isinstance(value, int)
        if frame.l4 and frame.proto == TCP:
            frame.replace(frame.l4 + at, size, value & ((1 << size * 8) - 1))

    return get, put


def _get_payload(frame: Frame) -> Value | None:
    if frame.ip_version == 0 or frame.is_header_only:
        return None
    return bytes(frame.data[frame.payload : frame.end])


def _get_length(frame: Frame) -> Value | None:
    """Return the packet's length; a rate is made of lengths."""
    return frame.ip_bytes


_ACCESS: Final[dict[Field, tuple[Getter, Setter]]] = {
    Field.ETH_DST: _ethernet(0),
    Field.ETH_SRC: _ethernet(6),
    Field.VLAN: (_get_vlan, _set_vlan),
    Field.IP_SRC: (_get_src, _set_src),
    Field.IP_DST: (_get_dst, _set_dst),
    Field.IP_PROTO: (_get_proto, _set_proto),
    Field.IP_TTL: (_get_ttl, _set_ttl),
    Field.IP_TOS: (_get_tos, _set_tos),
    Field.IP_ID: (_get_id, _set_id),
    Field.FLOW_LABEL: (_get_label, _set_label),
    Field.SRC_PORT: _port(0),
    Field.DST_PORT: _port(1),
    Field.TCP_SEQ: _tcp(4, 4),
    Field.TCP_ACK: _tcp(8, 4),
    # One byte in the low half of its word, so its value is its share of the sum.
    Field.TCP_FLAGS: _tcp(13, 1),
    Field.TCP_WINDOW: _tcp(14, 2),
    Field.PAYLOAD: (_get_payload, Frame.set_payload),
}
GETTERS: Final = {name: pair[0] for name, pair in _ACCESS.items()} | dict.fromkeys(MEASURED, _get_length)
SETTERS: Final = {name: pair[1] for name, pair in _ACCESS.items()}
