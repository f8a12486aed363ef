"""Sites with two gateways. Everywhere else in the portal, what the second one tells counts as told by the first."""

from collections.abc import Collection
from contextlib import suppress
from ipaddress import IPv4Address
from typing import Final

from django.db import transaction
from django.db.models import Q

from apps.wan.formats.gateway_spec import STANDBY_KEY, STANDBY_PORT
from apps.wan.gateway.portal.specs import pairs_of_device
from apps.wan.pairs.portal.announcements import announce_pairs
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.reports import trust_test
from apps.wan.shared.engine.addresses import parse_shared
from apps.wan.standby.portal.models import Standby
from apps.wan.standby.portal.takeover import SYNC_STATES, UPLINK_STATES
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.audit.journal import journal, recorded
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.fleet.southbound.sample_rows import Batch, keeps_limits, text
from nfvportal.portal.fleet.takeovers import standby_set
from nfvportal.portal.inventory.bulk import defer
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.enrolment import enrolment_open
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceKind, DeviceStatus
from nfvportal.portal.inventory.services import Actor, entity_save

BOTH_ACTIVE: Final = "wan.both_active"
_HEALTH: Final = {"uplinks": tuple(UPLINK_STATES), "sync": tuple(SYNC_STATES)}
TWIN: Final = Batch(
    "twin",
    {
        "is_active": lambda value: isinstance(value, bool),
        "public_key": text(STANDBY_KEY),
    },
    {},
)


def with_standbys_mark(device_ids: Collection[int]) -> None:
    """Note that the desired states of devices may have changed, and so of those that stand by for them."""
    defer(_with_standbys_mark, device_ids)


def _with_standbys_mark(device_ids: list[int]) -> None:
    standbys = Standby.objects.filter(gateway__in=set(device_ids))
    devices_mark([*device_ids, *standbys.values_list("device", flat=True)])


@recorded("standby")
def standby_save(*, standby: Standby, actor: Actor) -> Standby:
    """Give a gateway a second one, change their addresses, or take the second one away.

    Raises:
        InvalidInputError: names the field.
    """
    stored = Standby.objects.select_for_update().filter(pk=standby.pk).first()
    if stored and stored.gateway != standby.gateway:
        raise InvalidInputError("gateway", "cannot be changed")
    is_needed = stored and stored.at_work not in (standby.gateway, standby.device)
    if is_needed and standby.gateway.status != DeviceStatus.ONLINE:
        raise InvalidInputError("device", f"is the only working gateway: {standby.gateway} is offline")
    _check(standby)
    standby.addresses = ["=".join(each) for each in parse_shared("addresses", standby.addresses)]
    standby.save(update_fields=["device", "addresses", "router_id"] if stored else None)
    _election_record(standby)
    _tell(standby, stored.device_id if stored else None)
    return standby


def standby_add(*, standby: Standby, actor: Actor) -> tuple[Device, str]:
    """Save with a device that is called after the gateway; return it with the code by which a machine becomes it."""
    gateway = standby.gateway
    with journal():
        named = {"name": f"{gateway.name}2", "site": gateway.site, "kind": DeviceKind.GATEWAY}
        device = Device.objects.filter(**named).first()  # one that was taken away before
        standby.device = device = device or entity_save(
            entity=Device(**named, roles=["wan.gateway"]), actor=actor
        )
        standby_save(standby=standby, actor=actor)
        return device, enrolment_open(device=device, actor=actor)


@recorded("standby")
def standby_delete(*, standby: Standby, actor: Actor) -> None:
    """Leave the addresses to the gateway's own system again.

    Raises:
        InvalidInputError: there is a second gateway yet, which would take them.
    """
    if standby.device is not None:
        raise InvalidInputError("device", f"remove {standby.device} first, or it would claim the addresses")
    for state in DesiredState.objects.filter(device__in=list(standby.told), role="wan.gateway"):
        if state.applied_revision != state.revision or (state.spec or {}).get("twin", {}).get("peer_key"):
            words = (
                f"{state.device} has not applied the removal yet: wait, or delete the device if it is gone"
            )
            raise InvalidInputError("device", words)
    alarm_clear(kind=BOTH_ACTIVE, key=f"device:{standby.gateway_id}")
    _tell(standby)
    standby.delete()


def _election_record(standby: Standby) -> None:
    standby_set(
        device=standby.gateway, standby=standby.device, has_taken_over=standby.at_work != standby.gateway
    )


