"""The synthetic packets with which explanations and previews try a chain's functions."""

from ipaddress import ip_address
from typing import Final

from apps.chains.engine.packets import packet as frames
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import ACK, ECHO_REPLY_6
from nfvportal.datapath.linux.trace_records import Packet

# The implementations whose decision about a first packet follows from its headers.
HEADER_ONLY: Final = ("firewall", "nat", "load_balancer", "monitor", "header_enrichment", "waiter")
_SYN: Final = 0x02


def frame_of(packet: Packet, *, is_reply: bool = False) -> frames.Packet:
    """Return the frame that opens a connection, or the one that answers it."""
    source, destination = (ip_address(end).packed for end in (packet.source, packet.destination))
    parts = FrameParts(
        source, destination, packet.protocol_number, b"", packet.source_port or 1, packet.destination_port,
        tos=packet.dscp << 2, tcp_flags=_SYN | ACK * is_reply,
        icmp=(ECHO_REPLY_6 if packet.version == 6 else 0, 0) if is_reply else None,
    )  # fmt: skip
    return frames.parse(build_frame(parts))
