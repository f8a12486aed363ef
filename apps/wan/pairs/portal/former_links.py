"""Links that leave their site pair, and come back: the reports of earlier months keep them."""

from collections import defaultdict
from collections.abc import Sequence

from django.db.models import QuerySet
from django.utils import timezone

from apps.wan.pairs.portal.models import FailoverEvent, FormerLink, WanLink


def links_remember(*, rows: QuerySet[WanLink]) -> None:
    """Keep what reports need of links that are about to be deleted. They do not list spare tunnels."""
    now = timezone.now()
    leaving = list(rows.filter(is_spare=False).select_related("link", "pair__gateway_a", "pair__gateway_b"))
    known = FormerLink.objects.filter(pk__in=[row.pk for row in leaving])
    failures = defaultdict(list, known.values_list("pk", "failures"))
    told = FailoverEvent.objects.filter(wan_link__in=leaving, is_drill=False)
    for pk, began, ended in told.values_list("wan_link", "last_heard_at", "restored_at"):
        failures[pk].append((began.timestamp(), (ended or now).timestamp()))
    FormerLink.objects.bulk_create(
        (
            FormerLink(
                pk=row.pk,
                name=row.link.name,
                pair=row.pair.name,
                site_id=row.pair.gateway_a.site_id,
                headquarters_id=row.pair.gateway_b.site_id,
                provider=row.link.provider,
                capacity_bps=row.link.capacity_bps,
                failures=failures[row.pk],
                left_at=now,
            )
            for row in leaving
        ),
        update_conflicts=True,
        unique_fields=["pk"],
        update_fields=[
            "name",
            "pair",
            "site",
            "headquarters",
            "provider",
            "capacity_bps",
            "failures",
            "left_at",
        ],
    )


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
