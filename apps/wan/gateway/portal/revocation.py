"""What the revocation of a gateway does to the keys of each feature."""

from apps.wan.direct.portal.services import shortcuts_end
from apps.wan.dynamic_dns.portal.services import password_revoke
from apps.wan.ipsec.portal.services import peer_secrets_remove
from apps.wan.pairs.portal import tunnels
from apps.wan.remote.portal.services import access_revoke
from nfvportal.portal.inventory.models import Device


def gateway_revoke(device: Device) -> None:
    """Stop using the keys that a stolen gateway has."""
    tunnels.gateway_revoke(device)
    gateway = device.standby_for or device
    shortcuts_end([gateway.pk])
    access_revoke(gateway)
    password_revoke(gateway)
    peer_secrets_remove(gateway=gateway)
