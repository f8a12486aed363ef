"""Probes against the views of members that are slow to notice a cut, and the incidents that follow."""

from itertools import permutations

import pytest

from apps.cluster.engine.evidence import Observations, assess
from apps.cluster.engine.peer_checks import PeerCheck, PortState
from apps.cluster.engine.reachability import PathWord
from apps.cluster.engine.recurrence import Past
from apps.cluster.engine.repairs import RepairKind, repairs
from apps.cluster.engine.values import FindingKind, Member, PathState, Snapshot
from apps.cluster.engine.weighing import Probes, weighed_paths

NAMES = ("a", "b", "c")
PAIRS = [*permutations(NAMES, 2)]
LINK = [("a", "b"), ("b", "a")]
OPEN, REFUSED, TIMEOUT = (
    PeerCheck(2550, state) for state in (PortState.OPEN, PortState.REFUSED, PortState.TIMEOUT)
)


def assessed(checks, *, lost=(), stopped=(), unnoticed=PAIRS, effect="It restarts."):
    """All members that run follow ``a``, and report contact with all others."""
    members = tuple(Member(name, leader="a", is_answering=name not in stopped) for name in NAMES)
    words = {name: {} for name in NAMES}
    for start, end in PAIRS:
        words[start][end] = PathWord(PathState.DOWN) if (start, end) in lost else PathWord(PathState.UP, True)
    probes = Probes(words, {pair: REFUSED if pair[1] in stopped else OPEN for pair in PAIRS} | checks)
    snapshot = Snapshot(
        members, weighed_paths(members, probes, dict.fromkeys(PAIRS, PathState.UP), unnoticed)
    )
    statuses, hosts, times = (dict.fromkeys(NAMES, value) for value in (("status", 0.0), "host", 0.0))
    return snapshot, assess(
        snapshot, Observations(probes, statuses, hosts, times, cut_effect=effect), Past(), 0.0
    )


@pytest.mark.parametrize("lost", [LINK, ()], ids=["link", "port"])
@pytest.mark.parametrize("stopped", ["", "ab"], ids=["running", "restarting"])
def test_a_cut_is_one_incident_while_members_restart(lost, stopped):
    snapshot, findings = assessed(dict.fromkeys(LINK, TIMEOUT), lost=lost, stopped=stopped)
    (urgent,) = [one for one in findings if one.is_urgent]
    assert urgent.says.startswith("The link between a and b is cut. It restarts.")
    advice = {one.kind: one.says for one in repairs(snapshot, NAMES, findings=findings)}
    assert advice[RepairKind.MEND_PATHS].endswith("between a and b.")
    assert "through c" in advice[RepairKind.RELAY]


@pytest.mark.parametrize("stopped", ["", "c"])
def test_lost_udp_probes_alone_are_no_incident(stopped):
    assert not any(one.is_urgent for one in assessed({}, lost=PAIRS, stopped=stopped)[1])


@pytest.mark.parametrize(
    ("is_flowing", "unnoticed", "state"),
    [(None, PAIRS, "down"), (None, (), "up"), (False, (), "down"), (True, PAIRS, "up")],
)
def test_a_member_is_believed_once_it_had_time_to_notice(is_flowing, unnoticed, state):
    checks = dict.fromkeys(LINK, PeerCheck(2550, PortState.TIMEOUT, is_flowing=is_flowing))
    snapshot, findings = assessed(checks, lost=LINK, unnoticed=unnoticed, effect="")
    assert snapshot.path("a", "b") == state
    assert any("traffic" in one.says for one in findings) == (state == "up")


def test_a_leader_without_live_followers_has_no_quorum():
    assert [(one.kind, one.is_urgent) for one in assessed({}, stopped="bc")[1]] == [
        (FindingKind.NO_QUORUM, True)
    ]
