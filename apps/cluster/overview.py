"""What ``cluster`` shows on the overview, on site pages and in the search."""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import Final, cast

from django.contrib.auth.models import User
from django.db.models import Q
from django.urls import reverse
from django.utils import timezone

from apps.cluster.mapping import host_of
from apps.cluster.models import Cluster
from apps.cluster.selectors import STATES, ClusterLine, cluster_line, cluster_lines, cluster_list
from nfvportal.plugins.overview import Cell, Chart, Metric, SearchHit, SiteSection, State, Tile
from nfvportal.portal.accounts.access import sites_of
from nfvportal.portal.inventory.models import Interface, Site

CHART_MINUTES: Final = 60
SECTION_ROWS: Final = 20


def tile() -> Tile:
    """Return the state of the worst clusters, and how many members respond."""
    lines = cluster_lines()
    if not lines:
        return Tile("idle", "no clusters")
    worst = min(lines, key=lambda line: (STATES.index(line.state), line.label != line.state))
    count = Counter(line.label for line in lines)[worst.label]
    known = [line for line in lines if line.state != "unknown"]
    metrics = (
        Metric("Clusters", str(len(lines))),
        Metric("With a leader", str(sum(line.has_leader for line in lines))),
        Metric(
            "Responding",
            f"{sum(line.responding_count for line in known)} of {sum(len(line.members) for line in lines)}",
        ),
    )
    return Tile(cast(State, worst.state), f"{count} {worst.label}", metrics, _leader_chart(lines))


def _leader_chart(lines: Sequence[ClusterLine]) -> Chart:
    """Return how many clusters had a known leader: each minute since the first poll, and now."""
    now_s = timezone.now().timestamp()
    first_s = min((change[0] for line in lines for change in line.cluster.leader_changes[:1]), default=now_s)
    moments = [at_s for ago in range(CHART_MINUTES, 0, -1) if (at_s := now_s - 60 * ago) >= first_s]
    points = [(at_s, float(sum(_had_leader(line.cluster, at_s) for line in lines))) for at_s in moments]
    return Chart("Clusters with a leader", "", [*points, (now_s, sum(line.has_leader for line in lines))])


def _had_leader(cluster: Cluster, at_s: float) -> bool:
    if cluster.read_at is None or at_s > cluster.read_at.timestamp():
        return False
    return bool(
        next((leader for since_s, leader, _ in reversed(cluster.leader_changes) if since_s <= at_s), "")
    )


def site_clusters(site: Site, user: User) -> SiteSection:
    """Return the clusters that have a member at an address of the site's devices."""
    rows = Interface.objects.filter(device__site=site).values_list("addresses", flat=True)
    addresses = {address.split("/")[0] for row in rows for address in row}
    found = []
    for cluster in cluster_list() if _may_see_clusters(user) else ():
        local = [one.name for one in cluster.members.all() if {one.address, host_of(one.url)} & addresses]
        if local:
            found.append((cluster_line(cluster), local))
    found.sort(key=lambda one: STATES.index(one[0].state))
    cells = [
        (
            Cell(line.cluster.name, _url(line.cluster)),
            Cell(line.label, state=cast(State, line.state)),
            Cell(line.cluster.leader if line.has_leader else "–"),
            Cell(", ".join(local)),
        )
        for line, local in found[:SECTION_ROWS]
    ]
    columns = ("Cluster", "State", "Leader", "Members at this site")
    return SiteSection("Clusters", columns, cells, len(found), reverse("cluster"))


def alarm_sites(things: Collection[str]) -> Iterator[tuple[str, int]]:
    """Yield the sites at which clusters have a member, or an endpoint that has never answered."""
    ids = [int(found[1]) for each in things if (found := re.fullmatch("cluster:([0-9]+)", each))]
    rows = Interface.objects.values_list("device__site", "addresses")
    for cluster in Cluster.objects.filter(pk__in=ids).prefetch_related("members"):
        hosts = {host_of(url) for url in cluster.endpoints}
        hosts.update(each for one in cluster.members.all() for each in (one.address, host_of(one.url)))
        for site_id, addresses in rows:
            if any(address.split("/")[0] in hosts for address in addresses):
                yield f"cluster:{cluster.pk}", site_id


def search_clusters(user: User, text: str, limit: int) -> list[SearchHit]:
    """Find clusters by their name or endpoints, or by a member's name or address."""
    if not _may_see_clusters(user):
        return []
    fields = ("name", "endpoints", "members__name", "members__address", "members__url")
    matches = Q(*((f"{field}__icontains", text) for field in fields), _connector=Q.OR)
    return [
        SearchHit(one.name, _url(one), f"{one.get_kind_display()}, {' '.join(one.endpoints)}")
        for one in Cluster.objects.filter(matches).distinct()[:limit]
    ]


def _may_see_clusters(user: User) -> bool:
    """A cluster belongs to no single site, so site-restricted users cannot open it."""
    return sites_of(user) is None


def _url(cluster: Cluster) -> str:
    return reverse("cluster_one", args=[cluster.pk])
