"""Runs ``engine/routes/fallback.py`` on a switch: one UDP socket per link, shared by all clusters."""

import secrets
import select
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

from apps.cluster.agent.switches.routes import detour_routes
from apps.cluster.agent.switches.spec import ClusterRoutes, FallbackSpec, LinkPath
from apps.cluster.engine.routes.adjacency import PORT, Adjacency
from apps.cluster.engine.routes.fallback import Adverts, Decision, Router, decide
from nfvportal.agent.probe_socket import ProbeSocket
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import Route

PREFIX_BYTES: Final = 8  # a datagram starts with the number of its cluster


class _Instance:
    """The protocol of one cluster. Members are identified by address, which is stable while a plan is replaced."""

    def __init__(self, cluster: ClusterRoutes, spec: FallbackSpec) -> None:
        self.cluster = cluster
        self.prefix = cluster.number.to_bytes(PREFIX_BYTES)
        self.paths = {name: link.path for name, link in spec.links.items()}
        self.adjacencies = {
            link.path: Adjacency(link.key, link.path.local, link.path.peer, secrets.randbits(64))
            for link in spec.links.values()
        }
        table = {
            in_port: {cluster.members[member]: ports for member, ports in routes.items()}
            for in_port, routes in cluster.table.items()
        }
        attached = [cluster.members[member] for member in spec.attached]
        costs_us = {name: link.cost_us for name, link in spec.links.items()}
        self._router = Router(table, attached, costs_us, spec.switch_count)
        self._bypassed: set[str] = set()
        self._received: dict[str, Adverts] = {}
        self.decision = Decision()

    def update(self, now_s: float, clean: Collection[str], with_carrier: Collection[str]) -> bool:
        """Decide again if a link or an advertisement has changed; return whether the detours did."""
        bypassed = {name for name, path in self.paths.items() if path.interface not in clean}
        received = {
            name: self.adjacencies[path].received(now_s) if path.interface in with_carrier else {}
            for name, path in self.paths.items()
        }
        if (bypassed, received) == (self._bypassed, self._received):
            return False
        self._bypassed, self._received = bypassed, received
        before, self.decision = self.decision, decide(self._router, bypassed, received)
        for name, path in self.paths.items():
            self.adjacencies[path].advertise(self.decision.adverts[name])
        return before.detours != self.decision.detours

    def status(self) -> dict[str, list[str]]:
        """Return the state of links and members, by name."""
        members = sorted(self.cluster.members.items())
        return {
            "adjacent": sorted(name for name, adverts in self._received.items() if adverts),
            "bypassed": sorted(self._bypassed),
            "rerouted": [name for name, address in members if address in self.decision.rerouted],
            "unreachable": [name for name, address in members if address in self.decision.unreachable],
        }


class Fallback:
    """Fallback routing for all clusters of a switch. Not thread-safe."""

    def __init__(self) -> None:
        self._instances: dict[bytes, _Instance] = {}
        self._sockets: dict[LinkPath, ProbeSocket] = {}
        self._poll = select.poll()
        self._interfaces: Mapping[str, int] = {}
        self._error = ""

    def configure(self, clusters: Iterable[ClusterRoutes], interfaces: Mapping[str, int]) -> None:
        """Start and stop instances and sockets. A socket that cannot be opened is reported by ``status``."""
        running = {one.cluster.number: one for one in self._instances.values()}
        self._instances, self._interfaces, self._error = {}, interfaces, ""
        for cluster in clusters:
            if cluster.fallback:
                instance = running.get(cluster.number)
                if instance is None or instance.cluster != cluster:
                    instance = _Instance(cluster, cluster.fallback)
                self._instances[instance.prefix] = instance
        paths = {path for instance in self._instances.values() for path in instance.adjacencies}
        for path, opened in list(self._sockets.items()):
            if path not in paths or interfaces.get(path.interface) != opened.interface_number:
                self._poll.unregister(opened)
                self._sockets.pop(path).close()
        for path in sorted(paths - self._sockets.keys()):
            try:
                self._sockets[path] = ProbeSocket(path, PORT)
                self._poll.register(self._sockets[path], select.POLLIN)
            except InvalidInputError as error:
                self._error = error.limit.removesuffix(": choose another")  # this port is fixed

    def close(self) -> None:
        """Close all sockets."""
        self.configure((), {})

    def exchange(self, now_s: float, clean: Collection[str], with_carrier: Collection[str]) -> bool:
        """Receive, decide and send; return whether ``routes`` has changed. The collections hold interface names."""
        ready = dict(self._poll.poll(0))
        for path, opened in self._sockets.items():
            for _, datagram in opened.drain() if opened.fileno() in ready else ():
                instance = self._instances.get(datagram[:PREFIX_BYTES])
                if instance and path in instance.adjacencies:
                    instance.adjacencies[path].receive(datagram[PREFIX_BYTES:], now_s)
        is_changed = False
        for instance in self._instances.values():
            is_changed |= instance.update(now_s, clean, with_carrier)
            for path, adjacency in instance.adjacencies.items():
                for message in adjacency.messages(now_s) if path in self._sockets else ():
                    self._sockets[path].send(instance.prefix + message)
        return is_changed

    def routes(self) -> set[Route]:
        """Return the kernel routes of all detours."""
        return {
            route
            for instance in self._instances.values()
            for route in detour_routes(instance.cluster, self._interfaces, instance.decision.detours)
        }

    def status(self) -> dict[int, dict[str, Any]]:
        """Return the report for the portal, by cluster number."""
        return {
            one.cluster.number: {**one.status(), "error": self._error} for one in self._instances.values()
        }
