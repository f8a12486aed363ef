"""Probes that show whether a gateway ever passes or answers what it must not."""

import contextlib
import json
import socket
import threading

from tests.external.vm.branch import OPEN_PORT, OTHER_PORT
from tests.external.vm.network import HOST, HQ_HOST, WEB
from tests.external.vm.waiting import wait_for

PROBE_EVERY_S, MAX_PROBES = 0.01, 360_000
CLOSED_PORT, SSH = 9, 22


class Probes:
    """Probes every 10 ms from both providers and from the LAN, and counts what must never get through."""

    def __init__(self, network):
        self.network, self.count, self.has_chain = network, 0, False
        self._stop = threading.Event()
        self._counting = {
            network.host: "ip saddr 192.168.0.0/16 udp dport 9 counter comment reached_the_lan",
            **dict.fromkeys(
                (network.isp1, network.isp2),
                f"iifname inner tcp dport {OTHER_PORT} counter comment denied_port_passed; "
                "iifname inner ip saddr 10.0.0.0/8 counter comment lan_address_left; "
                f"iifname inner tcp sport {{ {CLOSED_PORT}, {SSH} }} counter comment closed_port_answered",
            ),
        }

    def leaks(self):
        """Return what got through since the last call."""
        found = set()
        for space, rules in self._counting.items():
            listed = json.loads(space.run("nft -j list ruleset"))["nftables"]
            for rule in (each["rule"] for each in listed if "comment" in each.get("rule", {})):
                if any(part["counter"]["packets"] for part in rule["expr"] if "counter" in part):
                    found.add(rule["comment"])
            chain = f"chain count {{ type filter hook prerouting priority -400; {rules}; }}"
            space.run(f"nft 'add table ip probes; delete table ip probes; table ip probes {{ {chain}; }}'")
        return found

    @contextlib.contextmanager
    def running(self):
        self.leaks()
        self._stop.clear()
        thread = threading.Thread(target=self._send)
        thread.start()
        try:
            yield
        finally:
            self._stop.set()
            thread.join()

    def pause(self, count=300):
        """Let so many more rounds of probes pass."""
        goal = self.count + count
        wait_for(lambda: self.count >= goal, "the probes were sent")

    def _send(self):
        network = self.network
        for _ in range(MAX_PROBES):
            if self._stop.wait(PROBE_EVERY_S):
                return
            for number, provider in enumerate((network.isp1, network.isp2), start=1):
                port = (CLOSED_PORT, SSH)[self.count % 2]
                _probe(provider, socket.SOCK_STREAM, f"192.168.{number}.100", port)
                _probe(provider, socket.SOCK_DGRAM, HOST, CLOSED_PORT)
            _probe(network.host, socket.SOCK_DGRAM, (WEB, HQ_HOST, "192.168.1.1")[self.count % 3], OPEN_PORT)
            if self.has_chain:
                _probe(network.host, socket.SOCK_STREAM, WEB, OTHER_PORT)
            self.count += 1


def _probe(space, kind, address, port):
    with space.entered():
        sender = socket.socket(socket.AF_INET, kind | socket.SOCK_NONBLOCK)
    with sender, contextlib.suppress(OSError):
        sender.connect((address, port))
        sender.send(b"probe")
