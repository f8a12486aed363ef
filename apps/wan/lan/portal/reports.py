"""Stores what gateways report of their own site: the state of its settings, DHCP leases and usage."""

import contextlib
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from math import inf
from typing import Any, Final

from django.db import transaction
from django.utils import timezone

from apps.wan.formats.batches import BatchKind
from apps.wan.formats.lan_spec import MAX_FORWARDS, MAX_HOSTS, MAX_NETWORKS, MAX_ROUTES, MAX_TALKERS, Host
from apps.wan.history.portal.models import LanHost
from apps.wan.history.portal.samples import LATE_AT_MOST, is_storable
from apps.wan.lan.portal.host_records import Sighting, counting_gateways, hosts_store, hosts_touch
from apps.wan.lan.portal.models import DhcpReservation, LanNetwork, LanReport, UsageHour
from apps.wan.lan.portal.selectors import LIVE_WITHIN, talkers_sum
from apps.wan.pairs.portal.reports import moment_of
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.shared.portal.rows import NAME, DeviceBatches, DeviceRows, of_kind, rows_of
from apps.wan.standby.portal.models import Standby
from apps.wan.standby.portal.services import with_standbys_mark
from apps.wan.uplinks.engine.provider_health import STATES
from nfvportal.common.checks import whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import address, is_plain_ipv4, prefix, read_record, write_record
from nfvportal.portal.base.bulk_sql import rows_lock, rows_update
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.southbound.sample_rows import Batch, count, keeps_limits, number, text
from nfvportal.portal.inventory.desired_states import device_announce

KEPT_PER_HOUR: Final = 200
USUAL_LEASE_MINUTES: Final = 720
KINDS: Final = ("hosts", "destinations")
_PROBLEM: Final = text(re.compile(".{0,1000}", re.DOTALL))
_is_bytes: Final = count(0, 2**50)


def _is_flag(value: object) -> bool:
    return isinstance(value, bool)


def _is_list(value: object) -> bool:
    return isinstance(value, list)


def _is_delegated(value: object) -> bool:
    """Whether it is empty, or a global IPv6 prefix in its canonical form."""
    try:
        found = value and prefix(6)("", value)
    except InvalidInputError:
        return False
    return value == "" or (found == value and bool(containing(str(found), ["2000::/3"])))


NETWORK: Final = Batch("network", {"name": text(NAME), "has_carrier": _is_flag, "problem": _PROBLEM}, {})
FORWARD: Final = Batch("forward", {"name": text(re.compile(r"[\w.@-]{1,130}")), "problem": _PROBLEM}, {})
SERVICE: Final = Batch(
    "service",
    {"name": text(re.compile(r"[\w.:/-]{1,43}")), "problem": _PROBLEM},
    {"lost_count": number(0, 2**53), "prefix": _is_delegated, "health": text(re.compile("|".join(STATES)))},
)
SERVICES: Final = (
    "routes",
    "public_addresses",
    "time",
    "log_server",
    "flow_collector",
    "delegations",
    "ipv6_subnets",
)
HEADQUARTERS: Final = Batch(
    "headquarters", {"pair": text(re.compile(f"|{NAME.pattern}")), "is_fallback": _is_flag}, {}
)
LEASES: Final = Batch("leases", {"at_s": number(0, inf), "leases": _is_list}, {})
USAGE: Final = Batch(
    "usage",
    {"at_s": number(0, inf), "interval_s": number(0.001, 86_400), **dict.fromkeys(KINDS, _is_list)},
    {},
)


@transaction.atomic
def lan_states_record(events: Sequence[Event]) -> None:
    """Store the LAN part of the states of existing gateways, unless it comes from a site's standby gateway."""
    newest = {
        event.device_id or 0: event
        for event in events
        if not isinstance(twin := event.data.get("twin"), dict) or twin.get("is_active")
    }
    fields = ["event_number", "networks", "forwards", "services", "headquarters"]
    stored = LanReport.objects.filter(gateway__in=newest).values_list("pk", flat=True)
    with_lan = {pk for pk, event in newest.items() if any(map(event.data.get, (*fields, *SERVICES)))}
    reports = rows_lock(LanReport.objects.only(*fields), with_lan.union(stored))
    for gateway_id, report in reports.items():
        event = newest[gateway_id]
        data, headquarters = event.data, event.data.get("headquarters")
        if report.event_number <= event.pk:
            report.event_number = event.pk
            report.networks = (
                _by_name(NETWORK, data["networks"], MAX_NETWORKS) if "networks" in data else None
            )
            report.forwards = _by_name(FORWARD, data.get("forwards"), MAX_FORWARDS)
            report.services = {
                name: _by_name(SERVICE, data[name], MAX_ROUTES) for name in SERVICES if name in data
            }
            is_valid = isinstance(headquarters, dict) and keeps_limits(HEADQUARTERS, headquarters)
            report.headquarters = {
                name: data["headquarters"][name] for name in HEADQUARTERS.required if is_valid
            }
    rows_update(reports.values(), fields)
    _delegated_store(
        {pk: each.services["ipv6_subnets"] for pk, each in reports.items() if "ipv6_subnets" in each.services}
    )


