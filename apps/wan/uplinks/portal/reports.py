"""Stores what gateways report of their uplinks: health, outages and measurements."""

import re
from collections.abc import Collection, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from django.db import transaction
from django.utils import timezone

from apps.wan.formats.batches import BatchKind
from apps.wan.history.portal.link_samples import MEASURES
from apps.wan.history.portal.minutes import MINUTES_KEPT, summaries_store
from apps.wan.history.portal.samples import LATE_AT_MOST, LINK_COLUMNS, is_storable, samples_copy
from apps.wan.pairs.portal.models import WanLink
from apps.wan.pairs.portal.reports import listed_rows, moment_of
from apps.wan.shared.portal.rows import (
    GATEWAY,
    MINUTES,
    NAME,
    RATES,
    DeviceBatches,
    DeviceRows,
    device_rows,
    of_kind,
)
from apps.wan.uplinks.engine.provider_health import DOWN, STATES, UNKNOWN
from apps.wan.uplinks.engine.provider_quality import IMPAIRMENTS
from apps.wan.uplinks.portal.models import Uplink, UplinkOutage
from nfvportal.portal.base.bulk_sql import rows_update
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.southbound.sample_rows import Batch, count, number, text

MAX_OUTAGES: Final = 100


def _is_flag(value: object) -> bool:
    return isinstance(value, bool)


def _are_outages(value: object) -> bool:
    is_moment = number(0, 2**32)
    return (
        isinstance(value, list)
        and len(value) <= MAX_OUTAGES
        and all(isinstance(each, list) and len(each) == 2 for each in value)
        and all(is_moment(began_s) and (ended_s is None or is_moment(ended_s)) for began_s, ended_s in value)
    )


# An agent before 0.13 names a link instead of its uplink.
HEALTH: Final = Batch(
    "provider",
    {"state": text(re.compile("|".join(STATES))), "is_active": _is_flag, "has_route": _is_flag},
    {
        "uplink": text(NAME),
        "link": text(NAME),
        "mtu_bytes": count(68, 65_535),
        "is_sharing": _is_flag,
        "impairment": text(re.compile("|".join(IMPAIRMENTS))),
        "has_failed_ipv6": _is_flag,
        "outages": _are_outages,
    },
)
_STORED: Final = (
    "state",
    "is_active",
    "has_route",
    "mtu_bytes",
    "is_sharing",
    "impairment",
    "has_failed_ipv6",
)
SAMPLES: Final = Batch(
    "uplinks", {"at_s": number(0, 2**32), "uplink": text(NAME)}, {**GATEWAY.optional, **RATES.optional}
)
SUMMARIES: Final = Batch(
    "uplink_minutes",
    {"since_s": number(0, 2**32), "uplink": text(NAME), "sample_count": MINUTES.required["sample_count"]},
    {**MINUTES.optional, **RATES.optional},
)


def _locked(gateway_ids: Collection[int]) -> dict[tuple[int, str], Uplink]:
    rows = Uplink.objects.filter(gateway__in=gateway_ids).select_related("interface").order_by("pk")
    return {
        (row.gateway_id, row.interface.name): row for row in rows.select_for_update(no_key=True, of=["self"])
    }


@transaction.atomic
def health_record(events: Sequence[Event]) -> set[int]:
    """Store the health in the states of gateways, oldest first. Return the gateways at which it has changed."""
    reports = [
        (event.device_id or 0, row, event.at.timestamp())
        for event in events
        for row in listed_rows(HEALTH, event.data.get("providers"))
    ]
    if not reports:
        return set()
    uplinks = _locked({pk for pk, _, _ in reports})
    tunnels = WanLink.objects.filter(link__name__in={row["link"] for _, row, _ in reports if row.get("link")})
    ports = dict(tunnels.values_list("link__name", "uplink__interface__name"))
    changed: dict[Uplink, list[Any]] = {}
    reported = set()
    for pk, row, at_s in reports:
        uplink = uplinks.get((pk, row.get("uplink") or ports.get(row.get("link", ""), "")))
        if uplink is None or at_s < (old := uplink.report).get("at_s", 0):
            continue
        new = {name: row.get(name) for name in _STORED}
        outages = row.get("outages") or []
        last = outages[-1] if outages else None
        if any(old.get(name) != value for name, value in new.items()) or last != old.get("last_outage"):
            changed[uplink] = [*changed.get(uplink, ()), *outages]
        since_s = old["since_s"] if new["state"] == old.get("state") else at_s
        uplink.report = {**new, "since_s": since_s, "at_s": at_s, "last_outage": last}
        reported.add(uplink)
    rows_update(reported, ["report"])
    _outages_store(changed)
    return {uplink.gateway_id for uplink in changed}


