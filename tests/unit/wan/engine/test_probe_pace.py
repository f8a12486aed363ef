"""A metered link is probed seldom while nothing depends on it, and no failure takes longer to find where traffic is."""

import pytest

from apps.wan.pairs.engine.detector import DetectorConfig
from apps.wan.pairs.engine.probe_pace import IDLE_STEPS_S, idle_detection_s, idle_interval_s, probing_gb
from tests.unit.wan.engine.two_gateways import Cut, Lives, Restart, World, simulate

CONFIG = DetectorConfig(hold_base_s=0.2, hold_max_s=1.0)
BRANCH = {"fiber": (0.005, 0.005), "lte": (0.030, 0.030)}
IDLE = {"lte": 1.0}
FAULT_S = 5.0
BOTH = ("ab", "ba")


def test_an_idle_link_is_probed_seldom_and_the_others_as_ever() -> None:
    lives = Lives(World(BRANCH, CONFIG, idle_s=IDLE, jitter_s=0.002))
    lives.until(5)
    before = lives.sent_count.copy()
    ends = lives.until(25)
    sent = lives.sent_count - before
    assert 38 <= sent["lte"] <= 44
    assert sent["fiber"] == pytest.approx(4000, rel=0.01)
    assert not any(end.downs() for end in ends)


def test_lost_probes_of_an_idle_link_cost_a_few_more_and_are_no_failure() -> None:
    lives = Lives(World(BRANCH, CONFIG, idle_s=IDLE, lost_share={"lte": 0.03}, seed=3))
    ends = lives.until(30)
    assert not any(end.downs() for end in ends)
    assert lives.sent_count["lte"] < 250


@pytest.mark.parametrize("directions", [("ab",), ("ba",), BOTH])
def test_a_failure_beside_an_idle_link_is_found_after_a_round_trip(directions: tuple[str, ...]) -> None:
    ends = simulate(World(BRANCH, CONFIG, [Cut("fiber", directions, FAULT_S)], idle_s=IDLE), 6)
    for end in ends:
        (found,) = end.downs()
        assert found[1] == "fiber"
        # The idle link is asked for its word; the end that still hears the fiber is told over it, too.
        assert found[0] - FAULT_S < 0.03 + 3 * 0.030 + 4 * 0.01


@pytest.mark.parametrize("directions", [("ab",), ("ba",), BOTH])
def test_an_idle_link_that_fails_is_found_in_the_time_that_is_stated(directions: tuple[str, ...]) -> None:
    ends = simulate(World(BRANCH, CONFIG, [Cut("lte", directions, FAULT_S)], idle_s=IDLE), 9)
    for end in ends:
        (found,) = end.downs()
        assert found[1] == "lte"
        assert found[0] - FAULT_S < idle_detection_s(1.0) + 0.1


def test_a_link_that_carries_a_phone_call_is_watched_like_any_other() -> None:
    world = World(BRANCH, CONFIG, [Cut("lte", BOTH, FAULT_S)], idle_s=IDLE, used_s={"lte": 2.0})
    for end in simulate(world, 6):
        (found,) = end.downs()
        assert found[1] == "lte"
        assert found[0] - FAULT_S < 0.1


def test_a_metered_link_that_takes_over_is_watched_like_any_other() -> None:
    network = {**BRANCH, "dsl": (0.015, 0.015)}
    cuts = [Cut("fiber", BOTH, FAULT_S), Cut("lte", BOTH, FAULT_S + 0.5)]
    for end in simulate(World(network, CONFIG, cuts, idle_s=IDLE), 7):
        assert [link for _, link, _ in end.downs()] == ["fiber", "lte"]
        assert end.downs()[1][0] - FAULT_S - 0.5 < 0.1


def test_a_link_comes_back_as_soon_as_one_that_is_always_probed() -> None:
    for end in simulate(World(BRANCH, CONFIG, [Cut("lte", BOTH, 2, 6)], idle_s=IDLE), 8.5):
        assert "lte" in end.detector.usable(is_multipath=False)


def test_a_pair_of_metered_links_alone_is_heard_and_fails_over() -> None:
    idle_s = {"lte": 5.0, "umts": 5.0}
    network = {"lte": (0.03, 0.03), "umts": (0.05, 0.05)}
    world = World(network, CONFIG, [Cut("umts", BOTH, 30)], idle_s=idle_s, used_s={"lte": 25.0})
    for end in simulate(world, 40):
        assert [link for _, link, _ in end.downs()] == ["umts"]
        assert len(end.log) == 3, "both are up, one is down; nobody said that all is silent"


def test_a_peer_that_restarts_beside_idle_links_is_no_failure() -> None:
    world = World(BRANCH, CONFIG, restart=Restart("b", 5.0, 3.0), idle_s=IDLE)
    assert not any(end.downs() for end in simulate(world, 12))


@pytest.mark.parametrize("is_tunnelled", [False, True])
def test_idle_probing_costs_less_than_a_gigabyte_a_month(is_tunnelled: bool) -> None:
    for volume_gb in (1, 5, 20, 1000):
        interval_s = idle_interval_s(volume_gb, is_tunnelled=is_tunnelled)
        assert interval_s in IDLE_STEPS_S
        assert probing_gb(interval_s, is_tunnelled=is_tunnelled) <= 0.5
