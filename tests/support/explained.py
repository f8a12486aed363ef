"""Real packets to compare traces with, and devices that answer without an agent."""

import contextlib
import itertools
import json
import socket
from dataclasses import asdict, replace
from ipaddress import ip_address
from unittest.mock import patch

from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.portal.inventory.agent_messages import Question
from tests.device.in_namespace import ip_json
from tests.support.interfaces import query

PAYLOAD = b"explained?"
ETH_P_ALL = 3
_ECHO_IDS = itertools.count(1)  # each ping is a new connection


def really(packet):
    """Send a packet into its veth interface; return it as it leaves, on each outgoing interface."""
    mac = bytes.fromhex(ip_json(f"link show {packet.interface}")[0]["address"].replace(":", ""))
    ends = (ip_address(end).packed for end in (packet.source, packet.destination))
    parts = FrameParts(
        *ends, packet.protocol_number, PAYLOAD, packet.source_port or next(_ECHO_IDS), packet.destination_port,
        tos=packet.dscp << 2, tcp_flags=2, eth_dst=mac,
    )  # fmt: skip
    found, (at, size, header) = [], ((12, 4, 20) if packet.version == 4 else (8, 16, 40))
    with (
        socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_P_ALL)) as tap,
        socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as wire,
        contextlib.suppress(TimeoutError),
    ):
        tap.settimeout(0.02)
        wire.sendto(build_frame(parts), (f"{packet.interface}-far", 0))
        while True:
            data, (name, _, direction, *_) = tap.recvfrom(2048)
            is_ours = data.endswith(PAYLOAD) and len(data) <= header + 20 + len(PAYLOAD)
            is_quoted = packet.protocol != "tcp" and len(data) > header + 8 + len(PAYLOAD)
            is_exit = direction == socket.PACKET_OUTGOING and not name.endswith(("-far", "up", "down"))
            if (
                is_ours
                and is_exit
                and not is_quoted
                and (packet.protocol != "icmp" or data[header] in (8, 128))
            ):
                source, destination = (str(ip_address(data[each : each + size])) for each in (at, at + size))
                port = 0 if packet.protocol == "icmp" else int.from_bytes(data[header + 2 : header + 4])
                found.append(
                    replace(
                        packet, source=source, destination=destination, destination_port=port, interface=name
                    )
                )
    return found


def predicted(trace):
    """Return what ``really`` returns if a trace is right."""
    return [replace(trace.leaving, interface=trace.interface)] if trace.verdict == "forwarded" else []


def answer_of(trace, facts):
    """Return an agent's answer as it arrives."""
    return json.loads(json.dumps({"trace": asdict(trace), "facts": facts}))


@contextlib.contextmanager
def answering(answer):
    """Let every device answer with ``answer(packet)``."""

    def ask(self, device, question, data):
        self.device, self.packet = device, Packet(**data)

    with patch.multiple(Question, __init__=ask, answer=lambda self: answer(self.packet)):
        yield


def explained(device, packet):
    """Return a device's entry in the query's output."""
    fields = {name: value for name, value in asdict(packet).items() if value}
    (entry,) = query("inventory.explain_packet", site=device.site.name, device=device.name, **fields)[
        "devices"
    ]
    return entry


def subjects(entry, *kinds):
    """Return kind and subject of the steps of some kinds."""
    return [(step["kind"], step["subject"]) for step in entry["steps"] if step["kind"] in kinds]
