"""What only shows over time, after public incident reports."""

from dataclasses import replace

from apps.cluster.engine.diagnosis import diagnose
from apps.cluster.engine.recurrence import Past
from apps.cluster.engine.values import Finding, FindingKind, Variant
from tests.unit.cluster.engine.worlds import FIVE, cluster

NOW_S = 1000.0
OFF = Variant(pre_vote=False, check_quorum=True)


def _found(past: Past, kind: FindingKind) -> list[Finding]:
    return [finding for finding in diagnose(cluster(), past, NOW_S) if finding.kind is kind]


def test_one_member_whose_network_comes_and_goes() -> None:
    """etcd 12959 and 14893."""
    falls = {pair: [950.0, 970.0, 990.0] for other in FIVE[1:] for pair in (("m1", other), (other, "m1"))}
    (finding,) = _found(Past(falls=falls), FindingKind.FLAPPING_MEMBER)
    assert finding.members == ("m1",)
    assert finding.says.startswith("Connectivity of m1 is flapping: 3 outages within a minute.")


def test_twice_is_not_often_and_an_hour_ago_is_over() -> None:
    assert not _found(Past(falls={("m1", "m2"): [10.0, 950.0, 990.0]}), FindingKind.FLAPPING_MEMBER)


def test_it_is_over_after_twice_the_longest_pause() -> None:
    """Who has repaired a cluster shall see it well soon."""
    for last_s, is_found in ((992.0, True), (990.0, True), (988.0, False)):
        past = Past([(last_s - 8, "m1"), (last_s - 5, "m3"), (last_s, "m2")])
        assert bool(_found(past, FindingKind.OSCILLATING_LEADERSHIP)) is is_found


def test_three_in_a_row_elect_for_ever() -> None:
    """dledger 25."""
    led = [(950.0, "m1"), (955.0, ""), (960.0, "m3"), (980.0, "m1")]
    (finding,) = _found(Past(led), FindingKind.OSCILLATING_LEADERSHIP)
    assert (finding.members, finding.is_urgent) == (("m1", "m3"), True)


def test_member_with_a_higher_term_is_a_danger_before_it_comes_back() -> None:
    """etcd 14893: it deposes a healthy leader when its network returns."""
    world = cluster(cut=[("m1", "m2")], variant=OFF)
    members = tuple(replace(one, term=40 if one.name == "m2" else 2) for one in world.members)
    kinds = {finding.kind for finding in diagnose(replace(world, members=members))}
    assert FindingKind.TERM_INFLATION in kinds
    safe = replace(world, members=members, variant=replace(OFF, pre_vote=True))
    assert FindingKind.TERM_INFLATION not in {finding.kind for finding in diagnose(safe)}


def test_past_elections_do_not_hide_a_member_that_is_cut_off() -> None:
    past = Past([(950.0, "m1"), (960.0, "m3"), (980.0, "m1")])
    kinds = [finding.kind for finding in diagnose(cluster(cut=[("m1", "m2")]), past, NOW_S)]
    assert kinds == [FindingKind.LEADERLESS_MEMBER, FindingKind.OSCILLATING_LEADERSHIP]
