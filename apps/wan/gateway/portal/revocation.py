"""What the revocation of a gateway does to the keys of each feature."""

from apps.wan.ipsec.portal.services import peer_secrets_remove
from apps.wan.pairs.portal import tunnels
from nfvportal.portal.inventory.models import Device


def gateway_revoke(device: Device) -> None:
    """Stop using the keys that a stolen gateway has."""
    tunnels.gateway_revoke(device)
    peer_secrets_remove(gateway=device.standby_for or device)
