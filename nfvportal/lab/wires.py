"""Breakable wires. The kernel carries their frames; nothing runs for them while nothing is broken.

Each half of such a wire ends at a port in the lab's own namespace. One nftables chain per port hands whatever comes in
to the port of the other half. A fault is a rule ahead of that, which drops: neither node has anything to see of it.
"""

import time
from collections.abc import Mapping
from ipaddress import ip_interface

from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.syscalls import set_interface_up
from nfvportal.lab.breakable import Breakable
from nfvportal.lab.bring_up import LinkPorts
from nfvportal.lab.faults import Fault, blocked_directions
from nfvportal.lab.nftables import Nftables
from nfvportal.lab.topology import Node

# Loss is drawn by the kernel from whole numbers below this.
LOSS_STEPS = 1_000_000
_RELAY_ONLY = ("delay", "rate")


def drop_statements(fault: Fault | None) -> tuple[str, str]:
    """Return what nftables does to frames from a to b, and from b to a; empty where all pass.

    Raises:
        InvalidInputError: only an emulated link can do this.
    """
    if fault is not None and fault.kind in _RELAY_ONLY:
        raise InvalidInputError("kind", f"must not be {fault.kind} on a wire: that needs an emulated link")
    if fault is not None and fault.seed is not None:
        raise InvalidInputError("seed", "must be omitted on a wire: it needs an emulated link")
    if fault is not None and fault.kind == "loss":
        steps = round((fault.value or 0) * LOSS_STEPS)
        drop = "drop" if steps == LOSS_STEPS else f"numgen random mod {LOSS_STEPS} < {steps} drop"
        return drop, drop
    is_ab_blocked, is_ba_blocked = blocked_directions(fault)
    return "drop" if is_ab_blocked else "", "drop" if is_ba_blocked else ""


class FrameRules:
    """What happens to the frames that come in at each port: the rules of its faults, then over to the other port."""

    def __init__(self, nftables: Nftables, ports: Mapping[str, LinkPorts]) -> None:
        self._nftables = nftables
        self._over = {pair.a: pair.b for pair in ports.values()} | {pair.b: pair.a for pair in ports.values()}
        self._drops: dict[str, dict[str, str]] = {port: {} for port in self._over}
        hook = "type filter hook ingress device"
        chains = [f'add chain netdev lab {port} {{ {hook} "{port}" priority 0; }}' for port in self._over]
        nftables.run("; ".join(["add table netdev lab", *chains, *self._refill(self._drops)]))

    def put(self, name: str, drops: Mapping[str, str]) -> float:
        """Replace the rules that a fault has at some ports, all at once; returns the epoch time of the change."""
        wanted = {port: self._drops[port] | {name: drop} for port, drop in drops.items()}
        self._nftables.run("; ".join(self._refill(wanted)))
        at_s = time.time()
        self._drops |= wanted
        return at_s

    def _refill(self, drops: Mapping[str, Mapping[str, str]]) -> list[str]:
        """Return the commands that fill the ports' chains anew."""
        commands = []
        for port, faults in drops.items():
            rules = [*filter(None, faults.values()), f'fwd to "{self._over[port]}"']
            commands += [
                f"flush chain netdev lab {port}",
                *(f"add rule netdev lab {port} {rule}" for rule in rules),
            ]
        return commands


class Wire(Breakable):
    """One breakable wire."""

    def __init__(self, name: str, ports: LinkPorts, rules: FrameRules) -> None:
        super().__init__(name)
        self._ports = ports
        self._rules = rules
        self._has_carrier = True

    async def _switch(self, fault: Fault | None) -> float:
        ab, ba = drop_statements(fault)
        has_carrier = fault is None or fault.kind != "carrier"
        if has_carrier:
            # Before the wire heals: frames need both ports.
            self._set_carrier(True)
        at_s = self._rules.put(self.name, {self._ports.a: ab, self._ports.b: ba})
        if not has_carrier:
            # Takes milliseconds in the kernel; the wire is blocked already.
            self._set_carrier(False)
        return at_s

    def _set_carrier(self, is_up: bool) -> None:
        if is_up != self._has_carrier:
            for port in (self._ports.a, self._ports.b):
                set_interface_up(port, is_up)
            self._has_carrier = is_up


class Pair(Breakable):
    """The way between two hosts, named ``a~b``: what one sends to the other is lost, all else passes.

    As if the network had no rule for the two. Packets are lost on the first wire, known by both their addresses; what
    travels inside packets to a third host arrives.
    """

    def __init__(self, a: Node, b: Node, ports: Mapping[str, str], rules: FrameRules) -> None:
        """``ports``: per host, where its frames come in."""
        super().__init__(f"{a.name}~{b.name}")
        self._ways = (
            (ports[a.name], f"ip saddr {_addresses(a)} ip daddr {_addresses(b)}"),
            (ports[b.name], f"ip saddr {_addresses(b)} ip daddr {_addresses(a)}"),
        )
        self._rules = rules

    async def _switch(self, fault: Fault | None) -> float:
        if fault is not None and fault.kind == "carrier":
            raise InvalidInputError("kind", "must not be carrier between two hosts: they share no wire")
        drops = zip(self._ways, drop_statements(fault), strict=True)
        return self._rules.put(self.name, {port: drop and f"{match} {drop}" for (port, match), drop in drops})


def _addresses(node: Node) -> str:
    addresses = [str(ip_interface(text).ip) for interface in node.interfaces for text in interface.addresses]
    return f"{{ {', '.join(addresses)} }}"
