"""Changes to the routing settings of a gateway and to its BGP neighbours."""

import re
from collections.abc import Mapping
from typing import Any, Final

from apps.wan.firewall.portal.services import other_branches_mark
from apps.wan.formats.gateway_spec import MAX_NEIGHBOURS, parse_password, parse_unicast
from apps.wan.routing.portal.bgp_sessions import alarm_key
from apps.wan.routing.portal.models import BgpNeighbour, GatewayRouting
from apps.wan.routing.portal.site_routes import routing_lock, site_routes_refresh, with_peers_mark
from apps.wan.standby.portal.models import standbys_among
from nfvportal.common.checks import list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import can_unseal, seal
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.bulk import defer
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported, with_fields

SETTINGS: Final = ("connects_branches", "direct_tunnels", "public_addresses")
NEIGHBOUR_FIELDS: Final = (
    *("address", "remote_as", "local_as"),
    *("allowed_prefixes", "max_prefixes", "announces_default"),
)
MAX_PUBLIC_ADDRESSES: Final = 32
_DNS_NAME: Final = re.compile(r"(?=.{1,253}\Z)([a-z0-9][a-z0-9-]{0,62}\.)+[a-z][a-z0-9-]{0,62}\.?")


@recorded("routing")
def routing_save(routing: GatewayRouting, fields: Mapping[str, Any], actor: Actor) -> GatewayRouting:
    """Create or change the routing settings of a gateway.

    Raises:
        InvalidInputError: names the field.
    """
    with validation_reported(routing):
        _assign(routing, fields)
        routing.public_addresses = _public_addresses(routing.gateway, routing.public_addresses)
        routing.save(update_fields=SETTINGS if routing.pk else None)
        _publish(routing)
    return routing


@recorded("neighbour")
def neighbour_save(neighbour: BgpNeighbour, fields: Mapping[str, Any], actor: Actor) -> BgpNeighbour:
    """Create or change a BGP neighbour. Without ``password`` in the fields, the stored one stays.

    Raises:
        InvalidInputError: names the field.
    """
    with validation_reported(neighbour):
        _assign(neighbour, {name: value for name, value in fields.items() if name != "password"})
        neighbour.address = parse_unicast("address", neighbour.address)
        neighbour.allowed_prefixes = neighbour.allowed_prefixes or []
        fields_clean(neighbour)
        others = neighbour.gateway.bgp_neighbours.exclude(pk=neighbour.pk).values_list("address", flat=True)
        if neighbour.address in others:
            raise InvalidInputError("address", f"is already a neighbour of {neighbour.gateway}")
        if len(others) >= MAX_NEIGHBOURS:
            raise InvalidInputError("gateway", f"can have at most {MAX_NEIGHBOURS} BGP neighbours")
        stored = BgpNeighbour.objects.filter(pk=neighbour.pk).exclude(password_sealed="")
        # Another peer could guess the password offline, from the signatures that it receives.
        if "password" not in fields and stored.exclude(address=neighbour.address).exists():
            raise InvalidInputError("password", "must be given again when the address changes")
        if "password" in fields and _is_new(parse_password("password", fields["password"]), neighbour):
            neighbour.password_sealed = seal(fields["password"]) if fields["password"] else ""
        neighbour.save(update_fields=[*NEIGHBOUR_FIELDS, "password_sealed"] if neighbour.pk else None)
        _publish(neighbour)
    neighbour.refresh_from_db(fields=["accepted", "rejected"])
    return neighbour


def _is_new(password: str, neighbour: BgpNeighbour) -> bool:
    return password != (neighbour.password if can_unseal(neighbour.password_sealed) else "")


@recorded("row")
def routing_delete(row: GatewayRouting | BgpNeighbour, actor: Actor) -> None:
    """Restore a gateway's default settings, or delete a neighbour and withdraw its prefixes."""
    routing_lock()
    if isinstance(row, BgpNeighbour):
        alarms_clear_where(about=alarm_key(row))
        hubs = row.gateway.pairs_a.values_list("gateway_b", flat=True)
        defer(other_branches_mark, [(hub, prefix) for hub in hubs for prefix in row.accepted])
    row.delete()
    _publish(row)


def _assign(row: GatewayRouting | BgpNeighbour, fields: Mapping[str, Any]) -> None:
    routing_lock()
    gateway_check(with_fields(row, fields, fixed=["gateway"]).gateway)


def gateway_check(*gateways: Device) -> None:
    """Raise ``InvalidInputError`` for a device that cannot have a gateway's settings."""
    standby_ids = standbys_among({gateway.pk for gateway in gateways})
    for gateway in gateways:
        if "wan.gateway" not in gateway.roles:
            raise InvalidInputError(
                "gateway", f"{gateway} needs the role wan.gateway; assign it in the inventory"
            )
        if gateway.pk in standby_ids:
            raise InvalidInputError("gateway", f"{gateway} is a standby gateway: select its primary")


def _publish(row: GatewayRouting | BgpNeighbour) -> None:
    defer(site_routes_refresh, [row.gateway_id])
    defer(with_peers_mark, [row.gateway_id])


def parse_public_host(field: str, host: str) -> str:
    """Return the address or DNS name at which others reach a gateway. Raises ``InvalidInputError``."""
    try:
        return host.lower() if _DNS_NAME.fullmatch(host.lower()) else parse_unicast(field, host)
    except InvalidInputError as error:
        limit = "must be an address or a DNS name like hq.example.com, without a port or prefix length"
        raise InvalidInputError(field, f"{host[:70]!r} {limit}") from error


def _public_addresses(gateway: Device, value: object) -> list[str]:
    field = "public_addresses"
    names = list(gateway.interfaces.values_list("name", flat=True))
    hosts: dict[str, str] = {}
    for item in list_of(field, [value] if isinstance(value, str) else value, 0, MAX_PUBLIC_ADDRESSES):
        interface, _, host = str(item).rpartition("=")
        if interface and interface not in names:
            raise InvalidInputError(field, f"{gateway} has no interface {interface[:20]!r} in the inventory")
        if interface in hosts:
            raise InvalidInputError(field, "must have one entry per interface, like wan1=203.0.113.2")
        hosts[interface] = parse_public_host(field, host)
    return [f"{interface}={host}" if interface else host for interface, host in hosts.items()]
