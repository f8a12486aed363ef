"""Classes of traffic over time: what each has carried this month, and which links do not keep its limits."""

from collections import Counter
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from django.db import connection, transaction
from django.utils import timezone

from apps.wan.history.portal.series import link_quality
from apps.wan.pairs.portal.announcements import announce_classes
from apps.wan.pairs.portal.models import ClassMonth, SitePair
from apps.wan.pairs.portal.reports import known_links, moment_of
from apps.wan.qos.engine.class_limits import JUDGED_OVER_S, MEASURED, parse_limit, shortfall
from apps.wan.qos.engine.traffic_classes import CLASSES
from apps.wan.shared.portal.rows import DeviceRows
from apps.wan.standby.portal.services import with_standbys_mark

JUDGED_OVER: Final = timedelta(seconds=JUDGED_OVER_S)


def volumes_add(rows: DeviceRows) -> None:
    """Count what the classes of gateways have sent since they last told. Two queries.

    Args:
        rows: of ``rows.VOLUMES`` or ``rows.CLASSES``.
    """
    links, names = known_links((pk, row["link"]) for pk, row in rows), {each.name for each in CLASSES}
    sent = [
        (moment_of(row["at_s"]), link.id, row["name"], size * (not link.is_side_a), size * link.is_side_a)
        for pk, row in rows
        if (size := row["sent_bytes"]) and row["name"] in names and (link := links.get((pk, row["link"])))
    ]
    if not sent:
        return
    with connection.cursor() as cursor:
        cursor.execute(
            """
            INSERT INTO wan_classmonth AS m (month, link_number, name, rx_bytes, tx_bytes)
            SELECT date_trunc('month', at, 'UTC'), link, name, sum(rx), sum(tx)
            FROM unnest(%s::timestamptz[], %s::bigint[], %s::text[], %s::bigint[], %s::bigint[])
                AS told (at, link, name, rx, tx)
            GROUP BY 1, 2, 3 ORDER BY 1, 2, 3
            ON CONFLICT (month, link_number, name) DO UPDATE
            SET rx_bytes = m.rx_bytes + excluded.rx_bytes, tx_bytes = m.tx_bytes + excluded.tx_bytes
            """,
            [*map(list, zip(*sent, strict=True))],
        )


def limits_compare(pairs: Iterable[SitePair]) -> None:
    """Lead classes around the links that do not keep their limits, and back. Two queries while nothing changes.

    Args:
        pairs: with their links.
    """
    pairs = [pair for pair in pairs if pair.class_limits or pair.shortfalls]
    links = {row.pk: row for pair in pairs for row in pair.links.all()}
    if not links:
        return
    quality = link_quality(list(links), timezone.now() - JUDGED_OVER)
    metered = [pk for pk, row in links.items() if row.link.monthly_gb]
    used_bytes: Counter[tuple[int, str]] = Counter()
    for row in ClassMonth.objects.filter(month=_this_month(), link_number__in=metered):
        used_bytes[links[row.link_number].pair_id, row.name] += row.rx_bytes + row.tx_bytes
    for pair in pairs:
        if (found := _shortfalls(pair, quality, used_bytes)) != pair.shortfalls:
            with transaction.atomic():
                SitePair.objects.filter(pk=pair.pk).update(shortfalls=found)
                with_standbys_mark([pair.gateway_a_id, pair.gateway_b_id])
                announce_classes(pair.gateway_a_id, [pair.name])


def _shortfalls(
    pair: SitePair, quality: Mapping[int, Mapping[str, Any]], used_bytes: Counter[tuple[int, str]]
) -> dict[str, str]:
    limits = [parse_limit("class_limits", text) for text in pair.class_limits]
    found: dict[str, str] = {}
    for name in {limit.name for limit in limits}:
        figures = {
            f"{name}={row.link.name}": {
                "ms": quality.get(row.pk, {}).get("rtt_ms"),
                "%": 100 * (quality.get(row.pk, {}).get("loss_ratio") or 0),
                "/GB": float(row.link.cost_per_gb or 0),
                "GB": used_bytes[pair.pk, name] / 1e9 if row.link.monthly_gb else None,
            }
            for row in pair.links.all()
        }
        own = [limit for limit in limits if limit.name == name]
        # Where no link would be left, a poor one is better than one that costs.
        for asked in (own, [limit for limit in own if limit.unit not in MEASURED]):
            found |= {
                key: shortfall(asked, each, pair.shortfalls.get(key, "")) for key, each in figures.items()
            }
            if not all(found[key] or key in pair.class_avoids for key in figures):
                break
    return {key: why for key, why in found.items() if why}


def _this_month() -> datetime:
    now = datetime.now(UTC)
    return datetime(now.year, now.month, 1, tzinfo=UTC)
