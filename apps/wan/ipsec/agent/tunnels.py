"""The tunnels of a gateway's peers: which uplink each one uses, and which one each prefix is routed into."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import product
from pathlib import Path
from typing import NamedTuple

from apps.wan.formats.ipsec_spec import IpsecPeer, IpsecTunnel, peer_prefixes
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.ipsec.agent import bgp
from apps.wan.ipsec.agent.charon import Charon
from apps.wan.ipsec.agent.connections import Connection
from apps.wan.ipsec.agent.interfaces import has_xfrm_interfaces, interfaces_ensure
from apps.wan.ipsec.agent.negotiation import Negotiated, Negotiation
from apps.wan.ipsec.engine.status import MAX_DETAIL, MAX_LEARNED, Cause, TunnelStatus
from apps.wan.shared.agent.bird import Bird, LearnedRoute, Session
from apps.wan.shared.agent.marks import provider_mark
from apps.wan.shared.engine.addresses import EVERYWHERE
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import ROUTE_THROW, ROUTE_UNREACHABLE, Route, Rule
from nfvportal.datapath.linux.numbers import (
    INTERNET_MARKS,
    IPSEC_ENDPOINT_RULE,
    IPSEC_PROTOCOL,
    IPSEC_RULE,
    IPSEC_TABLE,
)
from nfvportal.datapath.linux.policy_routes import BLACK_HOLE_METRIC, PolicyRoutes
from nfvportal.datapath.linux.uplinks import KnownUplinks


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What the tunnels depend on.

    Args:
        uplinks: the preferred one first; none on a standby gateway.
        shared: uplink -> the address that moves to the standby.
        modems: the networks of uplinks that overlap a peer's.
        lan_addresses: the gateway's own.
    """

    uplinks: Sequence[UplinkSpec] = ()
    shared: Mapping[str, str] = field(default_factory=dict)
    modems: Collection[str] = ()
    lan_addresses: Sequence[str] = ()


class _Line(NamedTuple):
    uplink: UplinkSpec
    source: str


class _Observed(NamedTuple):
    tunnels: Mapping[int, Negotiated] = {}
    sessions: Mapping[str, Session] = {}


