"""What a branch finds out from its probes, and how the headquarters learns it."""

from dataclasses import replace

import pytest

from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.formats.link_feedback import LinkFeedback, decode_feedback, encode_feedback, with_avoided
from apps.wan.formats.pair_spec import ReservationSpec
from apps.wan.pairs.engine.brown_out import BrownOuts
from apps.wan.reservations.agent.routes import ReservationRoutes
from apps.wan.reservations.engine.grants import Rates
from apps.wan.shared.agent.offers import offers_of
from apps.wan.shared.agent.part import GatewayState, LinkHealth
from apps.wan.uplinks.engine.link_condition import LinkCondition, Thresholds
from apps.wan.uplinks.engine.link_meter import LinkMeters
from nfvportal.common.probe_codec import MAX_LINKS, MAX_NOTE_BYTES
from nfvportal.common.probe_exchange import ProbeExchange, ProbeHeard, Start
from tests.unit.wan.agent.specs import CLASSES, GATEWAY

(PAIR,) = (each.spec for each in parse_gateway_spec(GATEWAY | {"classes": CLASSES}))
WHOLE, NONE = Rates(20_000_000, 20_000_000), frozenset()
SLOW = {"dsl": LinkFeedback(Rates(4_000_000, 5_000_000), Rates(4_000_000, 4_700_000), frozenset({"voice"}))}


def measured(delays_s, loads):
    """Return the rates of the busy link, and its lowest shapers. Delays by link are (up, down) at a time."""
    meters, shapers = LinkMeters(dict.fromkeys(delays_s, WHOLE)), []
    for tick in range(1, 200):
        now_s = tick / 20
        for name, at in delays_s.items():
            up_s, down_s = at(now_s)
            probe = ProbeHeard(
                name, now_s, 7000 + now_s - down_s, now_s - up_s - down_s, rtt_ms=1000 * (up_s + down_s)
            )
            if meters.hear(probe):
                meters.step(name, now_s, *(int(now_s * bps / 8) for bps in reversed(loads[name])))
        shapers.append(meters.shaped("busy"))
    return meters.rates("busy"), Rates(*map(min, zip(*shapers, strict=True)))


def growing(now_s):
    return 0.01 + 0.2 * max(0, now_s - 2)


def test_each_direction_is_measured_for_itself():
    loads = {"busy": Rates(5e6, 8e6)}
    assert measured({"busy": lambda at_s: (0.01, growing(at_s))}, loads)[0] == (
        20e6,
        pytest.approx(8e6, rel=0.02),
    )
    # What is sent in 0.8 s takes a second to arrive.
    assert measured({"busy": lambda at_s: (growing(at_s), 0.01)}, loads)[0] == (
        pytest.approx(4e6, rel=0.02),
        20e6,
    )


def test_a_delay_that_an_idle_link_has_too_is_a_busy_cpu_and_lowers_nothing():
    def both(at_s):
        return (0.01 + 0.1 * (3 < at_s < 3.6),) * 2

    loads = {"idle": Rates(1e5, 1e5), "busy": Rates(15e6, 15e6)}
    assert measured({"idle": both, "busy": both}, loads) == (WHOLE, WHOLE)


def test_a_threshold_acts_after_two_seconds_holds_for_thirty_and_never_takes_the_last_link():
    thresholds, conditions = (
        Thresholds(150, 0.01),
        {"a": LinkCondition(rtt_ms=20), "b": LinkCondition(rtt_ms=20)},
    )

    def avoided(since_s, until_s):
        return [thresholds.judge(conditions, at_s) for at_s in range(since_s, until_s)][-1]

    assert not avoided(0, 5)
    conditions["a"].rtt_ms = 200
    assert (avoided(5, 6), avoided(6, 8)) == (NONE, {"a"})
    conditions["a"].rtt_ms = 140
    assert avoided(8, 60) == {"a"}
    conditions["a"].rtt_ms = 20
    assert (avoided(60, 85), avoided(85, 95)) == ({"a"}, NONE)
    conditions["a"].loss_ratio = conditions["b"].loss_ratio = 0.05
    assert not avoided(95, 100)


def test_a_note_carries_the_feedback_only_between_gateways_with_the_same_links():
    note = encode_feedback(PAIR, SLOW)
    assert decode_feedback(PAIR, note) == SLOW
    assert (
        decode_feedback(PAIR, note[:-1]) == decode_feedback(replace(PAIR, links=PAIR.links[:1]), note) == {}
    )
    assert [each.avoids for each in with_avoided(PAIR, SLOW).classes] == [("dsl",), (), ()]
    links = tuple(replace(PAIR.links[0], name=f"link{at}") for at in range(MAX_LINKS))
    assert len(encode_feedback(replace(PAIR, links=links), {})) <= MAX_NOTE_BYTES


