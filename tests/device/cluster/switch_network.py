"""Switch agents as processes in namespaces. They run on their stored desired state: their portal is not running."""

import contextlib
import json
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Collection, Iterator, Mapping
from dataclasses import asdict
from itertools import permutations
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from apps.cluster.engine.routes.fallback import link_cost_us
from apps.cluster.engine.routes.values import ControlNetwork, Routes
from apps.cluster.engine.values import Pair
from nfvportal.agent.desired import Desired, DesiredStore
from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.numbers import PROTECTION_PROTOCOL
from nfvportal.datapath.linux.syscalls import die_with_parent, inside_network, set_interface_up
from tests.unit.cluster.engine.routes.networks import has_way
from tests.unit.cluster.kernels import PORT, Kernels

ROLE = "cluster.switch"
RTM_DELQDISC = 37
Faults = Mapping[str, str]  # link -> "carrier", "silent" or "one-way"


def connected_pairs(network: ControlNetwork, failed: Collection[str]) -> set[Pair]:
    return {pair for pair in permutations(network.members, 2) if has_way(network, *pair, failed)}


class SwitchNetwork(Kernels):
    """A control network with an agent on every switch."""

    def __init__(self, network: ControlNetwork, routes: Routes, folder: Path, has_fallback: bool) -> None:
        super().__init__(network)
        self.folder = folder
        self.agents: dict[str, subprocess.Popen[bytes]] = {}
        (folder / "token").write_text("unused")
        for opened in self.sockets.values():
            opened.setblocking(False)
        for switch in network.switches:
            spec = {
                "number": 1,
                "source": self.own(switch),
                "members": self.addresses,
                "ports": {name: asdict(port) for name, port in self.ports[switch].items()},
                "table": routes.tables[switch],
                **({"fallback": self._fallback(switch)} if has_fallback else {}),
            }
            (folder / switch).mkdir()
            (folder / switch / "journal.jsonl").touch()
            DesiredStore(folder / switch / "desired.json").save({ROLE: Desired(1, {"clusters": [spec]})})

    def _fallback(self, switch: str) -> dict[str, Any]:
        links = {
            link.name: {
                "address": self.ports[link.b if switch == link.a else link.a][link.name].next_hop,
                "cost_us": link_cost_us(link.delay_ms),
                "key": link.name.ljust(32, "k"),
            }
            for link in self.one.links
            if switch in (link.a, link.b)
        }
        attached = [member for member, home in self.one.members.items() if home == switch]
        return {"switch_count": len(self.spaces), "attached": attached, "links": links}

    def start(self, switch: str) -> None:
        command = [
            sys.executable, "-m", "nfvportal.agent", "--device", switch, "--roles", ROLE, "--journal",
            "--portal", f"unix:{self.folder}/stopped.sock", "--token-file", f"{self.folder}/token",
            "--state-dir", f"{self.folder}/{switch}",
        ]  # fmt: skip
        with inside_network(self.spaces[switch]), (self.folder / switch / "log").open("a") as log:
            self.agents[switch] = subprocess.Popen(command, stderr=log, preexec_fn=die_with_parent)

    def kill(self, switch: str) -> None:
        self.agents[switch].kill()
        self.agents.pop(switch).wait()

    def set_faults(self, faults: Faults, is_failed: bool = True) -> None:
        """Start or end faults."""
        for link in (link for link in self.one.links if link.name in faults):
            for end in (link.a, link.b) if faults[link.name] == "silent" else (link.a,):
                interface = self.ports[end][link.name].interface
                with inside_network(self.spaces[end]):
                    if faults[link.name] == "carrier":
                        set_interface_up(interface, not is_failed)
                    else:
                        _set_black_hole(interface, is_failed)

    def delivered(self, pairs: Collection[Pair]) -> set[Pair]:
        """Send one packet per pair, and return the pairs whose packet arrived."""
        sent = {f"{pair} {time.monotonic()}".encode(): pair for pair in pairs}
        for payload, (start, end) in sent.items():
            with contextlib.suppress(OSError):
                self.sockets[start].sendto(payload, (self.addresses[end], PORT))
        time.sleep(0.005)
        arrived = set()
        for opened in self.sockets.values():
            with contextlib.suppress(BlockingIOError):
                while True:
                    arrived.add(opened.recv(200))
        return {pair for payload, pair in sent.items() if payload in arrived}

    def kernel_routes(self) -> dict[str, set[netlink.Route]]:
        routes = {}
        for switch, space in self.spaces.items():
            with inside_network(space), netlink.Netlink() as kernel:
                routes[switch] = set(kernel.routes(PROTECTION_PROTOCOL))
        assert any(routes.values()), "no switch has a route of route protection"
        return routes

    def status(self, switch: str) -> dict[str, Any]:
        """Return the last report that an agent queued for the portal."""
        lines = (self.folder / switch / "journal.jsonl").read_text().split("\n")[:-1]
        reports = [line["samples"]["fallback"][0] for line in map(json.loads, lines) if "samples" in line]
        return reports[-1] if reports else {}

    def is_idle(self) -> bool:
        """Whether every agent reports all its links as adjacent, and nothing else."""
        idle = {"bypassed": [], "rerouted": [], "unreachable": [], "error": ""}
        return all(
            self.status(switch) == {**idle, "adjacent": sorted(ports)} for switch, ports in self.ports.items()
        )


def _set_black_hole(interface: str, is_on: bool) -> None:
    """Discard all that an interface sends. Running ``tc`` would spread simultaneous failures over a long time."""
    root = struct.pack("=BxxxiIII", 0, socket.if_nametoindex(interface), 0, netlink.ALL_BITS, 0)
    kind, flags = (netlink.RTM_NEWQDISC, netlink.NLM_CREATE) if is_on else (RTM_DELQDISC, 0)
    payload = root + netlink.pack_attribute(netlink.TCA_KIND, b"blackhole\0")
    with netlink.Netlink() as kernel:
        kernel.send_all([netlink.pack_message(kind, netlink.NLM_ACK | flags, payload)])


@contextlib.contextmanager
def switch_network(
    network: ControlNetwork, routes: Routes, has_fallback: bool = True
) -> Iterator[SwitchNetwork]:
    """Run the agents. Call it in a namespace of the test's own."""
    with TemporaryDirectory() as folder:
        switches = SwitchNetwork(network, routes, Path(folder), has_fallback)
        try:
            for switch in network.switches:
                switches.start(switch)
            yield switches
        finally:
            for switch in list(switches.agents):
                switches.kill(switch)
