"""The WAN pages: which one an address shows, and what an empty portal says."""

import re
from html import unescape

import pytest
from django.contrib.auth import get_user
from django.db import connection
from django.test import Client
from django.test.utils import CaptureQueriesContext
from django.utils import timezone

from apps.wan import overview
from apps.wan.pairs.portal.models import LinkLatest, LinkState, SitePair, WanLink
from apps.wan.pairs.portal.selectors import pair_snapshot
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.demo.services import lab_links
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.site_tabs import tab_url
from tests.support.demo import pairs_make
from tests.support.people import session_client

TABS = ("summary", "wan", "lan", "security", "traffic", "devices", "tools", "history")


@pytest.fixture
def viewer(db: None) -> Client:
    return session_client("viewer")


def _page(client: Client, path: str) -> str:
    answer = client.get(path)
    assert answer.status_code == 200
    return answer.content.decode()


def _tab(client: Client, pair: str, tab: str = "summary") -> str:
    page = _page(client, tab_url(SitePair.objects.get(name=pair).gateway_a.site_id, tab))
    assert "failed to report" not in page
    return page


def _restricted(site: Site) -> Client:
    client = session_client("admin")
    SiteLimit.objects.create(user=get_user(client), site=site)
    return client


def test_the_list_leads_to_the_branch_even_with_one_pair(viewer: Client, pair: SitePair) -> None:
    assert f'href="/sites/{pair.gateway_a.site_id}/?focus=branch-hq"' in _page(viewer, "/wan/")
    assert 'data-live-pair="branch-hq"' in _tab(viewer, "branch-hq")
    assert viewer.get("/wan/pairs/nowhere/").status_code == 404


@pytest.mark.parametrize("role", ["viewer", "operator", "admin"])
@pytest.mark.long(unless=["viewer"])
def test_a_branch_has_eight_tabs_and_only_charts_load_plotly(pair: SitePair, role: str) -> None:
    client = session_client(role)
    assert [tab.name for tab, _ in client.get(tab_url(pair.gateway_a.site_id)).context["tabs"]] == list(TABS)
    pages = {tab: _tab(client, pair.name, tab) for tab in TABS}
    assert [tab for tab in TABS if "plotly-basic" in pages[tab]] == ["summary", "wan", "history"]
    assert ("Enable TCP proxy" in pages["wan"]) == ("Enable: Voice" in pages["traffic"]) == (role == "admin")
    assert ("Start test" in pages["wan"]) == ("Run checks" in pages["tools"]) == (role != "viewer")
    for page in pages.values():
        ids = re.findall(r' id="([^"]+)"', page)
        assert len(ids) == len(set(ids))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("pairs/branch-hq/", "?a=1&focus=branch-hq"),
        ("pairs/branch-hq/troubleshoot/", "tools/?a=1&focus=branch-hq"),
        ("gateways/gw-a/", "devices/?a=1#high-availability"),
        ("gateways/gw-a/routing/", "lan/?a=1#routing"),
        ("gateways/gw-a/tools/", "tools/?a=1#gateway-tools"),
    ],
)
def test_former_pages_lead_to_their_place(viewer: Client, pair: SitePair, old: str, new: str) -> None:
    assert viewer.get(f"/wan/{old}?a=1")["Location"] == f"/sites/{pair.gateway_a.site_id}/{new}"


@pytest.mark.parametrize("end", ["gateway_a", "gateway_b"])
def test_a_user_at_one_end_sees_the_pair_there_and_no_link_to_the_other(pair: SitePair, end: str) -> None:
    pairs_make(1)
    site = getattr(pair, end).site
    client = _restricted(site)
    assert client.get("/wan/pairs/branch-hq/")["Location"] == tab_url(site.pk, focus="branch-hq")
    pages = [_page(client, tab_url(site.pk, tab, focus="branch-hq")) for tab in TABS]
    assert 'data-live-pair="branch-hq"' in pages[0]
    links = re.findall(
        r'href="(/(?:sites|devices|wan|config)/[^"#]*)', " ".join([*pages, _page(client, "/wan/")])
    )
    assert [url for url in set(links) if client.get(unescape(url), follow=True).status_code != 200] == []
    assert "Enable TCP proxy" not in pages[1]


def test_the_focus_cannot_show_the_pair_of_another_site(pair: SitePair) -> None:
    pairs_make(1)
    page = _page(_restricted(pair.gateway_a.site), tab_url(pair.gateway_a.site_id, focus="b001-hq\0"))
    assert 'data-live-pair="branch-hq"' in page


@pytest.mark.parametrize("tab", TABS[:-1])
def test_the_queries_of_a_headquarters_do_not_grow_with_its_branches(
    viewer: Client, pair: SitePair, tab: str
) -> None:
    pairs_make(8)
    Device.objects.filter(name="hq-gw").update(roles=["wan.gateway"])
    url = tab_url(SitePair.objects.get(name="b001-hq").gateway_b.site_id, tab, focus="b001-hq")
    with CaptureQueriesContext(connection) as many:
        assert "failed to report" not in _page(viewer, url)
    SitePair.objects.filter(name__in=[f"b00{number}-hq" for number in range(3, 9)]).delete()
    with CaptureQueriesContext(connection) as few:
        _page(viewer, url)
    assert len(many) <= len(few) + 1, "only the first request takes a lease"


