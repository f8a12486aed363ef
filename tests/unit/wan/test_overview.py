"""The WAN's tile, map links, site section and search entries."""

from datetime import timedelta

import pytest
from django.core.cache import cache
from django.utils import timezone

from apps.wan import overview
from apps.wan.history.portal import series
from apps.wan.history.portal.minutes import minutes_roll_up
from apps.wan.history.portal.samples import LINK_COLUMNS, samples_copy
from apps.wan.pairs.portal.models import LinkLatest, LinkState, WanLink
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.inventory.models import Device, Site
from tests.support.demo import failover_make, pairs_make
from tests.support.web import user_make

pytestmark = pytest.mark.django_db


def report(state, *links):
    """Let the headquarters gateway report a state; the branch still reports the links as up."""
    LinkState.objects.filter(wan_link__link__name__in=links, device__name="hq-gw").update(state=state)


def metrics():
    return {metric.label: metric.value for metric in overview.tile().metrics}


def test_tile_is_idle_without_site_pairs():
    assert overview.tile().state == "idle"


@pytest.mark.parametrize(
    ("state", "links", "expected"),
    [
        ("up", [], ("up", "all links up")),
        ("down", ["b001-lte", "b002-lte"], ("degraded", "2 links down")),
        ("down", ["b001-lte", "b001-fibre"], ("down", "1 site pair down")),
        ("pausing", ["b001-lte"], ("degraded", "1 link stalling")),
        ("unknown", ["b001-lte"], ("unknown", "1 link unknown")),
        ("unknown", ["b001-lte", "b001-fibre"], ("degraded", "1 site pair without a working link")),
    ],
)
def test_tile_shows_the_worst_state(state, links, expected):
    pairs_make(2)
    Device.objects.update(status="online")
    report(state, *links)
    tile = overview.tile()
    assert (tile.state, tile.status) == expected


def test_tile_counts_working_links_and_real_failovers():
    pairs_make(2)
    report("down", "b001-lte")
    LinkLatest.objects.filter(wan_link__link__name="b002-lte").update(tx_bps=21.4e6)
    failover_make("b001-lte")
    failover_make("b002-lte", is_drill=True)
    assert metrics() == {
        "Site pairs connected": "2 of 2",
        "Links up": "3 of 4",
        "Throughput": "24.0 Mbit/s",
        "Failovers, 24 h": "1",
    }


@pytest.mark.parametrize("pair_count", [1, 11], ids=["samples", "minutes"])
def test_chart_sums_the_links_up_to_their_bandwidth(pair_count):
    pairs_make(pair_count)
    cache.delete("wan:total_bps")
    at = timezone.now() - timedelta(minutes=2)
    links = WanLink.objects.filter(pair__name="b001-hq")
    rows = [(at.isoformat(), row.pk, row.pair.gateway_a_id, 1, 0, 0, 1e6, 30e6, 10) for row in links]
    samples_copy("wan_linksample", LINK_COLUMNS, rows)
    minutes_roll_up(at)
    assert [mbps for _, mbps in overview.tile().chart.points] == [30 + 20]


def test_a_worker_prepares_the_chart_of_a_large_network(monkeypatch, django_assert_num_queries):
    monkeypatch.setattr(series, "LINKS_PER_S", 1)
    pairs_make(30)
    cache.delete_many(["wan:total_bps", "wan:total_bps:fresh"])
    series.recent_throughput_refresh()
    with django_assert_num_queries(1):  # it counts the links, and is not due again
        series.recent_throughput_refresh()
        assert series.recent_throughput() == []
    cache.delete("wan:total_bps")


def test_map_has_every_link_in_one_query_and_stale_ones_are_unknown(django_assert_num_queries):
    pairs_make(30)
    report("down", "b001-lte")
    LinkLatest.objects.filter(wan_link__link__name="b002-lte").update(at=timezone.now() - timedelta(hours=1))
    with django_assert_num_queries(1):
        links = {link.name: link for link in overview.map_links()}
    assert len(links) == 60
    assert {name: link.state for name, link in links.items() if link.state != "up"} == {
        "b001-lte": "down",
        "b002-lte": "unknown",
    }
    assert links["b001-lte"].site_ids == (Site.objects.get(name="b001").pk, Site.objects.get(name="main").pk)


def test_site_section_lists_the_worst_links_first():
    pairs_make(15)
    report("down", "b015-lte")
    section = overview.site_links(Site.objects.get(name="main"), user_make("ada", "viewer"))
    assert (section.total, len(section.rows)) == (30, 20)
    assert [cell.text for cell in section.rows[0][:3]] == ["b015-lte", "down", "b015-hq"]


def test_site_restricted_users_find_only_their_own(pair):
    pairs_make(2)
    everyone, limited = user_make("ada", "viewer"), user_make("bob", "viewer")
    SiteLimit.objects.create(user=limited, site=Site.objects.get(name="b002"))
    assert [hit.title for hit in overview.search_pairs(everyone, "B00", 9)] == ["b001-hq", "b002-hq"]
    assert [hit.title for hit in overview.search_pairs(limited, "b00", 9)] == ["b002-hq"]
    assert [hit.title for hit in overview.search_links(limited, "lte", 9)] == ["b002-lte"]
    assert [hit.url for hit in overview.search_subnets(everyone, "10.1.2.", 9)] == [
        f"/sites/{pair.gateway_a.site_id}/?focus=branch-hq"
    ]
    assert overview.search_subnets(limited, "10.1.2.", 9) == []
    assert overview.site_links(Site.objects.get(name="b001"), limited).total == 0
