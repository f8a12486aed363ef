"""BGP with the routers of a site's LAN.

The gateway reports what its neighbours announce. The portal checks that against all sites and returns the accepted
prefixes. A prefix is routed to its LAN router while it is both announced and accepted.
"""

import asyncio
import logging
import socket
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from ipaddress import ip_address, ip_interface
from pathlib import Path
from typing import Final

from apps.wan.formats.gateway_spec import Neighbour
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.lan.engine.values import is_proxy_subnet
from apps.wan.routing.agent.bird import (
    FALLBACK_ROUTER_ID,
    MAX_FILTERED_LISTED,
    Peering,
    configuration,
    session_name,
)
from apps.wan.shared.agent.bird import Bird, LearnedRoute, Session
from apps.wan.shared.engine.addresses import of_version
from nfvportal.agent.role import end_task
from nfvportal.datapath.linux.commands import ProgramMissingError
from nfvportal.datapath.linux.netlink import TABLE_MAIN, Route
from nfvportal.datapath.linux.numbers import BGP_PROTOCOL
from nfvportal.datapath.linux.policy_routes import LEARNED_METRIC, PolicyRoutes
from nfvportal.datapath.linux.uplinks import interface_addresses

logger = logging.getLogger(__name__)
POLL_S: Final = 1.0
NOT_CONNECTED: Final = "The gateway has no address in the neighbour's network"


class Bgp:
    """Keeps BIRD and the routes to LAN routers equal to the spec.

    Args:
        on_change: asks for another ``ensure``, because a session or its routes changed.

    Attributes:
        report: the state and the prefixes of each session, for the portal.
    """

    def __init__(self, state_dir: Path, on_change: Callable[[], object]) -> None:
        self.report: list[dict[str, object]] = []
        self._bird, self._on_change = Bird(state_dir), on_change
        self._kernel = PolicyRoutes("BGP routes", BGP_PROTOCOL, {TABLE_MAIN})
        self._sessions: dict[str, Session] = {}
        self._routes: list[LearnedRoute] = []
        self._filtered: dict[str, list[str]] = {}
        self._watcher: asyncio.Task[None] | None = None
        self._is_removed = False

    async def ensure(
        self,
        neighbours: Sequence[Neighbour],
        pairs: Collection[PairSpec] = (),
        shared: Collection[tuple[str, str]] = (),
    ) -> None:
        """Peer with these neighbours, and announce to them the networks that the site pairs reach.

        Args:
            shared: interface and address that move to a standby gateway; sessions prefer these.

        Raises:
            OSError: the kernel did not respond.
        """
        if not neighbours:
            await self.close()
        elif self._watcher is None:
            self._watcher = asyncio.create_task(self._watch(), name="wan-bgp")
        if neighbours or not self._is_removed:
            self._is_removed = False
            await asyncio.to_thread(self._reconcile, neighbours, pairs, shared)
            self._is_removed = not neighbours

    async def close(self) -> None:
        """Stop watching. BIRD and the routes stay, so that a restart of the agent interrupts nothing."""
        await end_task(self._watcher)
        self._watcher = None

    async def _watch(self) -> None:
        while True:
            await asyncio.sleep(POLL_S)
            try:
                sessions = await asyncio.to_thread(self._bird.sessions)
            except OSError:
                sessions = {}
            if sessions != self._sessions:
                self._on_change()

    def _reconcile(
        self,
        neighbours: Sequence[Neighbour],
        pairs: Collection[PairSpec],
        shared: Collection[tuple[str, str]],
    ) -> None:
        places = [*shared, *((name, one) for name, held in interface_addresses().items() for one in held)]
        peerings = {each.address: found for each in neighbours if (found := _peering(each, places))}
        problem = ""
        try:
            self._bird.ensure(configuration(peerings.values(), _announced(pairs)))
            self._read(self._bird.sessions() if peerings else {})
        except ProgramMissingError:
            problem = "BIRD is not installed on the gateway: install bird2"
        except OSError as error:
            logger.warning("BIRD failed: %s", error)
            problem = f"BIRD failed: {error}"
        if problem:
            self._read({})
        self.report = [
            self._session_report(each, problem if each.address in peerings else NOT_CONNECTED)
            for each in neighbours
        ]
        self._kernel.ensure(_kernel_routes(self._routes, neighbours), set())

    def _read(self, sessions: dict[str, Session]) -> None:
        if sessions != self._sessions:
            self._routes = self._bird.routes() if sessions else []
            self._filtered = {
                name: self._bird.filtered(name)
                for name, session in sessions.items()
                if 0 < session.filtered_count <= MAX_FILTERED_LISTED
            }
            self._sessions = sessions

    def _session_report(self, neighbour: Neighbour, problem: str) -> dict[str, object]:
        name = session_name(neighbour.address)
        session = self._sessions.get(name) or Session(False, "", 0, "")
        message = "" if session.is_established else problem or session.error or "No response"
        if session.filtered_count > MAX_FILTERED_LISTED:
            message = f"More than {MAX_FILTERED_LISTED} prefixes are not allowed, and are not listed"
        usable = [route.prefix for route in self._routes if route.session == name and route.via]
        return {
            "address": neighbour.address,
            "is_established": session.is_established,
            "message": message,
            # Causes a new report if the portal forgets the prefixes, as when the neighbour is recreated.
            "accepted_count": len(neighbour.accepted),
            "prefixes": sorted({*usable, *self._filtered.get(name, ())}),
        }


def _peering(neighbour: Neighbour, places: Sequence[tuple[str, str]]) -> Peering | None:
    """Return the session with a neighbour; ``None`` if none of the addresses is in its network."""
    remote = ip_address(neighbour.address)
    for interface, address in places:
        if remote in (local := ip_interface(address)).network:
            ipv4 = of_version(
                4, [address, *(one for name, one in places if name == interface), FALLBACK_ROUTER_ID]
            )
            return Peering(neighbour, str(local.ip), ipv4[0].partition("/")[0])
    return None


def _announced(pairs: Iterable[PairSpec]) -> dict[str, int]:
    """Return prefix -> how often to prepend our AS. A backup headquarters does, so that routers prefer the first."""
    return {
        prefix: max(pair.rank - 1, 0) if pair.side == "b" else 0
        for pair in sorted(pairs, key=lambda pair: -pair.rank)
        for prefix in (
            *pair.subnets.values(),
            *(pair.remote_prefixes if pair.side == "a" else pair.lan_prefixes),
        )
        if not (is_proxy_subnet(prefix) or (pair.side == "b" and pair.is_unreachable))
    }


def _kernel_routes(learned: Iterable[LearnedRoute], neighbours: Iterable[Neighbour]) -> set[Route]:
    """Return the best accepted route of each prefix."""
    accepted: Mapping[str, Collection[str]] = {
        session_name(each.address): each.accepted for each in neighbours
    }
    interfaces = {name: number for number, name in socket.if_nameindex()}
    routes: dict[str, Route] = {}
    for each in learned:
        if each.prefix in accepted.get(each.session, ()) and (oif := interfaces.get(each.interface)):
            route = Route(each.prefix, TABLE_MAIN, 0, BGP_PROTOCOL, LEARNED_METRIC, oif=oif, gateway=each.via)
            routes.setdefault(each.prefix, route)
    return set(routes.values())
