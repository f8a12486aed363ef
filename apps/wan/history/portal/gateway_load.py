"""Stores the load of gateways. A row of ``wan_gatewayload`` has the minutes of one hour as arrays, for 32 days."""

import json
from datetime import UTC, datetime
from typing import Final

from django.db import connection
from django.utils import timezone

from apps.wan.history.portal.minutes import MINUTES_KEPT
from apps.wan.history.portal.samples import days_make, is_storable
from apps.wan.shared.portal.rows import MAX_COUNT, DeviceBatches, device_rows
from nfvportal.portal.fleet.southbound.sample_rows import Batch, count, number

LOAD: Final = Batch(
    "load",
    {"since_s": number(0, 2**32), "cpu_percent": count(0, 100), "memory_percent": count(0, 100)},
    {"queue_drop_count": count(0, MAX_COUNT)},
)
_ARRAYS: Final = ("minutes", "cpu_percent", "memory_percent", "queue_drop_count")
# A minute may come twice, as at a takeover. The limit keeps a faulty agent from growing a row.
_APPEND: Final = f"""
    INSERT INTO wan_gatewayload AS stored (gateway_id, hour, {", ".join(_ARRAYS)})
    SELECT gateway, date_trunc('hour', at), array_agg(date_part('minute', at)::smallint), array_agg(cpu_percent),
           array_agg(memory_percent), array_agg(queue_drop_count)
    FROM json_to_recordset(%s)
         AS r (gateway bigint, at timestamptz, cpu_percent smallint, memory_percent smallint, queue_drop_count integer)
    GROUP BY 1, 2 ORDER BY 1, 2
    ON CONFLICT (gateway_id, hour) DO UPDATE
    SET {", ".join(f"{name} = stored.{name} || excluded.{name}" for name in _ARRAYS)}
    WHERE cardinality(stored.minutes) < 120
"""


def load_ingest(batches: DeviceBatches) -> None:
    """Take the minutes of many gateways in one statement."""
    now = timezone.now()
    rows = {
        (pk, datetime.fromtimestamp(round(row["since_s"] / 60) * 60, UTC)): row
        for pk, row in device_rows(LOAD, batches)
        if is_storable(row["since_s"], now, MINUTES_KEPT)
    }
    if rows:
        days_make("wan_gatewayload", {at.date() for _, at in rows})
        with connection.cursor() as cursor:
            cursor.execute(
                _APPEND,
                [json.dumps([{**row, "gateway": pk, "at": str(at)} for (pk, at), row in rows.items()])],
            )
