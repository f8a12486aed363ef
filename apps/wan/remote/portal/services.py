"""Changes to remote access and its groups. Each raises ``InvalidInputError``, which names the field."""

from collections.abc import Mapping
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import transaction

from apps.wan.formats.direct_spec import DIRECT_PORT, DIRECT_PROBE_PORT
from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.forwards.portal.services import forwards_check
from apps.wan.lan.engine.values import parse_label
from apps.wan.lan.portal.models import ZonePolicy
from apps.wan.remote.portal.keys import new_private_key
from apps.wan.remote.portal.models import PeopleGroup, RemoteAccess
from apps.wan.routing.portal.services import gateway_check, parse_public_host
from apps.wan.standby.portal.services import with_standbys_mark
from apps.wan.zones.engine.rules import rules_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import seal
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.models import TUNNEL_PORTS, Device
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported, with_fields

ACCESS_FIELDS: Final = ("endpoint", "port", "is_full_tunnel", "lifetime_days", "is_self_service")
# DNS, DHCP, IPsec, the standby, probes and direct tunnels.
_TAKEN_PORTS: Final = frozenset(
    {53, 67, 68, 500, 4500, 3780, 3781, 3784, *range(DIRECT_PROBE_PORT, DIRECT_PORT + 1)}
)


@recorded("access")
def access_save(access: RemoteAccess, fields: Mapping[str, Any], actor: Actor) -> RemoteAccess:
    """Turn remote access on, with a new key, or change it. Fields that are left out stay."""
    with validation_reported(access):
        gateway = with_fields(access, fields, fixed=["gateway"]).gateway
        gateway_check(gateway)
        if not gateway.lan_networks.filter(interface=REMOTE_INTERFACE).exists():
            limit = (
                f"first give {gateway} an isolated network without DHCP on the interface {REMOTE_INTERFACE}"
            )
            raise InvalidInputError("gateway", limit)
        access.endpoint = parse_public_host("endpoint", access.endpoint.strip())
        if any(port in _TAKEN_PORTS or port in TUNNEL_PORTS for port in (access.port, access.port + 1)):
            raise InvalidInputError(
                "port", "the gateway needs this port or the next one itself; select another"
            )
        access.key_sealed = access.key_sealed or seal(new_private_key())
        fields_clean(access)
        access.save(update_fields=ACCESS_FIELDS if access.pk else None)
        forwards_check(gateway)
        with_standbys_mark([gateway.pk])
    return access


@recorded("access")
def access_delete(access: RemoteAccess, actor: Actor) -> None:
    """Turn remote access off, and delete its key and all its devices."""
    RemoteAccess.objects.filter(pk=access.pk).delete()
    with_standbys_mark([access.gateway_id])


@transaction.atomic
def key_replace(*, access: RemoteAccess, actor: Actor, keeps_former: bool = True) -> None:
    """Make a new key, on the other port. Devices may keep the present one until they have new files."""
    access = RemoteAccess.objects.select_for_update().get(pk=access.pk)
    access.former_key_sealed = access.key_sealed if keeps_former else ""
    access.key_sealed, access.key_number = seal(new_private_key()), access.key_number + 1
    access.save(update_fields=["key_sealed", "former_key_sealed", "key_number"])
    action, after = "wan.remote_access_new_key", {"keeps_former": keeps_former}
    audit_record(actor=actor, action=action, subject=access.gateway.name, before=None, after=after)
    with_standbys_mark([access.gateway_id])


def access_revoke(gateway: Device) -> None:
    """Give up the keys that a stolen gateway has."""
    for access in RemoteAccess.objects.filter(gateway=gateway):
        key_replace(access=access, actor=None, keeps_former=False)


def user_follow(user: User) -> None:
    """Have the gateways follow a change of a user who has devices."""
    if gateways := set(RemoteAccess.objects.filter(devices__owner=user).values_list("gateway", flat=True)):
        with_standbys_mark(gateways)


@recorded("group")
def group_save(group: PeopleGroup, fields: Mapping[str, Any], actor: Actor) -> PeopleGroup:
    """Create or change a group. Its name stays, so that no rule loses it."""
    with validation_reported(group):
        name = parse_label("name", fields.get("name", group.name))
        if group.pk and name != group.name:
            raise InvalidInputError("name", "cannot be changed, because zone rules refer to it")
        if not group.pk and PeopleGroup.objects.filter(name=name).exists():
            raise InvalidInputError("name", f"there is a group {name} already")
        group.name = name
        group.sso_group = fields.get("sso_group", group.sso_group)
        fields_clean(group)
        group.save(update_fields=["sso_group"] if group.pk else None)
        if "members" in fields:
            group.members.set(fields["members"])
        with_standbys_mark(list(RemoteAccess.objects.values_list("gateway", flat=True)))
    return group


@recorded("group")
def group_delete(group: PeopleGroup, actor: Actor) -> None:
    """Delete a group that no rule names: its members would escape a denial."""
    for policy in ZonePolicy.objects.filter(rules__icontains=f"group:{group.name}"):
        if any(group.name in rule.names("group") for rule in rules_of(policy.rules)):
            raise InvalidInputError("", f"zone policy {policy} has a rule for this group; remove that first")
    PeopleGroup.objects.filter(pk=group.pk).delete()
