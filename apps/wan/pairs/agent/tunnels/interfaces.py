"""Tunnels of links: one interface per link, whose ends have private addresses.

The headquarters listens at one address, on a port of the link's own, and learns from what arrives where the branch is:
behind NAT, and now and then elsewhere. ``routes.py`` keeps each tunnel on its own provider.

Where the kernel has no WireGuard, ``wireguard-go`` does its work. The private key is made here and never leaves the
device. That is for the Internet; VXLAN is for providers that one trusts, where both ends have fixed addresses.
"""

import logging
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from ipaddress import ip_interface
from pathlib import Path
from typing import Final

from apps.wan.formats.pair_spec import TUNNEL_NAME, GatewayLink, Tunnel
from apps.wan.pairs.agent.tunnels.routes import TunnelPath, TunnelRoutes
from apps.wan.pairs.engine.tunnel_retries import TunnelRetries
from apps.wan.shared.agent import wireguard
from apps.wan.shared.agent.part import TunnelFacts
from apps.wan.shared.agent.wireguard import Peer, Settings
from apps.wan.shared.engine.addresses import version_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import run_program
from nfvportal.datapath.linux.netlink import Link, Netlink
from nfvportal.datapath.linux.nftables import FAMILIES, NftTable
from nfvportal.datapath.linux.numbers import MSS_CLAMP
from nfvportal.datapath.linux.policy_routes import LEAST_MTU_6
from nfvportal.datapath.linux.repairs import record_check
from nfvportal.datapath.linux.sysctls import loosen_filters

logger = logging.getLogger(__name__)
# What WireGuard adds to a packet, over IPv6; VXLAN adds less.
OVERHEAD_BYTES: Final = 80
# Of IP and TCP, by version.
HEADER_BYTES: Final = {4: 40, 6: 60}
KEEPALIVE_S: Final = 25
# Two ends that hear each other shake hands every two minutes.
FRESH_S: Final = 180.0
FILTER: Final = "nfvportal_wan_mss"
MAX_PROBLEM_LENGTH: Final = 300


@dataclass(frozen=True, slots=True)
class _Held:
    """What the kernel holds at the start of a pass; ``addresses`` are (interface number, address with length)."""

    interfaces: Mapping[str, Link]
    addresses: Collection[tuple[int, str]]
    settings: Mapping[str, Settings]

    def mtu_bytes(self, link: GatewayLink, tunnel: Tunnel) -> int:
        """Return the MTU that a tunnel should have; without its underlay the one that it has, or 0."""
        if underlay := self.interfaces.get(tunnel.underlay):
            return max(underlay.mtu_bytes - OVERHEAD_BYTES, LEAST_MTU_6 if link.peer6 else 0)
        return self.interfaces[link.interface].mtu_bytes if link.interface in self.interfaces else 0

    def peer(self, link: GatewayLink, tunnel: Tunnel) -> Peer:
        """Return the state of a tunnel's configured peer."""
        peers = self.settings.get(link.interface, Settings()).peers
        return next((peer for peer in peers if peer.key == tunnel.peer_key), Peer(""))


def _delete_others(interfaces: Collection[str], links: Collection[GatewayLink]) -> None:
    kept = {link.interface for link in links if link.tunnel}
    for name in filter(TUNNEL_NAME.fullmatch, set(interfaces) - kept):
        _ip(f"link delete {name}")


