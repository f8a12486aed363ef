"""Writes of the inventory. Every change leaves an audit entry."""

import hashlib
import re
import secrets
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import chain
from operator import attrgetter
from pkgutil import resolve_name
from typing import Any, TypeVar

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.core.exceptions import ValidationError
from django.db import IntegrityError, models, transaction
from django.db.models import ProtectedError, Q
from django.utils import timezone

from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import PortUse
from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import journal, recorded
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.base.bulk_sql import rows_insert, rows_update
from nfvportal.portal.inventory.agent_messages import agent_tell
from nfvportal.portal.inventory.bulk import defer
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.desired_states import device_announce, devices_mark
from nfvportal.portal.inventory.models import (
    DesiredState,
    Device,
    DeviceStatus,
    FormerDevice,
    Interface,
    Link,
    LinkKind,
    Site,
)
from nfvportal.portal.inventory.ports import ports_check
from nfvportal.portal.inventory.tunnel_ports import tunnel_ports_check

TOKEN_PREFIX = "nfv_dev_"  # noqa: S105  names the kind of a token, is none
UNINSTALL_COMMAND = "sudo nfvportal-agent uninstall"
_UNSTORABLE = re.compile("[\x00\ud800-\udfff]")
Actor = AbstractBaseUser | AnonymousUser | str | None
Entity = TypeVar("Entity", Site, Device, Interface, Link)
Row = TypeVar("Row", bound=models.Model)

# What people edit, per table; everything else is the portal's own.
EDITABLE: dict[type[models.Model], tuple[str, ...]] = {
    Site: ("name", "title", "latitude", "longitude", "tags", "time_zone"),
    Device: ("name", "site", "kind", "roles", "note"),
    Interface: ("device", "name", "mac", "addresses", "router"),
    Link: (
        "name",
        "kind",
        "a",
        "b",
        "capacity_bps",
        "upload_bps",
        "delay_ms",
        "provider",
        "cost_per_gb",
        "monthly_gb",
        "tunnel_port",
        "is_trusted",
    ),
}
# The rows that those fields name.
_NAMED: dict[type[models.Model], tuple[str, ...]] = {
    Site: (),
    Device: ("site",),
    Interface: ("device",),
    Link: ("a__device", "b__device"),
}


def entity_save(*, entity: Entity, actor: Actor) -> Entity:
    """Create or change one site, device, interface or link; see ``entities_save``."""
    entities_save(entities=[entity], actor=actor)
    return entity


@recorded(lambda entities, **_: entities)
def entities_save(*, entities: Sequence[Entity], actor: Actor) -> None:
    """Create or change sites, devices, interfaces or links, all of one kind.

    Raises:
        InvalidInputError: a field breaks its limit; names the field. ``batch_write`` finds the entity.
    """
    if not entities:
        return
    model = type(entities[0])
    edited = attrgetter(*EDITABLE[model])
    for entity in entities:
        _check_text(entity)
    with validation_reported(*entities):
        versions = list(zip(entities, _stored(entities), strict=True))
        for entity, stored in versions:
            fields_clean(entity)
            if stored:
                _check_moved_uplink(entity, stored)
        new: list[Entity] = [entity for entity, stored in versions if not stored]
        changed: list[tuple[Entity, Entity]] = [
            (entity, stored) for entity, stored in versions if stored and edited(entity) != edited(stored)
        ]
        # Only what people edit: the rest may have changed since the entity was read, a rotated token above all.
        rows_update([entity for entity, _ in changed], EDITABLE[model])
        rows_insert(new)
        _check_tunnel_ports(versions)
        for entity, stored in changed:
            _update_follow(entity, stored)
        _affected_mark(chain(new, *changed))


def _stored(entities: Sequence[Entity]) -> list[Entity | None]:
    """Lock the rows of some entities, and return them; ``None`` for a new one."""
    model, pks = type(entities[0]), {entity.pk for entity in entities} - {None}
    # A stronger lock would block the workers that store its reports, and can deadlock with them.
    rows = (
        model._default_manager.order_by("pk").select_for_update(no_key=True).prefetch_related(*_NAMED[model])
    )
    found = rows.in_bulk(pks)
    if found.keys() != pks:
        raise model.DoesNotExist
    return [found.get(entity.pk) for entity in entities]


