"""Remote access as a part of a gateway."""

import asyncio
import socket
import time
from math import inf
from typing import Final

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.formats.batches import BatchKind
from apps.wan.formats.remote_spec import REMOTE_INTERFACE, Listener
from apps.wan.remote.agent.interfaces import RemoteInterfaces, tunnel_of
from apps.wan.shared.agent import wireguard
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.agent.rows import batches_of
from apps.wan.zones.engine.rules import ISOLATED
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError

# A device is reported at once when it connects or moves, and otherwise this often while its counters grow.
REPORT_EVERY_S: Final = 30.0
ROWS_AT_ONCE: Final = 500
# WireGuard ends a session this long after its handshake.
SESSION_S: Final = 180


class RemotePart(Part):
    """Admits the devices that have not expired, while this gateway is the active one and enforces its zones."""

    name = "remote_access"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._interfaces, self._is_removed = RemoteInterfaces(), False
        self._reported: dict[str, wireguard.Peer] = {}
        self._reported_s = -inf

    async def tighten(self) -> None:
        """Remove a revoked device before the rules give its address to another person."""
        await asyncio.to_thread(self._remove_others)

    async def reconcile(self) -> None:
        """Keep the interfaces and the devices, and report those."""
        try:
            await asyncio.to_thread(self._install)
        except (InvalidInputError, OSError) as error:
            fix = "See the agent's log on the Tools tab."
            self.state.set_findings(self, [Result("lan", "failed", f"Remote access fails: {error}.", fix)])
            raise
        self.state.set_findings(self, [])

    async def withdraw(self) -> None:
        """Remove the interfaces."""
        await asyncio.to_thread(self._interfaces.ensure, [], has_network=False)

    def _install(self) -> None:
        settings = self.state.settings
        has_network = REMOTE_INTERFACE in settings.lan.devices(ISOLATED)
        listeners = settings.listeners if has_network else ()
        if not has_network and self._is_removed:
            return
        self._interfaces.ensure(listeners, has_network=has_network)
        self._is_removed = not has_network
        self._report([peer for each in listeners for peer in self._follow(each)])

    def _admitted(self, listener: Listener) -> dict[str, str]:
        """Return the prefix of each device that may connect now, by its key."""
        is_open, now_s = self.state.is_active and "zones" not in self.state.unprotected, time.time()
        current = (each for each in listener.peers if is_open and each.expires_at_s > now_s)
        return {each.identity: f"{each.address}/32" for each in current}

    def _remove_others(self) -> None:
        admitted = {each.slot: self._admitted(each) for each in self.state.settings.listeners}
        present = {name for _, name in socket.if_nameindex()}
        for slot in (each for each in (0, 1) if tunnel_of(each) in present):
            _keep_only(tunnel_of(slot), wireguard.read(tunnel_of(slot)), admitted.get(slot, {}))

    def _follow(self, listener: Listener) -> list[wireguard.Peer]:
        """Configure a listener; return the devices that it had and keeps."""
        name, admitted = tunnel_of(listener.slot), self._admitted(listener)
        held = wireguard.read(name)
        kept = _keep_only(name, held, admitted)
        wireguard.listen(name, held, listener.private_key, listener.port)
        wireguard.peers_add(
            name, {key: admitted[key] for key in admitted.keys() - {each.key for each in kept}}
        )
        return kept

    def _report(self, peers: list[wireguard.Peer]) -> None:
        if is_due := time.monotonic() >= self._reported_s + REPORT_EVERY_S:
            self._reported_s = time.monotonic()
        before, self._reported, rows = self._reported, {}, []
        for peer in (each for each in peers if each.handshake_at_s > time.time() - SESSION_S):
            last = self._reported[peer.key] = before.get(peer.key, wireguard.Peer(""))
            if peer.endpoint != last.endpoint or (is_due and peer.received_bytes != last.received_bytes):
                self._reported[peer.key] = peer
                counters = {"rx_bytes": peer.received_bytes, "tx_bytes": peer.sent_bytes}
                rows.append(
                    {"at_s": round(time.time(), 3), "identity": peer.key, "origin": peer.endpoint, **counters}
                )
        for at in range(0, len(rows), ROWS_AT_ONCE):
            for columns in batches_of(rows[at : at + ROWS_AT_ONCE]):
                self.sampler(BatchKind.REMOTE)(columns)


def _keep_only(name: str, held: wireguard.Settings, admitted: dict[str, str]) -> list[wireguard.Peer]:
    kept = [each for each in held.peers if each.allowed == {admitted.get(each.key)}]
    wireguard.peers_remove(name, {each.key for each in held.peers} - {each.key for each in kept})
    return kept
