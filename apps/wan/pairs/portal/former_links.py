"""Links that leave their site pair, and come back: the reports of earlier months keep them."""

from collections.abc import Iterable, Sequence

from django.utils import timezone

from apps.wan.pairs.portal.models import FailoverEvent, FormerLink, WanLink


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


def histories_resume(rows: Sequence[WanLink]) -> None:
    """Give unsaved rows the numbers that their links had at the same site before, and with them their history."""
    by_place = {(row.pair.gateway_a.site_id, row.link.name): row for row in rows}
    former = FormerLink.objects.filter(
        site__in={site for site, _ in by_place}, name__in={name for _, name in by_place}
    )
    numbers = {
        (site, name): pk for site, name, pk in former.order_by("left_at").values_list("site", "name", "pk")
    }
    used = set(WanLink.objects.order_by().filter(pk__in=numbers.values()).values_list("pk", flat=True))
    for place in by_place.keys() & numbers.keys():
        if numbers[place] not in used:
            by_place[place].pk = numbers[place]
