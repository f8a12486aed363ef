"""Adds, renews and revokes people's devices, and stores what gateways report of them.

Like API tokens, devices are credentials and not configuration: no file or revert brings a revoked one back.
"""

import re
from datetime import UTC, datetime
from ipaddress import IPv4Interface
from itertools import chain
from typing import Any, Final, NamedTuple

from django.contrib.auth.models import User
from django.db import transaction
from django.utils import timezone

from apps.wan.formats.remote_spec import KEY, MAX_DEVICES, parse_key
from apps.wan.remote.portal.keys import device_file, new_private_key, public_key_of
from apps.wan.remote.portal.models import RemoteAccess, RemoteDevice
from apps.wan.remote.portal.selectors import entitled_devices
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.shared.portal.rows import DeviceBatches, device_rows
from apps.wan.standby.portal.services import with_standbys_mark
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import can_unseal
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.base.bulk_sql import rows_update
from nfvportal.portal.fleet.southbound.sample_rows import Batch, count, number, text
from nfvportal.portal.inventory.services import Actor

MAX_PER_PERSON: Final = 10
_NAME: Final = re.compile(r"\w[\w .'’()-]{0,62}")
_COUNTERS: Final = ("rx_bytes", "tx_bytes")
REPORT: Final = Batch(
    "remote",
    {
        "at_s": number(0, 2**32),
        "identity": text(KEY),
        "origin": text(re.compile(r"[][\w.:%-]{0,64}", re.ASCII)),
        **dict.fromkeys(_COUNTERS, count(0, 2**53)),
    },
    {},
)


class Issued(NamedTuple):
    """A device with its file, which the portal cannot make again."""

    device: RemoteDevice
    file: str


@transaction.atomic
def device_add(*, access: RemoteAccess, owner: User, name: str, public_key: str = "", actor: Actor) -> Issued:
    """Add a device. Without a public key, its file has a new private one.

    Raises:
        InvalidInputError: names the field.
    """
    access, name = _locked(access), " ".join(name.split())
    if not _NAME.fullmatch(name):
        raise InvalidInputError("name", "must have 1 to 63 letters, digits, spaces and hyphens, like laptop")
    if User.objects.filter(username__iexact=owner.username).count() > 1:
        raise InvalidInputError(
            "owner", f"another user has the name {owner} in other case, so rules would mix them up"
        )
    own = list(access.devices.filter(owner=owner).values_list("name", flat=True))
    if name in own:
        raise InvalidInputError(
            "name", f"{owner} has a device {name} here already; give that a new file instead"
        )
    if len(own) >= MAX_PER_PERSON:
        raise InvalidInputError("name", f"a person can have at most {MAX_PER_PERSON} devices at a site")
    return _issue(RemoteDevice(access=access, owner=owner, name=name), public_key, actor)


@transaction.atomic
def device_renew(*, device: RemoteDevice, public_key: str = "", actor: Actor) -> Issued:
    """Give a device a new file and a new lifetime. Its former file stops working. Errors as of ``device_add``."""
    device.access = _locked(device.access)
    return _issue(device, public_key, actor)


@transaction.atomic
def device_revoke(*, device: RemoteDevice, actor: Actor) -> None:
    """Delete a device, which ends its connections."""
    RemoteDevice.objects.filter(pk=device.pk).delete()
    _publish(device, "revoke", _audited(device), None, actor)


def _locked(access: RemoteAccess) -> RemoteAccess:
    return RemoteAccess.objects.select_for_update().get(pk=access.pk)


def _issue(device: RemoteDevice, public_key: str, actor: Actor) -> Issued:
    access, before = device.access, _audited(device) if device.pk else None
    if not can_unseal(access.key_sealed):
        raise InvalidInputError(
            "", "the key of this site cannot be decrypted; an administrator must replace it"
        )
    private_key = "" if public_key else new_private_key()
    device.public_key = parse_key("public_key", public_key) if public_key else public_key_of(private_key)
    if access.devices.filter(public_key=device.public_key).exclude(pk=device.pk).exists():
        raise InvalidInputError("public_key", "another device has this key")
    if not (device.address and containing(device.address, access.network.prefixes)):
        device.address = _free_address(access)
    device.key_number, device.issued_at, device.seen_at, device.counters = (
        access.key_number,
        timezone.now(),
        None,
        {},
    )
    device.save(
        update_fields=before and ["public_key", "address", "key_number", "issued_at", "seen_at", "counters"]
    )
    if not entitled_devices().filter(pk=device.pk).exists():
        raise InvalidInputError("owner", f"{device.owner} is inactive, or has no role at this site")
    _publish(device, "renew" if before else "add", before, _audited(device), actor)
    return Issued(device, device_file(device, private_key))


def _free_address(access: RemoteAccess) -> str:
    """Return the next one after the newest device's, so that logs do not soon name two people by one address."""
    own, used = IPv4Interface(access.network.address), list(access.devices.values_list("address", flat=True))
    hosts = [str(host) for host, _ in zip(own.network.hosts(), range(2**16), strict=False) if host != own.ip]
    start, taken = hosts.index(used[-1]) if used and used[-1] in hosts else 0, set(used)
    free = next((each for each in chain(hosts[start:], hosts[:start]) if each not in taken), "")
    if not free or len(used) >= MAX_DEVICES:
        raise InvalidInputError(
            "", f"this site has no room for another device: it has {len(used):,} in {own.network}"
        )
    return free


def _audited(device: RemoteDevice) -> dict[str, Any]:
    return {"owner": device.owner.get_username(), "name": device.name, "address": device.address}


def _publish(device: RemoteDevice, verb: str, before: Any, after: Any, actor: Actor) -> None:
    gateway = device.access.gateway
    audit_record(
        actor=actor, action=f"wan.remote_device_{verb}", subject=gateway.name, before=before, after=after
    )
    with_standbys_mark([gateway.pk])


@transaction.atomic
def reports_ingest(batches: DeviceBatches) -> None:
    """Take what many gateways have seen of their own devices, in a constant number of queries."""
    rows, now = device_rows(REPORT, batches), timezone.now()
    found = RemoteDevice.objects.select_related("access").filter(
        access__gateway__in={pk for pk, _ in rows}, public_key__in={row["identity"] for _, row in rows}
    )
    devices = {
        (each.access.gateway_id, each.public_key): each for each in found.select_for_update(of=["self"])
    }
    for pk, row in rows:
        device, at = devices.get((pk, row["identity"])), min(now, datetime.fromtimestamp(row["at_s"], UTC))
        if device is None or (device.seen_at and at < device.seen_at):
            continue
        has_restarted = any(row[name] < device.counters.get(name, 0) for name in _COUNTERS)
        for name in _COUNTERS:
            added = row[name] - (0 if has_restarted else device.counters.get(name, 0))
            setattr(device, name, min(getattr(device, name) + added, 2**62))
        device.seen_at, device.origin = at, row["origin"].rpartition(":")[0].strip("[]")
        device.counters = {name: row[name] for name in _COUNTERS}
    rows_update(devices.values(), ["seen_at", "origin", "counters", *_COUNTERS])
