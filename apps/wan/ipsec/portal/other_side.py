"""The values that the peer's administrator needs, from that side's point of view."""

from collections.abc import Iterator
from ipaddress import ip_interface

from apps.wan.ipsec.engine.values import ESP_REKEY_S, IKE_REKEY_S, neighbour_of, proposal_text
from apps.wan.ipsec.portal.certificates import certificates_of, subject_of
from apps.wan.ipsec.portal.models import CERTIFICATE, IpsecPeer, Tunnel
from apps.wan.ipsec.portal.specs import local_id_of
from apps.wan.routing.portal.models import GatewayRouting
from apps.wan.shared.engine.addresses import parse_shared
from apps.wan.standby.portal.models import Standby

Value = tuple[str, list[str]]


def values_for_peer(peer: IpsecPeer) -> Iterator[Value]:
    """Yield labels, each with its lines."""
    addresses = _public_addresses(peer)
    yield "Protocol", ["IKEv2, ESP in tunnel mode, NAT traversal"]
    for number, tunnel in enumerate(peer.tunnels, 1):
        of = f", tunnel {number}" if peer.second_address else ""
        yield from ((label + of, lines) for label, lines in _of_tunnel(tunnel, addresses))
    if peer.authentication == CERTIFICATE:
        own = certificates_of("certificate", peer.certificate)[0]
        yield "Our identity", [peer.local_id or subject_of(own)]
        issuer = own.issuer.rfc4514_string()
        yield (
            "Authentication",
            [f"Certificates. Ours is from {issuer}, and expires on {own.not_valid_after_utc:%F}."],
        )
    else:
        yield "Our identity", [local_id_of(peer, peer.gateway)]
        yield "Authentication", ["Pre-shared key. It is not shown here; send it separately."]
    yield "Our networks", peer.local_prefixes
    yield "Your networks", peer.prefixes
    narrow = "Policy-based: one child SA for each pair of networks"
    yield (
        "Traffic selectors",
        [narrow if peer.has_narrow_selectors else "Route-based: 0.0.0.0/0 on both sides"],
    )
    yield "IKE proposals", list(map(proposal_text, peer.ike_proposals))
    yield "ESP proposals", list(map(proposal_text, peer.esp_proposals))
    yield (
        "Rekeying",
        [f"IKE after {IKE_REKEY_S:,} s, ESP after {ESP_REKEY_S:,} s. Your lifetimes may differ."],
    )
    if peer.remote_as:
        yield "Our AS", [str(peer.local_as)]
        yield "Your AS", [str(peer.remote_as)]


def _of_tunnel(tunnel: Tunnel, addresses: dict[str, str]) -> Iterator[Value]:
    yield "Our addresses", [text for port, text in addresses.items() if tunnel.uplink in ("", port)]
    yield "Your address", [tunnel.address]
    yield "Your identity", [tunnel.remote_id]
    if tunnel.inside_address:
        yield "Our inside address", [tunnel.inside_address]
        yield "Your inside address", [f"{neighbour_of(tunnel.inside_address)}/30"]


def _public_addresses(peer: IpsecPeer) -> dict[str, str]:
    """Return uplink -> its public address, as far as the portal knows it."""
    gateway = peer.gateway
    routing = GatewayRouting.objects.filter(gateway=gateway).first() or GatewayRouting()
    standby = Standby.objects.filter(gateway=gateway).first()
    shared = parse_shared("addresses", standby.addresses) if standby else ()
    found = {}
    for uplink in gateway.uplinks.select_related("interface").order_by("interface__name"):
        port = uplink.interface.name
        held = [address for name, address in shared if name == port] or uplink.interface.addresses
        own = (each.ip for each in map(ip_interface, (one for one in held if ":" not in one)))
        known = routing.public_address_of(port) or next((str(each) for each in own if each.is_global), "")
        found[port] = (
            f"{known} ({port})" if known else f"Unknown ({port}): enter its public address on the WAN tab"
        )
    return found
