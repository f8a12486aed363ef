"""Registers the instances of appliances. The first one of a type adds that type to the catalogue.

A deployment keeps the instances with which it was applied, so an edit must pass its probe before it takes effect.
"""

from collections.abc import Mapping
from typing import Any, Final

from django.db.models import Q

from apps.chains.engine.appliances import APPLIANCES, default_profile
from apps.chains.formats.definition import type_slug
from apps.chains.formats.device_spec import INSTANCES_MAX
from apps.chains.formats.plan_json import profile_to_json
from apps.chains.mapping import appliance_spec
from apps.chains.models import Appliance, Chain, NfType
from apps.chains.selectors.appliances import deployments_using
from apps.chains.services.nf_types import appliance_declaration
from apps.chains.specs import CLASSIFIER_ROLE, FABRIC, SERVER_ROLE, attachment_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import PortUse
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.ports import ports_check
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported, with_fields

EDITABLE: Final = (
    "name", "nf_type", "kind", "device", "lan_interface", "wan_interface",
    "probe", "probe_source", "probe_destination", "probe_port", "probe_gateway", "is_draining",
)  # fmt: skip
# Of each kind; the first is its default.
_PROBES: Final = {
    "bridge": ("frame", "ping", "udp", "tcp", "carrier"),
    "router": ("ping", "udp", "tcp", "carrier"),
    "tap": ("carrier",),
}


@recorded("row")
def appliance_save(*, row: Appliance, fields: Mapping[str, Any], actor: Actor) -> Appliance:
    """Create or change an instance.

    Raises:
        InvalidInputError: names the field.
    """
    before = {name: getattr(row, name) for name in ("name", "nf_type", "kind")} if row.pk else {}
    users = deployments_using(row) if row.pk else []
    with_fields(row, fields)
    row.nf_type, row.probe = row.nf_type or row.name.lower(), row.probe or _PROBES.get(row.kind, ("",))[0]
    for name in before if users else ():
        if before[name] != getattr(row, name):
            raise InvalidInputError(name, f"cannot be changed while the chain {users[0].chain.name} uses it")
    with validation_reported(row):
        fields_clean(row)
        _check(row)
        _check_interfaces(row)
        _type_ensure(row)
        row.save(update_fields=EDITABLE if before else None)
    if before and before["nf_type"] != row.nf_type:
        _type_release(before["nf_type"])
    return row


@recorded("row")
def appliance_delete(*, row: Appliance, actor: Actor) -> None:
    """Delete an instance, and its type if nothing else refers to that.

    Raises:
        InvalidInputError: it is the last one of a deployed chain.
    """
    is_last = not Appliance.objects.filter(nf_type=row.nf_type).exclude(pk=row.pk).exists()
    if is_last and (users := deployments_using(row)):
        raise InvalidInputError(
            "", f"{row.name} is used by the chain {users[0].chain.name}; take it out of that first"
        )
    row.delete()
    _type_release(row.nf_type)


def _check(row: Appliance) -> None:
    type_slug("nf_type", row.nf_type)
    if SERVER_ROLE not in row.device.roles:
        raise InvalidInputError("device", f"{row.device.name} needs the role {SERVER_ROLE}")
    if row.kind != "tap" and not row.wan_interface:
        raise InvalidInputError("wan_interface", f"is required for a {row.kind}")
    if row.probe not in _PROBES[row.kind]:
        raise InvalidInputError("probe", f"must be {' or '.join(_PROBES[row.kind])} for a {row.kind}")
    appliance_spec(row)
    if row.kind == "router" and row.probe != "carrier" and not row.probe_gateway:
        raise InvalidInputError("probe_gateway", "is required to probe a router")
    if row.kind != "router" and row.probe_gateway:
        raise InvalidInputError("probe_gateway", "is for routers only")
    if (
        Appliance.objects.filter(nf_type=row.nf_type, device=row.device).exclude(pk=row.pk).count()
        >= INSTANCES_MAX
    ):
        raise InvalidInputError("device", f"has {INSTANCES_MAX} instances of {row.nf_type} already")


def _check_interfaces(row: Appliance) -> None:
    """Reject the interfaces that the portal knows to be in use. The agent checks the machine itself."""
    device, used = row.device, {FABRIC: "leads to the fabric"}
    for interface in device.interfaces.exclude(addresses=[]):
        used[interface.name] = f"has the address {interface.addresses[0]}"
    if CLASSIFIER_ROLE in device.roles:
        point = attachment_of(device)
        names = point.lan_interface, point.wan_interface, *point.other_interfaces
        used |= dict.fromkeys(filter(None, names), "belongs to the attachment point")
    for field in ("lan_interface", "wan_interface"):
        name = getattr(row, field)
        others = Appliance.objects.filter(Q(lan_interface=name) | Q(wan_interface=name), device=device)
        if name and (other := others.exclude(pk=row.pk).first()):
            used[name] = f"belongs to the appliance {other.name}"
        if name.startswith(("nfv-", "nfvc-")):
            used[name] = "is reserved for the agent"
        if name in used:
            raise InvalidInputError(field, f"{name} on {device.name} {used[name]}")
        ports_check(field, device, [PortUse(name, is_exclusive=True)], app="chains")


def _type_ensure(row: Appliance) -> None:
    implementation = APPLIANCES[row.kind]
    known = NfType.objects.select_for_update().filter(slug=row.nf_type).first()
    if known and known.implementation == implementation:
        return
    if known and known.implementation not in APPLIANCES.values():
        raise InvalidInputError("nf_type", f"{row.nf_type} is another NF type already; choose another name")
    if other := Appliance.objects.filter(nf_type=row.nf_type).exclude(pk=row.pk).first():
        raise InvalidInputError("kind", f"must be {other.kind}, as for {other.name} of the same type")
    fields = default_type_fields(row.nf_type, row.kind) | ({"title": known.title} if known else {})
    NfType.objects.update_or_create(
        slug=row.nf_type, defaults={**fields, "declaration": appliance_declaration()}
    )


def default_type_fields(slug: str, kind: str) -> dict[str, Any]:
    """Return the editable fields with which the first instance creates its NF type."""
    return {
        "slug": slug,
        "title": slug,
        "description": f"An appliance that works as a {kind}. See Chains, Appliances.",
        "profile": profile_to_json(default_profile(APPLIANCES[kind])),
        "service": {"mean_us": 3.0, "scv": 1.0, "is_waiting": False},
        "provenance": "Assumed. Declare the profile of a bridge to let it run in parallel",
        "implementation": APPLIANCES[kind],
    }


def _type_release(slug: str) -> None:
    is_used = Appliance.objects.filter(nf_type=slug).exists()
    if not is_used and not Chain.objects.filter(definition__nfs__contains=[{"type": slug}]).exists():
        NfType.objects.filter(slug=slug, implementation__in=APPLIANCES.values()).delete()