def _check(standby: Standby) -> None:
    gateway, device = standby.gateway, standby.device
    others = Standby.objects.exclude(pk=standby.pk)
    for field, each in (("gateway", gateway), ("device", device)):
        if each and "wan.gateway" not in each.roles:
            raise InvalidInputError(field, f"{each} needs the role wan.gateway; assign it in the inventory")
        if each and others.filter(Q(gateway=each) | Q(device=each)).exists():
            raise InvalidInputError(field, f"{each} is already part of an HA pair")
    if device and (device == gateway or device.site_id != gateway.site_id):
        raise InvalidInputError("device", f"must be another device of {gateway.site}")
    if device and SitePair.objects.filter(Q(gateway_a=device) | Q(gateway_b=device)).exists():
        raise InvalidInputError("device", f"{device} already belongs to a site pair")


def _tell(standby: Standby, former_device_id: int | None = None) -> None:
    """Tell devices and pages of a change."""
    devices_mark([standby.gateway_id, standby.device_id, former_device_id])
    pairs = pairs_of_device(standby.gateway)
    with_standbys_mark([pair.gateway_a_id for pair in pairs])
    announce_pairs(pairs)


def turn_take(*, event: Event) -> None:
    """Take over whether one of two gateways is at work; the other one gets a key that is new."""
    told = event.data.get("twin")
    if event.device_id is None or not isinstance(told, dict) or not keeps_limits(TWIN, told):
        return
    word = {"is_active": told["is_active"], "public_key": told["public_key"], "at_s": event.at.timestamp()}
    with transaction.atomic():
        is_own = Q(gateway=event.device_id) | Q(device=event.device_id)
        standby = Standby.objects.select_for_update().filter(is_own).first()
        known = standby.told.get(str(event.device_id), {}) if standby else {}
        if standby is None or word["at_s"] < known.get("at_s", 0):
            return
        if word["public_key"] != known.get("public_key") and not trust_test([event])(event):
            return
        # An agent that starts has not read its key yet.
        word["public_key"] = word["public_key"] or known.get("public_key", "")
        word |= {name: told[name] for name, states in _HEALTH.items() if told.get(name) in states}
        keys = [each["public_key"] for each in standby.told.values() if each.get("public_key")]
        if told.get("tunnel_to") in keys:
            word["tunnel_to"] = told["tunnel_to"]
        if address := _ipv4(told.get("address")) or known.get("address"):
            word["address"] = address
        former = standby.at_work
        standby.told[str(event.device_id)] = word
        standby.save(update_fields=["told"])
        _election_record(standby)
        if any(word.get(name) != known.get(name) for name in ("public_key", "address", "tunnel_to")):
            devices_mark([standby.gateway_id, standby.device_id])
        if (now := standby.at_work) != former:
            event_publish(
                type="wan.gateway_took_over", at_s=word["at_s"], severity="warning", subject=now.name,
                data={"former": former.name}, device_id=now.pk, device_name=now.name,
            )  # fmt: skip
            announce_pairs(pairs_of_device(standby.gateway))
            devices_mark([standby.gateway_id, standby.device_id])  # the other one gets the DHCP leases now


def _ipv4(value: object) -> str:
    with suppress(ValueError):
        return str(IPv4Address(str(value)))
    return ""


def standbys_compare() -> None:
    """Report sites whose gateways both work: they do not hear each other."""
    lasting = set(Alarm.objects.filter(kind=BOTH_ACTIVE, lasts=True).values_list("key", flat=True))
    for standby in Standby.objects.select_related("gateway", "device"):
        gateway, key = standby.gateway, f"device:{standby.gateway_id}"
        if sum(each.status == DeviceStatus.ONLINE for each in standby.active) < 2:
            if key in lasting:
                alarm_clear(kind=BOTH_ACTIVE, key=key)
            continue
        words = (
            f"{gateway} and {standby.device} both hold the site's addresses. Allow VRRP (IP protocol 112, "
            f"to 224.0.0.18) and UDP port {STANDBY_PORT} between them on "
            f"{standby.addresses[0].partition('=')[0]}, or shut one down."
        )
        alarm_report(
            kind=BOTH_ACTIVE, key=key, subject=gateway.name, words=words, data={"gateway": gateway.name},
            site_id=gateway.site_id,
        )  # fmt: skip
