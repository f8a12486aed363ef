"""Summaries on their way into history, exactly once.

A fleet process commits them to an inbox and acknowledges them. A worker stores them and deletes them from the inbox, in
one transaction. While the inbox is full, they wait on the devices.
"""

import json
import time
from collections.abc import Sequence
from typing import Final

from django.db import connection, transaction
from django.db.models import Max, Min
from psycopg2.extras import execute_values

from nfvportal.celery import app
from nfvportal.portal.base.bulk_sql import try_lock
from nfvportal.portal.events.bulk_reactions import yields_to_storm
from nfvportal.portal.fleet.batching import BusyError
from nfvportal.portal.fleet.samples import samples_ingest
from nfvportal.portal.fleet.sessions import Delivery
from nfvportal.portal.fleet.southbound.clocks import in_portal_time
from nfvportal.portal.inventory.models import QueuedSummary

INBOX_MAX: Final = 20_000
BATCH_SIZE: Final = 300
BUDGET_S: Final = 1.5
LOCK: Final = 0x6E667673  # "nfvs"
# It also locks the streams' rows, in case two servers hear the same agent.
_ADVANCE: Final = """
    INSERT INTO inventory_summarystream AS s (device_id, boot_id, last_id, previous_id, at)
    SELECT device, boot, max(id), -1, now() FROM unnest(%s::bigint[], %s::text[], %s::bigint[]) AS f (device, boot, id)
    GROUP BY 1, 2 ORDER BY 1, 2
    ON CONFLICT (device_id, boot_id) DO UPDATE
    SET previous_id = s.last_id, last_id = greatest(s.last_id, excluded.last_id), at = excluded.at
    RETURNING device_id, boot_id, previous_id
"""
_QUEUE: Final = "INSERT INTO inventory_queuedsummary (device_id, role, batches) VALUES %s"


@transaction.atomic
def summaries_queue(deliveries: Sequence[Delivery]) -> None:
    """Commit the frames that are no repetition.

    Raises:
        BusyError: the inbox is full.
    """
    span = QueuedSummary.objects.aggregate(span=Max("pk") - Min("pk"))["span"]
    if (span or 0) >= INBOX_MAX:
        raise BusyError
    frames = {
        (each.device_id, frame["boot_id"], frame["id"]): in_portal_time(frame, each.offset_s)
        for each in deliveries
        for frame in each.frames
    }
    with connection.cursor() as cursor:
        cursor.execute(_ADVANCE, [list(column) for column in zip(*frames, strict=True)])
        stored_id = {(device_id, boot_id): last for device_id, boot_id, last in cursor.fetchall()}
        rows = [
            (device_id, frame["role"], json.dumps(frame["batches"], separators=(",", ":")))
            for (device_id, boot_id, frame_id), frame in frames.items()
            if frame_id > stored_id[device_id, boot_id]
        ]
        execute_values(cursor, _QUEUE, rows, page_size=max(len(rows), 1))


def summaries_store() -> int:
    """Work off the inbox for a while, unless another worker does; return how many frames."""
    if not QueuedSummary.objects.exists() or yields_to_storm("summaries"):
        return 0
    count, until_s = 0, time.monotonic() + BUDGET_S
    with try_lock(LOCK) as has_work:
        while has_work and time.monotonic() < until_s:
            with transaction.atomic():
                oldest = QueuedSummary.objects.order_by("pk").values_list(
                    "pk", "role", "device_id", "batches"
                )
                rows = list(oldest[:BATCH_SIZE])
                batches = [
                    (role, device, each) for _, role, device, text in rows for each in json.loads(text)
                ]
                samples_ingest(batches, can_retry=True)
                QueuedSummary.objects.filter(pk__in=[pk for pk, *_ in rows]).delete()
            count, has_work = count + len(rows), len(rows) == BATCH_SIZE
    if has_work:  # behind what waits in the queue, but without the pause until the next scheduled run
        app.send_task("inventory.store_summaries", queue="engine", retry=False, expires=BUDGET_S)
    return count
