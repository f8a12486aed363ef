"""The interface of direct tunnels, and its routes."""

import socket
import threading
import time
from collections.abc import Collection
from math import inf
from pathlib import Path
from typing import Final

from apps.wan.formats.direct_spec import (
    DIRECT_INTERFACE,
    DIRECT_PORT,
    PROBE_NETWORK,
    DirectPeer,
    DirectSpec,
    probe_address,
)
from apps.wan.formats.pair_spec import GatewayLink
from apps.wan.shared.agent import wireguard
from apps.wan.shared.engine.addresses import EVERYWHERE
from nfvportal.datapath.linux.commands import run_program
from nfvportal.datapath.linux.netlink import ROUTE_UNREACHABLE, Netlink, Route, Rule
from nfvportal.datapath.linux.numbers import (
    DIRECT_MARK,
    DIRECT_RULE,
    DIRECT_TABLE,
    STEERING_PROTOCOL,
    TUNNEL_RULE,
)
from nfvportal.datapath.linux.policy_routes import BLACK_HOLE_METRIC, PolicyRoutes
from nfvportal.datapath.linux.sysctls import ensure_sysctl, forward_ipv4, loosen_filters, read_sysctl
from nfvportal.datapath.linux.uplinks import INTERNET, KnownUplinks

# The kernel deletes an interface's routes with its last address. So they end by themselves if the agent is killed.
ADDRESS_LIFETIME_S, RENEW_EVERY_S = 30, 9
DEFAULT_MTU_BYTES: Final = 1420


class DirectRoutes:
    """Leads the branch's traffic for some peers into the interface. Any thread may call it."""

    def __init__(self) -> None:
        self._routes = PolicyRoutes("direct tunnel", STEERING_PROTOCOL, {DIRECT_TABLE})
        self._lock = threading.Lock()
        self._sources: Collection[str] = ()
        self._peers: frozenset[DirectPeer] = frozenset()

    def ensure(self, sources: Collection[str]) -> None:
        """Compare with the kernel. Without sources, remove everything."""
        with self._lock:
            self._sources, self._peers = sources, self._peers if sources else frozenset()
            self._install()

    def use(self, peers: frozenset[DirectPeer]) -> None:
        """Route to these peers, and to no others."""
        if peers != self._peers:
            with self._lock:
                self._peers = peers
                self._install()

    def _install(self) -> None:
        index = socket.if_nametoindex(DIRECT_INTERFACE) if self._sources else 0
        targets = [str(PROBE_NETWORK), *(each for peer in self._peers for each in peer.prefixes)]
        self._routes.ensure(
            (Route(each, DIRECT_TABLE, 0, STEERING_PROTOCOL, oif=index) for each in targets if index),
            (Rule(each, DIRECT_TABLE, DIRECT_RULE, STEERING_PROTOCOL) for each in self._sources),
        )


class DirectInterface:
    """One WireGuard interface for all peers, with the gateway's key. Its calls wait for commands.

    Attributes:
        source: the gateway's address on the line in use; empty if that has no router.
    """

    def __init__(self) -> None:
        self._outer = PolicyRoutes("direct tunnel", STEERING_PROTOCOL, {DIRECT_MARK})
        self._uplinks, self._renewed_s, self.source = KnownUplinks(), -inf, ""

    def ensure(self, spec: DirectSpec, link: GatewayLink, key_path: Path) -> bool:
        """Make it exist on the line of a link, with these peers; return whether it or that line is new."""
        with Netlink() as kernel:
            own, model = kernel.link(DIRECT_INTERFACE), kernel.link(link.interface)
        if own is None:
            wireguard.create(DIRECT_INTERFACE)
        before, held = self.source, wireguard.read(DIRECT_INTERFACE)
        self._route_outer(link)
        wireguard.listen(DIRECT_INTERFACE, held, key_path.read_text(), DIRECT_PORT, DIRECT_MARK)
        mtu_bytes = model.mtu_bytes if model else DEFAULT_MTU_BYTES
        if is_new := not (own and own.is_up and own.mtu_bytes == mtu_bytes):
            if read_sysctl(setting := f"net/ipv6/conf/{DIRECT_INTERFACE}/disable_ipv6"):
                ensure_sysctl(setting, "1")
            run_program("ip", "link", "set", "dev", DIRECT_INTERFACE, "mtu", str(mtu_bytes), "up")
        if is_new or time.monotonic() >= self._renewed_s + RENEW_EVERY_S:
            self._renew(probe_address(spec.number))
        forward_ipv4([DIRECT_INTERFACE])
        loosen_filters([DIRECT_INTERFACE])
        wanted = {each.identity: _allowed(each) for each in spec.tunnels}
        wireguard.peers_remove(DIRECT_INTERFACE, {each.key for each in held.peers} - wanted.keys())
        present = {each.key: each.allowed for each in held.peers}
        for key in (each for each in wanted if present.get(each) != wanted[each]):
            wireguard.peer_set(DIRECT_INTERFACE, key, wanted[key])
        return is_new or self.source != before

    def remove(self) -> None:
        """Delete it."""
        if DIRECT_INTERFACE in {name for _, name in socket.if_nameindex()}:
            run_program("ip", "link", "delete", "dev", DIRECT_INTERFACE)
        self._outer.ensure((), ())
        self.source = ""

    @staticmethod
    def dial(peer: DirectPeer, port: int) -> None:
        """Tell WireGuard where the peer is, unless the peer has already come from somewhere."""
        if not any(
            each.key == peer.identity and each.endpoint for each in wireguard.read(DIRECT_INTERFACE).peers
        ):
            wireguard.peer_set(DIRECT_INTERFACE, peer.identity, _allowed(peer), f"{peer.host}:{port}")

    @staticmethod
    def hang_up(peer: DirectPeer) -> None:
        """Make WireGuard forget the peer's session and address, and stop its handshakes."""
        wireguard.peers_remove(DIRECT_INTERFACE, [peer.identity])
        wireguard.peer_set(DIRECT_INTERFACE, peer.identity, _allowed(peer))

    def _renew(self, address: str) -> None:
        lifetime = "valid_lft", str(ADDRESS_LIFETIME_S), "preferred_lft", str(ADDRESS_LIFETIME_S)
        run_program(
            "ip", "address", "replace", f"{address}/32", "dev", DIRECT_INTERFACE, "scope", "link", *lifetime
        )
        self._renewed_s = time.monotonic()

    def _route_outer(self, link: GatewayLink) -> None:
        """The encrypted packets take this line or none."""
        everywhere, protocol = EVERYWHERE[4], STEERING_PROTOCOL
        uplink = self._uplinks.find(link.uplink, INTERNET[4], link.tunnel.router if link.tunnel else "")
        routes = [Route(everywhere, DIRECT_MARK, 0, protocol, BLACK_HOLE_METRIC, ROUTE_UNREACHABLE)]
        if uplink:
            routes.append(
                Route(
                    everywhere,
                    DIRECT_MARK,
                    0,
                    protocol,
                    oif=uplink.index,
                    gateway=uplink.router,
                    source=uplink.source,
                )
            )
        self._outer.ensure(routes, [Rule(everywhere, DIRECT_MARK, TUNNEL_RULE, protocol, mark=DIRECT_MARK)])
        self.source = uplink.source if uplink else ""


def _allowed(peer: DirectPeer) -> frozenset[str]:
    return frozenset({f"{probe_address(peer.number)}/32", *peer.prefixes})
