"""What is offered against the measured scenarios, and that no offer makes things worse."""

from dataclasses import replace
from itertools import combinations, permutations

from hypothesis import given, settings
from hypothesis import strategies as st

from apps.cluster.engine.diagnosis import diagnose
from apps.cluster.engine.prediction import is_linked
from apps.cluster.engine.recurrence import Past
from apps.cluster.engine.repairs import RepairKind, led_by, relays, repairs
from apps.cluster.engine.values import Variant
from tests.support.examples import examples
from tests.unit.cluster.engine.worlds import FIVE, STAR, cluster, ring


def _kinds(world: object) -> list[RepairKind]:
    return [repair.kind for repair in repairs(world)]  # type: ignore[arg-type]


def test_nothing_is_offered_where_nothing_is_wrong() -> None:
    assert repairs(cluster()) == ()


def test_a_write_error_caused_by_the_cut_is_not_expected_after_the_repair() -> None:
    world = cluster(cut=[("m1", "m2")])
    members = tuple(
        replace(each, refuses="timed out") if each.name == "m2" else each for each in world.members
    )
    assert repairs(replace(world, members=members)) == repairs(world)


def test_one_pair_is_cut_and_a_third_member_can_lead_all() -> None:
    move, protect, mend = repairs(cluster(cut=[("m1", "m2")]))
    assert (move.kind, move.leader, mend.kind) == (RepairKind.MOVE_LEADER, "m3", RepairKind.MEND_PATHS)
    assert "m3 is the leader" in move.says
    assert protect.says.endswith("Expected result: m1 is the leader, and all 5 members are connected.")


def test_in_a_ring_nobody_reaches_more() -> None:
    assert _kinds(cluster(links=ring(FIVE))) == [RepairKind.PROTECT, RepairKind.MEND_PATHS]


def test_only_the_network_repairs_a_stale_hub() -> None:
    world = cluster(links=STAR, leader=None, logs={"m1": (1, 2)})
    assert _kinds(world) == [RepairKind.PROTECT, RepairKind.MEND_PATHS]
    assert "is elected. Automatic recovery is expected." in repairs(world)[0].says


def test_members_relay_where_that_helps_and_never_over_a_relay() -> None:
    world = cluster(links=STAR, leader=None, logs={"m1": (1, 2)})
    relay = repairs(world, FIVE)[0]
    assert relay.kind is RepairKind.RELAY
    assert "is elected. Automatic recovery is expected." in relay.says
    ways = relays(world, FIVE, {})
    assert ways == dict.fromkeys(permutations(FIVE[1:], 2), "m1")
    assert relays(cluster(), FIVE, ways) == ways, "what works stays"
    assert RepairKind.RELAY not in [one.kind for one in repairs(world, FIVE, ways)], "it has been tried"
    assert relays(world, ("m1", "m2"), {}) == {}, "m3 has no agent"
    chain = cluster(links=[("m1", "m2"), ("m2", "m3"), ("m3", "m4"), ("m4", "m5")])
    held = dict.fromkeys([("m2", "m3"), ("m3", "m2")], "m1")
    assert relays(chain, FIVE, held) == held | dict.fromkeys([("m3", "m5"), ("m5", "m3")], "m4")


@given(cut=st.sets(st.sampled_from(list(combinations(FIVE, 2)))))
def test_relays_lead_step_by_step_to_all_who_are_not_parted(cut: set[tuple[str, str]]) -> None:
    """dledger 25: members in a row."""
    world = cluster(cut=sorted(cut))
    ways = relays(world, FIVE, {})
    for start, end in permutations(FIVE, 2):
        place, steps = start, 0
        while place != end and steps < len(FIVE):
            over = ways.get((place, end), end)
            assert is_linked(world, place, over) or (start, end) not in ways
            place, steps = over, steps + 1
        assert place == end
    flooded = {"m1"}
    for _ in FIVE:
        flooded |= {name for name in FIVE if any(is_linked(world, name, other) for other in flooded)}
    parted = {("m1", name) for name in FIVE if name not in flooded}
    assert parted == {("m1", name) for name in FIVE[1:] if not is_linked(world, "m1", name)} - ways.keys()


def test_who_deposes_leaders_by_coming_back_is_kept_from_it() -> None:
    """etcd 9464, 12959 and 14893; Open vSwitch 311, which has no pre-vote."""
    past = Past(falls={(name, "m2"): [950.0, 970.0, 990.0] for name in FIVE if name != "m2"})
    for variant, kinds in (
        (Variant(pre_vote=True), []),
        (Variant(pre_vote=False), [RepairKind.PRE_VOTE]),
        (Variant(sticky=True, election_timeout_ms=500), [RepairKind.PATIENCE]),
    ):
        well = cluster(variant=variant)
        assert [one.kind for one in repairs(well, findings=diagnose(well, past, 1000.0))] == kinds
        away = cluster(cut=[("m2", name) for name in FIVE if name != "m2"], variant=variant)
        members = tuple(replace(one, term=9 if one.name == "m2" else 2) for one in away.members)
        assert _kinds(replace(away, members=members))[2:] == kinds


@settings(max_examples=examples(60))
@given(cut=st.sets(st.sampled_from(list(combinations(FIVE, 2))), max_size=6))
def test_moving_the_leader_always_helps_somebody_and_harms_nobody_else(cut: set[tuple[str, str]]) -> None:
    world = cluster(cut=sorted(cut), variant=Variant(pre_vote=True, check_quorum=True))
    for repair in repairs(world):
        if repair.kind is RepairKind.MOVE_LEADER:
            urgent = [
                {name for one in diagnose(state) if one.is_urgent for name in one.members}
                for state in (world, led_by(world, repair.leader))
            ]
            assert len(urgent[1]) < len(urgent[0])
