"""Sockets that leave by a chosen uplink, whatever the main table prefers.

Each uplink in use has a table with host routes to the portal, selected by the uplink's source address. The reverse
path check consults the same rule, so a strict ``rp_filter`` accepts the replies. Other destinations are not affected.
"""

import contextlib
import logging
import socket
import time
from dataclasses import dataclass
from ipaddress import ip_network
from typing import Final

from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.netlink import EXISTS, GONE, Netlink, Route, Rule, family_of
from nfvportal.datapath.linux.numbers import PORTAL_PROTOCOL, PORTAL_RULE, PORTAL_TABLES
from nfvportal.datapath.linux.uplinks import Uplink, find_uplink

logger = logging.getLogger(__name__)
KEEP_S: Final = 600.0  # after the last use, so that an unstable provider does not keep changing the rules
MAX_SERVERS: Final = 8
IDLE_KEEP_S: Final = 10.0  # on a device without roles; long enough for an attempt to connect


@dataclass(frozen=True, slots=True)
class NetworkPath:
    """An IP address, and the uplink to reach it by; ``None`` leaves that to the system's routing."""

    server: str
    uplink: Uplink | None = None


class PortalRoutes:
    """The rules and routes of the paths that were used recently.

    Attributes:
        servers: address and TCP port of the portal's servers that were dialled, for a role that shapes traffic.
    """

    def __init__(self) -> None:
        self.servers: tuple[tuple[str, int], ...] = ()
        self._used_s: dict[NetworkPath, float] = {}
        self._is_clean = False  # an earlier process may have left some

    def note_server(self, address: str, port: int) -> None:
        """Add to ``servers``. Other threads read it, so it is replaced."""
        if (address, port) not in self.servers:
            self.servers = (*self.servers, (address, port))[-MAX_SERVERS:]

    def socket_for(self, path: NetworkPath, kind: int = socket.SOCK_STREAM) -> socket.socket:
        """Return a non-blocking socket that will use the path. Raises ``OSError`` if the uplink is gone."""
        with contextlib.ExitStack() as stack:
            made = stack.enter_context(socket.socket(family_of(path.server), kind))
            made.setblocking(False)
            if path.uplink:
                self.reconcile(path)
                made.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, path.uplink.interface.encode())
                made.bind((path.uplink.source, 0))
            stack.pop_all()
        return made

    def reconcile(self, in_use: NetworkPath | None, *, is_idle: bool = False) -> None:
        """Make the kernel hold exactly the routes of recent paths. This costs nothing while there are none."""
        now_s, keep_s = time.monotonic(), IDLE_KEEP_S if is_idle else KEEP_S
        if in_use and in_use.uplink:
            self._used_s[in_use] = now_s
        self._used_s = {path: at_s for path, at_s in self._used_s.items() if now_s - at_s < keep_s}
        if self._used_s or not self._is_clean:
            self._is_clean = not self._used_s
            try:
                self._install()
            except OSError as error:  # binding to the interface may be enough
                logger.warning("could not update the routes to the portal: %s", error)

    def close(self) -> None:
        """Remove all rules and routes."""
        self._used_s = {}
        self.reconcile(None)
        self._is_clean = False  # the next user checks the kernel again

    def _install(self) -> None:
        routes, rules = {}, set()
        for path in sorted(self._used_s, key=self._used_s.__getitem__):
            assert path.uplink is not None
            given = path.uplink.router if path.uplink.origin == "operator" else ""
            if uplink := find_uplink(path.uplink.interface, path.server, given):
                prefix, table = str(ip_network(path.server)), PORTAL_TABLES[uplink.index % len(PORTAL_TABLES)]
                route = Route(prefix, table, 0, PORTAL_PROTOCOL, oif=uplink.index, gateway=uplink.router)
                routes[route.place] = route
                rules.add(Rule(str(ip_network(uplink.source)), table, PORTAL_RULE, PORTAL_PROTOCOL))
        with Netlink() as kernel:
            held_routes, held_rules = set(kernel.routes(PORTAL_PROTOCOL)), set(kernel.rules(PORTAL_PROTOCOL))
            messages = [
                *map(netlink.pack_rule_delete, held_rules - rules),
                *(netlink.pack_route_delete(route) for route in held_routes if route.place not in routes),
                *map(netlink.pack_route_replace, set(routes.values()) - held_routes),
                *map(netlink.pack_rule_add, rules - held_rules),
            ]
            kernel.send_all(messages, ignore=EXISTS | GONE)


# One per process: each instance removes the routes that it does not know.
ROUTES: Final = PortalRoutes()