def _outages_store(reported: Mapping[Uplink, Sequence[Any]]) -> None:
    """An agent that restarts forgets its outages. One that it left open ends with the next, or with a recovery."""
    rows = {
        (uplink.pk, began_s): UplinkOutage(
            uplink=uplink, began_at=moment_of(began_s), ended_at=ended_s and moment_of(ended_s)
        )
        for uplink, outages in reported.items()
        for began_s, ended_s in outages
    }
    UplinkOutage.objects.bulk_create(
        rows.values(), update_conflicts=True, unique_fields=["uplink", "began_at"], update_fields=["ended_at"]
    )
    uplinks, ended = {uplink.pk: uplink for uplink in reported}, []
    for row in UplinkOutage.objects.filter(uplink__in=uplinks, ended_at=None):
        report = uplinks[row.uplink_id].report
        later_s = [
            began_s for pk, began_s in rows if pk == row.uplink_id and moment_of(began_s) > row.began_at
        ]
        if later_s or report["state"] not in (DOWN, UNKNOWN):
            row.ended_at = moment_of(min(later_s, default=report["since_s"]))
            ended.append(row)
    rows_update(ended, ["ended_at"])


@transaction.atomic
def measurements_ingest(batches: DeviceBatches) -> None:
    """Take the fast samples and the summaries of many gateways, in a constant number of queries."""
    now, uplinks = timezone.now(), _locked({pk for pk, _ in batches})
    summaries = device_rows(SUMMARIES, of_kind(batches, BatchKind.UPLINK_MINUTES))
    for _, row in summaries:
        row["at_s"], row["interval_s"] = row["since_s"] + 60, 60

    def known(rows: DeviceRows, late_at_most: timedelta) -> list[tuple[Uplink, dict[str, Any]]]:
        own = ((uplinks.get((pk, row["uplink"])), row) for pk, row in rows)
        return [
            (uplink, row) for uplink, row in own if uplink and is_storable(row["at_s"], now, late_at_most)
        ]

    fast = known(device_rows(SAMPLES, of_kind(batches, BatchKind.UPLINKS)), LATE_AT_MOST)
    minutes = known(summaries, MINUTES_KEPT)
    samples_copy(
        "wan_linksample",
        LINK_COLUMNS,
        (
            (_at(row["at_s"]), uplink.history_number, uplink.gateway_id, *map(row.get, MEASURES), None)
            for uplink, row in fast
        ),
    )
    summaries_store(
        (uplink.history_number, _at(round(row["since_s"] / 60) * 60), row) for uplink, row in minutes
    )
    for uplink, row in (*minutes, *fast):
        # An agent that stops summarises an unfinished minute. A backup line is not pinged in every second.
        if uplink.latest.get("at_s", 0) < (at_s := min(row["at_s"], now.timestamp())):
            rtt_ms = row["rtt_ms"] or (uplink.latest.get("rtt_ms") if row["interval_s"] != 60 else None)
            values = {name: row[name] for name in (*MEASURES, *RATES.optional)}
            uplink.latest = values | {"at_s": at_s, "rtt_ms": rtt_ms}
    rows_update({uplink for uplink, _ in (*minutes, *fast)}, ["latest"])


def _at(at_s: float) -> datetime:
    return datetime.fromtimestamp(at_s, UTC)
