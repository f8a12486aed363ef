"""A control network for tests whose switches are network namespaces, and whose members are sockets in them."""

import os
import socket
import subprocess
import time
from collections.abc import Collection

from apps.cluster.engine.routes.values import ControlLink, ControlNetwork, RoutedPort
from nfvportal.datapath.linux.syscalls import inside_network, new_network, set_interface_up

PORT = 5000


def batch(commands: str) -> None:
    """Run commands of ``ip`` in this namespace."""
    done = subprocess.run(["ip", "-batch", "-"], input=commands, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


class Kernels:
    """The network, without any routes between switches. Call it in a namespace of the test's own."""

    def __init__(self, one: ControlNetwork) -> None:
        self.one = one
        self.spaces = {switch: new_network() for switch in one.switches}
        self.ports: dict[str, dict[str, RoutedPort]] = {switch: {} for switch in one.switches}
        self.addresses = {member: f"10.9.0.{index}" for index, member in enumerate(one.members, 1)}
        self.sockets: dict[str, socket.socket] = {}
        for index, link in enumerate(one.links):
            self.wire(link, f"link{index}", f"10.1.{index}.")
        for switch, space in self.spaces.items():
            with inside_network(space):
                batch("link set lo up\n")
                if own := self.own(switch):
                    batch(f"address add {own}/32 dev lo\n")
        for member, home in one.members.items():
            with inside_network(self.spaces[home]):
                self.sockets[member] = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self.sockets[member].bind((self.addresses[member], PORT))
            self.sockets[member].settimeout(0.05)

    def own(self, switch: str) -> str:
        """Return the address of the member that runs on a switch; empty without one."""
        return next(
            (self.addresses[member] for member, home in self.one.members.items() if home == switch), ""
        )

    def wire(self, link: ControlLink, name: str, subnet: str) -> None:
        """Lay a link."""
        far = f"/proc/{os.getpid()}/fd/{self.spaces[link.b]}"
        with inside_network(self.spaces[link.a]):
            batch(f"link add {name} type veth peer name {name} netns {far}\n")
        for end, own, other in ((link.a, 1, 2), (link.b, 2, 1)):
            self.ports[end][link.name] = RoutedPort(name, f"{subnet}{other}")
            with inside_network(self.spaces[end]):
                batch(f"address add {subnet}{own}/30 dev {name}\nlink set {name} up\n")

    def cut(self, failed: Collection[str]) -> None:
        """Cut links; the far ends see no carrier any more."""
        for link in self.one.links:
            if link.name in failed:
                with inside_network(self.spaces[link.a]):
                    set_interface_up(self.ports[link.a][link.name].interface, False)

    def arrives(self, start: str, end: str) -> bool:
        """Send a packet; return whether it arrives."""
        text = f"{start} {end} {time.monotonic()}".encode()
        try:
            self.sockets[start].sendto(text, (self.addresses[end], PORT))
            return self.sockets[end].recv(99) == text
        except OSError:
            return False
