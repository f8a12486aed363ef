"""The part of ``slices_admission`` that runs against the portal's database.

It never commits: the sites have no agents, so the workers would roll the slices back.
"""

import json
import time

from django.db import connection, transaction

from apps.slices.services.admission import slice_preview
from apps.slices.services.lifecycle import slice_delete
from nfvportal.portal.inventory.models import Device
from tests.support.chains import box_make
from tests.unit.slices.network import MONITOR, create, links_measure, request
from tests.unit.wan.branches import branches_make, headquarters_make

WEEKDAYS = {"days": ["mon", "tue", "wed", "thu", "fri"], "time_zone": "Europe/Paris"}
NIGHTS = {"start_time": "22:00", "end_time": "05:00", "time_zone": "America/New_York"}
SAMPLES = """
    INSERT INTO wan_linksample (at, wan_link_id, device_id, rtt_ms, jitter_ms, loss_ratio)
    SELECT clock_timestamp() - age * interval '1 s', wan_link_id, %s, rtt_ms, jitter_ms, 0
    FROM generate_series(0, 59) AS age, wan_linklatest
"""


@transaction.atomic
def main(site_count, count):
    branches_make(range(1, site_count + 1), headquarters_make())
    links_measure()
    box_make("b1-box", "b1")
    fields = {"source": "b1", "functions": MONITOR, "latency_ms": 50}

    def admitted_ms():
        started_s = time.perf_counter()
        row = create(0, 5, **fields)
        elapsed_ms = (time.perf_counter() - started_s) * 1000
        slice_delete(row, None)
        return elapsed_ms

    def rejected_ms():
        started_s = time.perf_counter()
        assert slice_preview(request(0, 60, **fields))["rejection"]["nearest"]
        return (time.perf_counter() - started_s) * 1000

    times = {"empty": [admitted_ms() for _ in range(count)]}
    for site in range(1, site_count + 1):
        for at, window in enumerate(({}, {}, {}, WEEKDAYS, NIGHTS)):
            create(5 * site + at, 5, source=f"b{site}", window=window)
    with connection.cursor() as cursor:
        cursor.execute(SAMPLES, [Device.objects.get(name="b1-gw").pk])
    times["full"] = [admitted_ms() for _ in range(count)]
    times["rejected"] = [rejected_ms() for _ in range(count)]
    print(json.dumps(times))
    transaction.set_rollback(True)
