"""The WAN pages: which one an address shows, and what an empty portal says."""

import pytest
from django.test import Client

from apps.wan.models import SitePair
from nfvportal.portal.demo.services import lab_links
from tests.support.demo import pairs_make
from tests.support.people import session_client


@pytest.fixture
def viewer(db: None) -> Client:
    return session_client("viewer")


def _page(client: Client, path: str) -> str:
    answer = client.get(path)
    assert answer.status_code == 200
    return answer.content.decode()


def test_the_only_pair_is_shown_at_once_with_a_way_to_the_list(viewer: Client, pair: SitePair) -> None:
    page = _page(viewer, "/wan/")
    assert 'data-pair="branch-hq"' in page
    assert 'href="/wan/pairs/"' in page
    assert 'id="pairs"' in _page(viewer, "/wan/pairs/")


def test_several_pairs_are_a_list(viewer: Client, pair: SitePair) -> None:
    pairs_make(1)
    assert 'id="pairs"' in _page(viewer, "/wan/")
    assert 'data-pair="b001-hq"' in _page(viewer, "/wan/pairs/b001-hq/")
    assert viewer.get("/wan/pairs/nowhere/").status_code == 404


def test_faults_are_offered_only_where_the_lab_has_the_links(viewer: Client, pair: SitePair) -> None:
    assert "fiber" in lab_links()
    pairs_make(1)
    assert 'data-has-lab="true"' in _page(viewer, "/wan/pairs/branch-hq/")
    assert 'data-has-lab="false"' in _page(viewer, "/wan/pairs/b001-hq/")


def test_an_empty_portal_says_how_to_begin(viewer: Client) -> None:
    assert "Ask an administrator to add a site" in _page(viewer, "/wan/")
    assert 'href="/wan/sites/add/"' in _page(session_client("admin"), "/wan/")


def test_settings_show_the_probe_interval_that_gateways_really_use(viewer: Client, pair: SitePair) -> None:
    assert "<dd>30 ms (multiplier 3)" in _page(viewer, "/wan/pairs/branch-hq/")
    pairs_make(11)
    page = _page(viewer, "/wan/pairs/b001-hq/")
    assert "20 ms, raised from 10 ms" in page
    assert "<dd>60 ms (multiplier 3)" in page


def test_an_option_that_a_kernel_lacks_has_a_warning_before_it_is_enabled(
    viewer: Client, pair: SitePair
) -> None:
    assert "cannot work" not in _page(viewer, "/wan/")
    pair.gateway_b.capabilities = {
        "kernel_support": {"mptcp": False, "tproxy": False, "ifb": False, "htb": True}
    }
    pair.gateway_b.save()
    page = _page(viewer, "/wan/")
    assert (
        "The TCP proxy cannot work on gw-b: its kernel lacks Multipath TCP and transparent proxying." in page
    )
    assert "QoS cannot work" not in page
    assert "QoS for Internet traffic" not in page, "only the branch needs it"
