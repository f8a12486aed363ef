"""The links that have been losing packets for minutes."""

from collections.abc import Collection
from typing import Final

from django.db import connection

POOR_LOSS_RATIO, POOR_MINUTES = 0.03, 3
# Each of the last minutes must be poor: a short outage spoils only two, and a longer one has a minute without an RTT.
_POOR: Final = """
    SELECT link, last.loss FROM unnest(%(links)s::bigint[]) AS link CROSS JOIN LATERAL (
        SELECT avg(loss_ratio_avg) AS loss,
               count(*) FILTER (WHERE loss_ratio_avg >= %(least)s AND rtt_ms_avg IS NOT NULL) AS count
        FROM (
            SELECT loss_ratio_avg, rtt_ms_avg FROM wan_linkminute
            WHERE wan_link_id = link AND minute > now() - (%(count)s + 3) * interval '1 minute'
              AND minute <= now() - interval '1 minute'
            ORDER BY minute DESC LIMIT %(count)s
        ) minutes
    ) last WHERE last.count = %(count)s
"""


def poor_links(wan_link_ids: Collection[int]) -> dict[int, float]:
    """Return those of some links that are poor now, with their mean loss. One query."""
    with connection.cursor() as cursor:
        cursor.execute(_POOR, {"links": list(wan_link_ids), "least": POOR_LOSS_RATIO, "count": POOR_MINUTES})
        return dict(cursor.fetchall())
