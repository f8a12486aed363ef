"""A gateway's IPsec peers."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Annotated, Final

from apps.wan.ipsec.engine import values
from apps.wan.lan.engine.values import parse_label
from nfvportal.common.checks import flag_of
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.common.inputs.records import OMIT, items, or_empty, record, text, whole

MAX_PEERS, MAX_TUNNELS = 32, 2
MAX_PREFIXES, MAX_PROPOSALS = 32, 8
MAX_NARROW_PAIRS: Final = 32
MAX_PEM: Final = 16_000
IKE_PORTS: Final = (500, 4500)
# The beginning of a tunnel's interface, and the one interface of all tunnels on a kernel without ESP.
INTERFACE, USERSPACE_INTERFACE = "nfvipsec", "ipsec0"
_NETWORKS: Final = items(values.parse_network, 1, MAX_PREFIXES)
_AS: Final = whole(0, 2**32 - 2)


@dataclass(frozen=True, slots=True)
class IpsecTunnel:
    """A tunnel to one address of a peer.

    Args:
        uplink: the only one that it may use; empty: the first that works.
        inside_address: the gateway's, for BGP.
    """

    number: Annotated[int, whole(1, 10**7 - 1)]
    address: Annotated[str, values.parse_endpoint]
    remote_id: Annotated[str, values.parse_identity]
    key: Annotated[str, or_empty(values.parse_key), OMIT] = field(default="", repr=False)
    uplink: Annotated[str, or_empty(interface_of), OMIT] = ""
    inside_address: Annotated[str, or_empty(values.parse_inside_address), OMIT] = ""

    @property
    def interface(self) -> str:
        """Its XFRM interface."""
        return f"{INTERFACE}{self.number}"

    @property
    def neighbour(self) -> str:
        """The peer's address in the tunnel; empty without BGP."""
        return self.inside_address and values.neighbour_of(self.inside_address)


@dataclass(frozen=True, slots=True)
class IpsecPeer:
    """A peer. Without its secret it has no tunnel, and its prefixes are unreachable.

    Args:
        prefixes: behind the peer. With BGP, it may announce these and parts of them.
        local_id: empty: the subject of the certificate.
        remote_as: 0 without BGP.
    """

    name: Annotated[str, parse_label]
    prefixes: Annotated[tuple[str, ...], _NETWORKS]
    local_prefixes: Annotated[tuple[str, ...], _NETWORKS]
    tunnels: Annotated[tuple[IpsecTunnel, ...], items(record(IpsecTunnel), 1, MAX_TUNNELS)]
    local_id: Annotated[str, or_empty(values.parse_identity)]
    ike_proposals: Annotated[tuple[str, ...], items(values.parse_ike_proposal, 1, MAX_PROPOSALS)]
    esp_proposals: Annotated[tuple[str, ...], items(values.parse_esp_proposal, 1, MAX_PROPOSALS)]
    has_narrow_selectors: Annotated[bool, flag_of, OMIT] = False
    certificate: Annotated[str, text(MAX_PEM), OMIT] = ""
    private_key: Annotated[str, text(MAX_PEM), OMIT] = field(default="", repr=False)
    ca_certificate: Annotated[str, text(MAX_PEM), OMIT] = ""
    local_as: Annotated[int, _AS, OMIT] = 0
    remote_as: Annotated[int, _AS, OMIT] = 0

    @property
    def interfaces(self) -> tuple[str, ...]:
        """Those that may carry its decrypted traffic."""
        return *(each.interface for each in self.tunnels), USERSPACE_INTERFACE


def peer_prefixes(peers: Iterable[IpsecPeer]) -> list[str]:
    """Return the prefixes behind some peers."""
    return [prefix for peer in peers for prefix in peer.prefixes]


def peer_interfaces(peers: Iterable[IpsecPeer]) -> set[str]:
    """Return the interfaces of some peers."""
    return {name for peer in peers for name in peer.interfaces}


def negotiation_matches(peers: Iterable[IpsecPeer], version: int) -> list[str]:
    """Return the nftables matches of the IKE and ESP packets that some peers send."""
    addresses = ", ".join(sorted({tunnel.address for peer in peers for tunnel in peer.tunnels}))
    protocols = (f"udp dport {{ {IKE_PORTS[0]}, {IKE_PORTS[1]} }}", "meta l4proto 50")
    return [f"ip saddr {{ {addresses} }} {each}" for each in protocols if addresses and version == 4]
