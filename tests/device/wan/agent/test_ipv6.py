"""Virtual subnets of IPv6 in a real kernel: routed, sorted, sent again and taken back like the others."""

import socket
import struct
import time
from ipaddress import ip_address

import pytest

from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.pairs.agent.links.replayer import Replayer
from apps.wan.pairs.agent.links.rerouter import Reconciled, Rerouter
from apps.wan.pairs.engine.map_planner import Move
from apps.wan.qos.agent.queues import ClassQueues
from apps.wan.qos.agent.steering import ClassSteering
from nfvportal.datapath.linux.sysctls import IPV6, forward_ipv6
from tests.device.in_namespace import add_wire, in_namespace, ip, ip_json
from tests.device.wan.agent.ipv6_routes import KIND, left_by
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.wan.agent.specs import CLASSES, DUAL, add_wan_wires

BACKUP = {"name": "backup", "match": ["fd00:9::7/128"], "share": 0.2, "avoids": ["dsl"]}


def forward(side: str, server: str) -> None:
    """Have a segment between the second subnet and a server arrive from the LAN."""
    ends = [ip_address(each).packed for each in ("fd00:2::10", server)][:: 1 if side == "a" else -1]
    mac = bytes.fromhex(ip_json("link show lan0")[0]["address"].replace(":", ""))
    packet = struct.pack("!IHBB16s16s20x4s", 6 << 28, 24, 6, 64, *ends, b"data")
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as lan:
        lan.sendto(packet, ("lan0-far", KIND, 0, 0, mac))


@in_namespace
@pytest.mark.parametrize("side", ["a", "b"])
def test_a_subnet_of_ipv6_has_all_that_one_of_ipv4_has(side: str) -> None:
    add_wan_wires()
    add_wire("lan0", "fd00:2::1/64" if side == "a" else "fd00:9::1/64")
    pair = parse_pair_spec({**DUAL, "side": side, "classes": [*CLASSES[:2], BACKUP]}, 12, "b1")
    for link in pair.links:
        for peer in (link.peer, link.peer6):
            ip(f"neighbour replace {peer} lladdr 02:00:00:00:00:02 dev {link.interface}")
    forward_ipv6()
    assert (IPV6 / "wan1/accept_ra").read_text() == "2\n", "the provider's router is still heard"
    wires = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(KIND))
    wires.settimeout(PATIENCE_S)
    rerouter, ways, queues, replayer = Rerouter(), ClassSteering(), ClassQueues(), Replayer()
    replayer.start()
    replayer.reconcile([pair])
    rerouter.adopt(pair, pair.home)
    wait_until(lambda: rerouter.reconcile() == Reconciled(), "the kernel holds what was asked")
    assert rerouter.held_mapping(pair) == pair.home
    ways.reconcile([pair], {12: {"map": DUAL["home"]}})
    queues.reconcile([pair], {})
    queues.rates()
    forward(side, "fd00:9::7")
    assert left_by(wires) == "wan1"
    assert ("fiber", "backup", 78) in [(rate.link, rate.name, rate.sent_bytes) for rate in queues.rates()]
    moves = [Move(4, "dsl", "fiber")]

    def is_sent_again() -> bool:
        forward(side, "fd00:9::8")
        replayer.replay(pair, "dsl", moves, time.time() - 1)
        return left_by(wires) == "wan1"

    forward(side, "fd00:9::8")
    assert left_by(wires) == "wan2"
    wait_until(is_sent_again, "what was under way is sent again")
    replayer.stop()
    assert rerouter.flip(12, moves)
    rerouter.limit(12, 1200)
    assert rerouter.reconcile() == Reconciled()
    assert rerouter.held_mapping(pair)[4] == "fiber"
    ways.reconcile([], {})
    rerouter.drop(12)
    rerouter.reconcile()
    assert "proto 20" not in ip("-6 route show table all") + ip("-6 rule") + ip("nexthop")
