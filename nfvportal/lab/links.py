"""The links of a running lab: emulated ones with a relay each, breakable wires, plain wires."""

import asyncio
import json
import os
import socket
from itertools import combinations
from typing import Any

from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.plane.jit.builds import is_ready
from nfvportal.datapath.plane.jit.kernels import kernel_of
from nfvportal.lab.breakable import Breakable
from nfvportal.lab.bring_up import Network
from nfvportal.lab.faults import Fault
from nfvportal.lab.relay import ORDER_MAX_BYTES, start_relay
from nfvportal.lab.relay_loop import move_frames
from nfvportal.lab.topology import Link
from nfvportal.lab.wires import FrameRules, Pair, Wire

ANSWER_TIMEOUT_S = 2.0
KERNEL_SET = "nfvportal.lab.warming"
_POLL_BUILD_S = 0.2


class RelayedLink(Breakable):
    """One emulated link of a running lab."""

    def __init__(self, name: str, pid: int, orders: socket.socket) -> None:
        super().__init__(name)
        self.pid = pid
        self._orders = orders
        self._orders.setblocking(False)
        self._one_at_a_time = asyncio.Lock()

    async def _switch(self, fault: Fault | None) -> float:
        answer = await self._ask({"op": "set", "fault": fault.as_json() if fault else None})
        return float(answer["at_s"])

    async def counters(self) -> dict[str, Any]:
        """Return what happened to the frames of each direction."""
        return await self._ask({"op": "counters"})

    async def load(self) -> None:
        """Go on with the machine code of the loop."""
        await self._ask({"op": "load"})

    async def _ask(self, order: dict[str, Any]) -> dict[str, Any]:
        loop = asyncio.get_running_loop()
        async with self._one_at_a_time, asyncio.timeout(ANSWER_TIMEOUT_S):
            await loop.sock_sendall(self._orders, json.dumps(order).encode())
            answer: dict[str, Any] = json.loads(await loop.sock_recv(self._orders, ORDER_MAX_BYTES))
            return answer


def link_as_json(link: Link) -> dict[str, Any]:
    """Return what the topology says of a link; a wire has no rate, delay or queue."""
    shape = link.shape
    return {
        "name": link.name,
        "a": str(link.a),
        "b": str(link.b),
        "is_wire": shape is None,
        "rate_bps": shape.rate_bps if shape else None,
        "delay_ms": shape.delay_ms if shape else 0.0,
        "loss_ratio": shape.loss_ratio if shape else 0.0,
        "queue_bytes": shape.queue_bytes if shape else None,
    }


class Links:
    """All links of a running lab, and the ways between hosts that can be broken."""

    def __init__(self, network: Network) -> None:
        self._topology = network.topology
        kernel = kernel_of(move_frames)
        self._is_slow = not kernel.path.exists()
        # Loaded before the relays are forked: they share it.
        loop = kernel.py_func if self._is_slow else kernel.entry
        started = []
        for link in self._topology.links:
            if link.shape is not None:
                started.append((link, *start_relay(link.name, link.shape, network.ports[link.name], loop)))
        self._relays: dict[str, RelayedLink] = {}
        for link, pid, orders in started:
            # The relay says a word once its sockets are bound: before, frames would be lost.
            if orders.recv(ORDER_MAX_BYTES) != b"{}":
                raise RuntimeError(f"the relay of link {link.name} did not start")
            self._relays[link.name] = RelayedLink(link.name, pid, orders)
        wires, self._pairs = _take_wires(network)
        self._breakable: dict[str, Breakable] = {
            item.name: item for item in (*self._relays.values(), *wires, *self._pairs)
        }

    def breakable(self, name: str) -> Breakable:
        """Return a link, or the way between two hosts (``a~b``, in the topology's order).

        Raises:
            InvalidInputError: there is none of that name, or it is a plain wire.
        """
        if name not in self._breakable:
            raise InvalidInputError("link", f"must be one of {', '.join(self._breakable) or 'none'}")
        return self._breakable[name]

    @property
    def pids(self) -> tuple[int, ...]:
        """Process ids of the relays."""
        return tuple(relay.pid for relay in self._relays.values())

    async def hasten(self) -> None:
        """Have the relays' loop compiled, if it was not, and let them go on with its machine code.

        Until then, and if the build fails, they run it as Python. That takes most of a core, so the build runs at
        normal priority.
        """
        if not self._is_slow or not self._relays:
            return
        while not is_ready(KERNEL_SET, niceness=0):  # noqa: ASYNC110  # another process may be the one that builds
            await asyncio.sleep(_POLL_BUILD_S)
        if kernel_of(move_frames).path.exists():
            for relay in self._relays.values():
                await relay.load()

    async def watch(self) -> str:
        """Wait until a relay dies and return the name of its link: a lab with a dead link is no lab."""
        loop = asyncio.get_running_loop()
        died: asyncio.Future[str] = loop.create_future()
        watched = {os.pidfd_open(relay.pid): name for name, relay in self._relays.items()}

        def died_one(name: str) -> None:
            if not died.done():
                died.set_result(name)

        for descriptor, name in watched.items():
            loop.add_reader(descriptor, died_one, name)
        try:
            return await died
        finally:
            for descriptor in watched:
                loop.remove_reader(descriptor)
                os.close(descriptor)

    async def as_json(self) -> list[dict[str, Any]]:
        """Return all links, in the topology's order."""
        return [
            link_as_json(link)
            | {
                "is_breakable": link.name in self._breakable,
                "fault": _fault_as_json(self._breakable.get(link.name)),
                "counters": await self._relays[link.name].counters() if link.name in self._relays else None,
            }
            for link in self._topology.links
        ]

    def pairs_as_json(self) -> list[dict[str, Any]]:
        """Return the pairs of hosts that are cut from each other."""
        return [{"name": pair.name, "fault": _fault_as_json(pair)} for pair in self._pairs if pair.fault]


def _take_wires(network: Network) -> tuple[list[Wire], list[Pair]]:
    """Return the breakable wires, and every pair of hosts that hang on them."""
    links = [link for link in network.topology.links if link.is_breakable and link.name in network.ports]
    if network.nftables is None or not links:
        return [], []
    ports = {link.name: network.ports[link.name] for link in links}
    rules = FrameRules(network.nftables, ports)
    incoming = {link.a.node: ports[link.name].a for link in links}
    incoming |= {link.b.node: ports[link.name].b for link in links}
    hosts = [
        node
        for node in network.topology.nodes
        if node.kind == "host" and node.name in incoming and node.address
    ]
    pairs = [Pair(a, b, incoming, rules) for a, b in combinations(hosts, 2)]
    return [Wire(name, pair, rules) for name, pair in ports.items()], pairs


def _fault_as_json(broken: Breakable | None) -> dict[str, Any] | None:
    if broken is None or broken.fault is None:
        return None
    return broken.fault.as_json() | {"at_s": broken.fault_at_s}
