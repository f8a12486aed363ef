"""Links that leave their site pair, and come back: the reports of earlier months keep them."""

from collections.abc import Iterable, Sequence

from django.utils import timezone

from apps.wan.pairs.portal.models import FailoverEvent, FormerLink, SitePair, WanLink
from nfvportal.portal.inventory.models import Link


def links_remember(*, rows: Iterable[WanLink]) -> None:
    """Keep what reports need of links that are about to be deleted. They do not list spare tunnels."""
    now = timezone.now()
    for row in (each for each in rows if not each.is_spare):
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


def links_joining(*, pair: SitePair, links: Sequence[Link]) -> list[WanLink]:
    """Return unsaved rows for links that join a pair; one that was at the site before goes on with its history."""
    if not links:
        return []
    former = FormerLink.objects.filter(site=pair.gateway_a.site_id, name__in=[link.name for link in links])
    numbers = dict(former.order_by("left_at").values_list("name", "pk"))
    used = set(WanLink.objects.order_by().filter(pk__in=numbers.values()).values_list("pk", flat=True))
    free = {name: number for name, number in numbers.items() if number not in used}
    return [WanLink(pk=free.get(link.name), pair=pair, link=link) for link in links]
