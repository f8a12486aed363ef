"""Stores the link by which a branch gateway forwarded each MPTCP subflow."""

import json

from django.db import connection
from django.utils import timezone

from apps.wan.history.portal.samples import is_storable
from apps.wan.pairs.portal.announcements import announce_subflows
from apps.wan.shared.portal.rows import SUBFLOWS, rows_of
from nfvportal.portal.fleet.southbound.sample_rows import Columns
from nfvportal.portal.inventory.models import Device


def subflow_links_ingest(*, device_id: int, columns: Columns) -> None:
    """Store one batch. The newest report of a subflow wins; links of other gateways are ignored."""
    now = timezone.now()
    rows = [row for row in rows_of(SUBFLOWS, columns) or () if is_storable(row["at_s"], now)]
    with connection.cursor() as cursor:
        cursor.execute(
            """
            INSERT INTO wan_subflowlink AS stored
                (pair_id, local, local_port, remote, remote_port, at, wan_link_id, is_separated)
            SELECT DISTINCT ON (1, 2, 3, 4, 5)
                p.id, r.local, r.local_port, r.remote, r.remote_port, to_timestamp(r.at_s), w.id, r.is_separated
            FROM json_to_recordset(%s) AS r (
                local text, local_port int, remote text, remote_port int, at_s float8, wan_link text, is_separated bool
            )
            JOIN inventory_link l ON l.name = r.wan_link
            JOIN wan_wanlink w ON w.link_id = l.id
            JOIN wan_sitepair p ON p.id = w.pair_id AND p.gateway_a_id = %s
            ORDER BY 1, 2, 3, 4, 5, 6 DESC
            ON CONFLICT (pair_id, local, local_port, remote, remote_port) DO UPDATE
            SET at = excluded.at, wan_link_id = excluded.wan_link_id, is_separated = excluded.is_separated
            WHERE stored.at <= excluded.at
            """,
            [json.dumps(rows), device_id],
        )
    if gateway := Device.objects.filter(pk=device_id, pairs_a__has_disjoint_paths=True).first():
        announce_subflows(gateway)
