"""Two gateways in simulated time: failures are seen at both ends and in time, pauses and restarts are no failures."""

from dataclasses import replace
from itertools import pairwise

import pytest
from hypothesis import Phase, example, given, settings
from hypothesis import strategies as st

from apps.wan.pairs.engine.detector import DetectorConfig, LinkUp
from apps.wan.pairs.engine.hearing import AllSilent, HearingAgain
from apps.wan.pairs.engine.watched_link import SLOWER_FOR_S
from tests.support.examples import examples
from tests.unit.wan.engine.two_gateways import (
    OFFSET_S,
    STEP_S,
    Cut,
    End,
    Lives,
    Pause,
    Restart,
    Stall,
    Transfer,
    World,
    simulate,
)

BRANCH = {"fiber": (0.005, 0.005), "dsl": (0.015, 0.015), "lte": (0.030, 0.030)}
CONFIG = DetectorConfig(hold_base_s=0.2, hold_max_s=1.0, quiet_s=0.2)
INTERVAL_S = CONFIG.interval_ms / 1000
PATIENCE_S = CONFIG.multiplier * INTERVAL_S
FAULT_S = 0.5
BOTH = ("ab", "ba")

delays = st.floats(0.0, 0.09)
networks = st.fixed_dictionaries({name: st.tuples(delays, delays) for name in BRANCH})
phases = st.floats(0.0, 0.0095)
# A simulated second takes a twentieth of one: to look for a smaller world that fails would take minutes.
few = settings(
    max_examples=examples(10),
    deadline=None,
    phases=(Phase.explicit, Phase.reuse, Phase.generate),
    print_blob=True,
)


def no_failure(ends: tuple[End, End]) -> bool:
    return not any(end.downs() for end in ends)


def all_up(ends: tuple[End, End], links: object) -> bool:
    return all(end.detector.up - end.detector.unknown == set(links) for end in ends)  # type: ignore[call-overload]


@pytest.mark.parametrize("link", BRANCH)
@pytest.mark.parametrize(("directions", "expected"), [(("ab",), ("tx", "rx")), (("ba",), ("rx", "tx"))])
def test_a_one_way_failure_is_seen_at_both_ends_with_its_direction(
    link: str, directions: tuple[str, ...], expected: tuple[str, str]
) -> None:
    ends = simulate(World(BRANCH, CONFIG, [Cut(link, directions, FAULT_S)]), 0.8)
    assert [[(name, direction) for _, name, direction in end.downs()] for end in ends] == [
        [(link, expected[0])],
        [(link, expected[1])],
    ]


@pytest.mark.slow
@pytest.mark.parametrize(("direction", "until_s"), [("ab", 3.0), ("ba", 3.0), ("ab", 1000.0)])
def test_calls_do_not_return_to_a_link_that_has_become_slow(direction: str, until_s: float) -> None:
    """Its first packet would come 400 ms after the last one of the link that carries it now."""
    slow = Transfer("fiber", direction, FAULT_S, until_s, queue_s=0.4, grows_s=STEP_S)
    lives = Lives(World(BRANCH, CONFIG, transfers=[slow], are_looked_at=False))
    for end in lives.until(2.9):
        assert end.detector.usable(is_multipath=False) == {"dsl", "lte"}
    for end in lives.until(min(until_s, SLOWER_FOR_S) + 2):
        assert end.detector.usable(is_multipath=False) == set(BRANCH)


def latest_detection_s(world: World, link: str, receiver: str) -> float:
    """Return when the receiving end must know: patience after the last probe on its way, or the slowest voucher."""
    way = 0 if receiver == "b" else 1
    others = [pair[way] for name, pair in world.delays_s.items() if name != link]
    return FAULT_S + PATIENCE_S + max(world.delays_s[link][way], min(others)) + INTERVAL_S + 2 * STEP_S