class Tunnels:
    """Keeps the tunnels of a gateway. Its calls wait for commands: none is for the probing thread."""

    def __init__(self) -> None:
        self._key_path = Path()
        self._public_key = ""
        self._routes = TunnelRoutes()
        self._clamps = NftTable(FILTER)
        self._to_renew: set[str] = set()
        self._to_retry: set[str] = set()
        self._retries = TunnelRetries()
        self._last_endpoints: dict[Tunnel, str] = {}
        self.facts: tuple[TunnelFacts, ...] = ()

    def reconcile(self, links: Collection[GatewayLink], key_path: Path) -> None:
        """Make the tunnels of these links, and no others. One that fails does not hold up the rest.

        Args:
            links: all of the site pairs that have a tunnel: TCP on the others must fit into it when it moves there.
            key_path: of their private key, which is made when there is none.

        Raises:
            InvalidInputError: the device lacks a program; says which.
            OSError: a command failed.
        """
        wanted = {link: link.tunnel for link in links if link.tunnel}
        is_encrypted = any(not tunnel.source for tunnel in wanted.values())
        if is_encrypted and key_path != self._key_path:
            self._public_key, self._key_path = wireguard.public_key(key_path), key_path
        with Netlink() as kernel:
            addresses = {(each.oif, each.address) for each in kernel.addresses(0)}
            held = _Held(kernel.links(), addresses, wireguard.read_all() if is_encrypted else {})
        _delete_others(held.interfaces, wanted)
        self._last_endpoints = {
            tunnel: held.peer(link, tunnel).endpoint or self._last_endpoints.get(tunnel, "")
            for link, tunnel in wanted.items()
        }
        # These come first: WireGuard repeats a lost handshake only after 5 s.
        paths = self._routes.ensure(wanted.values(), held.interfaces)
        loosen_filters({tunnel.underlay for tunnel in wanted.values()})
        facts, lacking = [], None
        for link, tunnel in wanted.items():
            problem = paths[tunnel].problem
            try:
                self._ensure(link, tunnel, paths[tunnel], held)
            except InvalidInputError as error:
                lacking, problem = error, error.limit
            except OSError as error:
                logger.warning("%s has no tunnel: %s", link.name, error)
                problem = problem or f"{link.interface} cannot be configured: {' '.join(str(error).split())}"
            if problem or not tunnel.source:
                facts.append(self._facts(link, tunnel, held.peer(link, tunnel), problem[:MAX_PROBLEM_LENGTH]))
        self.facts = tuple(facts)
        mtu_bytes = min(filter(None, (held.mtu_bytes(*each) for each in wanted.items())), default=0)
        self._clamps.ensure(
            _clamps(sorted({link.interface for link in links}), mtu_bytes) if mtu_bytes else ""
        )
        if lacking is not None:
            raise lacking

    def release_others(self, links: Collection[GatewayLink]) -> None:
        """Delete the tunnels of all other links. Errors as of ``reconcile``."""
        with Netlink() as kernel:
            _delete_others(kernel.links(), links)

    def renew(self, links: Collection[GatewayLink], failed: Collection[str]) -> None:
        """Select the tunnels that the next ``reconcile`` tries to revive.

        Args:
            links: a branch starts a new handshake on these. The headquarters' other gateway knows neither the session
                nor where the branch is, and WireGuard itself would wait for 15 s.
            failed: interfaces that carry no probes. Now and then a branch changes their source port, because a
                carrier's NAT may have stopped passing this one flow. A headquarters forgets the time of the last
                handshake, because WireGuard ignores a peer whose clock has gone back.
        """
        self._to_renew = {link.interface for link in links if link.tunnel and link.tunnel.endpoint}
        self._to_retry = self._retries.due(failed, time.monotonic())

    def _ensure(self, link: GatewayLink, tunnel: Tunnel, path: TunnelPath, held: _Held) -> None:
        if not (mtu_bytes := held.mtu_bytes(link, tunnel)):
            return
        is_intact = _ensure_interface(link, tunnel, mtu_bytes, held)
        if not tunnel.source:
            is_intact &= self._ensure_wireguard(link.interface, tunnel, path, held)
        wanted = link, tunnel, mtu_bytes, path.mark, self._public_key
        record_check(f"tunnel {link.interface}", wanted, is_intact=is_intact)

    def _ensure_wireguard(self, name: str, tunnel: Tunnel, path: TunnelPath, held: _Held) -> bool:
        """Set keys, port, mark and peer; return whether they were correct already."""
        found = held.settings.get(name, Settings()) if name in held.interfaces else Settings()
        if tunnel.endpoint:
            port, peer = found.port, Peer(tunnel.peer_key, _called(tunnel), KEEPALIVE_S)
        else:
            # A recreated interface calls the branch, which would notice the lost session only after 15 s.
            port, peer = tunnel.port, Peer(tunnel.peer_key, self._last_endpoints[tunnel])
        wanted = Settings(self._public_key, port, path.mark, [peer] if peer.key else [])
        is_retried = name in self._to_retry and bool(found.peers) and not path.problem
        if is_retried and tunnel.endpoint:
            wireguard.change_port(name)
            logger.info("changed the source port of tunnel %s", name)
        has_old_handshake = is_retried and not tunnel.endpoint and found.peers[0].handshake_at_s
        # While its route was missing, a branch may have cached another provider's source address.
        if (
            found != wanted
            or name in self._to_renew
            or has_old_handshake
            or (path.is_new and tunnel.endpoint)
        ):
            wireguard.configure(name, found, wanted, self._key_path)
            logger.info("configured tunnel %s over %s", name, tunnel.underlay)
        # WireGuard itself moves the endpoint to the source of any valid packet, so a different one is no damage.
        return replace(found, peers=[replace(each, endpoint=peer.endpoint) for each in found.peers]) == wanted

    def _facts(self, link: GatewayLink, tunnel: Tunnel, peer: Peer, problem: str) -> TunnelFacts:
        is_up = not problem and time.time() - peer.handshake_at_s < FRESH_S
        key = "" if tunnel.source else self._public_key
        # A headquarters behind NAT calls from its public address. A branch has a route only to the configured one.
        endpoint = _called(tunnel) if tunnel.endpoint and peer.endpoint else peer.endpoint
        return TunnelFacts(link.name, key, is_up, endpoint, peer.handshake_at_s, problem)


