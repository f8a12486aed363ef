"""Stores the hosts of sites, the busiest of each minute, and the firewall's hits and log. Deletes them when due."""

import json
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from datetime import datetime, timedelta
from operator import attrgetter
from socket import AF_INET6, inet_ntop, inet_pton
from typing import Any, Final, NamedTuple

from django.conf import settings
from django.db import connection, transaction
from django.utils import timezone

from apps.wan.formats.batches import BatchKind
from apps.wan.history.portal.models import BlockedName, BusiestHost, DeniedConnection, LanHost
from apps.wan.lan.portal.models import DhcpReservation, LanNetwork, LanReport, LanSettings, UsageHour
from apps.wan.lan.portal.specs import counts_usage
from apps.wan.pairs.portal.reports import MAX_AT_S, moment_of
from apps.wan.shared.portal.rows import DeviceBatches, DeviceRows, device_rows, of_kind
from apps.wan.zones.engine.rules import MAX_RULES
from nfvportal.common.inputs.records import is_plain_ipv4
from nfvportal.portal.base.bulk_sql import rows_lock, rows_update
from nfvportal.portal.fleet.southbound.sample_rows import Batch, count, number, text
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.jobs.retention import rows_delete

MAX_ADDRESSES: Final = 12
# Former rules keep their hits for a revert.
MAX_RULES_COUNTED: Final = 2 * MAX_RULES
_AT_S, _COUNT = number(0, MAX_AT_S), count(1, 2**50)


def _is_address(value: object) -> bool:
    """Only the usual notation, because addresses are compared as text."""
    if is_plain_ipv4(value):
        return True
    try:
        return (
            isinstance(value, str)
            and "." not in value
            and inet_ntop(AF_INET6, inet_pton(AF_INET6, value)) == value
        )
    except (OSError, ValueError):
        return False


HOSTS: Final = Batch(
    "hosts",
    {
        "host_mac": text(re.compile("(([0-9a-f]{2}:){5}[0-9a-f]{2})?")),
        "host_address": _is_address,
        "seen_at_s": _AT_S,
    },
    {},
)
BUSIEST: Final = Batch(
    "busiest",
    {
        "since_s": _AT_S,
        "is_upload": lambda value: isinstance(value, bool),
        "busy_host": _is_address,
        "size_bytes": _COUNT,
    },
    {},
)
HITS: Final = Batch(
    "hits", {"at_s": _AT_S, "rule_key": text(re.compile("[0-9a-f]{8}")), "hit_count": _COUNT}, {}
)
DENIED: Final = Batch(
    "denied",
    {
        **dict.fromkeys(("first_at_s", "at_s"), _AT_S),
        **dict.fromkeys(("source", "destination"), _is_address),
        "denied_by": text(re.compile("[ -~]{1,500}")),
        "service": text(re.compile("[a-z0-9:]{1,20}")),
        "hit_count": _COUNT,
    },
    {},
)
BLOCKED: Final = Batch(
    "blocked",
    {
        "at_s": _AT_S,
        **dict.fromkeys(("source", "destination"), _is_address),
        "website": text(re.compile("[!-~]{1,253}")),
        "reason": text(re.compile("[ -~]{1,400}")),
        "hit_count": _COUNT,
    },
    {},
)


class Sighting(NamedTuple):
    """A gateway has seen a host at an address."""

    gateway_id: int
    mac: str
    address: str
    at: datetime
    name: str = ""


class _Host(NamedTuple):
    """A row of ``LanHost``. Model instances are too slow for the hosts of a large fleet."""

    gateway_id: int
    key: str
    mac: str
    name: str
    addresses: list[str]
    seen_at: datetime


_UPSERT: Final = """
    INSERT INTO wan_lanhost (gateway_id, key, mac, name, addresses, seen_at)
    SELECT (host ->> 0)::bigint, host ->> 1, host ->> 2, host ->> 3,
           ARRAY(SELECT jsonb_array_elements_text(host -> 4)), to_timestamp((host -> 5)::float8)
    FROM jsonb_array_elements(%s) AS host
    ON CONFLICT (gateway_id, key) DO UPDATE
    SET name = excluded.name, addresses = excluded.addresses, seen_at = excluded.seen_at
"""


