"""Changes to the LAN of a site. Pages, REST and configuration files all use these."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from django.db import models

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
from apps.wan.lan.portal.site_rows import SiteRows
from apps.wan.pairs.portal.drafts import PairChange
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import pairs_save
from apps.wan.remote.portal.models import RemoteAccess
from apps.wan.routing.portal.services import gateway_check
from apps.wan.routing.portal.site_routes import policy_users_mark, routing_lock, with_peers_mark
from apps.wan.standby.portal.services import with_standbys_mark
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.base.bulk_sql import rows_insert, rows_update
from nfvportal.portal.inventory.bulk import batch_write, defer
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported, with_fields
from nfvportal.portal.inventory.site_networks import denials_checked

LanRow = LanNetwork | DhcpReservation | PortForward | PublicAddress | LanSettings | ZonePolicy
LanChange = tuple[LanRow, Mapping[str, Any]]
_DENYING: Final = ("blocked_hosts", "zone_policy")


class Table(NamedTuple):
    """A kind of row: what users edit apart from the gateway, and its checks.

    The checks of a table that ``is_batched`` see the earlier rows of a batch, or need none. Others go one by one.
    """

    fields: tuple[str, ...]
    clean: Callable[[Any, SiteRows], None]
    is_batched: bool = False


TABLES: Final[Mapping[type[models.Model], Table]] = {
    LanNetwork: Table(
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
        is_batched=True,
    ),
    DhcpReservation: Table(
        ("mac", "address", "name", "ipv6_suffix", "ipv6_open_ports"),
        lambda row, _: lan_checks.reservation_clean(row),
    ),
    PortForward: Table(
        ("name", "via", "only_on", "protocol", "ports", "target", "target_port", "sources"),
        lambda row, _: lan_checks.forward_clean(row),
    ),
    PublicAddress: Table(
        ("address", "uplink", "host", "open_ports"),
        lambda row, _: public_address_clean(row),
    ),
    LanSettings: Table(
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
        is_batched=True,
    ),
    ZonePolicy: Table(("name", "rules"), lambda row, _: lan_checks.policy_clean(row), is_batched=True),
}


class _Version(NamedTuple):
    """A row with its fields before and after a write; ``None`` if it did not exist."""

    row: Any
    before: dict[str, Any] | None
    after: dict[str, Any] | None

    @property
    def changed(self) -> list[str]:
        """The fields that have new values."""
        return [
            name
            for name, value in (self.after or {}).items()
            if not self.before or value != self.before[name]
        ]


def lan_save(*, row: LanRow, fields: Mapping[str, Any], actor: Actor) -> LanRow:
    """Create or change one row; see ``lan_rows_save``."""
    lan_rows_save(changes=[(row, fields)], actor=actor)
    return row


@recorded(lambda changes, **_: [row for row, _ in changes])
def lan_rows_save(*, changes: Sequence[LanChange], actor: Actor) -> None:
    """Create or change rows of one table; fields that are left out stay.

    Raises:
        InvalidInputError: names the field. ``batch_write`` finds the row.
    """
    model = type(changes[0][0])
    with validation_reported(*(row for row, _ in changes)):
        for batch in [changes] if TABLES[model].is_batched else ([change] for change in changes):
            _lock(batch)
            _batch_save(model, batch, actor)


def _batch_save(model: type[LanRow], changes: Sequence[LanChange], actor: Actor) -> None:
    befores = [_edited(row) if row.pk else None for row, _ in changes]
    for row, fields in changes:
        with_fields(row, fields, fixed=["gateway"])
    gateways = [row.gateway for row, _ in changes if not isinstance(row, ZonePolicy)]
    gateway_check(*gateways)
    site, versions = SiteRows({gateway.pk for gateway in gateways}), []
    for (row, _), before in zip(changes, befores, strict=True):
        TABLES[model].clean(row, site)
        fields_clean(row)
        site.note(row)
        versions.append(_Version(row, before, _edited(row)))
    with denials_checked(_denying_gateways(versions, site)):
        updates = [version for version in versions if version.before and version.changed]
        for names in {tuple(version.changed) for version in updates}:
            rows_update([each.row for each in updates if tuple(each.changed) == names], names)
        rows_insert([version.row for version in versions if not version.before])
    for row, before, _ in versions:
        if isinstance(row, PortForward):
            forwards_check(row.gateway, row)
        if isinstance(row, LanSettings) and row.inbound_exceptions != (before or {}).get(
            "inbound_exceptions", []
        ):
            forwards_check(row.gateway)
    _publish(versions, actor)


@recorded(lambda rows, **_: rows)
def lan_rows_delete(*, rows: Sequence[LanRow], actor: Actor) -> None:
    """Delete rows of one table. Reservations and forwards of a deleted network stay, and are inactive.

    Raises:
        InvalidInputError: one is a policy or an address in use, or the only network of a branch.
    """
    model = type(rows[0])
    if model is LanNetwork:
        routing_lock()
    for row in rows:
        _deletion_check(row)
    versions = [_Version(row, _edited(row), None) for row in rows]
    model.objects.filter(pk__in=[row.pk for row in rows]).delete()
    _publish(versions, actor)


def _deletion_check(row: LanRow) -> None:
    if (
        isinstance(row, LanNetwork)
        and row.interface == REMOTE_INTERFACE
        and RemoteAccess.objects.filter(gateway=row.gateway_id).exists()
    ):
        raise InvalidInputError("", "remote access uses this network; turn that off first")
    if isinstance(row, ZonePolicy) and (users := list(row.users.values_list("gateway__name", flat=True)[:5])):
        raise InvalidInputError("", f"zone policy {row} is in use at {', '.join(users)}")
    if isinstance(row, PublicAddress):
        unused_check(row)


def _denying_gateways(versions: Sequence[_Version], site: SiteRows) -> list[int]:
    """Return the gateways at which changes may deny more sources."""
    gateway_ids, policies = [], []
    for row, changed in ((each.row, set(each.changed)) for each in versions):
        if isinstance(row, ZonePolicy) and row.pk and "rules" in changed:
            policies.append(row)
        elif isinstance(row, LanSettings) and any(getattr(row, name) for name in _DENYING if name in changed):
            gateway_ids.append(row.gateway_id)
        elif isinstance(row, LanNetwork) and {"name", "address", "interface", "vlan"} & changed:
            gateway_ids += [row.gateway_id] if row.gateway_id in site.settings else []
    return [*gateway_ids, *_users_of(policies)]


def _users_of(policies: Sequence[ZonePolicy]) -> list[int]:
    return list(LanSettings.objects.filter(zone_policy__in=policies).values_list("gateway", flat=True))


def _lock(changes: Sequence[LanChange]) -> None:
    """Only prefixes and public ports need the lock of all sites, which an import may hold for long."""
    gateways = [
        fields.get("gateway", row.gateway_id)
        for row, fields in changes
        if not isinstance(row, ZonePolicy | LanSettings)
    ]
    if any(_is_shared(row, fields) for row, fields in changes):
        routing_lock()
    list(LanNetwork.objects.select_for_update(no_key=True).filter(gateway__in=gateways).values("pk"))


def _is_shared(row: LanRow, fields: Mapping[str, Any]) -> bool:
    if isinstance(row, LanNetwork):
        addresses = {"address": row.address, "address6": row.address6}
        return not row.pk or any(fields.get(name, old) != old for name, old in addresses.items())
    return isinstance(row, PortForward)


def _edited(row: LanRow) -> dict[str, Any]:
    values = {name: getattr(row, name) for name in TABLES[type(row)].fields}
    return {name: str(value) if isinstance(value, models.Model) else value for name, value in values.items()}


def _publish(versions: Sequence[_Version], actor: Actor) -> None:
    """Update what follows from those rows of one table that differ."""
    if not (versions := [each for each in versions if each.before != each.after]):
        return
    model, rows = type(versions[0].row), [each.row for each in versions]
    if model is ZonePolicy:
        with_standbys_mark(_users_of(rows))
        return
    gateway_ids = {row.gateway_id for row in rows}
    with_standbys_mark(gateway_ids)
    if model is LanNetwork:
        _subnets_update(gateway_ids, actor, is_deleted=versions[0].after is None)
        defer(policy_users_mark, gateway_ids)
    sides = (fields for each in versions for fields in (each.before, each.after) if fields)
    if model is LanNetwork or any(fields.get("via") == HEADQUARTERS for fields in sides):
        defer(with_peers_mark, gateway_ids)
    for row in rows:
        if isinstance(row, LanSettings) and not row.counts_usage:
            host_records_delete(row.gateway_id)


def _subnets_update(gateway_ids: set[int], actor: Actor, *, is_deleted: bool) -> None:
    """Give the site pairs of branches the virtual subnets of their networks."""

    def write(pairs: Sequence[SitePair]) -> list[SitePair]:
        return pairs_save(changes=[PairChange(pair) for pair in pairs], actor=actor)

    def reject(pair: SitePair, error: InvalidInputError) -> None:
        if is_deleted and error.field == "virtual_subnets":
            raise InvalidInputError(
                "", f"is the only network of site pair {pair}: add another one first"
            ) from error
        is_overlap = error.field == "networks.prefix"
        field = ("address6" if ":" in error.limit.partition(" ")[0] else "address") if is_overlap else ""
        raise InvalidInputError(
            field, error.limit.replace("virtual subnets", "the networks of a headquarters and its branches")
        ) from error

    pairs = SitePair.objects.filter(gateway_a__in=gateway_ids).select_related(
        "gateway_a", "gateway_b", "settings"
    )
    batch_write(list(pairs), write, reject)