def _called(tunnel: Tunnel) -> str:
    """Return the address and port to which a branch connects, as ``wg`` prints them."""
    host = f"[{tunnel.endpoint}]" if version_of(tunnel.endpoint) == 6 else tunnel.endpoint
    return f"{host}:{tunnel.port}"


def _ensure_interface(link: GatewayLink, tunnel: Tunnel, mtu_bytes: int, held: _Held) -> bool:
    """Create a tunnel's interface, and set its state and addresses; return whether all was correct already."""
    name, found, commands = link.interface, held.interfaces.get(link.interface), []
    if tunnel.source:
        ends = f"id {tunnel.port} local {tunnel.source} remote {tunnel.endpoint} dev {tunnel.underlay}"
        if found is None or found.alias != ends:
            _create_vxlan(name, tunnel.port, ends, is_there=found is not None)
            found = None
    elif found is None:
        wireguard.create(name)
    if found is None or not found.is_up or found.mtu_bytes != mtu_bytes:
        commands.append(f"link set {name} mtu {mtu_bytes} up")
    addresses = {f"{link.local}/31": ""}
    if link.peer6:
        addresses[str(ip_interface(f"fe80::{link.local}/64"))] = "nodad"
    for address, flags in addresses.items():
        if found is None or (found.index, address) not in held.addresses:
            commands.append(f"address replace {address} dev {name} {flags}")
    for command in commands:
        _ip(command)
    return not commands


def _create_vxlan(name: str, port: int, ends: str, *, is_there: bool) -> None:
    """Create an interface whose alias records its ends. A site's standby gateway derives the same MAC address."""
    if is_there:
        _ip(f"link delete {name}")
    mac = f"02:4e:46:{port.to_bytes(2).hex(':')}:0{name[-1]}"
    _ip(f"link add {name} address {mac} type vxlan {ends} dstport {port} tos inherit nolearning")
    _ip(f"link set {name} alias", ends)


def _clamps(interfaces: Sequence[str], mtu_bytes: int) -> str:
    """Return the tables that limit TCP segments to what fits into every tunnel, whichever link they use."""
    names = ", ".join(f'"{name}"' for name in interfaces)
    return "\n".join(
        f"table {family} {FILTER} {{\nchain {match}_sites {{\n{MSS_CLAMP}\n"
        f"{match} {{ {names} }} tcp flags & (syn|rst) == syn "
        f"tcp option maxseg size set {mtu_bytes - HEADER_BYTES[version]}\n}}\n}}"
        for version, family in FAMILIES.items()
        for match in ("iifname", "oifname")
    )


def _ip(command: str, *more: str) -> None:
    run_program("ip", *command.split(), *more)
