"""Changes to the LAN of a site. Pages, REST and configuration files all use these."""

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from django.db import models, transaction

from apps.wan.formats.lan_spec import HEADQUARTERS
from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.forwards.portal.checks import public_address_clean, unused_check
from apps.wan.forwards.portal.services import forwards_check
from apps.wan.lan.portal import checks as lan_checks
from apps.wan.lan.portal.host_records import host_records_delete
from apps.wan.lan.portal.models import (
    DhcpReservation,
    LanNetwork,
    LanSettings,
    PortForward,
    PublicAddress,
    ZonePolicy,
)
from apps.wan.pairs.portal.services import pair_save
from apps.wan.remote.portal.models import RemoteAccess
from apps.wan.routing.portal.services import gateway_check
from apps.wan.routing.portal.site_routes import policy_users_mark, routing_lock, with_peers_mark
from apps.wan.standby.portal.services import with_standbys_mark
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.bulk import defer
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported
from nfvportal.portal.inventory.site_networks import denials_checked

LanRow = LanNetwork | DhcpReservation | PortForward | PublicAddress | LanSettings | ZonePolicy
_DENYING: Final = ("blocked_hosts", "zone_policy")


class Table(NamedTuple):
    """A kind of row: its name in the audit log, what users edit apart from the gateway, and its checks."""

    name: str
    fields: tuple[str, ...]
    clean: Callable[[Any], None]


TABLES: Final[Mapping[type[models.Model], Table]] = {
    LanNetwork: Table(
        "network",
        (
            "name",
            "interface",
            "vlan",
            "address",
            "address6",
            "ipv6_subnet",
            "zone",
            "has_dhcp",
            "dhcp_range",
            "lease_minutes",
            "dhcp_options",
        ),
        lan_checks.network_clean,
    ),
    DhcpReservation: Table(
        "dhcp_reservation",
        ("mac", "address", "name", "ipv6_suffix", "ipv6_open_ports"),
        lan_checks.reservation_clean,
    ),
    PortForward: Table(
        "port_forward",
        ("name", "via", "only_on", "protocol", "ports", "target", "target_port", "sources"),
        lan_checks.forward_clean,
    ),
    PublicAddress: Table("public_address", ("address", "uplink", "host", "open_ports"), public_address_clean),
    LanSettings: Table(
        "lan_settings",
        (
            "zone_policy",
            "has_resolver",
            "domain",
            "name_servers",
            "forwarded_domains",
            "counts_usage",
            "connection_helpers",
            "blocked_hosts",
            "inbound_exceptions",
            "exits",
            "serves_time",
        ),
        lan_checks.settings_clean,
    ),
    ZonePolicy: Table("zone_policy", ("name", "rules"), lan_checks.policy_clean),
}


@recorded("row")
def lan_save(*, row: LanRow, fields: Mapping[str, Any], actor: Actor) -> LanRow:
    """Create or change a row; fields that are left out stay.

    Raises:
        InvalidInputError: names the field.
    """
    table = TABLES[type(row)]
    with validation_reported(row):
        _lock(row, fields)
        before = _audited(row) if row.pk else None
        if before and "gateway" in fields and fields["gateway"] != getattr(row, "gateway", None):
            raise InvalidInputError("gateway", "cannot be changed")
        for name, value in fields.items():
            setattr(row, name, value)
        if not isinstance(row, ZonePolicy):
            gateway_check(row.gateway)
        table.clean(row)
        fields_clean(row)
        after = _audited(row)
        changed = [name for name in after if not before or after[name] != before[name]]
        with denials_checked(_denying_gateways(row, changed)):
            row.save(update_fields=changed if before else None)
        if isinstance(row, PortForward):
            forwards_check(row.gateway, row)
        if isinstance(row, LanSettings) and row.inbound_exceptions != (before or {}).get(
            "inbound_exceptions", []
        ):
            forwards_check(row.gateway)
        _publish(row, before, after, actor)
    return row


