"""Attachment points: saving and removing them, and following the MAC addresses of their fabric."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from django.db import transaction
from django.db.models import Q

from apps.chains.coverage import bridging_conflict
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.formats.definition import prefix_parse
from apps.chains.formats.device_spec import MAC_ADDRESS, OTHER_INTERFACES_MAX
from apps.chains.models import Appliance, AttachmentMode, AttachmentPoint, Deployment, FailurePolicy
from apps.chains.specs import CLASSIFIER_ROLE, FABRIC, SERVER_ROLE, attachment_of
from apps.chains.standby import peers_mark
from nfvportal.common.checks import list_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import Device, Interface, LinkKind
from nfvportal.portal.inventory.services import (
    Actor,
    entity_save,
    row_save,
    with_fields,
)
from nfvportal.portal.inventory.site_networks import routed_networks

EDITABLE: Final = (
    "mode",
    "lan_interface",
    "wan_interface",
    "on_failure",
    "propagates_link_state",
    "offloads_flows",
    "server_prefixes",
    "variables",
    "covers_all_networks",
    "skipped_networks",
    "other_interfaces",
)
SERVER_PREFIXES_MAX: Final = 64
VARIABLES_MAX: Final = 32
_VARIABLE: Final = re.compile(r"[a-z][a-z0-9_]{0,31}")


def attachment_needs(values: Mapping[str, Any]) -> list[str]:
    """Return the kernel needs of an attachment point with these ``EDITABLE`` values."""
    is_diverting = values["mode"] == AttachmentMode.ROUTED or values["on_failure"] == FailurePolicy.OPEN
    is_used = {
        CLASSIFIER_ROLE: True,
        "chains.diversion": is_diverting,
        "chains.offload": values["offloads_flows"],
    }
    return [need for need in is_used if is_used[need]]


def default_lan_interface(device: Device, mode: str) -> str:
    """Return a WAN gateway's first LAN port, unless a transparent attachment point is wanted or wired."""
    port = AttachmentPoint().lan_interface
    if mode == AttachmentMode.TRANSPARENT or device.interfaces.filter(name=port).exists():
        return port
    return min(routed_networks(device).values(), default=port)


@recorded("point")
def attachment_save(point: AttachmentPoint, fields: Mapping[str, Any], actor: Actor) -> AttachmentPoint:
    """Create or change an attachment point. The device follows at once.

    Raises:
        InvalidInputError: names the field.
    """
    if point.pk and fields.get("device", point.device) != point.device:
        raise InvalidInputError("device", "cannot be changed; add another attachment point")
    with_fields(point, fields)
    if not point.pk and "lan_interface" not in fields:
        point.lan_interface = default_lan_interface(point.device, fields.get("mode", ""))
    if use := bridging_conflict(point):
        if fields.get("mode"):
            raise InvalidInputError(
                "mode", f"must be routed: {use.port} {use.purpose}, and must not be bridged"
            )
        point.mode, point.propagates_link_state = AttachmentMode.ROUTED, False
    if not point.pk and point.mode == AttachmentMode.ROUTED and "wan_interface" not in fields:
        point.wan_interface = ""
    prefixes = list_of("server_prefixes", point.server_prefixes, 0, SERVER_PREFIXES_MAX)
    point.server_prefixes = [prefix_parse("server_prefixes", prefix) for prefix in prefixes]
    _check(point)
    _check_networks(point)
    _check_appliances(point)
    row_save(point, EDITABLE)
    devices_mark([point.device_id])
    return point


@recorded("point")
def attachment_delete(point: AttachmentPoint, actor: Actor) -> None:
    """Delete an attachment point's settings. The device keeps its roles.

    Raises:
        InvalidInputError: a chain is deployed there.
    """
    _check_unused(point.device, [CLASSIFIER_ROLE])
    if point.pk:
        point.delete()
        devices_mark([point.device_id])


@recorded("device")
def roles_remove(*, device: Device, roles: Sequence[str], actor: Actor) -> None:
    """Take the roles of classifier or chain server from a device; the first also deletes its attachment point.

    Raises:
        InvalidInputError: a chain is deployed there.
    """
    _check_unused(device, roles)
    if CLASSIFIER_ROLE in roles:
        attachment_delete(point=attachment_of(device), actor=actor)
    device.roles = [role for role in device.roles if role not in roles]
    entity_save(entity=device, actor=actor)