class Tunnels:
    """Methods block.

    Attributes:
        statuses: of all tunnels that have their secret.
    """

    def __init__(self, state_dir: Path) -> None:
        self.statuses: list[TunnelStatus] = []
        self._charon = Charon(state_dir)
        self._negotiation = Negotiation(self._charon.socket)
        self._bird = Bird(state_dir, bgp.NAME, bgp.SESSION_PREFIX)
        self._routes = PolicyRoutes("IPsec", IPSEC_PROTOCOL, {IPSEC_TABLE})
        self._endpoints = PolicyRoutes("IPsec endpoint", IPSEC_PROTOCOL, INTERNET_MARKS)
        self._uplinks = KnownUplinks()
        self._observed = _Observed()
        self._is_starting = self._is_running = self._has_bgp = False

    def ensure(self, peers: Sequence[IpsecPeer], around: Surroundings) -> None:
        """Make the daemons, interfaces and routes match. A prefix without a tunnel is unreachable.

        Raises:
            InvalidInputError, OSError: the tunnels cannot run. ``statuses`` has the reason too.
        """
        keyed = [peer for peer in peers if peer.private_key or all(each.key for each in peer.tunnels)]
        tunnels = [each for peer in keyed for each in peer.tunnels]
        routes = set(_closed_routes(peers, around.modems))
        try:
            indexes = self._run(keyed if around.uplinks else (), around)
            self._observed = self._observe()
            learned = self._bird.routes() if self._observed.sessions else []
            self.statuses = [self._status_of(each, learned) for each in tunnels]
            for peer in keyed:
                sources = [each for each in around.lan_addresses if containing(each, peer.local_prefixes)]
                route = Route("", IPSEC_TABLE, 0, IPSEC_PROTOCOL, source=next(iter(sources), ""))
                for prefix, number in self._exits(peer, learned).items():
                    if not containing(prefix, around.modems):
                        routes.add(replace(route, prefix=prefix, oif=indexes[number]))
        except (InvalidInputError, OSError) as error:
            detail = str(error)[:MAX_DETAIL]
            self.statuses = [TunnelStatus(each.number, False, Cause.GATEWAY, detail) for each in tunnels]
            self._is_starting = self._is_running = False
            raise
        finally:
            rule = Rule(EVERYWHERE[4], IPSEC_TABLE, IPSEC_RULE, IPSEC_PROTOCOL)
            self._routes.ensure(routes, [rule] if peers else [])

    def has_changed(self) -> bool:
        """Retry what has failed, and return whether ``ensure`` has something to do."""
        if self._is_starting:
            return self._charon.responds()
        try:
            return self._is_running and self._observe() != self._observed
        except OSError:
            return True

    def close(self) -> None:
        """Stop watching. The tunnels stay."""
        self._negotiation.close()

    def _run(self, peers: Sequence[IpsecPeer], around: Surroundings) -> Mapping[int, int]:
        """Return the index of each tunnel's interface."""
        tunnels = [(peer, each) for peer in peers for each in peer.tunnels]
        lines = {each: line for _, each in tunnels if (line := self._line_of(each, around))}
        self._endpoints.ensure((), [_endpoint_rule(*each) for each in lines.items()])
        is_userspace = bool(peers) and not has_xfrm_interfaces()
        self._is_running = bool(peers) and self._charon.start(is_userspace=is_userspace)
        self._is_starting = bool(peers) and not self._is_running
        if self._is_starting:
            return {}
        if not peers:
            self._negotiation.close()
            self._charon.stop()
        indexes = interfaces_ensure([each for _, each in tunnels], is_userspace=is_userspace)
        if peers:
            self._negotiation.ensure(
                [
                    Connection(peer, each, lines[each].uplink.name, lines[each].source, is_userspace)
                    for peer, each in tunnels
                    if each in lines
                ]
            )
        configuration = bgp.configuration(peers)
        self._has_bgp = bool(configuration)
        self._bird.ensure(configuration)
        return indexes

    def _line_of(self, tunnel: IpsecTunnel, around: Surroundings) -> _Line | None:
        for each in around.uplinks:
            if tunnel.uplink in ("", each.name) and (
                found := self._uplinks.find(each.name, router=each.router)
            ):
                return _Line(each, around.shared.get(each.name, found.source))
        return None

    def _observe(self) -> _Observed:
        if not self._is_running:
            return _Observed()
        return _Observed(self._negotiation.poll(), self._bird.sessions() if self._has_bgp else {})

    def _status_of(self, tunnel: IpsecTunnel, learned: Collection[LearnedRoute]) -> TunnelStatus:
        if self._is_starting:
            return TunnelStatus(tunnel.number)
        if tunnel.number not in self._observed.tunnels:
            return TunnelStatus(tunnel.number, False, Cause.NO_UPLINK, tunnel.uplink)
        status, name = self._observed.tunnels[tunnel.number].status, bgp.session_name(tunnel)
        if not (status.is_up and tunnel.inside_address):
            return status
        session = self._observed.sessions.get(name)
        if not (session and session.is_established):
            return replace(status, cause=Cause.BGP, detail=session.error[:MAX_DETAIL] if session else "")
        prefixes = sorted({route.prefix for route in learned if route.session == name})
        return replace(status, learned=tuple(prefixes[:MAX_LEARNED]))

    def _exits(self, peer: IpsecPeer, learned: Collection[LearnedRoute]) -> dict[str, int]:
        """Return prefix -> the tunnel that carries it: the first that can, or the one that BGP prefers."""
        known = self._observed.tunnels
        up = [each for each in peer.tunnels if each.number in known and known[each.number].status.is_up]
        exits: dict[str, int] = {}
        if peer.remote_as:
            numbers = {bgp.session_name(each): each.number for each in up}
            for route in (each for each in learned if each.session in numbers):
                exits.setdefault(route.prefix, numbers[route.session])
            return exits
        for tunnel, near, far in product(up, peer.local_prefixes, peer.prefixes):
            if any(child.touches(near, far) for child in known[tunnel.number].children):
                exits.setdefault(far, tunnel.number)
        return exits


def _closed_routes(peers: Sequence[IpsecPeer], modems: Collection[str]) -> Iterator[Route]:
    for prefix in peer_prefixes(peers):
        if not containing(prefix, modems):
            yield Route(prefix, IPSEC_TABLE, 0, IPSEC_PROTOCOL, BLACK_HOLE_METRIC, ROUTE_UNREACHABLE)
    for prefix in modems:
        yield Route(prefix, IPSEC_TABLE, 0, IPSEC_PROTOCOL, kind=ROUTE_THROW)


def _endpoint_rule(tunnel: IpsecTunnel, line: _Line) -> Rule:
    """Return the rule by which IKE and ESP leave through the line's provider."""
    table = provider_mark(line.uplink)
    return Rule(
        f"{line.source}/32", table, IPSEC_ENDPOINT_RULE, IPSEC_PROTOCOL, target=f"{tunnel.address}/32"
    )
