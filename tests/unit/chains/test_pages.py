"""Guided forms, the list of chain devices, and the entries for overview, site page and search."""

from datetime import timedelta

import pytest
from django.utils import timezone

from apps.chains import overview
from apps.chains.models import LatencySample
from apps.chains.selectors import chain_get, chain_row
from apps.chains.selectors.devices import chain_devices
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import Device, Site
from tests.support.chains import deployed, devices_answer, runnable
from tests.support.people import session_client
from tests.support.web import user_make

pytestmark = pytest.mark.django_db
SERVER, CLASSIFIER = "/chains/servers/add/", "/chains/classifiers/add/"


def test_the_forms_complete_the_setup() -> None:
    client = session_client("admin")
    assert "add an attachment point" in client.get("/chains/").text
    for path, name, role in ((CLASSIFIER, "box", "chains.classifier"), (SERVER, "nf-1", "chains.server")):
        assert f'data-enrolment="{name}"' in client.post(path, {"site": "lyon", "name": name}).text
        assert Device.objects.get(name=name, site__name="lyon").roles == [role]
    assert 'id="setup"' not in client.get("/chains/").text
    page = client.get("/chains/fabric/devices/?role=chains.server").text
    assert "not enrolled" in page
    assert ('data-chain-device="nf-1"' in page, 'data-chain-device="box"' in page) == (True, False)


@pytest.mark.parametrize(
    ("path", "name", "error"),
    [
        (CLASSIFIER, "<b>no name", "field-error"),
        (SERVER, "<b>no name", "field-error"),
    ],
)
def test_the_forms_reject_what_would_not_work(fabric: dict, path: str, name: str, error: str) -> None:
    before = list(Device.objects.values_list("name", "roles"))
    page = session_client("admin").post(path, {"site": "dc", "name": name}).text
    assert error in page
    assert "<b>no name" not in page
    assert list(Device.objects.values_list("name", "roles")) == before


def test_readiness_names_what_is_missing(fabric: dict) -> None:
    devices_mark([device.pk for device in fabric.values()])
    assert {row.status for row in chain_devices()} == {"configuring"}
    devices_answer()
    devices_answer(ok=False, error="numba is not installed", role="chains.server")
    fabric["dc-server-2"].interfaces.all().delete()
    Device.objects.filter(name="dc-server-3").update(status="offline")
    rows = chain_devices()
    assert [row.status for row in rows] == ["ready", "failed", "no fabric", "offline"]
    assert "numba is not installed" in rows[1].detail


def test_the_tile_sums_live_chains_and_follows_alarms(fabric: dict) -> None:
    chains = [
        runnable(name, ("monitor",), match={"src": src})
        for name, src in (("a", "10.1.0.0/16"), ("b", "10.2.0.0/16"))
    ]
    runnable("draft")
    assert overview.tile().state == "idle"
    for chain in chains:
        deployed(chain)
    assert overview.tile().status == "2 live, 2 without data"
    now = timezone.now()
    for chain, rate_pps in zip(chains, (1000, 500), strict=True):
        for age_s in range(12):
            at = now - timedelta(seconds=age_s)
            LatencySample.objects.create(
                chain=chain, at=at, epoch=1, counters={}, rate_pps=rate_pps, latency_us_p99=rate_pps
            )
    tile = overview.tile()
    assert (tile.state, [metric.value for metric in tile.metrics]) == (
        "up",
        ["2 of 3", "3 of 3", "1,500", "1.00 ms"],
    )
    assert {rate_pps for _, rate_pps in tile.chart.points} == {1500}
    alarm_report(
        kind="chains.function_silent", key=f"chain:{chains[0].pk}/monitor", subject="a", words="unresponsive"
    )
    assert (overview.tile().state, overview.tile().status) == ("down", "2 live, 1 critical")


def test_lists_show_the_live_plan_with_its_parallel_branches(fabric: dict) -> None:
    chain = runnable("watch", ("monitor", "ids", "nat"))
    assert chain_row(chain_get("watch"))["structure"] == "monitor → ids → nat"
    deployed(chain)
    monitor, ids, nat = ({"kind": "nf", "type": name} for name in ("monitor", "ids", "nat"))
    root = {"kind": "parallel", "branches": [monitor, {"kind": "series", "parts": [ids, nat]}]}
    chain.plans.update(content={"root": root})
    assert chain_row(chain_get("watch"))["structure"] == "(monitor ∥ (ids → nat))"


def test_site_section_and_search_hide_chains_from_site_restricted_users(fabric: dict) -> None:
    deployed(runnable("edge-firewall", ("firewall",)))
    site, user = Site.objects.get(name="dc"), user_make("vera", "viewer")
    assert overview.site_chains(site, user).rows[0][0].url == "/chains/edge-firewall/"
    assert overview.site_chains(Site.objects.create(name="other"), user).total == 0
    assert [hit.url for hit in overview.search_chains(user, "FIRE", 5)] == ["/chains/edge-firewall/"]
    assert [hit.title for hit in overview.search_nf_types(user, "fire", 5)] == ["firewall", "nftables"]
    restricted = user_make("otto", "operator")
    SiteLimit.objects.create(user=restricted, site=site)
    assert overview.site_chains(site, restricted).total == 0
    assert (
        overview.search_chains(restricted, "fire", 5) == overview.search_nf_types(restricted, "fire", 5) == []
    )


def test_a_live_chain_opens_on_its_status_and_a_draft_in_the_editor(fabric: dict) -> None:
    chain, client = runnable(), session_client("operator")
    assert 'data-tab="Editor" data-open' in client.get(f"/chains/{chain.name}/").text
    deployed(chain)
    assert "data-open" not in client.get(f"/chains/{chain.name}/").text
