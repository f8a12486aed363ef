"""Stores the rates that branches measure on their links."""

from operator import attrgetter

from django.db import transaction
from django.utils import timezone

from apps.wan.history.portal.minutes import MINUTES_KEPT
from apps.wan.history.portal.models import MeasuredRate
from apps.wan.history.portal.samples import is_storable
from apps.wan.pairs.portal.announcements import announce_pairs
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.pairs.portal.reports import known_links, moment_of
from apps.wan.shared.portal.rows import RATES, DeviceBatches, device_rows
from nfvportal.portal.base.bulk_sql import rows_update


def rates_ingest(batches: DeviceBatches) -> None:
    """Take the batches of many gateways in a constant number of queries. Repeating one changes nothing."""
    told, now = device_rows(RATES, batches), timezone.now()
    links = known_links((device_id, row["link"]) for device_id, row in told)
    rows = [
        MeasuredRate(
            wan_link_id=known.id, at=moment_of(row["at_s"]), up_bps=row["up_bps"], down_bps=row["down_bps"]
        )
        for device_id, row in told
        if (known := links.get((device_id, row["link"]))) and known.is_side_a
        if is_storable(row["at_s"], now, MINUTES_KEPT)
    ]
    with transaction.atomic():
        own = WanLink.objects.filter(pk__in={row.wan_link_id for row in rows}).order_by("pk")
        locked = {link.pk: link for link in own.select_for_update(no_key=True)}
        MeasuredRate.objects.bulk_create(
            [row for row in rows if row.wan_link_id in locked], ignore_conflicts=True
        )
        changed = []
        for row in (
            MeasuredRate.objects.filter(wan_link__in=locked)
            .order_by("wan_link_id", "-at")
            .distinct("wan_link_id")
        ):
            link = locked[row.wan_link_id]
            if (link.measured_up_bps, link.measured_down_bps) != (row.up_bps, row.down_bps):
                link.measured_up_bps, link.measured_down_bps = row.up_bps, row.down_bps
                changed.append(link)
        rows_update(changed, ["measured_up_bps", "measured_down_bps"])
        announce_pairs(SitePair.objects.filter(pk__in=set(map(attrgetter("pair_id"), changed))).only("pk"))