def _check_unused(device: Device, roles: Sequence[str]) -> None:
    users = {
        chain
        for chain, ids in Deployment.objects.filter(is_installed=True).values_list(
            "chain__name", "device_ids"
        )
        for name, pk in ids.items()
        if pk == device.pk and (CLASSIFIER_ROLE if name == CLASSIFIER else SERVER_ROLE) in roles
    }
    if users:
        raise InvalidInputError(
            "", f"{device.name} is used by {', '.join(sorted(users))}; undeploy these chains first"
        )


def _check(point: AttachmentPoint) -> None:
    if CLASSIFIER_ROLE not in point.device.roles:
        raise InvalidInputError("device", f"{point.device.name} needs the role {CLASSIFIER_ROLE}")
    is_routed = point.mode == AttachmentMode.ROUTED
    for field in ("lan_interface", "wan_interface"):
        name = getattr(point, field)
        is_optional = is_routed and field == "wan_interface" and not name
        if not is_optional:
            interface_of(field, name)
        if name == FABRIC:
            raise InvalidInputError(field, f"must not be {FABRIC}, which leads to the chain servers")
    if point.lan_interface == point.wan_interface:
        raise InvalidInputError("wan_interface", "must differ from the LAN interface")
    if is_routed and point.propagates_link_state:
        raise InvalidInputError("propagates_link_state", "is for transparent mode only")
    _check_variables(point.variables)


def _check_appliances(point: AttachmentPoint) -> None:
    for appliance in Appliance.objects.filter(device=point.device):
        for field in ("lan_interface", "wan_interface", "other_interfaces"):
            names = point.other_interfaces if field == "other_interfaces" else [getattr(point, field)]
            for name in (
                name for name in (appliance.lan_interface, appliance.wan_interface) if name and name in names
            ):
                raise InvalidInputError(field, f"{name} belongs to the appliance {appliance.name}")


def _check_networks(point: AttachmentPoint) -> None:
    for field in ("skipped_networks", "other_interfaces"):
        names = list_of(field, getattr(point, field), 0, OTHER_INTERFACES_MAX // 2)
        if names and point.mode != AttachmentMode.ROUTED:
            raise InvalidInputError(field, "is for routed mode only")
    if point.skipped_networks and not point.covers_all_networks:
        raise InvalidInputError("skipped_networks", "applies only if all networks are inspected")
    for name in point.skipped_networks:
        text_of("skipped_networks", name, 32, 1)
    for name in point.other_interfaces:
        ends = point.device.interfaces.filter(name=interface_of("other_interfaces", name))
        is_uplink = ends.filter(Q(links_a__kind=LinkKind.WAN) | Q(links_b__kind=LinkKind.WAN)).exists()
        if is_uplink or name in (FABRIC, point.wan_interface, point.lan_interface):
            raise InvalidInputError("other_interfaces", f"{name} is not a further LAN interface")


def _check_variables(variables: object) -> None:
    if not isinstance(variables, dict) or len(variables) > VARIABLES_MAX:
        raise InvalidInputError("variables", f"must be at most {VARIABLES_MAX} names with their values")
    for name, value in variables.items():
        if not _VARIABLE.fullmatch(name):
            raise InvalidInputError("variables", "names must be lowercase letters, digits and underscores")
        text_of(f"variables.{name}", value, 200, 1)


def fabric_follow(*, event: Event) -> None:
    """Take the MAC address of ``fabric`` from a device's newest state report; its peers get the new address."""
    newest = Event.objects.filter(type=event.type, device_id=event.device_id).order_by("-id").first()
    data = (newest or event).data
    mac = data.get("mac")
    is_usable = isinstance(mac, str) and MAC_ADDRESS.fullmatch(mac) and mac != "00:00:00:00:00:00"
    device = Device.objects.filter(pk=event.device_id or 0).first()
    if device is None or not is_usable or data.get("fabric", FABRIC) != FABRIC:
        return
    with transaction.atomic():
        interface = device.interfaces.filter(name=FABRIC).first() or Interface(device=device, name=FABRIC)
        if interface.mac != mac:
            interface.mac = str(mac)
            entity_save(entity=interface, actor=f"agent of {device.name}")
            peers_mark(device.principal(CLASSIFIER_ROLE))