def test_a_reservation_leaves_a_link_that_has_become_too_slow_or_gets_less():
    def grant(*links):
        asked = ReservationSpec(1, 1, 0, 0, links, (), *[8_000_000] * 4, 10, False)
        routes, pair = ReservationRoutes(), replace(PAIR, reservations=(asked,))
        routes.health[pair.number] = LinkHealth((frozenset(links),), 0, (("dsl", SLOW["dsl"].rates),))
        return routes._plan(pair, {"wan1": 2, "wan2": 3}).grants[1]

    assert grant("dsl", "fiber") == ("fiber", (8e6, 8e6))
    assert grant("dsl") == ("dsl", (3.6e6, 4.5e6))


def acquainted():
    one, other = (
        ProbeExchange(bytes(32), ["dsl"], 0.1, Start(each, each * 10**15, 7), 0.0) for each in (1, 2)
    )
    for at_s in (0.7, 0.8, 0.9):
        one.receive("dsl", at_s, other.send("dsl", at_s, NONE))
        other.receive("dsl", at_s, one.send("dsl", at_s, NONE))
    return one, other


def test_forged_and_replayed_notes_are_ignored():
    one, other = acquainted()
    old, new = one.send_note("dsl", 1.0, b"old"), one.send_note("dsl", 1.1, b"new")
    other.receive("dsl", 1.1, new.replace(b"new", b"bad"))
    assert other.note is None
    for data in (new, old):
        other.receive("dsl", 1.2, data)
    assert other.note == b"new"


@pytest.mark.parametrize(("is_interrupted", "rtt_ms"), [(True, None), (False, 1500)])
def test_probes_that_waited_out_an_interruption_give_no_round_trip_time(is_interrupted, rtt_ms):
    one, other = acquainted()
    one.quality("dsl").take(1, 100)
    under_way = []
    for now_s in (tick / 10 for tick in range(10, 201)):
        if not is_interrupted or now_s < 19:
            arrival_s = 20 if is_interrupted else now_s + min(1.5, (now_s - 1) / 2)
            other.receive("dsl", now_s, one.send("dsl", now_s, NONE))
            under_way.append((arrival_s, other.send("dsl", now_s, NONE)))
        while under_way and under_way[0][0] <= now_s + 1e-9:
            one.receive("dsl", now_s, under_way.pop(0)[1])
    assert one.quality("dsl").take(20, 100).rtt_ms == rtt_ms


def test_a_lower_rate_at_the_end_of_a_transfer_does_not_settle():
    meters = LinkMeters({"dsl": WHOLE})
    for now_s in (tick / 10 for tick in range(1, 200)):
        delay_s = 0.01 + 0.3 * (3 < now_s < 3.5)
        meters.hear(ProbeHeard("dsl", now_s, now_s - delay_s, None))
        meters.step("dsl", now_s, int(2e6 * min(now_s, 3) + 4e5 * max(0, min(now_s, 3.5) - 3)), 0)
    assert (meters.rates("dsl"), meters.shaped("dsl").down_bps < 10e6) == (WHOLE, True)


@pytest.mark.parametrize(("line_bps", "avoided"), [(3e6, NONE), (1e5, {"dsl"})])
def test_what_a_slowed_line_loses_while_break_out_fills_it_makes_no_link_lossy(line_bps, avoided):
    brown_outs = BrownOuts({"dsl": 20e6, "fiber": 50e6}, 0)
    for seq in range(1, 2000):
        brown_outs.hear("fiber", seq, 20)
        if seq % 10:
            brown_outs.hear("dsl", seq, 20)
        brown_outs.look_at_line("dsl", line_bps, 3e6)
        if seq % 100 == 0:
            brown_outs.weigh({"dsl", "fiber"}, seq / 100)
    assert brown_outs.avoided == avoided


@pytest.mark.parametrize(("loss_ratio", "names"), [(0.002, ["fiber", "dsl"]), (0.02, ["fiber"])])
def test_a_link_with_loss_is_offered_to_no_whole_flow(loss_ratio, names):
    conditions = {"fiber": LinkCondition("up"), "dsl": LinkCondition("up", loss_ratio=loss_ratio)}
    offers = offers_of(GatewayState(conditions=conditions), PAIR, list(conditions), is_loaded=True)
    assert [each.name for each in offers] == names