def _update_follow(entity: models.Model, stored: Any) -> None:
    if isinstance(entity, Interface) and entity.addresses != stored.addresses:
        Interface.objects.filter(pk=entity.pk).update(is_learned=False)
    elif isinstance(entity, Link):
        for target in filter(None, (app.link_changed for app in registry().apps.values())):
            resolve_name(target)(entity, stored)
    elif isinstance(entity, Site) and entity.time_zone != stored.time_zone:
        devices_mark(entity.devices.values_list("pk", flat=True))


def _check_tunnel_ports(versions: Iterable[tuple[models.Model, Any]]) -> None:
    """A port may arrive at a device with a new value, with the end of a link, or with a whole interface."""
    links, place = [], attrgetter("tunnel_port", "a_id", "b_id")
    for entity, stored in versions:
        if isinstance(entity, Link) and (not stored or place(entity) != place(stored)):
            links.append(entity)
        elif isinstance(entity, Interface) and stored and entity.device_id != stored.device_id:
            tunnel_ports_check(
                Link.objects.filter(Q(a=entity) | Q(b=entity)).select_related("a", "b"), "device"
            )
    tunnel_ports_check(links)


def _check_moved_uplink(entity: models.Model, stored: Any) -> None:
    """The apps that use a WAN link follow it to another port, without a change of their own settings."""
    if isinstance(entity, Link) and entity.kind == LinkKind.WAN:
        for field in ("a", "b"):
            if getattr(entity, f"{field}_id") != getattr(stored, f"{field}_id"):
                end = getattr(entity, field)
                ports_check(field, end.device, [PortUse(end.name)], app="")
    elif isinstance(entity, Interface) and entity.name != stored.name:
        links = Link.objects.filter(models.Q(a=entity) | models.Q(b=entity), kind=LinkKind.WAN)
        if links.exists():
            ports_check("name", entity.device, [PortUse(entity.name)], app="")


def fields_clean(entity: models.Model, **known: object) -> None:
    """Run a model's validators, but not the checks that cost a query each; see ``validation_reported``.

    Args:
        known: for the model's ``clean``, which would otherwise read it.
    """
    loaded = [
        field.name
        for field in entity._meta.fields
        if isinstance(field, models.ForeignKey) and field.is_cached(entity) and getattr(entity, field.attname)
    ]
    entity.clean_fields(exclude=loaded)
    entity.clean(**known)


@contextmanager
def validation_reported(entity: models.Model, *others: models.Model) -> Iterator[None]:
    """Save entities in a transaction or savepoint, and leave uniqueness and constraints to the database.

    Only the failure of a single one pays for Django's full validation, which names the field.

    Raises:
        InvalidInputError: the block raised ``ValidationError`` or ``IntegrityError``.
    """
    try:
        with transaction.atomic():
            yield
    except (ValidationError, IntegrityError) as error:
        if not others:
            with model_errors_raised():
                entity.full_clean()
        raise InvalidInputError("", f"conflicts with another {entity._meta.verbose_name}") from error


@contextmanager
def model_errors_raised(prefix: str = "") -> Iterator[None]:
    """Turn the first error of a model's own checks into an ``InvalidInputError``. ``prefix`` precedes its field."""
    try:
        yield
    except ValidationError as error:
        field, messages = next(iter(error.message_dict.items()))
        raise InvalidInputError("" if field == "__all__" else prefix + field, " ".join(messages)) from error


def row_save(row: models.Model, fields: Iterable[str]) -> None:
    """Run a model's checks, and insert the row or update these fields. Raises ``InvalidInputError``."""
    with validation_reported(row):
        fields_clean(row)
        row.save(update_fields=list(fields) if row.pk else None)


def fields_save(*, entity: Entity, fields: Mapping[str, Any], actor: Actor) -> Entity:
    """Give an entity checked values and save it; see ``entities_save``."""
    return entity_save(entity=with_fields(entity, fields), actor=actor)


