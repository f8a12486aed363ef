"""Two real agents elect the active gateway, and no other host has a say.

a -- host -- b        ``host`` is also the switch
"""

import json
import shutil
import signal
import socket
import struct
import tempfile
from pathlib import Path

import pytest

from tests.device.wan.agent.internet_bed import InternetBed
from tests.device.wan.agent.internet_probes import needs_root_and_wireguard
from tests.support.journal import journal_of
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = [
    needs_root_and_wireguard,
    pytest.mark.skipif(not shutil.which("keepalived"), reason="needs keepalived"),
]
OWN, SHARED, HOST = {"a": "10.1.1.2", "b": "10.1.1.3"}, "10.1.1.1", "10.1.1.10"
OTHER = {"a": "b", "b": "a"}
VRRP, GROUP, ROUTER_ID, FORGED = 112, "224.0.0.18", 200, 1


class StandbyBed(InternetBed):
    wires = tuple(((side, "lan0", address), ("host", f"to-{side}", "")) for side, address in OWN.items())
    setup = {
        "a": [],
        "b": [],
        "host": [
            "ip link add br0 up type bridge mcast_snooping 0",
            *(f"ip link set to-{side} master br0" for side in OWN),
            f"ip address add {HOST}/24 dev br0",
        ],
    }

    def give(self, side, **fields):
        self._revision += 1
        twin = {"number": ROUTER_ID, "addresses": [f"lan0={SHARED}/24"], "is_first": side == "a"}
        twin |= {"peer_key": self.report(OTHER[side]).get("public_key", ""), "peer_address": OWN[OTHER[side]]}
        desired = {"wan.gateway": {"revision": self._revision, "spec": {"pairs": [], "twin": twin | fields}}}
        (self.state_dir(side) / "desired.json").write_text(json.dumps(desired))
        if side in self._agents:
            self._agents[side].send_signal(signal.SIGHUP)
        else:
            self.agent_start(side)
        wait_until(lambda: f"applied revision {self._revision}\n" in self.log(side), f"{side} has its spec")

    def report(self, side):
        lines = journal_of(self.state_dir(side))
        states = [line["data"] for line in lines if line.get("event") == "wan.gateway.state"]
        return states[-1].get("twin", {}) if states else {}

    def holders(self):
        return [side for side in OWN if f"{SHARED}/" in self.run(side, "ip address")]

    def listener(self, side):
        """Return a socket that gets what keepalived gets."""
        opened = self.new_socket(side, socket.AF_INET, socket.SOCK_RAW, VRRP)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lan0")
        opened.settimeout(PATIENCE_S)
        return opened

    def hears_host(self, side):
        """Whether an advertisement from the host arrives. One for another router ID marks the end."""
        with (
            self.listener(side) as listener,
            self.new_socket("host", socket.AF_INET, socket.SOCK_RAW, VRRP) as sender,
        ):
            sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(HOST))
            sender.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, 255)
            for router_id in (ROUTER_ID, ROUTER_ID + 1):
                sender.sendto(struct.pack("!4B2H", 0x31, router_id, FORGED, 0, 20, 0), (GROUP, 0))
            while (advertisement := listener.recv(100)[20:])[2] != FORGED:
                pass
            return advertisement[1] == ROUTER_ID

    def stays_idle(self, side):
        """Whether it is idle after three times as many advertisements as it would wait for."""
        with self.listener(side) as listener:
            senders = {listener.recvfrom(100)[1][0] for _ in range(12)}
        return senders == {OWN[OTHER[side]]} and self.holders() == [OTHER[side]]


@pytest.fixture
def bed():
    with tempfile.TemporaryDirectory(prefix="nfvha-") as folder:
        running = StandbyBed(Path(folder))
        try:
            running.start()
            yield running
        finally:
            running.stop()


def test_only_the_two_gateways_take_part_in_the_election(bed):
    bed.give("a")
    wait_until(lambda: bed.holders() == ["a"] and bed.report("a").get("public_key"), "a is active")
    assert not bed.hears_host("a"), "not even without a standby"

    bed.give("b")
    wait_until(lambda: bed.report("b").get("public_key"), "b has a key")
    assert bed.stays_idle("b"), "a has no tunnel yet, like an agent of an earlier release"
    assert bed.hears_host("b")
    bed.give("a")
    wait_until(lambda: all(bed.report(side).get("tunnel_to") for side in OWN), "the tunnel works")
    for side in "ba":
        bed.give(side, peer_has_tunnel=True)
        assert bed.stays_idle("b")
        wait_until(lambda side=side: not bed.hears_host(side), f"{side} ignores the host")

    dropping = "chain c { type filter hook forward priority 0; ip protocol 112 drop; }"
    bed.run("host", "nft", f"table bridge t {{ {dropping}; }}")
    assert bed.stays_idle("b"), "the copies suffice"
    bed.run("host", "nft flush ruleset")

    bed.run("host", "ip link set to-a down")
    wait_until(lambda: bed.holders() == ["b"], "b takes over")
    bed.run("a", "ip link delete nfvstandby")  # as after a reboot
    bed.run("host", "ip link set to-a up")
    assert bed.stays_idle("a")

    bed.agent_kill("b")
    bed.run("b", "nft flush ruleset")
    assert bed.stays_idle("a"), "a firewall reload stops the copies, and causes no takeover"