def test_a_headquarters_offers_its_pairs(viewer: Client, pair: SitePair) -> None:
    pairs_make(8)
    Device.objects.filter(name="hq-gw").update(roles=["wan.gateway"])
    site_id = SitePair.objects.get(name="b001-hq").gateway_b.site_id
    page = _page(viewer, tab_url(site_id, "wan", focus="nowhere"))
    assert all(text in page for text in ("no site pair nowhere", "<option>b002-hq</option>", "WAN links"))
    page = _page(viewer, tab_url(site_id, "wan", focus="b002-hq"))
    assert "Settings of b002-hq" in page
    assert f'href="/sites/{site_id}/traffic/?focus=b002-hq"' in page


def _measure(name: str, loss_ratio: float) -> None:
    row = WanLink.objects.select_related("pair").get(link__name=name)
    for device_id in (row.pair.gateway_a_id, row.pair.gateway_b_id):
        LinkState.objects.create(wan_link=row, device_id=device_id, state="up", since=timezone.now())
    LinkLatest.objects.create(wan_link=row, at=timezone.now(), mean_loss_ratio=loss_ratio, rtt_ms=9)


def test_a_link_that_loses_packets_is_not_green(viewer: Client, pair: SitePair) -> None:
    Device.objects.update(status="online")
    for name, loss_ratio in (("fiber", 0.05), ("dsl", 0.001), ("lte", 0)):
        _measure(name, loss_ratio)
    assert {link.name: link.state for link in overview.map_links()} == {
        "fiber": "degraded",
        "dsl": "up",
        "lte": "up",
    }
    assert overview.tile().state == "degraded"
    assert _tab(viewer, pair.name, "wan").count('data-state="degraded">lossy') == 1
    listed = _page(viewer, "/wan/")
    assert 'data-pair="branch-hq" data-state="degraded"' in listed
    assert 'data-state="lossy"><span>fiber' in listed


def test_a_link_has_the_colour_of_its_card_on_the_timeline(viewer: Client, pair: SitePair) -> None:
    with connection.cursor() as cursor:
        cursor.execute(
            "INSERT INTO wan_linkminute SELECT id, date_trunc('minute', now()) - interval '9 minutes', "
            "9, 9, 0, 1, 1, 240 FROM wan_wanlink"
        )
    cards = [link["name"] for link in pair_snapshot(get_user(viewer), "wan_pair:branch-hq")["links"]]
    legend = re.findall(
        r'data-series="(\d)" data-dash="\w+"></span>(\w+)', _tab(viewer, pair.name, "history")
    )
    assert cards != sorted(cards)
    assert set(legend) == {(str(at), name) for at, name in enumerate(cards)}


def test_faults_are_offered_only_where_the_lab_has_the_links(viewer: Client, pair: SitePair) -> None:
    assert "fiber" in lab_links()
    pairs_make(1)
    assert 'data-has-lab="true"' in _tab(viewer, "branch-hq")
    assert 'data-has-lab="false"' in _tab(viewer, "b001-hq")


def test_an_empty_portal_says_how_to_begin(viewer: Client) -> None:
    assert "Ask an administrator to add a site" in _page(viewer, "/wan/")
    assert 'href="/wan/sites/add/"' in _page(session_client("admin"), "/wan/")


def test_settings_show_the_probe_interval_that_gateways_really_use(viewer: Client, pair: SitePair) -> None:
    assert "<dd>30 ms (multiplier 3)" in _tab(viewer, "branch-hq", "wan")
    pairs_make(11)
    page = _tab(viewer, "b001-hq", "wan")
    assert "20 ms, raised from 10 ms" in page
    assert "<dd>60 ms (multiplier 3)" in page


def test_an_option_that_a_kernel_lacks_has_a_warning_before_it_is_enabled(
    viewer: Client, pair: SitePair
) -> None:
    assert "cannot work" not in _tab(viewer, pair.name, "wan")
    pair.gateway_b.capabilities = {
        "kernel_support": {"mptcp": False, "tproxy": False, "ifb": False, "htb": True}
    }
    pair.gateway_b.save()
    page = _tab(viewer, pair.name, "wan") + _tab(viewer, pair.name, "traffic")
    assert (
        "The TCP proxy cannot work on gw-b: its kernel lacks Multipath TCP and transparent proxying." in page
    )
    assert "QoS cannot work" not in page
    assert "QoS for Internet traffic" not in page, "only the branch needs it"


def test_a_rejected_standby_shows_its_error_and_input_on_the_tab_devices(pair: SitePair) -> None:
    form = {"does": "add", "addresses": "<nonsense>"}
    page = session_client("admin").post("/wan/gateways/gw-a/change/", form).text
    assert all(text in page for text in ("&lt;nonsense&gt;</textarea>", "field-error", "<details open>"))
    assert f'data-address="/sites/{pair.gateway_a.site_id}/devices/"' in page


def test_each_gateway_of_a_site_has_its_own_blocks(viewer: Client, pair: SitePair) -> None:
    Device.objects.create(name="gw-z", site=pair.gateway_a.site, kind="gateway", roles=["wan.gateway"])
    client = session_client("admin")
    for tab in TABS:
        ids = re.findall(r' id="([^"]+)"', _tab(client, pair.name, tab))
        assert len(ids) == len(set(ids)), tab
    page = viewer.get("/wan/gateways/gw-z/tools/", follow=True).text
    assert page.index("Tools on gw-z") < page.index("Tools on gw-a")
