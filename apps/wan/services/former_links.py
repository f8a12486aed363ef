"""Links that leave their site pair, and come back: the reports of earlier months keep them."""

from collections.abc import Iterable

from django.utils import timezone

from apps.wan.models import FailoverEvent, FormerLink, SitePair, WanLink
from nfvportal.inventory.models import Link


def links_remember(*, rows: Iterable[WanLink]) -> None:
    """Keep what reports need of links that are about to be deleted."""
    now = timezone.now()
    for row in rows:
        told = FailoverEvent.objects.filter(wan_link=row, is_drill=False).values_list(
            "last_heard_at", "restored_at"
        )
        failures = [(began.timestamp(), (ended or now).timestamp()) for began, ended in told]
        known = FormerLink.objects.filter(pk=row.pk).first()
        values = {
            "name": row.link.name,
            "pair": row.pair.name,
            "site": row.pair.gateway_a.site,
            "headquarters": row.pair.gateway_b.site,
            "provider": row.link.provider,
            "capacity_bps": row.link.capacity_bps,
            "failures": [*(known.failures if known else ()), *failures],
            "left_at": now,
        }
        FormerLink.objects.update_or_create(pk=row.pk, defaults=values)


def link_join(*, pair: SitePair, link: Link) -> WanLink:
    """Return the row of a link in a pair; one that was at the site before goes on with its history."""
    row = WanLink.objects.filter(pair=pair, link=link).first()
    if row is not None:
        return row
    before = FormerLink.objects.filter(name=link.name, site=pair.gateway_a.site_id).first()
    number = before.pk if before and not WanLink.objects.filter(pk=before.pk).exists() else None
    return WanLink.objects.create(pk=number, pair=pair, link=link)
