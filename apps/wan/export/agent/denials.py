"""Reads the packets that the gateway's firewall and its zones deny."""

import socket
import struct
from collections.abc import Mapping
from typing import Any, Final

from nfvportal.datapath.linux.netfilter import LoggedPacket, log_socket, logged_packets
from nfvportal.datapath.linux.numbers import EXPORT_LOG_GROUP

_PROTOCOLS: Final = {1: "icmp", 6: "tcp", 17: "udp", 58: "icmpv6"}
_PORTS: Final = struct.Struct("!HH")


class Denials:
    """The kernel numbers the packets, so those that the socket had no room for show as a gap. Raises ``OSError``."""

    def __init__(self) -> None:
        self._socket = log_socket(EXPORT_LOG_GROUP)
        self._next_number = 0

    def read(self, most: int, rules: Mapping[str, str]) -> tuple[list[dict[str, Any]], int]:
        """Return the records of waiting packets, and how many were lost before them. ``rules``: text by key."""
        records, lost_count, names = [], 0, dict(socket.if_nameindex())
        for packet in logged_packets(self._socket, most):
            lost_count += (packet.number - self._next_number) % 2**32
            self._next_number = packet.number + 1
            interfaces = {
                "arrived_by": names.get(packet.arrived_by),
                "leaves_by": names.get(packet.leaves_by),
            }
            records.append(
                {"rule": rules.get(packet.prefix, packet.prefix), **_flow_of(packet), **interfaces}
            )
        return records, lost_count

    def close(self) -> None:
        """Stop reading."""
        self._socket.close()


def _flow_of(packet: LoggedPacket) -> dict[str, Any]:
    data = packet.data
    if data[0] >> 4 == 4:
        family, protocol, ends, start = (
            socket.AF_INET,
            data[9],
            (data[12:16], data[16:20]),
            4 * (data[0] & 0xF),
        )
    else:
        family, protocol, ends, start = socket.AF_INET6, data[6], (data[8:24], data[24:40]), 40
    has_ports = protocol in (socket.IPPROTO_TCP, socket.IPPROTO_UDP) and len(data) >= start + _PORTS.size
    ports = _PORTS.unpack_from(data, start) if has_ports else (None, None)
    return {
        "protocol": _PROTOCOLS.get(protocol, str(protocol)),
        "source": socket.inet_ntop(family, ends[0]),
        "source_port": ports[0],
        "destination": socket.inet_ntop(family, ends[1]),
        "destination_port": ports[1],
    }