def with_fields(row: Row, fields: Mapping[str, Any], *, fixed: Iterable[str] = ()) -> Row:
    """Give a row values, and return it.

    Raises:
        InvalidInputError: it is stored, and one of the ``fixed`` fields would change.
    """
    for name in fixed if row.pk else ():
        if name in fields and fields[name] != getattr(row, name):
            raise InvalidInputError(name, "cannot be changed")
    for name, value in fields.items():
        setattr(row, name, value)
    return row


def _affected_mark(entities: Iterable[models.Model]) -> None:
    """Mark the devices whose desired states may change with some entities."""
    for entity in entities:
        if isinstance(entity, Link):
            devices_mark([entity.a.device_id, entity.b.device_id])
        elif isinstance(entity, Device | Interface):
            device = entity.device if isinstance(entity, Interface) else entity
            defer(_neighbours_mark, [(device.pk, device.site_id)])


def _neighbours_mark(places: list[tuple[int, int]]) -> None:
    """Mark devices, given with their sites, the other devices of those sites, and those that their links lead to."""
    device_ids, site_ids = map(set, zip(*places, strict=True))
    at_sites = Device.objects.order_by().filter(site__in=site_ids).values_list("pk", flat=True)
    # No joins: see ``selectors.links_of``.
    interfaces = Interface.objects.order_by()
    near = list(interfaces.filter(device__in=device_ids).values_list("pk", flat=True))
    links = Link.objects.order_by().filter(Q(a__in=near) | Q(b__in=near))
    far = {end for ends in links.values_list("a", "b") for end in ends}
    devices_mark([*device_ids, *at_sites, *interfaces.filter(pk__in=far).values_list("device", flat=True)])


def _check_text(entity: models.Model) -> None:
    """Refuse text that Postgres cannot store, or longer than its field."""
    for name in EDITABLE[type(entity)]:
        field, value = entity._meta.get_field(name), getattr(entity, name, None)
        if not isinstance(field, models.CharField | models.TextField) or not isinstance(value, str):
            continue
        if _UNSTORABLE.search(value):
            raise InvalidInputError(name, "must be text without NUL and lone surrogates")
        if (
            field.max_length is not None and len(value) > field.max_length
        ):  # Django checks it for CharField only
            raise InvalidInputError(name, f"must have at most {field.max_length} characters")


def why_kept(device: Device) -> str:
    """Say why a device cannot be deleted yet: it is at work; or nothing."""
    told = DesiredState.objects.filter(device=device, size_bytes__gt=0, role__in=device.roles)
    works = ", ".join(told.exclude(device__status=DeviceStatus.UNKNOWN).values_list("role", flat=True))
    return f"{device.name} is active as {works}: remove its roles before deleting it" if works else ""


def _device_remember(device: Device) -> None:
    """Keep by which token a device is known that is about to be deleted, unless no machine ever was this device."""
    if device.token_hash and device.status != DeviceStatus.UNKNOWN:
        FormerDevice.objects.create(
            device_id=device.pk,
            name=device.name,
            agent_name=device.agent_name,
            token_hash=device.token_hash,
        )


def entity_delete(
    *, entity: Site | Device | Interface | Link, actor: Actor, even_if_active: bool = False
) -> None:
    """Delete one entity; see ``entities_delete``."""
    entities_delete(entities=[entity], actor=actor, even_if_active=even_if_active)


