"""Stores what gateways report of their own site: the state of its settings, DHCP leases and usage."""

import contextlib
import re
from collections.abc import Iterator, Mapping
from math import inf
from typing import Any, Final

from django.db import transaction
from django.utils import timezone

from apps.wan.formats.lan_spec import MAX_FORWARDS, MAX_HOSTS, MAX_NETWORKS, MAX_TALKERS, Host
from apps.wan.models import Standby
from apps.wan.models.lan import DhcpReservation, LanNetwork, LanReport, LanSettings, UsageHour
from apps.wan.selectors.lan import talkers_sum
from apps.wan.services.failovers import moment_of
from apps.wan.services.rows import NAME, rows_of
from apps.wan.services.samples import is_storable
from apps.wan.services.standbys import with_standbys_mark
from apps.wan.specs.lan import counts_usage
from nfvportal.events.models import Event
from nfvportal.inputs.records import address, read_record, write_record
from nfvportal.inventory.models import Device
from nfvportal.lib.checks import whole_of
from nfvportal.lib.errors import InvalidInputError
from nfvportal.southbound.sample_rows import Batch, Columns, keeps_limits, number, text

KEPT_PER_HOUR: Final = 200
KINDS: Final = ("hosts", "destinations")
_PROBLEM: Final = text(re.compile(".{0,1000}", re.DOTALL))


def _is_flag(value: object) -> bool:
    return isinstance(value, bool)


def _is_list(value: object) -> bool:
    return isinstance(value, list)


NETWORK: Final = Batch("network", {"name": text(NAME), "has_carrier": _is_flag, "problem": _PROBLEM}, {})
FORWARD: Final = Batch("forward", {"name": text(re.compile(r"[\w.@-]{1,130}")), "problem": _PROBLEM}, {})
HEADQUARTERS: Final = Batch(
    "headquarters", {"pair": text(re.compile(f"|{NAME.pattern}")), "is_fallback": _is_flag}, {}
)
LEASES: Final = Batch("leases", {"at_s": number(0, inf), "leases": _is_list}, {})
USAGE: Final = Batch(
    "usage",
    {"at_s": number(0, inf), "interval_s": number(0.001, 86_400), **dict.fromkeys(KINDS, _is_list)},
    {},
)


def lan_state_record(*, event: Event) -> None:
    """Store the LAN part of a gateway's state, unless it comes from a site's standby gateway."""
    data, twin = event.data, event.data.get("twin")
    if event.device_id is None or (isinstance(twin, dict) and not twin.get("is_active")):
        return
    headquarters = data.get("headquarters")
    is_valid = isinstance(headquarters, dict) and keeps_limits(HEADQUARTERS, headquarters)
    fields = {
        "networks": _by_name(NETWORK, data["networks"], MAX_NETWORKS) if "networks" in data else None,
        "forwards": _by_name(FORWARD, data.get("forwards"), MAX_FORWARDS),
        "headquarters": {name: data["headquarters"][name] for name in HEADQUARTERS.required}
        if is_valid
        else {},
    }
    rows = LanReport.objects.filter(gateway=event.device_id)
    if not rows.filter(event_number__lte=event.pk).update(event_number=event.pk, **fields) and any(
        fields.values()
    ):
        with transaction.atomic():
            if _locked_report(event.device_id):
                rows.filter(event_number__lte=event.pk).update(event_number=event.pk, **fields)


def _by_name(batch: Batch, value: object, most: int) -> dict[str, dict[str, Any]]:
    rows = (row for row in (value if isinstance(value, list) else [])[:most] if isinstance(row, dict))
    return {
        row["name"]: {key: row[key] for key in batch.required} for row in rows if keeps_limits(batch, row)
    }


def _locked_report(gateway_id: int) -> LanReport | None:
    locked = LanReport.objects.select_for_update()
    if (report := locked.filter(gateway=gateway_id).first()) or not Device.objects.filter(
        pk=gateway_id
    ).exists():
        return report
    return locked.get_or_create(gateway_id=gateway_id)[0]


@transaction.atomic
def leases_ingest(*, device_id: int, columns: Columns) -> None:
    """Take all leases of a site. Its standby gateway gets them if more than their expiry has changed."""
    for row in _recent(LEASES, columns):
        report, at = _locked_report(device_id), moment_of(row["at_s"])
        if report is None or (report.leases_at and at < report.leases_at):
            return
        before = {(each["mac"], each["address"], each["name"]) for each in report.leases}
        report.leases, report.leases_at = sorted(_leases(row), key=lambda each: each["mac"]), at
        report.save(update_fields=["leases", "leases_at"])
        is_changed = before != {(each["mac"], each["address"], each["name"]) for each in report.leases}
        if is_changed and Standby.objects.filter(gateway=device_id).exists():
            with_standbys_mark([device_id])


def _leases(row: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    for item in row["leases"][:MAX_HOSTS]:
        with contextlib.suppress(InvalidInputError, TypeError, ValueError):
            mac, own, name, left_s = item
            host = read_record(Host, "", {"mac": mac, "address": own, "name": name})
            expires_at_s = round(row["at_s"]) + whole_of("", left_s, 0, 2**31)
            yield {"name": "", **write_record(host), "expires_at_s": expires_at_s}


@transaction.atomic
def usage_ingest(*, device_id: int, columns: Columns) -> None:
    """Take the largest hosts and destinations of some seconds, and add them to their hour."""
    for row in _recent(USAGE, columns):
        report, at = _locked_report(device_id), moment_of(row["at_s"])
        # Read after the lock, so that nothing is stored once counting has been turned off.
        settings = LanSettings.objects.filter(gateway=device_id).first()
        has_networks = bool(settings) or LanNetwork.objects.filter(gateway=device_id).exists()
        if report is None or not counts_usage(settings, has_networks=has_networks):
            return
        names = {each["address"]: each["name"] for each in report.leases if each["name"]}
        names |= dict(
            DhcpReservation.objects.filter(gateway=device_id).exclude(name="").values_list("address", "name")
        )
        talkers = {kind: dict(_talkers(row[kind], names)) for kind in KINDS}
        if report.usage_at is None or at > report.usage_at:
            report.usage, report.usage_at = {"interval_s": row["interval_s"], **talkers}, at
            report.save(update_fields=["usage", "usage_at"])
        if any(talkers.values()):
            hour, _ = UsageHour.objects.get_or_create(
                gateway_id=device_id, hour=at.replace(minute=0, second=0, microsecond=0)
            )
            for kind in KINDS:
                setattr(hour, kind, talkers_sum([getattr(hour, kind), talkers[kind]], KEPT_PER_HOUR))
            hour.save(update_fields=KINDS)


def _talkers(items: list[Any], names: Mapping[str, str]) -> Iterator[tuple[str, list[Any]]]:
    for item in items[:MAX_TALKERS]:
        with contextlib.suppress(InvalidInputError, TypeError, ValueError):
            own, down, up = item
            own = address(4, 6)("", own)
            yield own, [whole_of("", down, 0, 2**50), whole_of("", up, 0, 2**50), names.get(own, "")]


def _recent(batch: Batch, columns: Columns) -> list[dict[str, Any]]:
    return [row for row in (rows_of(batch, columns) or [])[-1:] if is_storable(row["at_s"], timezone.now())]