@given(networks, st.sampled_from(sorted(BRANCH)), st.sampled_from([("ab",), ("ba",), BOTH]), phases)
@few
def test_both_ends_know_within_detection_time_and_one_way(
    network: dict[str, tuple[float, float]], link: str, directions: tuple[str, ...], phase_s: float
) -> None:
    world = World(network, CONFIG, [Cut(link, directions, FAULT_S)], phase_s=phase_s)
    a, b = simulate(world, 0.9)
    assert [[name for _, name, _ in end.downs()] for end in (a, b)] == [[link], [link]]
    sees_itself = [end for end, way in ((a, "ba"), (b, "ab")) if way in directions]
    for end in sees_itself:
        assert FAULT_S < end.downs()[0][0] <= latest_detection_s(world, link, end.name)
    for end in (a, b):
        if end not in sees_itself:
            told_by = b if end is a else a
            way = 1 if end is a else 0
            others = [pair[way] for name, pair in network.items() if name != link]
            one_way_s = min(others) + INTERVAL_S + 2 * STEP_S
            assert end.downs()[0][0] <= told_by.downs()[0][0] + one_way_s


@given(networks, st.sampled_from("ab"), st.floats(0.001, 0.6), phases, st.integers(0, 99))
@few
def test_a_pause_of_one_end_is_no_failure_for_either(
    network: dict[str, tuple[float, float]], end: str, pause_s: float, phase_s: float, seed: int
) -> None:
    pause = Pause(end, FAULT_S, FAULT_S + pause_s)
    world = World(network, CONFIG, pauses=[pause], phase_s=phase_s, jitter_s=0.004, seed=seed)
    ends = simulate(world, 1.4)
    assert no_failure(ends)
    assert all_up(ends, network)


@given(networks, st.floats(0.001, 0.3), st.floats(0.001, 0.3))
@few
def test_pauses_of_both_ends_are_no_failure(
    network: dict[str, tuple[float, float]], first_s: float, second_s: float
) -> None:
    pauses = [Pause("a", FAULT_S, FAULT_S + first_s), Pause("b", FAULT_S + 0.05, FAULT_S + 0.05 + second_s)]
    assert no_failure(simulate(World(network, CONFIG, pauses=pauses), 1.2))


def stalls_of(lasts_s: float, later_s: dict[str, float]) -> list[Stall]:
    return [Stall(name, FAULT_S, FAULT_S + lasts_s + later_s.get(name, 0.0)) for name in BRANCH]


@given(
    networks,
    st.floats(0.016, 0.15),
    st.dictionaries(st.sampled_from(sorted(BRANCH)), st.floats(0, 0.025)),
    phases,
)
@example(dict.fromkeys(BRANCH, (0.0, 0.0)), 0.016, {"dsl": 0.012}, 0.0)  # as seen on a virtual machine
@few
def test_links_that_stall_together_and_return_one_by_one_have_not_failed(
    network: dict[str, tuple[float, float]], lasts_s: float, later_s: dict[str, float], phase_s: float
) -> None:
    world = World(network, CONFIG, stalls=stalls_of(lasts_s, later_s), phase_s=phase_s)
    for end in simulate(world, 1.0):
        assert end.detector.usable(is_multipath=False) == set(BRANCH)
        assert end.downs() == []


@pytest.mark.parametrize("last", BRANCH)
def test_a_stall_at_the_sender_is_no_failure_although_links_bring_it_at_different_times(last: str) -> None:
    stalls = [replace(stall, is_at_sender=True) for stall in stalls_of(0.02, {last: 0.015})]
    assert no_failure(simulate(World(BRANCH, CONFIG, stalls=stalls), 0.8))


def test_a_link_that_always_stalls_for_much_longer_than_the_others_soon_has_that_habit() -> None:
    lasts_s = {"fiber": 0.02, "dsl": 0.09, "lte": 0.02}
    stalls = [Stall(name, at / 2, at / 2 + lasts_s[name], ("ba",)) for name in BRANCH for at in range(1, 9)]
    a, _ = simulate(World(BRANCH, CONFIG, stalls=stalls), 4.5)
    assert 1 <= len(a.downs()) <= 2


