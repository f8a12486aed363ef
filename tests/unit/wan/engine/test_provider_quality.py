"""When break-out avoids a provider that still replies, and which links get new flows."""

import pytest

from apps.wan.bonding.engine.link_shares import Offer, flow_shares, transfer_start
from apps.wan.uplinks.engine.link_condition import LinkCondition
from apps.wan.uplinks.engine.provider_health import Provider, evaluate, is_equal
from apps.wan.uplinks.engine.provider_quality import ProviderQuality

CLEAN, LOSSY = LinkCondition("up", 20), LinkCondition("up", 20, loss_ratio=0.05)
FIBRE, DSL, FAR = Offer("fibre", 30e6, 20), Offer("dsl", 10e6, 30), Offer("far", 10e6, 150)


def after(quality, since_s, until_s, tunnel, is_lost=lambda _: False, delay_s=0.25):
    for tick in range(4 * since_s, 4 * until_s):
        quality.record_request("target", tick / 4)
        if not is_lost(tick):
            quality.record_reply("target", tick / 4, delay_s)
        quality.judge(tick / 4, tunnel)
    return quality.impairment


def often(tick):
    return tick % 8 == 5


@pytest.mark.parametrize(
    ("tunnel", "is_lost", "delay_s", "impairment"),
    [
        pytest.param(LOSSY, often, 0.25, "lossy", id="both lose"),
        pytest.param(LinkCondition("down"), often, 0.25, "lossy", id="no tunnel"),
        pytest.param(LOSSY, lambda _: False, 0.25, "", id="the headquarters loses"),
        pytest.param(CLEAN, often, 0.25, "", id="the target limits its replies"),
        pytest.param(LOSSY, lambda tick: 10 < tick < 20, 0.25, "", id="one outage"),
        pytest.param(LinkCondition("up", 900), lambda _: False, 1.0, "slow", id="both are slow"),
        pytest.param(LinkCondition("up", 900), lambda _: False, 0.25, "", id="the headquarters is slow"),
        pytest.param(LinkCondition("lossy", 900, is_loaded=True), often, 1.0, "", id="own load"),
    ],
)
def test_pings_and_probes_must_agree(tunnel, is_lost, delay_s, impairment):
    assert after(ProviderQuality(), 0, 12, tunnel, is_lost, delay_s) == impairment


def test_the_hold_down_doubles():
    quality = ProviderQuality()
    after(quality, 0, 10, LOSSY, often)
    assert (after(quality, 10, 39, CLEAN), after(quality, 39, 42, CLEAN)) == ("lossy", "")
    after(quality, 42, 52, LOSSY, often)
    assert (after(quality, 52, 110, CLEAN), after(quality, 110, 114, CLEAN)) == ("lossy", "")


@pytest.mark.parametrize(("is_metered", "active"), [(False, "second"), (True, "first")])
def test_an_impaired_provider_yields_only_to_an_unmetered_one_and_keeps_its_connections(is_metered, active):
    first = Provider("first", responder="target", is_impaired=True)
    second = Provider("second", responder="target", is_metered=is_metered)
    evaluate([first, second], {}, 100)
    assert [each.link for each in (first, second) if each.is_active] == [active]
    assert first.is_usable
    assert not is_equal(second, first, 100)


def test_a_far_worse_link_gets_flows_only_once_the_usual_one_is_full():
    assert list(
        flow_shares([FIBRE, DSL, FAR, Offer("thin", 5e6, 20), DSL._replace(name="lte", stalls=True)])
    ) == ["fibre", "dsl"]
    assert list(flow_shares([FIBRE._replace(load_bps=30e6), FAR])) == ["far", "fibre"]
    assert flow_shares([FIBRE._replace(load_bps=22e6), DSL]) == {"dsl": 10e6, "fibre": 8e6}


def test_short_transfers_start_on_the_fastest_link_and_equal_links_join_at_once():
    assert transfer_start([Offer("satellite", 100e6, 600), DSL])[0] == "dsl"
    assert transfer_start([FIBRE, FIBRE._replace(name="other")]) == ("fibre", 0)