@recorded("row")
def lan_delete(*, row: LanRow, actor: Actor) -> None:
    """Delete a row. Reservations and forwards of a deleted network stay, and are inactive.

    Raises:
        InvalidInputError: it is a policy or an address in use, or the only network of a branch.
    """
    with transaction.atomic():
        if isinstance(row, LanNetwork):
            routing_lock()
            if (
                row.interface == REMOTE_INTERFACE
                and RemoteAccess.objects.filter(gateway=row.gateway_id).exists()
            ):
                raise InvalidInputError("", "remote access uses this network; turn that off first")
        if isinstance(row, ZonePolicy) and (
            users := list(row.users.values_list("gateway__name", flat=True)[:5])
        ):
            raise InvalidInputError("", f"zone policy {row} is in use at {', '.join(users)}")
        if isinstance(row, PublicAddress):
            unused_check(row)
        before = _audited(row)
        type(row).objects.filter(pk=row.pk).delete()
        _publish(row, before, None, actor)


def _denying_gateways(row: LanRow, changed: list[str]) -> list[int]:
    """Return the gateways at which a change may deny more sources."""
    if isinstance(row, ZonePolicy) and row.pk and "rules" in changed:
        return list(row.users.values_list("gateway", flat=True))
    if isinstance(row, LanSettings) and any(getattr(row, name) for name in _DENYING if name in changed):
        return [row.gateway_id]
    if isinstance(row, LanNetwork) and {"name", "address", "interface", "vlan"} & set(changed):
        return [row.gateway_id] if LanSettings.objects.filter(gateway=row.gateway_id).exists() else []
    return []


def _lock(row: LanRow, fields: Mapping[str, Any]) -> None:
    """Only prefixes and public ports need the lock of all sites, which an import may hold for minutes."""
    if isinstance(row, ZonePolicy | LanSettings):
        return
    if isinstance(row, LanNetwork):
        is_shared = not row.pk or any(
            fields.get(name, old) != old
            for name, old in (("address", row.address), ("address6", row.address6))
        )
    else:
        is_shared = isinstance(row, PortForward)
    if is_shared:
        routing_lock()
    list(
        LanNetwork.objects.select_for_update(no_key=True)
        .filter(gateway=fields.get("gateway", row.gateway_id))
        .values("pk")
    )


def _audited(row: LanRow) -> dict[str, Any]:
    values = {name: getattr(row, name) for name in TABLES[type(row)].fields}
    return {name: str(value) if isinstance(value, models.Model) else value for name, value in values.items()}


def _publish(row: LanRow, before: dict[str, Any] | None, after: dict[str, Any] | None, actor: Actor) -> None:
    if before == after:
        return
    verb = "create" if before is None else "delete" if after is None else "update"
    subject = row.name if isinstance(row, ZonePolicy) else row.gateway.name
    audit_record(
        actor=actor,
        action=f"wan.{TABLES[type(row)].name}_{verb}",
        subject=subject,
        before=before,
        after=after,
    )
    if isinstance(row, ZonePolicy):
        with_standbys_mark(list(row.users.values_list("gateway", flat=True)))
        return
    with_standbys_mark([row.gateway_id])
    if isinstance(row, LanNetwork):
        _subnets_update(row.gateway, actor, is_deleted=after is None)
        defer(policy_users_mark, [row.gateway_id])
    if isinstance(row, LanNetwork) or any(
        each and each.get("via") == HEADQUARTERS for each in (before, after)
    ):
        defer(with_peers_mark, [row.gateway_id])
    if isinstance(row, LanSettings) and not row.counts_usage:
        host_records_delete(row.gateway_id)


def _subnets_update(gateway: Device, actor: Actor, *, is_deleted: bool) -> None:
    """Give a branch's site pairs the virtual subnets of its networks."""
    for pair in gateway.pairs_a.all():
        try:
            pair_save(pair=pair, actor=actor)
        except InvalidInputError as error:
            if is_deleted and error.field == "virtual_subnets":
                raise InvalidInputError(
                    "", f"is the only network of site pair {pair}: add another one first"
                ) from error
            is_overlap = error.field == "networks.prefix"
            field = ("address6" if ":" in error.limit.partition(" ")[0] else "address") if is_overlap else ""
            raise InvalidInputError(
                field, error.limit.replace("virtual subnets", "the networks of all sites")
            ) from error
