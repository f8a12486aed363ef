"""The nftables rules that keep the prefixes of peers in their tunnels. ``zones`` decides what passes there."""

from collections.abc import Collection, Iterator
from typing import Final

from apps.wan.formats.ipsec_spec import IpsecPeer, peer_interfaces, peer_prefixes
from apps.wan.ipsec.agent.interfaces import MTU_BYTES
from apps.wan.shared.agent.nft import interface_set, prefix_set
from nfvportal.datapath.linux.nftables import chain, listed, quoted
from nfvportal.datapath.linux.numbers import IPSEC_CLAMP, IPSEC_INBOUND, IPSEC_OUTBOUND

TABLE: Final = "nfvportal_wan_ipsec"
# The flags come first: they cost less than a lookup, and rule out nearly every packet.
_CLAMPS: Final = tuple(
    f"tcp flags & (syn | rst) == syn {side} @tunnels tcp option maxseg size set {MTU_BYTES - 40}"
    for side in ("iifname", "oifname")
)


def ipsec_tables(peers: Collection[IpsecPeer], modems: Collection[str], table: str = TABLE) -> str:
    """Return the tables; empty without peers.

    Args:
        modems: the networks of uplinks that overlap a peer's. The gateway itself must go on using them.
    """
    if not peers:
        return ""
    clamp = chain("clamp", IPSEC_CLAMP, *_CLAMPS)
    parts = (
        prefix_set("peers", 4, peer_prefixes(peers)),
        prefix_set("modems", 4, modems),
        interface_set("tunnels", peer_interfaces(peers)),
        chain("from_tunnel", "", *_from_tunnel(peers)),
        chain(
            "inbound",
            IPSEC_INBOUND,
            "iifname @tunnels goto from_tunnel",
            "ip saddr != @peers accept",
            "ip saddr @modems fib daddr type { local, broadcast, multicast } accept",
            'iifname != "lo" drop comment "traffic from an IPsec peer must arrive encrypted"',
        ),
        clamp * (table == TABLE),  # a guard cannot hold it
        chain(
            "outbound",
            IPSEC_OUTBOUND,
            "ip daddr != @peers accept",
            "oifname @tunnels accept",
            "rt ipsec exists accept",  # from the tunnel, the packet comes again on its way to being encrypted
            "ip daddr @modems fib saddr type local accept",
            'oifname != "lo" drop comment "traffic to an IPsec peer must not leave unencrypted"',
        ),
    )
    no_ipv6 = chain("inbound", IPSEC_INBOUND, f"iifname {quoted(peer_interfaces(peers))} drop")
    return "\n".join([f"table ip {table} {{", *parts, "}", f"table ip6 {table} {{", no_ipv6, "}\n"])


def _from_tunnel(peers: Collection[IpsecPeer]) -> Iterator[str]:
    """Route-based selectors admit any source."""
    for peer in peers:
        sources = [*peer.prefixes, *filter(None, (each.neighbour for each in peer.tunnels))]
        yield f"iifname {quoted(peer.interfaces)} ip saddr {listed(sources)} accept"
    yield 'drop comment "the source is not a network of this IPsec peer"'
