"""The app's tile on the overview, and its search results."""

from django.db.models import Count, F, Max, Q

from nfvportal.plugins import Metric, SearchHit, Tile
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal_diskwatch.models import Disk


def tile() -> Tile:
    """Summarise all disks in one query: an open overview calls this every few seconds."""
    disks = Disk.objects.aggregate(
        total=Count("pk"),
        full=Count("pk", filter=Q(used_percent__gte=F("limit_percent"))),
        fullest=Max("used_percent"),
    )
    if not disks["total"]:
        return Tile("idle", "no disks")
    if disks["fullest"] is None:
        return Tile("unknown", "not measured yet")
    metrics = [Metric("Disks", str(disks["total"])), Metric("Fullest", f"{disks['fullest']:.0f} %")]
    if disks["full"]:
        return Tile("degraded", f"{disks['full']} almost full", metrics)
    return Tile("up", "within limits", metrics)


def search_disks(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find disks by path or device. Site-restricted users get none, because they cannot open the app's page."""
    if not has_role(user, Role.VIEWER):
        return []
    disks = Disk.objects.filter(Q(path__icontains=text) | Q(device__name__icontains=text))
    disks = disks.select_related("device").order_by("device__name", "path")
    return [SearchHit(str(disk), "/diskwatch/", f"limit {disk.limit_percent} %") for disk in disks[:limit]]
