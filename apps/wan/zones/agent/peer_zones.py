"""The zones of IPsec peers. Each is closed in both directions, also to a rule that allows ``any``."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from apps.wan.formats.ipsec_spec import (
    IKE_PORTS,
    IpsecPeer,
    negotiation_matches,
    peer_interfaces,
    peer_prefixes,
)
from apps.wan.formats.lan_spec import LanSpec
from apps.wan.shared.agent.nft import interface_set
from apps.wan.shared.engine.site_prefixes import containing, supernets
from apps.wan.zones.engine.rules import Endpoint, ZoneRule
from nfvportal.common.inputs.groups import prefixes_in
from nfvportal.datapath.linux.nftables import listed

BGP_PORT: Final = 179


@dataclass(frozen=True, slots=True)
class PeerZones:
    """What peers add to the rules and verdicts. A peer's tunnels pass only sources in its own prefixes."""

    peers: Collection[IpsecPeer] = ()

    @property
    def prefixes(self) -> list[str]:
        """Those behind all peers."""
        return peer_prefixes(self.peers)

    @property
    def interfaces(self) -> set[str]:
        """Those of all tunnels."""
        return peer_interfaces(self.peers)

    def name_at(self, address: str) -> str:
        """Return the peer that an address or prefix is behind; empty if there is none."""
        return next((peer.name for peer in self.peers if containing(address, peer.prefixes)), "")

    def may_match(self, rule: ZoneRule, endpoint: Endpoint, lan: LanSpec) -> bool:
        """Whether an end of a rule can apply to a peer's host. To allow, it must name the peer or its addresses.

        A group must have no member that is wider than a peer's network.
        """
        if endpoint.kind == "peer" or rule.action == "deny":
            return True
        return _lists_hosts(prefixes_in(lan.members_of(endpoint)), tuple(self.prefixes))

    def is_needed(self, client: str, protocol: str, port: int) -> bool:
        """Whether ``needed`` matches a connection to the gateway."""
        tunnels = [tunnel for peer in self.peers for tunnel in peer.tunnels]
        if (protocol, port) == ("tcp", BGP_PORT):
            return any(client == each.neighbour for each in tunnels)
        is_ipsec = protocol == "ip:50" or (protocol == "udp" and port in IKE_PORTS)
        return is_ipsec and any(client == each.address for each in tunnels)

    def sets(self) -> Iterator[str]:
        """Yield the sets that the other matches use."""
        if self.peers:
            yield interface_set("peer_tunnels", self.interfaces)

    def needed(self, version: int) -> Iterator[str]:
        """Yield the matches of the gateway's ports that no rule closes."""
        yield from negotiation_matches(self.peers, version)
        neighbours = [each.neighbour for peer in self.peers for each in peer.tunnels if each.neighbour]
        if neighbours and version == 4:
            yield f"iifname @peer_tunnels ip saddr {listed(neighbours)} tcp dport {BGP_PORT}"

    def closed(self, *interfaces: str) -> list[str]:
        """Return the denials of what no rule has allowed, for ``iifname`` or ``oifname``."""
        return [f"{each} @peer_tunnels goto peer" for each in interfaces if self.peers]

    def matches(self, name: str, interface: str, address: str) -> list[str]:
        """Return the alternatives of ``peer:NAME`` at one end of a packet."""
        return [
            f"{interface} @peer_tunnels {address} {listed(peer.prefixes)}"
            for peer in self.peers
            if peer.name == name
        ]

    def unnamed(self, rule: ZoneRule, client: str, server: str, lan: LanSpec) -> str:
        """Return the match that keeps a rule from the peers that it may not apply to."""
        ends = ((rule.source, client), (rule.destination, server)) if self.peers else ()
        return " ".join(
            f"{interface}name != @peer_tunnels"
            for endpoint, interface in ends
            if endpoint.kind != "gateway" and not self.may_match(rule, endpoint, lan)
        )


@lru_cache(maxsize=4096)
def _lists_hosts(prefixes: tuple[str, ...], behind_peers: tuple[str, ...]) -> bool:
    is_wider = any(not (supernets(own) - {own}).isdisjoint(prefixes) for own in behind_peers)
    return not is_wider and any(containing(each, behind_peers) for each in prefixes)
