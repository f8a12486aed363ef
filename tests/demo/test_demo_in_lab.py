"""The default demo on a whole portal: all four apps become live without help, and traffic follows the browser."""

import json
from collections.abc import Iterator

import pytest

from nfvportal.supervise.check import RoundTrip
from nfvportal.supervise.portal import PortalOptions
from tests.support.live_demo import LIVE, alarms_opened, chains_pps, live_apps, wan_bps
from tests.support.waiting import wait_until
from tests.support.whole_portal import WholePortal, whole_portal

pytestmark = [pytest.mark.lab, pytest.mark.slow]
# Well above the trickle's bursts and well below the full rate.
HEAVY_BPS, HEAVY_PPS = 5_000_000, 50


@pytest.fixture(scope="module")
def portal() -> Iterator[WholePortal]:
    with whole_portal("--topology", PortalOptions().topology) as running:
        running.lab()
        wait_until(
            lambda: live_apps(running.ask) == LIVE.keys(), "all apps are live", every_s=0.5, within_s=600
        )
        yield running


def test_demo_starts_with_a_hybrid_chain_and_without_an_alarm(portal: WholePortal) -> None:
    merging = """
        SELECT DISTINCT c.name FROM chains_hoplatest h JOIN chains_chain c ON c.id = h.chain_id
        WHERE counters->>'kind' = 'merge' AND (counters->>'out')::bigint > 0
    """
    assert wait_until(lambda: portal.ask(merging), "packets pass a merge", every_s=0.5) == [("inspection",)]
    assert alarms_opened(portal.ask) == []


def test_traffic_rises_while_it_is_watched(portal: WholePortal) -> None:
    assert 0 < chains_pps(portal.ask) < HEAVY_PPS
    assert 0 < wan_bps(portal.ask) < HEAVY_BPS
    trip = RoundTrip(portal.url, portal.password)
    trip.login()
    with trip.browser.live() as stream:
        stream.send(json.dumps({"subscribe": ["wan_pair:branch-hq", "chain:inspection"]}))
        wait_until(lambda: wan_bps(portal.ask) > HEAVY_BPS, "the WAN is loaded", every_s=0.5)
        wait_until(lambda: chains_pps(portal.ask) > HEAVY_PPS, "the chains are loaded", every_s=0.5)