@pytest.mark.parametrize("count", [1, 20])
def test_a_link_that_dies_while_the_others_stall_is_found_one_stall_later(count: int) -> None:
    """However often they stall again; the slowest link may tell of the stall last."""
    starts_s = [FAULT_S + 0.03 * at for at in range(count)]
    stalls = [Stall(name, at_s, at_s + 0.02) for name in ("dsl", "lte") for at_s in starts_s]
    for end in simulate(World(BRANCH, CONFIG, [Cut("fiber", BOTH, FAULT_S)], stalls=stalls), 1.2):
        ((at_s, name, _),) = end.downs()
        assert name == "fiber"
        assert at_s <= FAULT_S + max(BRANCH["lte"]) + 0.02 + PATIENCE_S + 2 * STEP_S


@pytest.mark.slow
def test_probes_that_overtake_each_other_are_not_lost() -> None:
    a, b = simulate(World(BRANCH, CONFIG, late_share={"fiber": 0.01}), 20)
    assert no_failure((a, b))
    assert {name: facts["state"] for name, facts in b.detector.snapshot().items()} == dict.fromkeys(
        BRANCH, "up"
    )
    assert b.exchange.quality("fiber").take(20, CONFIG.interval_ms).loss_ratio == pytest.approx(0, abs=0.001)


@given(networks, st.floats(0.0, 1.5))
@few
def test_a_peer_that_starts_later_is_no_failure(
    network: dict[str, tuple[float, float]], later_s: float
) -> None:
    ends = simulate(World(network, CONFIG, pauses=[Pause("b", 0.0, later_s)]), later_s + 0.5)
    assert no_failure(ends)
    assert all_up(ends, network)


@given(networks, st.floats(0.3, 0.8), st.sampled_from([OFFSET_S["b"], 20.0, 2e6]))
@few
def test_a_restarted_peer_is_no_failure_whatever_its_clock(
    network: dict[str, tuple[float, float]], gone_s: float, offset_s: float
) -> None:
    restart = Restart("b", FAULT_S + gone_s, offset_s)
    world = World(network, CONFIG, pauses=[Pause("b", FAULT_S, FAULT_S + gone_s)], restart=restart)
    ends = simulate(world, 1.8)
    assert no_failure(ends)
    assert all_up(ends, network)


@pytest.mark.parametrize("offset_s", [OFFSET_S["b"], 20.0, 2e6])
def test_a_link_that_broke_while_the_peer_was_away_is_found(offset_s: float) -> None:
    """One way only, from b to a: no word of b can help, a must see by itself that the fiber stays silent."""
    world = World(
        BRANCH,
        CONFIG,
        [Cut("fiber", ("ba",), FAULT_S + 0.2)],
        [Pause("b", FAULT_S, FAULT_S + 0.5)],
        Restart("b", FAULT_S + 0.5, offset_s),
    )
    a, b = simulate(world, 1.5)
    assert [(name, direction) for _, name, direction in a.downs()] == [("fiber", "rx")]
    assert [(name, direction) for _, name, direction in b.downs()] == [("fiber", "tx")]


@pytest.mark.parametrize("hold_base_s", [0.1, 1.0])
def test_a_peer_that_restarts_during_a_one_way_failure_does_not_make_us_trust_the_link(
    hold_base_s: float,
) -> None:
    """It does not yet know what it does not hear; only an echo of our own probe proves that it hears us."""
    config = DetectorConfig(hold_base_s=hold_base_s)
    world = World(
        BRANCH,
        config,
        [Cut("fiber", ("ab",), FAULT_S, 2.6)],
        [Pause("b", 0.7, 1.1)],
        Restart("b", 1.1, OFFSET_S["b"]),
    )
    lives = Lives(world)
    a, _ = lives.until(2.5)
    assert [name for _, name, _ in a.downs()] == ["fiber"]
    assert a.detector.snapshot()["fiber"]["state"] == "down"
    assert all_up(lives.until(4.6), BRANCH)


