"""How a device joins: a code in one pasted line becomes its token, once, and its interfaces enter the inventory."""

import contextlib
import secrets
from collections.abc import Iterable, Sequence
from datetime import timedelta
from ipaddress import IPv4Interface
from typing import Final, TypedDict

from django.db import transaction
from django.db.models import Q, QuerySet
from django.http import HttpRequest
from django.utils import timezone

from nfvportal.portal.audit.services import actions_audit
from nfvportal.portal.base.bulk_sql import rows_update
from nfvportal.portal.inventory.models import Device, Interface, Link
from nfvportal.portal.inventory.services import Actor, device_token_rotate, entity_save, token_hash

CODE_LIFE: Final = timedelta(hours=24)
MAX_INTERFACES: Final = 256
# What an interface is called until its device says how it calls it.
UNNAMED: Final = "unnamed-"


def portal_url(request: HttpRequest) -> str:
    """Return the address by which somebody reached this portal."""
    return f"{request.scheme}://{request.get_host()}"


def join_line(portal: str, code: str) -> str:
    """Return what to paste on the machine; root's shell needs no sudo, and a plain Debian has none."""
    # A pipeline has the status of its last command, and sh succeeds on empty input. Not every sh has pipefail.
    return f"curl -fsS {portal}/join/{code} | (grep . || echo exit 1) | $(command -v sudo) sh"


class ReportedInterface(TypedDict):
    """An interface as a device sees it; addresses like ``192.0.2.1/30``."""

    name: str
    mac: str
    addresses: list[str]


def enrolment_open(*, device: Device, actor: Actor) -> str:
    """Return a code with which a machine can become this device, once and within a day; earlier codes end."""
    return enrolments_open(devices=[device], actor=actor)[0]


def enrolments_open(*, devices: Sequence[Device], actor: Actor) -> list[str]:
    """Return a code for each device; see ``enrolment_open``. Only their hashes are stored."""
    # A code becomes an argument of a command, where a hyphen would make it an option.
    codes, until = [secrets.token_hex(16) for _ in devices], timezone.now() + CODE_LIFE
    rows = [
        Device(pk=device.pk, enrol_hash=token_hash(code), enrol_until=until)
        for device, code in zip(devices, codes, strict=True)
    ]
    with transaction.atomic():
        rows_update(rows, ["enrol_hash", "enrol_until"])
        actions_audit("inventory.device_enrol", [device.name for device in devices], actor)
    return codes


def unenrolled_devices(*, with_open_codes: bool) -> QuerySet[Device]:
    """Return the devices that have a role but never had a token; optionally also those whose code is still valid."""
    devices = Device.objects.select_related("site").filter(token_hash=None).exclude(roles=[])
    return devices if with_open_codes else devices.exclude(enrol_until__gt=timezone.now())


def enrolment_commands(*, portal: str, replace: bool, actor: Actor) -> list[dict[str, str]]:
    """Generate the enrolment commands of all devices that wait for one; return ``site``, ``device`` and ``line``.

    Args:
        replace: also revoke and replace the commands that are still valid.
    """
    with transaction.atomic():
        devices = list(
            unenrolled_devices(with_open_codes=replace).select_for_update(of=("self",), no_key=True)
        )
        codes = enrolments_open(devices=devices, actor=actor)
    return [
        {"site": device.site.name, "device": device.name, "line": join_line(portal, code)}
        for device, code in zip(devices, codes, strict=True)
    ]


def enrolment_find(code: str) -> Device | None:
    """Return the device that a code is for; ``None`` when it was used, replaced, is too old or never was one."""
    return Device.objects.filter(enrol_hash=token_hash(code), enrol_until__gt=timezone.now()).first()


def device_enrol(*, code: str, interfaces: Sequence[ReportedInterface]) -> tuple[Device, str] | None:
    """Use a code up: take the device's interfaces into the inventory, and return it with its new token.

    Raises:
        InvalidInputError: an interface breaks a limit; the code can be used again.
    """
    with transaction.atomic():
        device = enrolment_find(code)
        # The row's lock decides between two machines with the same line.
        if device is None or not Device.objects.filter(pk=device.pk, enrol_hash=device.enrol_hash).update(
            enrol_hash=None, enrol_until=None
        ):
            return None
        _take_interfaces(device, interfaces)
        return device, device_token_rotate(device=device, actor=f"agent of {device.name}")


def _take_interfaces(device: Device, reported: Sequence[ReportedInterface]) -> None:
    """Enter what the device has. What people entered stays, except that it gets what was missing."""
    held = {interface.name: interface for interface in device.interfaces.all()}
    names = {seen["name"] for seen in reported}
    lost = [interface for name, interface in held.items() if name not in names]
    for seen in reported:
        interface = held.get(seen["name"]) or _leads_there(lost, seen) or Interface(device=device)
        if interface in lost:
            lost.remove(interface)
        interface.name = seen["name"]
        interface.mac = interface.mac or seen["mac"]
        is_learned = interface.is_learned or not interface.addresses
        interface.addresses = interface.addresses or seen["addresses"]
        entity_save(entity=interface, actor=f"agent of {device.name}")
        Interface.objects.filter(pk=interface.pk).update(is_learned=is_learned)


def _leads_there(lost: Iterable[Interface], seen: ReportedInterface) -> Interface | None:
    """Return the interface whose link's far end is in a network of the one that was seen."""
    networks = [address.network for address in _ipv4(seen["addresses"])]
    for interface in lost:
        for link in Link.objects.filter(Q(a=interface) | Q(b=interface)).select_related("a", "b"):
            far = link.b if link.a == interface else link.a
            if any(address.ip in network for address in _ipv4(far.addresses) for network in networks):
                return interface
    return None


def _ipv4(addresses: Iterable[str]) -> list[IPv4Interface]:
    """Return the IPv4 addresses; what is none at all is refused where it is saved."""
    found = []
    for address in addresses:
        with contextlib.suppress(ValueError):
            found.append(IPv4Interface(address))
    return found
