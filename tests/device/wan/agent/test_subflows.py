"""Single MPTCP packets through a real kernel: what is moved, reported and retransmitted, in IPv6."""

import asyncio
import hashlib
import socket
import struct
import time
from ipaddress import ip_address

import pytest

from apps.wan.bonding.agent.subflows.observer import Subflows
from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.pairs.agent.links.replayer import Replayer
from apps.wan.pairs.agent.links.rerouter import Reconciled, Rerouter
from apps.wan.pairs.engine.map_planner import Move
from apps.wan.qos.agent.steering import ClassSteering
from nfvportal.datapath.linux.nftables import nft
from nfvportal.datapath.linux.sysctls import forward_ipv6
from tests.device.in_namespace import add_wire, in_namespace, ip, ip_json
from tests.device.wan.agent.ipv6_routes import KIND, left_by
from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web import eventually
from tests.unit.wan.agent.specs import DUAL, add_wan_wires, changed

SYN, ACK = 0x02, 0x10
CAPABLE = bytes([30, 20, 0x01, 0x01]) + b"clientkyserverky"
JOIN = bytes([30, 12, 0x10, 1]) + hashlib.sha256(b"serverky").digest()[:4] + bytes(4)
DATA_ACK = bytes([30, 8, 0x20, 0x01, 0, 0, 0, 0])


class Gateway:
    def __init__(self, side):
        add_wan_wires()
        add_wire("lan0", "fd00:1::1/64" if side == "a" else "fd00:9::1/64")
        self.spec = {**DUAL, "side": side, "disjoint_paths": True}
        self.pair = parse_pair_spec(self.spec, 12, "b1")
        for link in self.pair.links:
            for peer in (link.peer, link.peer6):
                ip(f"neighbour replace {peer} lladdr 02:00:00:00:00:02 dev {link.interface}")
        forward_ipv6()
        self.wires = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(KIND))
        self.wires.settimeout(PATIENCE_S)
        rerouter, self.reports = Rerouter(), []
        rerouter.adopt(self.pair, self.pair.home)
        wait_until(lambda: rerouter.reconcile() == Reconciled(), "the routes are installed")
        ClassSteering().reconcile([self.pair], {12: {"links": [{"mtu_bytes": 1400}]}})
        self.subflows = Subflows(rerouter.mapping, self.reports.append)

    def forward(self, port, option=DATA_ACK, flags=ACK):
        """Send a segment from the LAN; return the interface by which the next one leaves."""
        ends = [ip_address(each).packed for each in ("fd00:1::10", "fd00:9::7")]
        segment = struct.pack("!HH8xBB6x", port, 443, (20 + len(option)) << 2, flags) + option + b"data"
        header = struct.pack(
            "!IHBB16s16s", 6 << 28, len(segment), 6, 64, *sorted(ends, reverse=self.pair.side == "b")
        )
        mac = bytes.fromhex(ip_json("link show lan0")[0]["address"].replace(":", ""))
        self.wires.sendto(header + segment, ("lan0-far", KIND, 0, 0, mac))
        return left_by(self.wires)

    async def separate(self):
        await self.subflows.reconcile([self.pair])
        self.forward(1, CAPABLE)
        self.forward(2, JOIN, SYN)
        await eventually(lambda: self.forward(2) == "wan2")
        assert self.forward(1) == self.forward(3) == "wan1"


@in_namespace
@pytest.mark.parametrize("side", ["a", "b"])
def test_detour_survives_a_flushed_ruleset_and_spares_metered_links(side):
    async def run(gateway):
        await gateway.separate()
        nft("flush", "ruleset")
        await gateway.subflows.reconcile([gateway.pair])
        assert gateway.forward(2) == "wan2"
        await gateway.subflows.reconcile(
            [parse_pair_spec(changed(gateway.spec, ("links", 1, "idle_s"), 1), 12)]
        )
        assert gateway.forward(2) == "wan1"
        await gateway.subflows.reconcile([])
        assert nft("list", "tables") == ""

    asyncio.run(run(Gateway(side)))
    assert side == "a" or "mtu 1400" in ip("-6 route show table all proto 201")


@in_namespace
def test_one_packet_is_enough_for_a_report():
    async def run(gateway):
        await gateway.subflows.reconcile([parse_pair_spec(DUAL, 12)])
        gateway.forward(6, b"", SYN)
        gateway.forward(7, JOIN, SYN)
        await eventually(lambda: gateway.reports)
        (batch,) = gateway.reports
        assert (batch["local"], batch["local_port"], batch["wan_link"]) == (["fd00:1::10"], [7], ["fiber"])

    asyncio.run(run(Gateway("a")))


@in_namespace
def test_packets_of_a_detour_are_retransmitted_after_a_failover():
    gateway, replayer = Gateway("a"), Replayer()
    replayer.start()
    replayer.reconcile([gateway.pair])
    asyncio.run(gateway.separate())

    def is_retransmitted():
        replayer.replay(gateway.pair, "dsl", [Move(4, "dsl", "fiber")], time.time() - 1)
        return gateway.forward(2) == "wan1"

    wait_until(is_retransmitted, "a copy leaves by the other link")