def counting_gateways(gateway_ids: Collection[int]) -> set[int]:
    """Return those that record usage. Lock their ``LanReport`` first, so that nothing is stored once that is off."""
    stored = {each.gateway_id: each for each in LanSettings.objects.filter(gateway__in=gateway_ids)}
    with_networks = set(LanNetwork.objects.filter(gateway__in=gateway_ids).values_list("gateway", flat=True))
    return {pk for pk in gateway_ids if counts_usage(stored.get(pk), has_networks=pk in with_networks)}


@transaction.atomic(savepoint=False)
def host_reports_ingest(batches: DeviceBatches) -> None:
    """Take the hosts, the busiest hosts, the hits, the denied connections and the blocked names of gateways."""
    reports = rows_lock(LanReport.objects.only("rule_hits"), {pk for pk, _ in batches})
    counting = counting_gateways(reports.keys())

    def rows(batch: Batch, kind: BatchKind, allowed: Collection[int]) -> DeviceRows:
        return device_rows(batch, [each for each in of_kind(batches, kind) if each[0] in allowed])

    sightings = (
        Sighting(pk, row["host_mac"], row["host_address"], moment_of(row["seen_at_s"]))
        for pk, row in rows(HOSTS, BatchKind.HOSTS, counting)
    )
    hosts_store(list(sightings))
    _busiest_store(rows(BUSIEST, BatchKind.BUSIEST, counting))
    _hits_add(reports, rows(HITS, BatchKind.HITS, reports))
    denied = DeniedConnection.objects.bulk_create(
        DeniedConnection(
            gateway_id=pk, first_at=moment_of(row["first_at_s"]), at=moment_of(row["at_s"]), rule=row["denied_by"],
            source=row["source"], destination=row["destination"], service=row["service"], packet_count=row["hit_count"],
        )
        for pk, row in rows(DENIED, BatchKind.DENIED, counting)
    )  # fmt: skip
    blocked = BlockedName.objects.bulk_create(
        BlockedName(
            gateway_id=pk, at=moment_of(row["at_s"]), source=row["source"], destination=row["destination"],
            website=row["website"], reason=row["reason"], query_count=row["hit_count"],
        )
        for pk, row in rows(BLOCKED, BatchKind.BLOCKED, counting)
    )  # fmt: skip
    hosts_touch(
        [Sighting(each.gateway_id, "", each.source, each.at) for each in denied]
        + [Sighting(each.gateway_id, "", each.source, each.at) for each in blocked]
    )


def hosts_touch(sightings: Collection[Sighting]) -> None:
    """Note that known hosts have sent packets. An address belongs to the host that had it last."""
    if not sightings:
        return
    hosts = LanHost.objects.filter(
        gateway__in={each.gateway_id for each in sightings},
        addresses__overlap=list({each.address for each in sightings}),
    )
    holders = {(host.gateway_id, own): host for host in hosts.order_by("seen_at") for own in host.addresses}
    changed = set()
    for each in sightings:
        if (host := holders.get((each.gateway_id, each.address))) and each.at > host.seen_at:
            host.seen_at = each.at
            changed.add(host)
    rows_update(changed, ["seen_at"])


def hosts_store(sightings: Collection[Sighting]) -> None:
    """Add or update hosts, in a constant number of queries. The caller holds the locks of ``counting_gateways``."""
    if not sightings:
        return
    gateway_ids = {each.gateway_id for each in sightings}
    stored = defaultdict[int, dict[str, _Host]](dict)
    for values in LanHost.objects.filter(gateway__in=gateway_ids).values_list(*_Host._fields):
        host = _Host(*values)
        stored[host.gateway_id][host.key] = host
    names, changed = _configured_names(gateway_ids), set[tuple[int, str]]()
    for each in sorted(sightings, key=attrgetter("at")):
        own = stored[each.gateway_id]
        key = each.mac or next(
            (host.key for host in own.values() if each.address in host.addresses), each.address
        )
        before = own.get(key) or _Host(each.gateway_id, key, each.mac, "", [], each.at)
        name = names.get((each.gateway_id, each.mac)) or each.name or before.name
        own[key] = host = _seen(before, each, name or names.get((each.gateway_id, each.address), ""))
        if (host.name, host.seen_at, set(host.addresses)) != (
            before.name,
            before.seen_at,
            set(before.addresses),
        ):
            changed.add((each.gateway_id, key))
    if rows := [stored[gateway_id][key] for gateway_id, key in sorted(changed)]:
        with connection.cursor() as cursor:
            cursor.execute(_UPSERT, [json.dumps([(*row[:-1], row.seen_at.timestamp()) for row in rows])])