def _delegated_store(subnets: Mapping[int, Mapping[str, Mapping[str, str]]]) -> None:
    """Give networks the prefixes that their gateways have reported by name, and let the chains there follow."""
    changed = []
    for row in LanNetwork.objects.filter(gateway__in=subnets).exclude(ipv6_subnet=None):
        reported = subnets[row.gateway_id].get(row.name, {}).get("prefix", "")
        if reported.endswith("/64") and reported != row.delegated_prefix:
            row.delegated_prefix = reported
            changed.append(row)
    if changed:
        rows_update(changed, ["delegated_prefix"])
        with_standbys_mark({row.gateway_id for row in changed})


def _by_name(batch: Batch, value: object, most: int) -> dict[str, dict[str, Any]]:
    rows = (row for row in (value if isinstance(value, list) else [])[:most] if isinstance(row, dict))
    return {
        row["name"]: {key: row[key] for key in (*batch.required, *batch.optional) if key in row}
        for row in rows
        if keeps_limits(batch, row)
    }


@transaction.atomic(savepoint=False)
def site_reports_ingest(batches: DeviceBatches) -> None:
    """Take the DHCP leases and the usage of existing gateways, in a constant number of queries."""
    rows = LanReport.objects.only("leases", "leases_at", "usage", "usage_at")
    reports = rows_lock(rows, {pk for pk, _ in batches})
    counting = counting_gateways(reports.keys())
    if leases := _recent(LEASES, of_kind(batches, BatchKind.LEASES)):
        _leases_store(reports, leases)
        hosts_store(
            list(_leased_hosts([reports[pk] for pk in counting.intersection(pk for pk, _ in leases)]))
        )
    if usage := _recent(USAGE, [each for each in of_kind(batches, BatchKind.USAGE) if each[0] in counting]):
        _usage_store(reports, usage)


