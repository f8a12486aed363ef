"""The demo's traffic follows the browser."""

import json

from tests.bed.demo import live_demo
from tests.support.live_demo import chains_pps, wan_bps
from tests.support.waiting import wait_until

# Well above the trickle's bursts and well below the full rate.
HEAVY_BPS, HEAVY_PPS = 5_000_000, 50


def test_traffic_rises_while_it_is_watched():
    with live_demo() as portal:
        wait_until(lambda: 0 < chains_pps(portal.ask) < HEAVY_PPS, "the chains are quiet", every_s=0.5)
        wait_until(lambda: 0 < wan_bps(portal.ask) < HEAVY_BPS, "the WAN is quiet", every_s=0.5)
        with portal.operator.browser.live() as stream:
            # The lab has priority: on a slow machine, the portal drops fast samples under full WAN traffic.
            # So that comes last.
            stream.send(json.dumps({"subscribe": ["chain:inspection"]}))
            wait_until(
                lambda: chains_pps(portal.ask, may_lag=True) > HEAVY_PPS, "the chains are loaded", every_s=0.5
            )
            stream.send(json.dumps({"subscribe": ["wan_pair:branch-hq"]}))
            wait_until(
                lambda: wan_bps(portal.ask, may_lag=True) > HEAVY_BPS, "the WAN is loaded", every_s=0.5
            )
