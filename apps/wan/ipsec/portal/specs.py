"""The IPsec peers in the spec of a gateway."""

from collections.abc import Iterable

from apps.wan.formats import ipsec_spec
from apps.wan.ipsec.portal.models import CERTIFICATE, IpsecPeer
from nfvportal.portal.inventory.models import Device


def local_id_of(peer: IpsecPeer, gateway: Device) -> str:
    """Return the gateway's identity, which no uplink or standby changes; empty for its certificate's subject."""
    return peer.local_id or ("" if peer.authentication == CERTIFICATE else gateway.name)


def peer_specs(peers: Iterable[IpsecPeer], gateway: Device) -> tuple[ipsec_spec.IpsecPeer, ...]:
    """Return the specs of a gateway's peers, without a query."""
    return tuple(
        ipsec_spec.IpsecPeer(
            name=peer.name,
            prefixes=tuple(peer.prefixes),
            local_prefixes=tuple(peer.local_prefixes),
            tunnels=tuple(
                ipsec_spec.IpsecTunnel(
                    number=each.number,
                    address=each.address,
                    remote_id=each.remote_id,
                    key=peer.secret(f"{each.stem}key"),
                    uplink=each.uplink,
                    inside_address=each.inside_address,
                )
                for each in peer.tunnels
            ),
            local_id=local_id_of(peer, gateway),
            ike_proposals=tuple(peer.ike_proposals),
            esp_proposals=tuple(peer.esp_proposals),
            has_narrow_selectors=peer.has_narrow_selectors,
            certificate=peer.certificate,
            private_key=peer.secret("private_key"),
            ca_certificate=peer.ca_certificate,
            local_as=peer.local_as if peer.remote_as else 0,
            remote_as=peer.remote_as or 0,
        )
        for peer in peers
    )
