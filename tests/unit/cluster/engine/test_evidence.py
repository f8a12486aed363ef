"""Which source wins when members and probes disagree. ``test_situations.py`` does the same on real clusters."""

from dataclasses import asdict, replace
from itertools import permutations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.cluster.engine.evidence import Observations, assess
from apps.cluster.engine.peer_checks import PeerCheck, PortState, check_from
from apps.cluster.engine.reachability import PathWord
from apps.cluster.engine.recurrence import Past
from apps.cluster.engine.values import Finding, FindingKind, Member, PathState, Snapshot
from apps.cluster.engine.weighing import Probes, weighed_paths
from tests.support.examples import examples
from tests.unit.cluster.engine.worlds import ETCD, FIVE

PAIRS = [*permutations(FIVE, 2)]
FOLLOWING = tuple(Member(name, leader="m1") for name in FIVE)
ONE_LOST = (*FOLLOWING[:4], Member("m5"))
UP, DOWN = PathWord(PathState.UP, True), PathWord(PathState.DOWN)
FLAGS = st.sampled_from([None, True, False])
WORDS = st.builds(PathWord, st.sampled_from(PathState), FLAGS)
CHECKS = st.builds(
    PeerCheck,
    st.just(2380),
    st.sampled_from([None, *PortState]),
    st.just(1500),
    FLAGS,
    st.sampled_from(["", "no"]),
)


def findings(members, words, checks, failing_s=0.0, variant=ETCD) -> tuple[Finding, ...]:
    probes = Probes({own: {b: word for (a, b), word in words.items() if a == own} for own in FIVE}, checks)
    statuses, hosts, times = (dict.fromkeys(FIVE, value) for value in (("status", 0.0), "host", 0.0))
    snapshot = Snapshot(members, weighed_paths(members, probes, {}), variant)
    return assess(snapshot, Observations(probes, statuses, hosts, times, failing_s), Past(), 0.0)


@pytest.mark.slow
@given(st.fixed_dictionaries(dict.fromkeys(PAIRS, WORDS)), st.dictionaries(st.sampled_from(PAIRS), CHECKS))
@settings(deadline=None, max_examples=examples(200))
def test_no_probe_result_makes_a_cluster_fail_whose_members_all_follow(words, checks) -> None:
    assert not any(finding.is_urgent for finding in findings(FOLLOWING, words, checks))
    lost = findings(ONE_LOST, words, checks)
    assert any(finding.is_urgent and "m5" in finding.members for finding in lost)
    assert all(finding.evidence for finding in lost)


def test_older_agents_behind_a_firewall_find_no_fault() -> None:
    kinds = [finding.kind for finding in findings(FOLLOWING, dict.fromkeys(PAIRS, DOWN), {})]
    assert kinds == [FindingKind.PROBES_BLOCKED, FindingKind.UNKNOWN_PATH]


def test_the_first_member_that_loses_its_leader_confirms_a_new_partition() -> None:
    cut = [pair for pair in PAIRS if {*pair} in ({"m1", "m4"}, {"m1", "m5"})]
    words = dict.fromkeys(PAIRS, UP) | dict.fromkeys(cut, DOWN)
    for state, members in ((PortState.PENDING, ("m4", "m5")), (PortState.TIMEOUT, ("m5",))):
        assert findings(ONE_LOST, words, dict.fromkeys(cut, PeerCheck(2380, state)))[0].members == members


@pytest.mark.parametrize("members", [ONE_LOST, tuple(Member(name) for name in FIVE)])
@pytest.mark.parametrize(
    ("timeout_ms", "failing_s", "heals"), [(None, 4, True), (None, 6, None), (5000, 24, True), (100, 1, None)]
)
def test_recovery_is_predicted_for_five_election_timeouts(members, timeout_ms, failing_s, heals) -> None:
    variant = replace(ETCD, election_timeout_ms=timeout_ms)
    assert findings(members, dict.fromkeys(PAIRS, UP), {}, failing_s, variant)[0].heals_itself is heals


def test_a_malformed_check_counts_as_not_checked() -> None:
    check = PeerCheck(2380, PortState.OPEN, 1500, False, "no such name")
    assert check_from({**asdict(check), "newer_field": 1}) == check
    for sent in (None, [], {}, *({**asdict(check), field: [1]} for field in asdict(check))):
        assert check_from(sent) == PeerCheck()
