"""What servers report about their NFs: installed types, which extend the catalogue, and faults."""

import json
from collections.abc import Mapping
from typing import Any, Final

from django.db import transaction

from apps.chains.engine.nfs.declaration import DECLARATION_MAX
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.models import Chain, NfType, ServerReport
from apps.chains.services.alarms import key_of
from apps.chains.services.manifest_alarms import manifest_alarm_update
from apps.chains.services.nf_types import declared_fields, nf_type_create, nf_type_update, profiles_follow
from apps.chains.specs import SERVER_ROLE
from nfvportal.common.checks import list_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device
from nfvportal.sdk.nf_parameters import checked_schema

TYPES_MAX: Final = 256
NF_FAILED: Final = "chains.nf_failed"
_LENGTHS: Final = {
    "name": 100,
    "kind": 16,
    "source": 200,
    "error": 1000,
    "warning": 1000,
    "confinement": 500,
    "declaration": DECLARATION_MAX,
}


@transaction.atomic
def installed_types_record(*, event: Event) -> None:
    """Store a server's newest list of types, and update the catalogue."""
    device = Device.objects.filter(pk=event.device_id or 0, roles__contains=[SERVER_ROLE]).first()
    if device is None:
        return
    # Servers often report the same new type at once; this lock makes them take turns.
    list(NfType.objects.select_for_update().values_list("pk"))
    report, _ = ServerReport.objects.get_or_create(device=device)
    items = Event.objects.filter(type=event.type, device_id=device.pk).latest("id").data.get("types")
    if not isinstance(items, list):
        return
    before = {row["name"]: row["declaration"] for row in report.types or () if not row["error"]}
    report.types = [_row(item) for item in items[:TYPES_MAX] if isinstance(item, dict)]
    report.save(update_fields=["types"])
    manifest_alarm_update(device, report.types)
    for row in report.types:
        if row["declaration"] and _may_define(
            device, row, is_new=row["declaration"] != before.get(row["name"])
        ):
            _follow(row["name"], row["declaration"])


def _may_define(device: Device, row: Mapping[str, str], *, is_new: bool) -> bool:
    """Whether the catalogue takes a server's version of a type. One site must not redefine it for the others."""
    current = NfType.objects.filter(implementation=row["name"]).values_list("declaration", flat=True).first()
    if not current or current == row["declaration"]:
        return not current
    holders = ServerReport.objects.filter(
        device__roles__contains=[SERVER_ROLE], types__contains=[{"name": row["name"], "declaration": current}]
    )
    sites = set(holders.values_list("device__site", flat=True))
    return not sites or (is_new and sites == {device.site_id})


def _row(item: Mapping[str, Any]) -> dict[str, str]:
    row = {name: str(item.get(name) or "")[:length] for name, length in _LENGTHS.items()}
    if row["declaration"] and not row["error"]:
        try:
            _check(row["name"], row["declaration"])
        except (ValueError, RecursionError) as error:
            row["error"] = (
                f"the portal rejected it: {error}".encode("ascii", "replace").decode().replace("\0", "")
            )
    return {**row, "declaration": ""} if row["error"] else row


def _check(name: str, declaration: str) -> None:
    declared_fields(name, declaration)
    declared = json.loads(declaration)
    checked_schema("parameters", declared.get("parameters"))
    for query in list_of("queries", declared.get("queries"), 0, 32):
        text_of("queries", query, 100, 1)
    others = NfType.objects.filter(slug=name, declaration="").exclude(implementation=name)
    if name in shipped_types() or others.exists():
        raise InvalidInputError(
            "", f"another type is named {name}; remove one of them, then restart the agent"
        )


def _follow(name: str, declaration: str) -> None:
    """Create the type, or update those of its fields that no user has edited."""
    fields, row = declared_fields(name, declaration), NfType.objects.filter(slug=name).first()
    if row is None:
        nf_type_create(fields=fields, actor=None)
    elif row.declaration and row.implementation == name:
        old = declared_fields(name, row.declaration)
        unedited = {key: value for key, value in fields.items() if getattr(row, key) == old[key]}
        nf_type_update(slug=name, fields=unedited, actor=None)
    NfType.objects.filter(implementation=name).update(declaration=declaration)
    profiles_follow(NfType.objects.filter(implementation=name))


def nf_fault_record(*, event: Event) -> None:
    """Raise the alarm of an NF that failed. It closes when the server stops repeating the report."""
    data = {name: str(event.data.get(name, ""))[:64] for name in ("chain", "nf", "nf_type", "fault")}
    if chain := Chain.objects.filter(name=data["chain"], deployments__is_installed=True).first():
        alarm_report(
            kind=NF_FAILED,
            key=f"{key_of(chain)}/{data['nf']}:{data['fault']}",
            subject=chain.name,
            words=f"{data['nf']} ({data['nf_type']}) on {event.device_name} {event.data.get('reason')}",
            data=data,
            device_id=event.device_id,
        )
