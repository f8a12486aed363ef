"""Runs prepared relays: probes all paths to each peer port, and switches as ``engine/detours.py`` decides.

The portal takes no part. Detours in use outlast the agent, and the next one adopts them.
"""

import errno
import logging
import selectors
import socket
import threading
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import Final

from apps.cluster.agent.probes.peer_connections import stalled_reset
from apps.cluster.agent.probes.syn_probes import SMALL_BYTES, Endpoint, full_packet_bytes, probe_socket
from apps.cluster.agent.relay.detour_requests import Requests
from apps.cluster.agent.relay.prepared_routes import (
    PORTS_PER_PATH,
    Mesh,
    active_routes,
    active_routes_change,
    meshes_apply,
)
from apps.cluster.agent.relay.size_probes import SizeProbes
from apps.cluster.engine.detours import DIRECT, ROUND_S, Detour, DetourReport
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError

logger = logging.getLogger(__name__)
RETRY_S: Final = 5.0


@dataclass(frozen=True, slots=True)
class PreparedSpec:
    """One cluster. ``names``: the member at each address of the mesh."""

    mesh: Mesh
    names: Mapping[str, str]
    key: bytes = field(repr=False)


class PreparedRelays:
    """The prepared relays of all clusters on this host. ``apply`` and ``close`` block.

    Attributes:
        ports: cluster -> the peer ports by member name; that of the local member has the empty name.
    """

    def __init__(self, context: RoleContext) -> None:
        self.ports: dict[int, Mapping[str, int]] = {}
        self._context = context
        self._runners: dict[int, _Runner] = {}
        self._errors: dict[int, str] = {}
        self._lock = threading.Lock()

    def apply(self, wanted: Mapping[int, PreparedSpec]) -> None:
        """Run these clusters, and restore what the kernel has lost. A failure is reported, not raised."""
        with self._lock:
            for number in [key for key, one in self._runners.items() if one.spec != wanted.get(key)]:
                self._runners.pop(number).close()
            try:
                has_changed, self._errors = meshes_apply([spec.mesh for spec in wanted.values()]), {}
            except (InvalidInputError, OSError) as error:
                has_changed, self._errors = False, dict.fromkeys(wanted, str(error))
            for number, spec in wanted.items():
                if number not in self._runners:
                    self._runners[number] = _Runner(spec, self.ports, self._context)
                elif has_changed:
                    self._runners[number].is_outdated = True

    def report(self, number: int) -> DetourReport:
        """Return the state of a cluster; empty if it has no prepared relays."""
        if error := self._errors.get(number):
            return DetourReport(error=error)
        runner = self._runners.get(number)
        return runner.report if runner else DetourReport()

    def close(self) -> None:
        """Stop probing. The routes stay."""
        with self._lock:
            while self._runners:
                self._runners.popitem()[1].close()