def _seen(host: _Host, sighting: Sighting, name: str) -> _Host:
    """Return a host after a sighting. A late one adds its address at the end."""
    if sighting.at >= host.seen_at:
        addresses = _kept([sighting.address, *host.addresses])
    else:
        addresses = _kept([*host.addresses, sighting.address])
    return _Host(host.gateway_id, host.key, host.mac, name, addresses, max(host.seen_at, sighting.at))


def _kept(addresses: Iterable[str]) -> list[str]:
    """Changing IPv6 addresses must not push the last IPv4 address out."""
    ordered = list(dict.fromkeys(addresses))
    if len(ordered) < MAX_ADDRESSES:
        return ordered
    first = next((each for each in ordered if ":" not in each), None)
    return [each for at, each in enumerate(ordered) if at < MAX_ADDRESSES - 1 or each == first]


def _configured_names(gateway_ids: Collection[int]) -> dict[tuple[int, str], str]:
    """Return the names of DHCP reservations and of the sites' devices, by gateway and MAC or IP address."""
    gateways = Device.objects.filter(pk__in=gateway_ids)
    ports = Interface.objects.filter(device__site__devices__in=gateways).order_by()
    names = {
        (pk, key.partition("/")[0]): name
        for pk, name, addresses in ports.values_list("device__site__devices", "device__name", "addresses")
        for key in addresses
    }
    reserved = DhcpReservation.objects.filter(gateway__in=gateway_ids).exclude(name="")
    return names | {(pk, mac): name for pk, mac, name in reserved.values_list("gateway", "mac", "name")}


def _busiest_store(rows: DeviceRows) -> None:
    """The name is stored too: DHCP may later give the address to another host."""
    if not rows:
        return
    hosts = LanHost.objects.filter(
        gateway__in={pk for pk, _ in rows}, addresses__overlap=[row["busy_host"] for _, row in rows]
    )
    names = {
        (host.gateway_id, each): host.name for host in hosts.order_by("seen_at") for each in host.addresses
    }
    BusiestHost.objects.bulk_create(
        [
            BusiestHost(
                gateway_id=pk, minute=moment_of(round(row["since_s"] / 60) * 60), is_upload=row["is_upload"],
                address=row["busy_host"], name=names.get((pk, row["busy_host"]), ""), size_bytes=row["size_bytes"],
            )
            for pk, row in rows
        ],
        ignore_conflicts=True,
    )  # fmt: skip


def _hits_add(reports: Mapping[int, LanReport], rows: DeviceRows) -> None:
    for pk, row in rows:
        total, last_s = reports[pk].rule_hits.get(row["rule_key"], (0, 0))
        reports[pk].rule_hits[row["rule_key"]] = [total + row["hit_count"], max(last_s, round(row["at_s"]))]
    changed = {reports[pk] for pk, _ in rows}
    for report in changed:
        newest: list[Any] = sorted(report.rule_hits.items(), key=lambda item: -item[1][1])
        report.rule_hits = dict(newest[:MAX_RULES_COUNTED])
    rows_update(changed, ["rule_hits"])


def host_records_delete(gateway_id: int) -> None:
    """Delete all that is known of a site's hosts."""
    LanReport.objects.filter(gateway=gateway_id).update(usage={}, usage_at=None)
    for table in (UsageHour, LanHost, BusiestHost, DeniedConnection, BlockedName):
        table.objects.filter(gateway=gateway_id).delete()


def host_records_prune() -> None:
    """Delete what is older than ``HOST_HISTORY_DAYS``. Destinations are kept for one day."""
    now = timezone.now()
    limit = now - timedelta(days=int(settings.HOST_HISTORY_DAYS))
    for table, column in (
        (UsageHour, "hour"),
        (LanHost, "seen_at"),
        (BusiestHost, "minute"),
        (DeniedConnection, "at"),
        (BlockedName, "at"),
    ):
        rows_delete(table.objects.filter(**{f"{column}__lt": limit}))
    UsageHour.objects.filter(hour__lt=now - timedelta(days=1)).exclude(destinations={}).update(
        destinations={}
    )
