"""Stores what gateways report about bandwidth reservations."""

import math
import re
from collections.abc import Mapping
from typing import Any, Final

from django.db import transaction
from django.db.models import Q
from django.utils import timezone

from apps.wan.history.portal.samples import is_storable
from apps.wan.reservations.engine.delay_histogram import MAX_BUCKET, merged
from apps.wan.reservations.engine.grants import MAX_RATE_BPS
from apps.wan.reservations.engine.matches import MAX_NUMBER
from apps.wan.reservations.portal.models import ReservationReport
from apps.wan.shared.portal.rows import MAX_COUNT, NAME, rows_of
from nfvportal.portal.fleet.southbound.sample_rows import Batch, Columns, count, number, text

RECENT_S: Final = 10.0
MAX_RECENT_REPORTS: Final = 10
_is_bucket, _is_count = count(0, MAX_BUCKET), count(0, MAX_COUNT)


def _is_histogram(value: object) -> bool:
    return isinstance(value, list) and all(
        isinstance(each, list) and len(each) == 2 and _is_bucket(each[0]) and _is_count(each[1])
        for each in value
    )


REPORTS: Final = Batch(
    "reservations",
    {"at_s": number(0, math.inf), "reservation": count(1, MAX_NUMBER), "revision": _is_count},
    {
        "problem": text(re.compile(r"[^\x00\ud800-\udfff]{0,300}")),
        "link": text(NAME),
        "granted_bps": count(0, MAX_RATE_BPS),
        "rate_bps": count(0, MAX_RATE_BPS),
        "sent_bytes": count(0, MAX_RATE_BPS),
        "dropped_count": _is_count,
        "lost_count": _is_count,
        "histogram": _is_histogram,
    },
)
_WRITTEN: Final = (
    *("at_s", "revision", "problem", "link", "granted_bps", "rate_bps", "dropped_count", "recent"),
    *("total_bytes", "total_dropped_count", "total_lost_count", "total_histogram"),
)


@transaction.atomic
def reservation_samples_ingest(*, device_id: int, columns: Columns) -> None:
    """Take one batch of a gateway, in two queries. Rows about other gateways' reservations are ignored."""
    now = timezone.now()
    rows = {
        row["reservation"]: row for row in rows_of(REPORTS, columns) or () if is_storable(row["at_s"], now)
    }
    is_own = Q(side="a", reservation__pair__gateway_a=device_id) | Q(
        side="b", reservation__pair__gateway_b=device_id
    )
    reports = list(
        ReservationReport.objects.filter(is_own, reservation__in=rows)
        .order_by("pk")
        .select_for_update(of=["self"])
    )
    for report in reports:
        row = rows[report.reservation_id]
        if row["at_s"] != report.at_s:  # else the batch was delivered twice
            _add_counts(report, row)
        # A stored time in the future means that the gateway's clock was wrong.
        if row["at_s"] >= report.at_s or report.at_s > now.timestamp() + RECENT_S:
            _set_state(report, row)
    ReservationReport.objects.bulk_create(
        reports, update_conflicts=True, unique_fields=["pk"], update_fields=_WRITTEN
    )


def _add_counts(report: ReservationReport, row: Mapping[str, Any]) -> None:
    report.total_bytes += row["sent_bytes"] or 0
    report.total_dropped_count += row["dropped_count"] or 0
    if row["histogram"] or row["lost_count"]:
        lost_count, histogram = row["lost_count"] or 0, merged([row["histogram"] or []])
        report.total_lost_count += lost_count
        report.total_histogram = merged([report.total_histogram, histogram])
        report.recent.append({"at_s": row["at_s"], "lost_count": lost_count, "histogram": histogram})
    since_s = max(row["at_s"], report.at_s) - RECENT_S
    report.recent = [each for each in report.recent if each["at_s"] > since_s][-MAX_RECENT_REPORTS:]


def _set_state(report: ReservationReport, row: Mapping[str, Any]) -> None:
    report.at_s, report.revision, report.problem = row["at_s"], row["revision"], row["problem"] or ""
    report.link, report.granted_bps = row["link"] or "", row["granted_bps"] or 0
    if row["rate_bps"] is not None:
        report.rate_bps, report.dropped_count = row["rate_bps"], row["dropped_count"] or 0
