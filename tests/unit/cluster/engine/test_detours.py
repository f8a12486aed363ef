"""When an agent takes a detour and leaves it. ``agent/test_prepared_relays.py`` does the same in real kernels."""

from dataclasses import asdict

import pytest

from apps.cluster.engine.detours import (
    DIRECT,
    FAILED_AFTER,
    HOLD_DOWN,
    LINGER,
    WORKS_FOR,
    Detour,
    DetourReport,
    detour_report_from,
)

ALL = {DIRECT: True, "c": True, "d": True}
CUT = {"c": True, "d": True}


def play(detour, responses, rounds, no_large=(), no_data=()):
    """Return the route of each round. ``responses``: path -> whether it is open; a missing path is silent.

    The paths in ``no_large`` drop large packets, and those in ``no_data`` every SYN with data.
    """
    routes = []
    for _ in range(rounds):
        for path in detour.advance():
            if path in responses:
                detour.note(path, detour.round, is_open=responses[path])
            if responses.get(path):
                is_large = detour.sizes(path).begin_probe()
                if path not in no_data and not (is_large and path in no_large):
                    detour.sizes(path).acknowledge(is_large=is_large)
        routes.append("reset" if detour.must_reset else detour.route)
    return routes


@pytest.fixture
def detour():
    one = Detour(["c", "d"])
    assert {*play(one, ALL, 50)} == {DIRECT}
    return one


def test_it_switches_after_four_lost_probes_and_returns_after_the_hold_down(detour):
    assert detour.working() == {"c": True, "d": True}
    assert play(detour, CUT, 500) == [DIRECT] * FAILED_AFTER + ["c"] * (500 - FAILED_AFTER)
    assert play(detour, ALL, 200).index(DIRECT) == HOLD_DOWN + LINGER


@pytest.mark.parametrize("stopped", [{}, dict.fromkeys(ALL, False)], ids=["host", "process"])
def test_a_member_that_stops_and_starts_causes_no_detour(detour, stopped):
    routes = [*play(detour, stopped, 100), *play(detour, stopped | CUT, 1), *play(detour, ALL, 100)]
    assert {*routes} == {DIRECT}


def test_single_losses_cause_no_detour(detour):
    assert {route for _ in range(50) for route in [*play(detour, CUT, 3), *play(detour, ALL, 1)]} == {DIRECT}


def test_a_flapping_link_doubles_the_hold_down(detour):
    held = []
    for _ in range(3):
        play(detour, CUT, 10)
        held.append(play(detour, ALL, HOLD_DOWN * 2 ** len(held) + 50).index(DIRECT) - LINGER)
    assert held == [HOLD_DOWN, 2 * HOLD_DOWN, 4 * HOLD_DOWN]
    play(detour, CUT, 10)
    assert {route for _ in range(50) for route in [*play(detour, ALL, 40), *play(detour, CUT, 5)]} == {"c"}


@pytest.mark.parametrize(("responses", "route"), [({"d": True}, "d"), ({DIRECT: True}, DIRECT), ({}, DIRECT)])
def test_a_hub_that_fails_is_left_at_once(detour, responses, route):
    play(detour, CUT, 10)
    assert play(detour, responses, FAILED_AFTER + 1)[-1] == route


def test_a_detour_stays_while_the_member_behind_it_restarts(detour):
    play(detour, CUT, 10)
    assert {*play(detour, {"c": False}, 200)} == {"c"}


def test_a_follower_does_not_ask_back(detour):
    detour.follow("d")
    assert (detour.route, detour.requested) == ("d", DIRECT)
    assert play(detour, ALL, 50).index(DIRECT) == LINGER + 1


def test_connections_are_reset_only_after_a_long_outage(detour):
    play(detour, {}, WORKS_FOR + 1)
    assert detour.working() == {"c": False, "d": False}
    assert play(detour, CUT, 50).count("reset") == 1


def test_a_restarted_agent_keeps_the_detour():
    assert {*play(Detour(["c", "d"], "d"), CUT, 200)} == {"d"}


def test_lost_large_packets_start_a_detour_that_carries_them(detour):
    assert play(detour, ALL, 500, no_large=[DIRECT, "c"]) == [DIRECT] * 6 + ["d"] * 494
    assert detour.working() == {"c": False, "d": True}
    assert HOLD_DOWN + LINGER <= play(detour, ALL, 200).index(DIRECT) <= HOLD_DOWN + LINGER + 2


def test_large_packets_that_are_lost_on_every_path_start_no_detour_but_a_cut_does(detour):
    assert {*play(detour, ALL, 100, no_large=ALL)} == {DIRECT}
    assert {*play(detour, CUT, 100, no_large=ALL)[FAILED_AFTER:]} == {"c", "reset"}


@pytest.mark.parametrize("rounds", range(1, 20))
def test_large_packets_that_pass_again_on_every_path_start_no_detour(detour, rounds):
    assert {*play(detour, ALL, rounds, no_large=ALL), *play(detour, ALL, 20)} == {DIRECT}


@pytest.mark.parametrize("rounds", range(1, 12))
def test_a_firewall_that_drops_syns_with_data_for_any_time_starts_no_detour(detour, rounds):
    assert {*play(detour, ALL, rounds, no_data=[DIRECT]), *play(detour, ALL, 20)} == {DIRECT}


def test_a_hub_that_begins_to_drop_large_packets_is_left_for_a_better_one(detour):
    assert play(detour, CUT, 10)[-1] == "c"
    assert play(detour, CUT, 10, no_large=["c"])[-1] == "d"


def test_connections_are_reset_if_large_packets_were_lost_before_the_probes_began():
    assert play(Detour(["c", "d"]), ALL, 50, no_large=[DIRECT]).count("reset") == 1


def test_a_malformed_report_counts_as_none():
    report = DetourReport({"b": {"c": True}}, {"b": "c"}, drops_large=("b",))
    assert detour_report_from(asdict(report)) == report
    assert detour_report_from({"working": {}, "active": {}, "error": ""}) == DetourReport(), "an older agent"
    for sent in (None, {}, asdict(report) | {"working": {"b": 1}}, asdict(report) | {"active": {"b": []}}):
        assert detour_report_from(sent) is None
