"""NFs and traffic for the tests of flow offload."""

import os
import random
from dataclasses import replace
from functools import cache
from ipaddress import ip_address

import pytest

from apps.chains.engine.packets.frame_builder import FrameParts
from apps.chains.engine.packets.protocols import TCP, UDP
from tests.bed.inline import CLIENT, CLIENT_6, SERVER
from tests.device.chains.agent.attachment.wire import offloaded_frame
from tests.support.waiting import wait_until

needs_bpf = pytest.mark.skipif(os.geteuid() != 0, reason="flow offload needs root")
VIP_6, MARKER = "2001:db8:9::1", b"split-over-two-pieces"
FIREWALL = ("firewall", "firewall", {"default": "allow", "rules": [{"action": "deny", "dst_port": 23}]})
MONITOR, MARKING = ("monitor", "monitor", {}), ("mark", "header_enrichment", {"rules": [{"dscp": 46}]})
IDS, IPS = (
    (kind, kind, {"signatures": [{"name": "m", "pattern": MARKER.decode()}]}) for kind in ("ids", "ips")
)
FLOWS = [
    FrameParts(
        ip_address(source).packed, ip_address(target).packed, proto, b"", 4000 + (tag or 0), 80, tag=tag
    )
    for proto in (TCP, UDP)
    for source, target in ((CLIENT, SERVER), (CLIENT_6, VIP_6))
    for tag in (None, 7)
]


def exchange(wire, rng, flow, *, sizes=(0, 1, 1401, 2800, 9001, 65_000), mss=0, may_end=True):
    """Send a random frame of a flow and a reply to it. A FIN takes the flow out of the kernel."""
    mss = mss or rng.choice((536, 1399, 1400))
    parts = replace(
        flow,
        payload=rng.randbytes(rng.choice(sizes) if flow.proto == TCP else rng.randrange(mss)),
        seq=2**32 - rng.randrange(1, 100_000),
        ip_id=2**16 - rng.randrange(1, 100),
        tcp_flags=rng.choice((0x10, 0x18, 0x18 | may_end)),
        tos=rng.randrange(256),
        has_udp_checksum=len(flow.src) == 16 or rng.random() < 0.8,
    )
    wire.send(parts, mss=mss)
    wire.send(replace(parts, payload=b"must not overtake"))
    if wire.expected[0]:
        reply = wire.reply_to(parts)
        wire.check()
        wire.send(reply, mss=mss, side=1)
    wire.check()


def offload(box, wire, flows):
    """Keep flows busy until the kernel forwards both directions of each."""
    rng = random.Random(1)

    def is_offloaded():
        for flow in flows * 10:
            exchange(wire, rng, flow, sizes=(0, 100, 3000), may_end=False)
            for _ in range(4):
                wire.send(flow)
            reply = wire.reply_to(flow)
            wire.check()
            for _ in range(8):
                wire.send(reply, side=1)
            wire.check()
        return box.samples()["offloaded_flows"] == [len(flows)] * 2

    wait_until(is_offloaded, "all flows are in the kernel", every_s=0.03)


@cache
def _busy_frames(count):
    return [
        offloaded_frame(replace(FLOWS[0], src_port=port, payload=bytes(512)), 8)
        for port in range(1, count + 1)
    ]


def keep_busy(wire, count):
    """Send 64 segments of each of some flows."""
    for frame in _busy_frames(count):
        wire.send_unchecked(*frame)