class _Runner:
    """The thread of one cluster. ``is_outdated``: the kernel's routes must be read again."""

    def __init__(
        self, spec: PreparedSpec, ports: Mapping[int, Mapping[str, int]], context: RoleContext
    ) -> None:
        self.spec, self.report, self.is_outdated = spec, DetourReport(), False
        self._mesh, self._ports, self._context = spec.mesh, ports, context
        self._detours: dict[str, Detour] = {}
        self._routes: dict[str, str] = {}
        self._pending = selectors.DefaultSelector()
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run, name="prepared relays", daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._closed.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._closed.is_set():
            try:
                self.is_outdated, self._routes = False, active_routes(self._mesh)
                self._detours = self._detours or {peer: self._adopted(peer) for peer in self._mesh.peers}
                with (
                    closing(Requests(self._mesh, self.spec.key)) as requests,
                    closing(SizeProbes(self._mesh)) as sizes,
                ):
                    while not self._closed.is_set() and not self.is_outdated:
                        self._round(requests, sizes)
            except Exception as error:  # a thread that ended would leave its last report standing
                logger.warning("the prepared relays of cluster %d failed: %s", self._mesh.number, error)
                self.report = DetourReport(error=str(error))
                self._closed.wait(RETRY_S)
        for key in [*self._pending.get_map().values()]:
            self._end(key)
        self._pending.close()

    def _adopted(self, peer: str) -> Detour:
        hubs = [hub for hub in self._mesh.peers if hub != peer]
        return Detour(hubs, self._routes[peer] if self._routes.get(peer) in hubs else DIRECT)

    def _round(self, requests: Requests, sizes: SizeProbes) -> None:
        names, ports = self.spec.names, self._ports.get(self._mesh.number, {})
        for peer, hub in requests.received():
            if peer in self._detours:  # a new member may know this one first
                self._detours[peer].follow(hub)
        probed = {peer: one.advance() for peer, one in self._detours.items() if names[peer] in ports}
        self._routes_set({peer: one.route for peer, one in self._detours.items() if one.route})
        for key in [*self._pending.get_map().values()]:
            detour, _, sent_in, _ = key.data
            if detour.round - sent_in >= PORTS_PER_PATH:  # its port is needed again
                self._end(key)
        for peer, paths in probed.items():
            detour, endpoint = self._detours[peer], (peer, ports[names[peer]])
            if detour.requested:
                requests.send(peer, detour.requested)
            if detour.must_reset:
                with suppress(OSError):  # TCP then recovers at its next retransmission
                    stalled_reset(endpoint, ports.get(""), was_cut=True)
            for path in paths:
                self._probe(detour, path, endpoint)
        self.report = DetourReport(
            {
                names[peer]: {names[hub]: works for hub, works in self._detours[peer].working().items()}
                for peer in probed
            },
            {names[peer]: names[hub] for peer, hub in self._routes.items()},
            drops_large=tuple(
                names[peer] for peer in probed if self._detours[peer].sizes(DIRECT).drops_large
            ),
        )
        self._collect(time.monotonic() + ROUND_S, sizes)

    def _routes_set(self, routes: dict[str, str]) -> None:
        before, names = self._routes, self.spec.names
        if routes == before:
            return
        active_routes_change(self._mesh, before, routes)
        self._routes = routes
        for peer in self._mesh.peers:
            if (hub := routes.get(peer)) != before.get(peer):
                data = {"cluster": self._mesh.number, "subject": names[self._mesh.own], "peer": names[peer]}
                if hub:
                    self._context.emit("cluster.detour_started", {**data, "hub": names[hub]})
                else:
                    self._context.emit("cluster.detour_ended", data)
                logger.info(
                    "traffic to %s goes %s", names[peer], f"through {names[hub]}" if hub else "directly"
                )

    def _probe(self, detour: Detour, path: str, endpoint: tuple[str, int]) -> None:
        probe = probe_socket()
        with suppress(OSError):  # a port that is taken, or no route: the probe is lost
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if path:  # only a response through the tunnel counts
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, self._mesh.interface.encode())
            probe.bind((self._mesh.own, self._mesh.ports(path)[detour.round % PORTS_PER_PATH]))
            if probe.connect_ex(endpoint) in (0, errno.EINPROGRESS):
                self._pending.register(probe, selectors.EVENT_WRITE, (detour, path, detour.round, probe))
                return
        probe.close()

    def _collect(self, until_s: float, sizes: SizeProbes) -> None:
        """Close each probe when it gets a response, before the kernel completes the handshake. A size probe follows."""
        while ready := self._pending.select(until_s - time.monotonic()):
            for key, _ in ready:
                detour, path, sent_in, probe = key.data
                error = probe.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                if error in (0, errno.ECONNREFUSED):
                    detour.note(path, sent_in, is_open=not error)
                # After a later response, the size probe could disturb the next handshake from this port.
                ends = _ends(probe) if not error and sent_in == detour.round else None
                self._end(key)
                if ends:
                    self._probe_size(sizes, path, *ends)

    def _probe_size(self, sizes: SizeProbes, path: str, port: int, peer: Endpoint, full_bytes: int) -> None:
        for sender, hub, size_bytes in sizes.acknowledged():
            self._detours[sender].sizes(hub).acknowledge(is_large=size_bytes > SMALL_BYTES)
        is_large = self._detours[peer[0]].sizes(path).begin_probe()
        sizes.send(path, port, peer, full_bytes if is_large else SMALL_BYTES)

    def _end(self, key: selectors.SelectorKey) -> None:
        self._pending.unregister(key.fileobj)
        key.data[-1].close()


def _ends(probe: socket.socket) -> tuple[int, Endpoint, int] | None:
    """Return the source port, the peer and the full packet size of a handshake, unless it was reset meanwhile."""
    with suppress(OSError):
        return probe.getsockname()[1], probe.getpeername(), full_packet_bytes(probe)
    return None
