"""Updates the inventory when a device's addresses change. Addresses that a user entered are never overwritten."""

import logging
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pkgutil import resolve_name
from typing import Any

from django.core.exceptions import ValidationError
from django.db import transaction

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.base.bulk_sql import rows_update
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.desired_states import device_announce, devices_mark
from nfvportal.portal.inventory.enrolment import MAX_INTERFACES
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.inventory.services import entity_save
from nfvportal.portal.inventory.validators import validate_addresses

logger = logging.getLogger(__name__)


def interface_reports_store(reports: Sequence[tuple[int, Mapping[str, Sequence[Any]]]]) -> None:
    """Take the reports of many devices. Those that repeat what is known cost one query together."""
    held = defaultdict[int, dict[str, Interface]](dict)
    for row in Interface.objects.filter(device__in={pk for pk, _ in reports}).order_by():
        held[row.device_id][row.name] = row
    news = {}
    for device_id, columns in reports:
        rows = zip(columns.get("name", ()), columns.get("addresses", ()), strict=False)
        if not all(_is_known(held[device_id], str(name), addresses) for name, addresses in rows):
            news[device_id] = columns
    if news:
        _news_store(news)


def _is_known(held: Mapping[str, Interface], name: str, reported: Any) -> bool:
    if (row := held.get(name)) is None:
        return not any(each.is_learned for each in held.values())
    if reported != row.reported_addresses or not isinstance(reported, list):
        return False
    return bool(row.addresses and not row.is_learned) or _merged(row.addresses, reported) == row.addresses


@transaction.atomic
def _news_store(reports: Mapping[int, Mapping[str, Sequence[Any]]]) -> None:
    """Take reports by device, with the columns ``name``, ``mac`` and ``addresses``."""
    devices = Device.objects.in_bulk(reports.keys())
    held = defaultdict[int, dict[str, Interface]](dict)
    for row in Interface.objects.filter(device__in=devices).select_for_update().order_by("pk"):
        row.device = devices[row.device_id]
        held[row.device_id][row.name] = row
    changed = [row for pk, device in devices.items() for row in _changed(device, held[pk], reports[pk])]
    rows_update(changed, ["is_learned", "reported_addresses"])
    device_ids = {row.device_id for row in changed}
    devices_mark(device_ids)
    device_announce(*device_ids)


def _changed(
    device: Device, held: dict[str, Interface], columns: Mapping[str, Sequence[Any]]
) -> Iterator[Interface]:
    """Save new addresses, and yield the interfaces whose report is new. Invalid rows are skipped."""
    rows = list(zip(*(columns.get(name, ()) for name in ("name", "mac", "addresses")), strict=False))
    # An inventory that is maintained entirely by users gets no new rows.
    may_add = any(row.is_learned for row in held.values())
    may_learn = may_add or not all(row.addresses for row in held.values())
    shared = _shared_addresses(device) if may_learn else set()
    for name, mac, addresses in rows[:MAX_INTERFACES]:
        if str(name) not in held and may_add and len(held) < MAX_INTERFACES:
            held[str(name)] = Interface(device=device, name=str(name), mac=str(mac))
        try:
            validate_addresses(addresses)
            if str(name) in held and _update(held[str(name)], addresses, shared):
                yield held[str(name)]
        except (InvalidInputError, ValidationError) as error:
            logger.warning("ignored interface %.40r of %s: %.200s", name, device.name, error)


def _shared_addresses(device: Device) -> set[str]:
    functions = (SPECS[role].shared_addresses for role in device.roles if role in SPECS)
    return {address for function in functions if function for address in resolve_name(function)(device)}


def _update(interface: Interface, reported: list[str], shared: set[str]) -> bool:
    is_learned = interface.is_learned or not interface.addresses
    addresses = interface.addresses
    if is_learned and shared.isdisjoint(addresses):
        addresses = _merged(addresses, [one for one in reported if one not in shared])
    if addresses != interface.addresses:
        interface.addresses = addresses
        entity_save(entity=interface, actor=f"agent of {interface.device.name}")
    elif reported == interface.reported_addresses:
        return False
    interface.is_learned, interface.reported_addresses = is_learned, reported
    return True


def _merged(held: list[str], reported: list[str]) -> list[str]:
    """Replace the addresses of an IP version only if one of them is gone and the interface still has some.

    A lost lease must not make desired states incomplete, and an additional address is often a role's own.
    """
    merged = list(held)
    for is_ipv6 in (False, True):
        before, now = ([one for one in each if (":" in one) == is_ipv6] for each in (held, reported))
        if now and (not before or set(before) - set(now)):
            merged = [one for one in merged if one not in before] + now
    return merged
