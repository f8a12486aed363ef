"""All site pairs as the list filters, sorts and counts them. Only those of one page become a ``PairLine``.

The database picks out the pairs that are plainly up, which are nearly all. Each of the others is judged in full.
"""

from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from django.db import connection
from django.db.models import QuerySet

from apps.wan.pairs.portal.link_badges import LOSS_RATIO
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.pair_lines import RANKS, STATES, PairLine, pair_lines
from apps.wan.pairs.portal.selectors import FRESH
from apps.wan.standby.portal.models import Standby
from nfvportal.portal.base.bulk_sql import among

_PLAINLY_UP: Final = """
    WITH reports AS (
        SELECT wan_link_id, min(device_id) AS low, max(device_id) AS high
        FROM wan_linkstate GROUP BY 1 HAVING count(*) = 2 AND bool_and(state = 'up' AND direction = '')
    ), links AS (
        SELECT w.pair_id, count(*) AS link_count, string_agg(l.name, ' ') AS names,
               sum(least(greatest(m.rx_bps, m.tx_bps), l.capacity_bps))
                   FILTER (WHERE greatest(m.rx_bps, m.tx_bps) IS NOT NULL) AS throughput_bps
        FROM wan_wanlink w
        JOIN wan_sitepair p ON p.id = w.pair_id
        JOIN inventory_link l ON l.id = w.link_id
        LEFT JOIN wan_linklatest m ON m.wan_link_id = w.id
        LEFT JOIN reports r ON r.wan_link_id = w.id
        GROUP BY 1
        HAVING bool_and((
            w.drain IS NULL AND m.at >= %(fresh_after)s AND coalesce(m.mean_loss_ratio, 0) < %(loss_ratio)s
            AND r.low = least(p.gateway_a_id, p.gateway_b_id) AND r.high = greatest(p.gateway_a_id, p.gateway_b_id)
        ) IS TRUE)
    ), ends AS (
        SELECT d.id, concat_ws(' ', s.name, s.title, d.name) AS names
        FROM inventory_device d JOIN inventory_site s ON s.id = d.site_id
        WHERE d.status = 'online' AND d.id <> ALL(%(replaced)s::bigint[])
    )
    SELECT p.id, link_count, throughput_bps, concat_ws(' ', p.name, a.names, b.names, %(label)s, links.names)
    FROM wan_sitepair p
    JOIN links ON links.pair_id = p.id
    JOIN ends a ON a.id = p.gateway_a_id
    JOIN ends b ON b.id = p.gateway_b_id
"""


class PairEntry(NamedTuple):
    """What the list needs of every site pair; see ``PairLine``."""

    name: str
    state: str
    rank: tuple[int, int]
    link_count: int
    throughput_bps: float | None
    text: str


def entry_of(line: PairLine) -> PairEntry:
    """Return the entry of a pair that was judged in full."""
    link_count = len(line.pair["links"])
    return PairEntry(line.pair["name"], line.state, line.rank, link_count, line.throughput_bps, line.text)


def pair_entries(pairs: QuerySet[SitePair], now_s: float) -> list[PairEntry]:
    """Return the entries of some pairs, worst first, in a constant number of queries."""
    standbys = Standby.objects.select_related("gateway", "device")
    values: dict[str, Any] = {
        "fresh_after": datetime.fromtimestamp(now_s, UTC) - FRESH,
        "loss_ratio": LOSS_RATIO,
        "replaced": [each.gateway_id for each in standbys if each.at_work != each.gateway],
        "label": STATES["up"],
    }
    with connection.cursor() as cursor:
        cursor.execute(_PLAINLY_UP, values)
        plain = {row[0]: row[1:] for row in cursor.fetchall()}
    names = dict(pairs.values_list("pk", "name"))
    others = SitePair.objects.filter(pk__in=among(names.keys() - plain.keys()))
    judged = {line.pair["name"]: entry_of(line) for line in pair_lines(others, now_s)}
    up_rank = RANKS["up"], RANKS["up"]
    entries = (
        PairEntry(name, "up", up_rank, *plain[pk]) if pk in plain else judged.get(name)
        for pk, name in names.items()
    )
    return sorted(filter(None, entries), key=lambda entry: entry.rank)


def entries_verdict(entries: Sequence[PairEntry]) -> tuple[str, str]:
    """Return the state of all pairs together, and how many are in which state."""
    counts = Counter(entry.state for entry in entries)
    labels = STATES | {"unknown": "without failover"}
    parts = [
        f"{counts[state]:,} {label}" for state, label in labels.items() if counts[state] and state != "up"
    ]
    faults = counts.keys() - {"up", "pending"}
    state = "down" if counts["down"] else "degraded" if faults else "pending" if counts["pending"] else "up"
    return state, ", ".join([*parts, f"{counts['up']:,} of {len(entries):,} site pairs up."])
