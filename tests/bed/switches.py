"""Topology: any control network. Each switch is a machine, and each member a socket on its switch's loopback.

    10.9.0.1 -- s1 -link0- s4 -- 10.9.0.4
                 +--link1- s5 -- 10.9.0.5

Link N is ``linkN`` at both ends, in 10.1.N.0/30. There are no routes between switches.
"""

import contextlib
import time
from collections import defaultdict
from dataclasses import asdict
from itertools import permutations

from apps.cluster.engine.routes.fallback import link_cost_us
from apps.cluster.engine.routes.values import RoutedPort
from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.numbers import PROTECTION_PROTOCOL
from tests.bed.faults import dropped, unplugged
from tests.bed.network import add_machines, at, attach, ip, socket_of
from tests.bed.offline import OfflineAgent
from tests.unit.cluster.engine.routes.networks import has_way

ROLE = "cluster.switch"
PORT = 5000


def connected_pairs(network, failed=()):
    return {pair for pair in permutations(network.members, 2) if has_way(network, *pair, failed)}


class Switches:
    """The machines of a ``ControlNetwork``. Create it in a bed."""

    def __init__(self, network):
        self.network = network
        self.ports = {switch: {} for switch in network.switches}
        self.addresses = {member: f"10.9.0.{index}" for index, member in enumerate(network.members, 1)}
        self._sockets = {}
        add_machines(*network.switches)
        for index, link in enumerate(network.links):
            name, subnet = f"link{index}", f"10.1.{index}"
            attach(link.b, name, f"{subnet}.2/30", link.a, name, f"{subnet}.1", is_default=False)
            self.ports[link.a][link.name] = RoutedPort(name, f"{subnet}.2")
            self.ports[link.b][link.name] = RoutedPort(name, f"{subnet}.1")
        for member, home in network.members.items():
            ip(home, f"address add {self.addresses[member]}/32 dev lo")
            self._sockets[member] = socket_of(home, "udp", self.addresses[member], PORT)
            self._sockets[member].setblocking(False)

    def own(self, switch):
        """Return the address of the member that runs on a switch; empty without one."""
        return next((self.addresses[member] for member in self._attached(switch)), "")

    def spec(self, switch, routes, *, has_fallback=False):
        cluster = {
            "number": 3,
            "source": self.own(switch),
            "members": self.addresses,
            "ports": {name: asdict(port) for name, port in self.ports[switch].items()},
            "table": routes.tables[switch],
        }
        if has_fallback:
            links = {
                link.name: {
                    "address": self.ports[link.b if switch == link.a else link.a][link.name].next_hop,
                    "cost_us": link_cost_us(link.delay_ms),
                    "key": link.name.ljust(32, "k"),
                }
                for link in self.network.links
                if switch in (link.a, link.b)
            }
            cluster["fallback"] = {
                "switch_count": len(self.ports),
                "attached": self._attached(switch),
                "links": links,
            }
        return {"clusters": [cluster]}

    @contextlib.contextmanager
    def agents(self, folder, routes, *, has_fallback=True):
        """Run an agent on every switch, and yield them by name."""
        with contextlib.ExitStack() as stack:
            agents = {
                name: stack.enter_context(OfflineAgent(name, folder / name, name)) for name in self.ports
            }
            for name, agent in agents.items():
                agent.want(ROLE, self.spec(name, routes, has_fallback=has_fallback))
                agent.launch("--roles", ROLE)
            for agent in agents.values():
                agent.wait_applied()
            yield agents

    @contextlib.contextmanager
    def failed(self, faults):
        """Fail links. ``faults`` maps their names to ``carrier``, ``silent`` or ``one-way``."""
        deaf_ports = defaultdict(list)
        with contextlib.ExitStack() as stack:
            for link in self.network.links:
                kind, port = faults.get(link.name), self.ports[link.a][link.name].interface
                if kind == "carrier":
                    stack.enter_context(unplugged(link.a, port))
                if kind in ("silent", "one-way"):
                    deaf_ports[link.b].append(port)
                if kind == "silent":
                    deaf_ports[link.a].append(port)
            for switch, ports in deaf_ports.items():
                hook = f"ingress devices = {{ {', '.join(ports)} }}"
                stack.enter_context(dropped(switch, "netdev", hook, ""))
            yield

    def delivered(self, pairs):
        """Send one packet per pair of members, and return the pairs whose packet arrived."""
        sent = {f"{pair} {time.monotonic()}".encode(): pair for pair in pairs}
        for payload, (start, end) in sent.items():
            with contextlib.suppress(OSError):
                self._sockets[start].sendto(payload, (self.addresses[end], PORT))
        time.sleep(0.005)
        arrived = set()
        for opened in self._sockets.values():
            with contextlib.suppress(BlockingIOError):
                while True:
                    arrived.add(opened.recv(200))
        return {pair for payload, pair in sent.items() if payload in arrived}

    def all_arrive(self, failed=()):
        """Return whether packets pass between all members that the failed links leave connected."""
        pairs = connected_pairs(self.network, failed)
        return self.delivered(pairs) == pairs

    def kernel_routes(self):
        routes = {}
        for switch in self.ports:
            with at(switch), netlink.Netlink() as kernel:
                routes[switch] = set(kernel.routes(PROTECTION_PROTOCOL))
        assert any(routes.values()), "no switch has a route of route protection"
        return routes

    def _attached(self, switch):
        return [member for member, home in self.network.members.items() if home == switch]