def _leased_hosts(reports: Sequence[LanReport]) -> Iterator[Sighting]:
    """A host was seen when its lease was last renewed. Older agents report hosts in no other way."""
    networks = defaultdict[int, dict[str, int]](dict)
    for each in LanNetwork.objects.filter(gateway__in=[report.pk for report in reports]):
        networks[each.gateway_id][each.prefixes[0]] = each.lease_minutes
    for report in reports:
        own = networks[report.pk]
        is_alike = set(own.values()) <= {USUAL_LEASE_MINUTES}
        for lease in report.leases:
            network = "" if is_alike else containing(lease["address"], own)
            minutes = own.get(network, USUAL_LEASE_MINUTES)
            at = moment_of(max(0, lease["expires_at_s"] // 60 - minutes) * 60)
            yield Sighting(report.pk, lease["mac"], lease["address"], at, lease["name"])


def _leases_store(reports: Mapping[int, LanReport], rows: DeviceRows) -> None:
    """A site's standby gateway gets the leases if more than their expiry has changed."""
    changed = set()
    for device_id, row in rows:
        report, at = reports[device_id], moment_of(row["at_s"])
        if report.leases_at is None or at >= report.leases_at:
            before = {(each["mac"], each["address"], each["name"]) for each in report.leases}
            report.leases, report.leases_at = sorted(_leases(row), key=lambda each: each["mac"]), at
            if before != {(each["mac"], each["address"], each["name"]) for each in report.leases}:
                changed.add(device_id)
    rows_update({reports[device_id] for device_id, _ in rows}, ["leases", "leases_at"])
    with_standbys_mark(list(Standby.objects.filter(gateway__in=changed).values_list("gateway", flat=True)))


def _leases(row: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    for item in row["leases"][:MAX_HOSTS]:
        with contextlib.suppress(InvalidInputError, TypeError, ValueError):
            mac, own, name, left_s = item
            host = read_record(Host, "", {"mac": mac, "address": own, "name": name})
            expires_at_s = round(row["at_s"]) + whole_of("", left_s, 0, 2**31)
            yield {"name": "", **write_record(host), "expires_at_s": expires_at_s}


def _usage_store(reports: Mapping[int, LanReport], rows: DeviceRows) -> None:
    """Take the largest hosts and destinations of some time, and add them to their hour."""
    rows = [(pk, row | {kind: dict(_talkers(row[kind])) for kind in KINDS}) for pk, row in rows]
    names = {pk: {each["address"]: each["name"] for each in report.leases} for pk, report in reports.items()}
    reserved = DhcpReservation.objects.filter(gateway__in=reports).exclude(name="")
    for gateway_id, own, name in reserved.values_list("gateway", "address", "name"):
        names[gateway_id][own] = name
    for gateway_id, own, name in _ipv6_names(rows):
        names[gateway_id][own] = name
    stored = UsageHour.objects.filter(gateway__in=reports, hour__in={_hour_of(row) for _, row in rows})
    hours = {(each.gateway_id, each.hour): each for each in stored}
    newer, silent = set(), []
    for device_id, row in rows:
        report, at = reports[device_id], moment_of(row["at_s"])
        name_of = names[device_id].get
        talkers = {
            kind: {own: [down, up, name_of(own, "")] for own, (down, up) in row[kind].items()}
            for kind in KINDS
        }
        if report.usage_at is None or at > report.usage_at:
            if (
                report.usage_at
                and row["interval_s"] < LIVE_WITHIN.total_seconds() < (at - report.usage_at).total_seconds()
            ):
                device_announce(device_id)  # the first rates under a lease
            # ``last_seen`` reads the latest usage, so a host that leaves it keeps its time in its own row.
            silent += [
                Sighting(device_id, "", own, report.usage_at)
                for own, (_, up_bytes, _) in report.usage.get("hosts", {}).items()
                if report.usage_at and up_bytes and not talkers["hosts"].get(own, (0, 0))[1]
            ]
            report.usage, report.usage_at = {"interval_s": row["interval_s"], **talkers}, at
            newer.add(report)
        if any(talkers.values()):
            hour = hours.setdefault(
                (device_id, _hour_of(row)), UsageHour(gateway_id=device_id, hour=_hour_of(row))
            )
            for kind in KINDS:
                setattr(hour, kind, talkers_sum([getattr(hour, kind), talkers[kind]], KEPT_PER_HOUR))
    hosts_touch(silent)
    rows_update(newer, ["usage", "usage_at"])
    rows_update([each for each in hours.values() if each.pk], KINDS)
    UsageHour.objects.bulk_create([each for each in hours.values() if each.pk is None])


def _ipv6_names(rows: DeviceRows) -> Iterator[tuple[int, str, str]]:
    """Leases and reservations are for IPv4. An IPv6 address gets the name of the host with its MAC address."""
    asked = {(pk, own) for pk, row in rows for own in row["hosts"] if ":" in own}
    if not asked:
        return
    hosts = LanHost.objects.filter(
        gateway__in={pk for pk, _ in asked}, addresses__overlap=list({own for _, own in asked})
    )
    for gateway_id, addresses, name in hosts.order_by("seen_at").values_list("gateway", "addresses", "name"):
        yield from ((gateway_id, own, name) for own in addresses if (gateway_id, own) in asked)


def _hour_of(row: Mapping[str, Any]) -> datetime:
    return moment_of(row["at_s"]).replace(minute=0, second=0, microsecond=0)


def _talkers(items: list[Any]) -> Iterator[tuple[str, tuple[int, int]]]:
    """Yield the valid items, as an address with its bytes down and up."""
    for item in items[:MAX_TALKERS]:
        try:
            own, down, up = item
            if _is_bytes(down) and _is_bytes(up):
                yield own if is_plain_ipv4(own) else str(address(6)("", own)), (down, up)
        except (InvalidInputError, TypeError, ValueError):
            continue


def _recent(batch: Batch, batches: DeviceBatches) -> DeviceRows:
    rows = (
        (device_id, row) for device_id, columns in batches for row in (rows_of(batch, columns) or [])[-1:]
    )
    return [
        (device_id, row) for device_id, row in rows if is_storable(row["at_s"], timezone.now(), LATE_AT_MOST)
    ]
