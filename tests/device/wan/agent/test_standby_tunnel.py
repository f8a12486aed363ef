"""Two real agents elect the active gateway, and no other host has a say.

a-gw -- host -- b-gw        ``host`` is also the switch
"""

import shutil
import socket
import struct
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.bed.network import Host, add_machines, ip, nft, on, private_namespaces, wire
from tests.bed.offline import OfflineAgent
from tests.bed.offline_wan import needs_root_and_wireguard
from tests.bed.wan_specs import ROLE
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = [
    needs_root_and_wireguard,
    pytest.mark.skipif(not shutil.which("keepalived"), reason="needs keepalived"),
]
OWN, SHARED, HOST = {"a": "10.1.1.2", "b": "10.1.1.3"}, "10.1.1.1", "10.1.1.10"
OTHER = {"a": "b", "b": "a"}
VRRP, GROUP, ROUTER_ID, FORGED = 112, "224.0.0.18", 200, 1


def give(agents, side, **fields):
    twin = {"number": ROUTER_ID, "addresses": [f"lan0={SHARED}/24"], "is_first": side == "a"}
    twin |= {"peer_key": report(agents[OTHER[side]]).get("public_key", ""), "peer_address": OWN[OTHER[side]]}
    agents[side].want(ROLE, {"pairs": [], "twin": twin | fields})
    if agents[side].process is None:
        agents[side].start("--roles", ROLE)
    agents[side].wait_applied()


def report(agent):
    return agent.state(ROLE).get("twin", {})


def holders():
    return [side for side in OWN if f"{SHARED}/" in on(f"{side}-gw", "ip address")]


def listener(side):
    """Return a socket that gets what keepalived gets."""
    opened = Host(f"{side}-gw").socket(socket.SOCK_RAW, socket.AF_INET, VRRP)
    opened.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lan0")
    opened.settimeout(PATIENCE_S)
    return opened


def hears_host(side):
    """Whether an advertisement from the host arrives. One for another router ID marks the end."""
    with (
        listener(side) as heard,
        Host("host").socket(socket.SOCK_RAW, socket.AF_INET, VRRP) as sender,
    ):
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(HOST))
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 255)
        for router_id in (ROUTER_ID, ROUTER_ID + 1):
            sender.sendto(struct.pack("!4B2H", 0x31, router_id, FORGED, 0, 20, 0), (GROUP, 0))
        while (advertisement := heard.recv(100)[20:])[2] != FORGED:
            pass
        return advertisement[1] == ROUTER_ID


def stays_idle(side):
    """Whether it is idle after three times as many advertisements as it would wait for."""
    with listener(side) as heard:
        senders = {heard.recvfrom(100)[1][0] for _ in range(12)}
    return senders == {OWN[OTHER[side]]} and holders() == [OTHER[side]]


@pytest.fixture
def agents():
    with TemporaryDirectory(prefix="nfvha-") as folder, private_namespaces(), ExitStack() as stack:
        add_machines("a-gw", "b-gw", "host")
        ip("host", "link add br0 up type bridge mcast_snooping 0", f"address add {HOST}/24 dev br0")
        for side, address in OWN.items():
            wire(f"{side}-gw", "lan0", "host", f"to-{side}")
            ip(f"{side}-gw", f"address add {address}/24 dev lan0")
            ip("host", f"link set to-{side} master br0")
        yield {
            side: stack.enter_context(OfflineAgent(side, Path(folder, side), f"{side}-gw")) for side in OWN
        }


def test_only_the_two_gateways_take_part_in_the_election(agents):
    give(agents, "a")
    wait_until(lambda: holders() == ["a"] and report(agents["a"]).get("public_key"), "a is active")
    assert not hears_host("a"), "not even without a standby"

    give(agents, "b")
    wait_until(lambda: report(agents["b"]).get("public_key"), "b has a key")
    assert stays_idle("b"), "a has no tunnel yet, like an agent of an earlier release"
    assert hears_host("b")
    give(agents, "a")
    wait_until(lambda: all(report(agents[side]).get("tunnel_to") for side in OWN), "the tunnel works")
    for side in "ba":
        give(agents, side, peer_has_tunnel=True)
        assert stays_idle("b")
        wait_until(lambda side=side: not hears_host(side), f"{side} ignores the host")

    dropping = "chain c { type filter hook forward priority 0; ip protocol 112 drop; }"
    nft("host", f"table bridge t {{ {dropping}; }}")
    assert stays_idle("b"), "the copies suffice"
    on("host", "nft flush ruleset")

    on("host", "ip link set to-a down")
    wait_until(lambda: holders() == ["b"], "b takes over")
    on("a-gw", "ip link delete nfvstandby")  # as after a reboot
    on("host", "ip link set to-a up")
    assert stays_idle("a")

    agents["b"].stop(keeps_children=True)
    on("b-gw", "nft flush ruleset")
    assert stays_idle("a"), "a firewall reload stops the copies, and causes no takeover"
