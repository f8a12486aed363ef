"""Which headquarters are lost to all their branches, and which ones the branches use instead."""

from collections.abc import Collection

from django.db import connection

from apps.wan.lan.portal.models import LanReport
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.models import SitePair


def lost_headquarters(gateway_ids: Collection[int]) -> set[int]:
    """Return those of some gateways that several branches have lost, and that no online branch reaches.

    If all of these branches are offline and the gateway is not, they may have failed themselves.
    """
    if not gateway_ids:
        return set()
    with connection.cursor() as cursor:
        cursor.execute(
            """
            SELECT hub.id FROM (
                SELECT w.pair_id, bool_and(s.state = ANY(%s)) AS works
                FROM wan_wanlink w JOIN wan_linkstate s ON s.wan_link_id = w.id GROUP BY w.id
            ) link
            JOIN wan_sitepair p ON p.id = link.pair_id
            JOIN inventory_device branch ON branch.id = p.gateway_a_id
            JOIN inventory_device hub ON hub.id = p.gateway_b_id
            WHERE hub.id = ANY(%s) GROUP BY hub.id
            HAVING NOT bool_or(works AND branch.status = 'online')
               AND count(DISTINCT p.id) FILTER (WHERE NOT works) > 1
               AND bool_or(branch.status = 'online' OR hub.status = 'offline')
            """,
            [list(WORKING), list(gateway_ids)],
        )
        return {pk for (pk,) in cursor.fetchall()}


def lost_origin(gateway: str) -> str:
    """Return the cause that the alarms of a lost headquarters' branches share."""
    return f"headquarters {gateway} unreachable"


def headquarters_in_use(pairs: Collection[SitePair]) -> dict[int, SitePair]:
    """Return pair -> the one to another headquarters, if the branch is online and reports that it uses that."""
    ranked = [pair for pair in pairs if pair.headquarters_rank and pair.gateway_a.status == "online"]
    reports = LanReport.objects.filter(gateway__in={pair.gateway_a_id for pair in ranked})
    names = {pk: report.get("pair") for pk, report in reports.values_list("gateway", "headquarters")}
    rows = SitePair.objects.filter(name__in=names.values()).select_related("gateway_b")
    used = {row.gateway_a_id: row for row in rows if names.get(row.gateway_a_id) == row.name}
    return {pair.pk: other for pair in ranked if (other := used.get(pair.gateway_a_id, pair)) != pair}
