"""Changes to static routes."""

from collections.abc import Mapping
from ipaddress import ip_address, ip_network
from typing import Any, Final

from apps.wan.firewall.portal.services import former_networks_keep, other_branches_mark
from apps.wan.formats.gateway_spec import parse_unicast
from apps.wan.formats.lan_spec import MAX_ROUTES
from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.lan.engine.values import network_of
from apps.wan.routing.portal.models import StaticRoute
from apps.wan.routing.portal.services import gateway_check
from apps.wan.routing.portal.site_routes import (
    policy_users_mark,
    routing_lock,
    site_routes_refresh,
    with_peers_mark,
)
from apps.wan.shared.engine.addresses import version_of
from apps.wan.shared.engine.site_prefixes import MIN_LENGTH, containing, is_default_route
from apps.wan.uplinks.portal.models import uplink_networks
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.notations import with_prefix_length
from nfvportal.common.inputs.records import prefix
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported, with_fields

FIELDS: Final = ("prefix", "via", "is_offered")


@recorded("row")
def route_save(row: StaticRoute, fields: Mapping[str, Any], actor: Actor) -> StaticRoute:
    """Create or change a route.

    Raises:
        InvalidInputError: names the field; also if it is offered, and another site has its addresses.
    """
    with validation_reported(row):
        routing_lock()
        _clean(with_fields(row, fields, fixed=["gateway"]))
        row.save(update_fields=FIELDS if row.pk else None)
        _publish(row)
        row.refresh_from_db(fields=["accepted", "rejected"])
        if row.rejected:
            raise InvalidInputError("prefix", f"cannot be offered: {row.rejected[row.prefix]}")
    return row


@recorded("row")
def route_delete(row: StaticRoute, actor: Actor) -> None:
    """Delete a route, and withdraw it from the other sites."""
    routing_lock()
    StaticRoute.objects.filter(pk=row.pk).delete()
    lost = [
        (hub, each)
        for hub in row.gateway.pairs_a.values_list("gateway_b", flat=True)
        for each in row.accepted
    ]
    former_networks_keep(lost)
    other_branches_mark(lost)
    _publish(row)


def _clean(row: StaticRoute) -> None:
    gateway = row.gateway
    gateway_check(gateway)
    typed = with_prefix_length(row.prefix).strip()
    row.prefix = prefix(4, 6)("prefix", typed)
    if "/" not in typed and typed.endswith((".0", "::")):
        raise InvalidInputError("prefix", f"needs its length, like {typed}/{24 if '.' in typed else 64}")
    row.via = parse_unicast("via", row.via.strip())
    if is_default_route(row.prefix):
        raise InvalidInputError(
            "prefix", f"must be /{MIN_LENGTH} or longer: the Internet is reached by uplinks"
        )
    if version_of(row.via) != version_of(row.prefix):
        raise InvalidInputError("via", f"must be an IPv{version_of(row.prefix)} address, as the network is")
    rows, ports = list(gateway.lan_networks.all()), gateway.interfaces.filter(uplink=None)
    held = [
        one
        for each in rows
        if each.interface != REMOTE_INTERFACE
        for one in (each.address, each.address6)
        if one
    ]
    held += (one for each in ports for one in each.addresses)
    networks = list(dict.fromkeys(map(network_of, held)))
    if not containing(row.via, networks) or row.via in (each.partition("/")[0] for each in held):
        listed = ", ".join(networks[:8]) or "it has none"
        raise InvalidInputError("via", f"must be another machine in a network of this site ({listed})")
    around = ip_network(containing(row.via, networks))
    if around.num_addresses > 2 and ip_address(row.via) in (around[0], around[-1]):
        raise InvalidInputError("via", f"must not be the first or last address of {around}")
    networks += (str(each.network) for _, each in uplink_networks(gateway))
    if own := containing(row.prefix, [*networks, *(one for each in rows for one in each.prefixes)]):
        raise InvalidInputError("prefix", f"is part of the gateway's own network {own}")
    for peer in gateway.ipsec_peers.all():
        if containing(row.prefix, peer.prefixes):
            raise InvalidInputError("prefix", f"is behind the IPsec peer {peer}")
    others = gateway.static_routes.exclude(pk=row.pk).values_list("prefix", flat=True)
    if row.prefix in others:
        raise InvalidInputError("prefix", f"{gateway} has a route to it already")
    if len(others) >= MAX_ROUTES:
        raise InvalidInputError("gateway", f"can have at most {MAX_ROUTES} static routes")
    fields_clean(row)


def _publish(row: StaticRoute) -> None:
    site_routes_refresh([row.gateway_id])
    with_peers_mark([row.gateway_id])
    policy_users_mark([row.gateway_id])
