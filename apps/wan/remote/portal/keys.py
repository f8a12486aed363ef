"""Keys of WireGuard, and the file with which a device connects."""

from base64 import b64decode, b64encode
from ipaddress import collapse_addresses, ip_network
from typing import Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from apps.wan.formats.remote_spec import MTU_BYTES
from apps.wan.lan.portal.models import LanSettings
from apps.wan.remote.portal.models import RemoteAccess, RemoteDevice
from apps.wan.routing.portal.specs import RoutingSpecs
from apps.wan.shared.engine.addresses import EVERYWHERE, of_version
from apps.wan.shared.engine.site_prefixes import is_default_route
from apps.wan.shared.portal.ownership import home_prefixes
from nfvportal.portal.accounts.sealing import unseal

# Keeps the device's NAT open, and shows the gateway that it is there.
KEEPALIVE_S: Final = 25


def new_private_key() -> str:
    """Return a random key."""
    return b64encode(X25519PrivateKey.generate().private_bytes_raw()).decode()


def public_key_of(private_key: str) -> str:
    """Return the public key of a private one."""
    key = X25519PrivateKey.from_private_bytes(b64decode(private_key))
    return b64encode(key.public_key().public_bytes_raw()).decode()


def device_file(device: RemoteDevice, private_key: str) -> str:
    """Return the file for the WireGuard apps and ``wg-quick``. Without a private key, the owner fills that in."""
    access = device.access
    host = f"[{access.endpoint}]" if ":" in access.endpoint else access.endpoint
    lines = (
        "[Interface]",
        f"PrivateKey = {private_key}",
        f"Address = {device.address}/32",
        f"DNS = {', '.join(_name_service(access))}",
        f"MTU = {MTU_BYTES}",
        "",
        "[Peer]",
        f"PublicKey = {public_key_of(unseal(access.key_sealed))}",
        f"Endpoint = {host}:{access.port_of(access.key_number)}",
        f"AllowedIPs = {', '.join(_tunnelled(access))}",
        f"PersistentKeepalive = {KEEPALIVE_S}",
    )
    return "".join(f"{line}\n" for line in lines)


def _name_service(access: RemoteAccess) -> list[str]:
    """Return the name servers, and the domain to search."""
    settings = LanSettings.objects.filter(gateway=access.gateway_id).first() or LanSettings()
    if not settings.has_resolver:
        return list(settings.name_servers)
    return [access.network.address.partition("/")[0], settings.domain]


def _tunnelled(access: RemoteAccess) -> list[str]:
    """A full tunnel takes IPv6 too, which would otherwise pass beside it."""
    if access.is_full_tunnel:
        return list(EVERYWHERE.values())
    prefixes = list(home_prefixes(access.gateway.site_id))
    pairs = list(access.gateway.pairs_a.prefetch_related("subnets"))
    routing = RoutingSpecs({access.gateway_id, *(pair.gateway_b_id for pair in pairs)})
    prefixes += [each for pair in pairs for each in (*pair.remote_prefixes, *routing.routed(pair))]
    own = [access.network.prefixes[0]]
    prefixes += [
        each for peer in routing.ipsec_peers[access.gateway_id] if peer.serves(own) for each in peer.prefixes
    ]
    networks = [ip_network(each) for each in of_version(4, prefixes) if not is_default_route(each)]
    return [str(each) for each in collapse_addresses(networks)]  # type: ignore[type-var]  # of one version
