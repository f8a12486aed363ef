"""What the app shows on the overview, on site pages and in the search."""

from datetime import timedelta

import pytest
from django.utils import timezone

from apps.cluster.models import Cluster, ClusterMember
from apps.cluster.overview import search_clusters, site_clusters, tile
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.inventory.models import Device, Site
from tests.support.people import session_client
from tests.support.web import user_make

pytestmark = pytest.mark.django_db


def test_without_clusters_the_tile_is_idle() -> None:
    assert tile().state == "idle"


@pytest.mark.slow
def test_the_tile_counts_members_and_charts_leaders(cluster: Cluster) -> None:
    now = timezone.now()
    changes = [
        [now.timestamp() - ago_s, leader, 2] for ago_s, leader in ((210, "a"), (150, ""), (90, "ctl-1"))
    ]
    Cluster.objects.update(leader_changes=changes)
    ClusterMember.objects.filter(name="ctl-5").update(problem="timed out")
    shown = tile()
    assert (shown.state, shown.status) == ("degraded", "1 degraded")
    assert [metric.value for metric in shown.metrics] == ["1", "1", "4 of 5"]
    assert [value for _, value in shown.chart.points] == [1, 0, 1, 1]

    Cluster.objects.update(read_at=now - timedelta(seconds=80))
    shown = tile()
    assert (shown.state, shown.metrics[2].value) == ("unknown", "0 of 5")
    assert [value for _, value in shown.chart.points] == [1, 0, 0, 0]


def test_a_cluster_is_found_by_its_members_unless_the_user_is_site_restricted(cluster: Cluster) -> None:
    user, site = user_make("v", "viewer"), Site.objects.create(name="lyon")
    assert site_clusters(site, user).total == 0
    Device.objects.filter(name="ctl-2").update(site=site)
    (row,) = site_clusters(site, user).rows
    assert [cell.text for cell in row] == ["control", "up", "ctl-1", "ctl-2"]
    for text in ("CONT", "ctl-", "10.30.4."):
        assert [hit.url for hit in search_clusters(user, text, 5)] == [f"/cluster/{cluster.pk}/"]
    assert search_clusters(user, "other", 5) == []

    restricted = user_make("r", "viewer")
    SiteLimit.objects.create(user=restricted, site=site)
    assert site_clusters(site, restricted).total == 0
    assert search_clusters(restricted, "control", 5) == []


@pytest.mark.slow
def test_an_isolated_member_makes_the_cluster_partly_down(cluster: Cluster) -> None:
    ClusterMember.objects.filter(name="ctl-5").update(leader="")
    assert (tile().state, tile().status) == ("down", "1 partly down")
    page = session_client("viewer").get(f"/cluster/{cluster.pk}/").content.decode()
    assert (page.count(">requests fail</span>"), page.count(">responding</span>")) == (1, 4)