@recorded(lambda entities, **_: entities, deletes=True)
def entities_delete(*, entities: Sequence[models.Model], actor: Actor, even_if_active: bool = False) -> None:
    """Delete entities of one kind. The machine of a device undoes what it was told, as soon as it is connected.

    Raises:
        InvalidInputError: others still need one, or it is at work; names them. ``batch_write`` finds the entity.
    """
    model, subject = type(entities[0]), str(entities[0])
    if users := ", ".join(without_others(entities)[:5]):
        words = f"{subject} is the only {model._meta.model_name} of {users}, and an empty selection means all"
        raise InvalidInputError("", f"{words}; select another there first, or delete that entry")
    for entity in entities:
        if isinstance(entity, Device):
            if not even_if_active and (why := why_kept(entity)):
                raise InvalidInputError("roles", why)
            _device_remember(entity)
            alarms_clear_where(device_id=entity.pk)
        elif isinstance(entity, Site):
            alarms_clear_where(site_id=entity.pk)
    device_announce(*(entity.pk for entity in entities if isinstance(entity, Device)))
    _affected_mark(entities)
    try:
        model._default_manager.filter(pk__in=[entity.pk for entity in entities]).delete()
    except ProtectedError as error:
        users = ", ".join(sorted(str(user) for user in list(error.protected_objects)[:5]))
        raise InvalidInputError(
            "", f"{subject} is still used by {users}; delete or change these first"
        ) from error


def without_others(entities: Sequence[models.Model]) -> list[str]:
    """Return who names some of these entities and no others, e.g. ``recipient noc``: who names none means all."""
    return [
        f"{user._meta.verbose_name} {user}"
        for relation in (entities[0]._meta.related_objects if entities else ())
        if relation.many_to_many
        for user in relation.related_model._default_manager.filter(
            **{f"{relation.field.name}__in": entities}
        ).distinct()
        if not getattr(user, relation.field.name).exclude(pk__in=[entity.pk for entity in entities]).exists()
    ]


def token_hash(raw: str) -> str:
    """Return what is stored of a device token."""
    return hashlib.sha256(raw.encode()).hexdigest()


def device_token_rotate(*, device: Device, actor: Actor) -> str:
    """Give a device a new token and return its raw text, shown once; the old one ends at once."""
    raw = TOKEN_PREFIX + secrets.token_urlsafe(32)
    with journal(actor) as recorder:
        if device.token_hash and actor:
            recorder.revoked(device)
        Device.objects.filter(pk=device.pk).update(
            token_hash=token_hash(raw),
            token_prefix=raw[: len(TOKEN_PREFIX) + 4],
            token_rotated_at=timezone.now(),
        )
        audit_record(
            actor=actor, action="inventory.device_rotate_token", subject=device.name, before=None, after=None
        )
        # Its session looks for itself now and then, should this message be lost.
        transaction.on_commit(lambda: agent_tell(device.pk, "agent.token_rotated"), robust=True)
    device.refresh_from_db()
    return raw


def device_revoke(*, device: Device, actor: Actor) -> None:
    """Lock a machine out of the portal, and make other devices stop trusting it. Its settings stay."""
    with journal(actor, title=f"Revoke {device.name}") as recorder:
        if not device.token_hash:  # otherwise the rotation records it
            recorder.revoked(device)
        device_token_rotate(device=device, actor=actor)
        Device.objects.filter(pk=device.pk).update(token_prefix="", enrol_hash=None, enrol_until=None)
        for role in device.all_roles:
            if role in SPECS and SPECS[role].revoke:
                resolve_name(SPECS[role].revoke)(device)
        audit_record(
            actor=actor, action="inventory.device_revoke", subject=device.name, before=None, after=None
        )


def device_change_retry(*, device: Device, actor: Actor) -> None:
    """Make a device apply the changes again that it rolled back.

    Raises:
        InvalidInputError: there are none, or the device is offline.
    """
    if not device.desired_states.filter(applied_error__startswith=wire.ROLLED_BACK).exists():
        raise InvalidInputError("", f"{device.name} has no rolled-back change")
    if device.status != DeviceStatus.ONLINE:
        raise InvalidInputError("", f"{device.name} is offline; retry when it has reconnected")
    with transaction.atomic():
        audit_record(
            actor=actor, action="inventory.device_retry_change", subject=device.name, before=None, after=None
        )
        transaction.on_commit(lambda: agent_tell(device.pk, "agent.retry"))


def device_authenticate(raw: str) -> Device | None:
    """Return the device that a raw token belongs to."""
    if not raw.startswith(TOKEN_PREFIX):
        return None
    return Device.objects.filter(token_hash=token_hash(raw)).first()