@given(networks, phases, st.integers(0, 99))
@few
def test_a_cut_of_everything_moves_nothing_and_is_told_once(
    network: dict[str, tuple[float, float]], phase_s: float, seed: int
) -> None:
    cuts = [Cut(name, BOTH, FAULT_S, 1.0) for name in BRANCH]
    for end in simulate(World(network, CONFIG, cuts, phase_s=phase_s, jitter_s=0.003, seed=seed), 1.4):
        kinds = [type(action) for at_s, action in end.log if at_s > FAULT_S]
        assert kinds == [AllSilent, HearingAgain]
        assert end.detector.up == set(BRANCH)


def states_of(end: End) -> set[tuple[object, object]]:
    return {(facts["state"], facts["direction"]) for facts in end.detector.snapshot().values()}


@given(networks, phases, st.sampled_from(["", "deaf", "heard"]))
@example({"lte": (1e-6, 0.0676), "fiber": (0.0806, 0.0361), "dsl": (0.0499, 0.0533)}, 0.0067, "deaf")
@few
def test_when_one_end_is_deaf_both_say_so_and_nothing_moves(
    network: dict[str, tuple[float, float]], phase_s: float, restarted: str
) -> None:
    """As a firewall does that forgets the probes: a is heard by nobody. Whoever starts anew finds it out again."""
    cuts = [Cut(name, ("ab",), FAULT_S, 2.0) for name in BRANCH]
    end = {"deaf": "b", "heard": "a", "": ""}[restarted]
    restart = Restart(end, 1.0, OFFSET_S[end]) if end else None
    world = World(network, CONFIG, cuts, restart=restart, phase_s=phase_s)
    lives = Lives(world)
    a, b = lives.until(1.9)
    if restarted != "heard":
        assert states_of(a) == {("unknown", "tx")}
    if restarted != "deaf":
        assert states_of(b) == {("unknown", "rx")}
    assert not any(state == "up" for end in (a, b) for state, _ in states_of(end))
    ends = lives.until(2.6)
    assert no_failure(ends)
    assert all_up(ends, network)
    for end_ in ends:
        assert states_of(end_) == {("up", "")}
        since = [float(str(facts["since_s"])) for facts in end_.detector.snapshot().values()]
        assert min(since) >= 2.0 + end_.offset_s, "old news would not replace what was told meanwhile"


def full(link: str, direction: str, queue_s: float, grows_s: float, lost_share: float) -> Transfer:
    return Transfer(link, direction, FAULT_S, FAULT_S + 1.0, queue_s, grows_s, lost_share)


transfers = st.builds(full, st.just("fiber"), st.sampled_from(BOTH), st.floats(0.05, 0.4), st.floats(0.001, 0.1),
    st.floats(0, 0.8))  # fmt: skip


@given(transfers, transfers, phases, st.integers(0, 99))
@few
def test_a_full_queue_is_no_failure(one: Transfer, other: Transfer, phase_s: float, seed: int) -> None:
    both = [one, replace(other, link="dsl")]
    assert no_failure(simulate(World(BRANCH, CONFIG, transfers=both, phase_s=phase_s, seed=seed), 2.0))


def test_a_full_link_may_stall_with_the_others_while_its_probes_are_late() -> None:
    filled = [replace(full("fiber", "ab", 0.4, 0.02, 0.0), from_s=FAULT_S - 0.1)]
    world = World(BRANCH, CONFIG, transfers=filled, stalls=stalls_of(0.025, {"fiber": 0.015}))
    assert no_failure(simulate(world, 1.0))


def test_without_a_look_at_the_interface_a_queue_would_be_called_a_failure() -> None:
    """Shows that the test above can fail."""
    filled = [full("fiber", "ab", 0.2, 0.02, 0.0)]
    assert not no_failure(simulate(World(BRANCH, CONFIG, transfers=filled, are_looked_at=False), 1.0))


