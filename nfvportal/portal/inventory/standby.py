"""Which roles a standby inherits, and which of the two machines is active.

Apps store their settings for the device alone, and ask here which machine's reports count. The app that runs the
election records it with ``takeovers.py``.
"""

from collections.abc import Iterable
from dataclasses import replace
from pkgutil import resolve_name

from django.db.models import Case, F, QuerySet, When

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.answers import Answer, answers_of
from nfvportal.portal.inventory.desired import SPECS, Spec, spec_function
from nfvportal.portal.inventory.models import Device


def inheritance(standby: Device) -> tuple[list[str], dict[str, str]]:
    """Return the roles that a device should inherit now, and why it cannot inherit others."""
    roles, obstacles = [], {}
    for role in sorted(standby.standby_for.roles) if standby.standby_for else ():
        try:
            if _inherits(standby, role):
                roles.append(role)
        except InvalidInputError as error:
            obstacles[role] = str(error)
    return roles, obstacles


def _inherits(standby: Device, role: str) -> bool:
    if role not in SPECS:  # disabling an app must not reconfigure devices
        return role in standby.inherited_roles
    if (declared := SPECS[role].standby) and declared.applies:
        return bool(resolve_name(declared.applies)(standby.standby_for, standby))
    return declared is not None and role not in standby.roles


def role_spec(device: Device, role: str) -> Spec | None:
    """Return a device's spec in one of its own or inherited roles."""
    if role in device.inherited_roles and (declared := SPECS[role].standby) and declared.spec:
        spec: Spec | None = resolve_name(declared.spec)(device)
        return spec
    return spec_function(role)(device.principal(role))


def standbys_with(role: str) -> QuerySet[Device]:
    """Return the devices that have inherited a role."""
    if role in SPECS and SPECS[role].standby is None:
        return Device.objects.none()
    return Device.objects.order_by().filter(standby_for__isnull=False, inherited_roles__contains=[role])


def principal_ids(device_ids: Iterable[int], role: str) -> dict[int, int]:
    """Return device -> the ID of its ``Device.principal``."""
    own = {pk: pk for pk in device_ids}
    rows = standbys_with(role).filter(pk__in=own).values_list("pk", "standby_for")
    return own | {pk: principal for pk, principal in rows if principal}


def active_ids(device_ids: Iterable[int], role: str) -> dict[int, int]:
    """Return device -> the machine that carries its traffic in a role: its standby after a takeover, else itself."""
    active = {pk: pk for pk in device_ids}
    rows = standbys_with(role).filter(standby_for__in=active, has_taken_over=True)
    return active | {principal: pk for principal, pk in rows.values_list("standby_for", "pk") if principal}


def active_machine(device: Device, role: str) -> Device:
    """Return the same for one device."""
    return standbys_with(role).filter(standby_for=device, has_taken_over=True).first() or device


def active_status(role: str) -> Case:
    """Return a query expression for the status of each device's active machine."""
    return Case(
        When(
            standby_device__has_taken_over=True,
            standby_device__inherited_roles__contains=[role],
            then=F("standby_device__status"),
        ),
        default=F("status"),
    )


def active_answers(device_ids: Iterable[int], role: str) -> list[Answer]:
    """Return the answers of some devices' active machines, under the names of the devices."""
    ids, names = set(device_ids), {}
    rows = standbys_with(role).filter(standby_for__in=ids, has_taken_over=True)
    for pk, name, principal, principal_name in rows.values_list(
        "pk", "name", "standby_for", "standby_for__name"
    ):
        ids, names[name] = ids - {principal} | {pk}, principal_name
    return [
        replace(each, device=names[each.device], reason=each.reason and f"on {each.device}, {each.reason}")
        if each.device in names
        else each
        for each in answers_of(ids, [role])
    ]