@given(transfers, st.sampled_from([("ab",), ("ba",), BOTH]), phases)
@few
def test_a_cut_under_load_is_found_as_early_as_any(
    transfer: Transfer, ways: tuple[str, ...], phase_s: float
) -> None:
    cut = Cut("fiber", ways, FAULT_S + 0.5)
    world = World(BRANCH, CONFIG, [cut], transfers=[replace(transfer, lost_share=0.0)], phase_s=phase_s)
    for end in simulate(world, 1.5):
        ((at_s, name, _),) = end.downs()
        assert name == "fiber"
        assert at_s <= cut.from_s + PATIENCE_S + 3 * INTERVAL_S + max(BRANCH["dsl"])


def test_a_healed_link_is_held_down_and_comes_back_at_both_ends() -> None:
    ends = simulate(World(BRANCH, CONFIG, [Cut("fiber", BOTH, FAULT_S, 1.0)]), 1.6)
    for end in ends:
        ups = [action for at_s, action in end.log if isinstance(action, LinkUp) and at_s > FAULT_S]
        assert [(up.link, up.hold_down_s) for up in ups] == [("fiber", 0.2)]
        assert ups[0].down_s >= 0.5 + CONFIG.clean_count * INTERVAL_S - PATIENCE_S
    assert all_up(ends, BRANCH)


def test_a_link_that_pauses_soon_gets_the_time_it_needs_and_its_failure_is_still_found() -> None:
    """As on a machine that others keep busy: again and again the fiber stands still for a moment."""
    pauses = [Cut("fiber", BOTH, at * 0.35, at * 0.35 + 0.08) for at in range(1, 11)]
    world = World(BRANCH, replace(CONFIG, flap_memory_s=60.0), [*pauses, Cut("fiber", BOTH, 4.0)])
    for end in simulate(world, 5.3):
        times_s = [at_s for at_s, _, _ in end.downs()]
        assert len(times_s) <= 3
        assert times_s[-1] - 4.0 < 13 * INTERVAL_S + 0.03


def test_a_link_that_loses_packets_one_way_is_left_by_both_ends_and_not_called_down() -> None:
    for end in simulate(World(BRANCH, CONFIG, lost_share={"fiber": 0.03}), 6.0):
        assert end.downs() == []
        assert end.detector.usable(is_multipath=True) == {"dsl", "lte"}
        assert end.detector.snapshot()["fiber"]["state"] == "lossy"


def test_a_peer_that_often_pauses_does_not_keep_a_healed_link_down() -> None:
    """A pause is no silence of the link: it must not start the hold-down anew."""
    pauses = [Pause("b", 1.0 + at * 0.35, 1.06 + at * 0.35) for at in range(8)]
    config = DetectorConfig(hold_base_s=1.0)
    a, _ = simulate(World(BRANCH, config, [Cut("fiber", BOTH, FAULT_S, 0.9)], pauses), 3.4)
    assert a.detector.up == set(BRANCH)


@pytest.mark.slow
@given(st.lists(st.tuples(st.sampled_from(sorted(BRANCH)), st.sampled_from([("ab",), ("ba",), BOTH]),
    st.floats(0.4, 1.4), st.floats(0.05, 0.6)), max_size=5), st.integers(0, 99))  # fmt: skip
@few
def test_whatever_breaks_and_heals_in_the_end_both_agree_that_all_is_well(
    faults: list[tuple[str, tuple[str, ...], float, float]], seed: int
) -> None:
    cuts = [Cut(link, ways, from_s, from_s + lasts_s) for link, ways, from_s, lasts_s in faults]
    ends = simulate(World(BRANCH, CONFIG, cuts, jitter_s=0.005, seed=seed), 3.6)
    assert all_up(ends, BRANCH)
    for end in ends:
        for name in BRANCH:
            changes = [type(action) for _, action in end.log if getattr(action, "link", None) == name]
            assert all(one is not other for one, other in pairwise(changes))
