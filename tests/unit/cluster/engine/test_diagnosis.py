"""What operators read of a cluster: the measured scenarios, and what must never be said."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from itertools import permutations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.cluster.engine.diagnosis import KINDS, diagnose, sentence
from apps.cluster.engine.values import FindingKind, Member, Pair, PathState, Snapshot, Variant
from nfvportal.common.errors import InvalidInputError
from tests.support.examples import examples
from tests.unit.cluster.engine.worlds import ETCD, FIVE, K23, STAR, VANILLA, cluster, ring

THREE = FIVE[:3]
SEVEN = (*FIVE, "m6", "m7")
DEAD = [(a, b) for a in FIVE for b in ("m4", "m5") if a != b]
STALE_HUB = {"m1": (1, 2)}


def refusing(reasons: Mapping[str, str], cut: Collection[Pair] = ()) -> Snapshot:
    """Return a cluster whose members take no writes, for these reasons."""
    whole = cluster(cut=cut)
    return replace(
        whole, members=tuple(replace(one, refuses=reasons.get(one.name, "")) for one in whole.members)
    )


CASES = {
    "all well": (cluster(), "", "m1 is the leader, and all 5 members are connected."),
    "one pair cut (etcd 8129)": (
        cluster(cut=[("m1", "m2")]),
        "leaderless member",
        "Member m2 cannot reach the leader m1. Client requests to it fail. It will not recover without a repair.",
    ),
    "ring": (
        cluster(links=ring(FIVE)),
        "leaderless member",
        "Members m3 and m4 cannot reach the leader m1. Client requests to them fail. It will not recover "
        "without a repair.",
    ),
    "one pair cut, vanilla": (
        cluster(cut=[("m1", "m2")], variant=VANILLA),
        "oscillating leadership",
        "The leader changes repeatedly until m3, m4 or m5 is elected: m2 loses contact with m1 and forces "
        "elections. Client requests fail during each election. Automatic recovery is expected.",
    ),
    "P1, K2,3, vanilla": (
        cluster(links=K23, variant=VANILLA),
        "oscillating leadership",
        "The leader changes repeatedly: m2 loses contact with m1 and forces elections. Client requests fail"
        " during each election. It will not recover without a repair.",
    ),
    "P1 between two leaders": (
        cluster(links=K23, variant=VANILLA, leader=None),
        "oscillating leadership",
        "The leader changes repeatedly: no candidate reaches all members, and those that it does not reach "
        "force elections. Client requests fail during each election. It will not recover without a repair.",
    ),
    "P2, stale hub": (
        cluster(links=STAR, leader=None, logs=STALE_HUB),
        "stale-log deadlock",
        "No leader can be elected: m1 reaches a quorum but lacks log entries that other members have. All "
        "client requests fail. Restore connectivity between m2 and m3 to allow an election. It will not "
        "recover without a repair.",
    ),
    "ring of 7": (
        cluster(SEVEN, ring(SEVEN)),
        "no quorum connected",
        "A quorum is 4 of 7 members, and no member reaches a quorum. All client requests fail. Restore "
        "connectivity between m1 and m3 to allow an election. It will not recover without a repair.",
    ),
    "the old leader is cut off": (
        cluster(cut=[("m1", name) for name in FIVE[1:]]),
        "no leader",
        "The cluster has no leader. Client requests fail until m2, m3, m4 or m5 is elected. Automatic "
        "recovery is expected.",
    ),
    "most are silent": (
        cluster(silent=["m3", "m4", "m5"], leader=None),
        "no leader",
        "No leader is known. Client requests to m1 and m2 fail. It is unknown whether an election can "
        "succeed: no response from m3, m4 and m5. Check that they are running.",
    ),
    "some are silent": (
        cluster(silent=["m4", "m5"]),
        "member not answering",
        "m1 is the leader. Members m4 and m5 do not respond and may be down. Without them the next failure "
        "may stop the cluster.",
    ),
    "all are silent": (
        cluster(silent=FIVE),
        "member not answering",
        "No member responds. It is unknown whether the cluster serves its clients.",
    ),
    "followers cut": (
        cluster(cut=[("m2", "m3")]),
        "cut path",
        "m1 is the leader. The path between m2 and m3 is down. Clients are not affected while m1 is the leader.",
    ),
    "one way": (
        cluster(paths={("m1", "m2"): PathState.DOWN}),
        "leaderless member",
        "Member m2 receives no packets from the leader m1. Client requests to it fail. It will not recover "
        "without a repair.",
    ),
    "one way between followers": (
        cluster(paths={("m3", "m2"): PathState.DOWN}),
        "one-way path",
        "m1 is the leader. One-way connectivity: no packets arrive from m3 to m2. Raft needs both directions.",
    ),
    "loss": (
        cluster(paths={("m1", "m2"): PathState.LOSSY}),
        "lossy path",
        "m1 is the leader. Packet loss from m1 to m2: writes slow down, and unnecessary elections may start.",
    ),
    "no agents": (
        cluster(paths=dict.fromkeys(permutations(FIVE, 2), PathState.UNKNOWN)),
        "no leader",
        "No leader is known. Client requests to m1, m2, m3, m4 and m5 fail. It is unknown whether an "
        "election can succeed: too few paths are probed.",
    ),
    "a leader that only members reach": (
        cluster(silent=["m1"]),
        "clients cannot reach the leader",
        "m1 is the leader. The other members follow m1, but it does not respond: requests sent to the leader fail.",
    ),
    "one way left to follow": (
        cluster(cut=[("m5", name) for name in FIVE[1:4]]),
        "single link to quorum",
        "m1 is the leader. Member m5 reaches a quorum only through m1. If that path fails or the leader "
        "changes, client requests to it will fail.",
    ),
    "even": (
        cluster(FIVE[:4]),
        "dangerous settings",
        "m1 is the leader. 4 members tolerate no more failures than 3; add or remove a member.",
    ),
    "alone": (
        cluster(["m1"]),
        "dangerous settings",
        "m1 is the leader. The cluster has one member and no redundancy; three members tolerate one failure.",
    ),
    "two": (
        cluster(FIVE[:2]),
        "dangerous settings",
        "m1 is the leader. The cluster has two members and stops when either fails; three members tolerate "
        "one failure.",
    ),
    "writes refused": (
        refusing({"m2": "the disk is full", "m4": "the disk is full"}),
        "writes refused",
        "Writes to m2 and m4 fail: the disk is full.",
    ),
    "writes refused by a member that is cut off": (
        refusing({"m2": "no answer"}, cut=[("m1", "m2")]),
        "leaderless member",
        "Member m2 cannot reach the leader m1. Client requests to it fail. It will not recover without a repair.",
    ),
    "impatient": (
        replace(cluster(variant=replace(ETCD, election_timeout_ms=500)), rtt_ms=51.0),
        "dangerous settings",
        "m1 is the leader. The election timeout is 500 ms, but the RTT is up to 51 ms, which causes "
        "unnecessary elections. Set the timeout to at least 510 ms.",
    ),
    "patient enough": (
        replace(cluster(variant=replace(ETCD, election_timeout_ms=500)), rtt_ms=50.0),
        "",
        "m1 is the leader, and all 5 members are connected.",
    ),
    "nobody tells who leads": (
        replace(cluster(leader=None), tells_leader=False),
        "",
        "The leader is not reported, and all 5 members are connected.",
    ),
    "nobody tells who leads, but nobody can": (
        replace(cluster(THREE, (), leader=None), tells_leader=False),
        "no quorum connected",
        "A quorum is 2 of 3 members, and no member reaches a quorum. All client requests fail. Restore "
        "connectivity between m1 and m2 to allow an election. It will not recover without a repair.",
    ),
    "nobody tells who leads, one pair cut": (
        replace(cluster(cut=[("m1", "m2")], leader=None), tells_leader=False),
        "cut path",
        "The leader is not reported. The path between m1 and m2 is down.",
    ),
    "pre-vote off": (
        cluster(variant=Variant(pre_vote=False, check_quorum=True)),
        "dangerous settings",
        "m1 is the leader. Pre-vote is off: a member that rejoins after a partition forces an election.",
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_worst_finding_and_sentence(name: str) -> None:
    snapshot, kind, words = CASES[name]
    findings = diagnose(snapshot)
    assert (findings[0].kind.value if findings else "") == kind
    assert sentence(snapshot, findings) == words


def test_members_that_follow_without_any_agent_are_well() -> None:
    snapshot = Snapshot(tuple(Member(name, None, 3, "m1") for name in THREE), variant=ETCD)
    assert [finding.kind for finding in diagnose(snapshot)] == [FindingKind.UNKNOWN_PATH]


def test_two_of_five_gone_is_one_failure_from_the_end() -> None:
    findings = {finding.kind: finding for finding in diagnose(cluster(cut=DEAD))}
    assert findings[FindingKind.LEADERLESS_MEMBER].members == ("m4", "m5")
    assert findings[FindingKind.ONE_FAILURE_AWAY].members == THREE


def test_a_path_can_be_what_the_quorum_hangs_on() -> None:
    chain = ring(FIVE)[1:]
    away = next(
        f for f in diagnose(cluster(links=chain, leader="m3")) if f.kind is FindingKind.ONE_FAILURE_AWAY
    )
    assert away.members == ("m3",)


def test_logs_read_one_after_the_other_alarm_nobody() -> None:
    busy = {name: (1, 100 + index) for index, name in enumerate(FIVE)}
    for links in (None, K23, STAR, ring(FIVE)):
        kinds = {finding.kind for finding in diagnose(cluster(links=links, logs=busy))}
        assert not kinds & {FindingKind.STALE_LOG_DEADLOCK, FindingKind.NO_LEADER, FindingKind.NO_QUORUM}
    two_hubs = diagnose(cluster(links=[*K23, ("m1", "m2")], logs=busy))
    assert [finding.kind for finding in two_hubs] == [FindingKind.CUT_PATH], (
        "m2 is up to date enough to follow m1"
    )


def test_the_newest_term_names_the_leader() -> None:
    members = (
        Member("a", term=2, leader="a"),
        Member("b", term=3, leader="b"),
        Member("c", is_answering=False),
    )
    assert sentence(Snapshot(members), ()).startswith("b is the leader")


@pytest.mark.parametrize(
    ("paths", "heals"), [({}, None), (dict.fromkeys(permutations("abc", 2), PathState.UP), True)]
)
def test_who_follows_nobody_is_named_also_without_a_cut(
    paths: dict[Pair, PathState], heals: bool | None
) -> None:
    members = (Member("a", leader="a"), Member("b", leader="a"), Member("c"))
    worst = diagnose(Snapshot(members, paths, ETCD))[0]
    assert (worst.kind, worst.members, worst.heals_itself) == (FindingKind.LEADERLESS_MEMBER, ("c",), heals)


def test_what_no_cluster_looks_like_is_refused() -> None:
    for members in ((), (Member("a"), Member("a")), tuple(Member(str(index)) for index in range(10))):
        with pytest.raises(InvalidInputError):
            Snapshot(members)


@st.composite
def snapshots(draw: st.DrawFn) -> Snapshot:
    """Draw anything that adapters and agents may tell."""
    names = draw(st.lists(st.text(max_size=3), min_size=1, max_size=6, unique=True))
    log = st.none() | st.tuples(st.integers(1, 2), st.integers(1, 2))
    leader = st.none() | st.sampled_from([*names, "a stranger"])
    members = [
        Member(name, draw(log), draw(st.none() | st.integers(1, 3)), draw(leader), draw(st.booleans()))
        for name in names
    ]
    paths = {
        pair: draw(st.sampled_from(PathState)) for pair in permutations(names, 2) if draw(st.integers(0, 9))
    }
    flag = st.sampled_from([None, True, False])
    variant = Variant(draw(flag), draw(flag), draw(flag), draw(st.none() | st.integers(0, 99)))
    rtt_ms = draw(st.none() | st.floats(0, 99))
    return Snapshot(tuple(members), paths, variant, rtt_ms, draw(st.booleans()))


@given(snapshots())
@settings(deadline=None, max_examples=examples(100))
def test_whatever_is_told_the_words_hold(snapshot: Snapshot) -> None:
    findings = diagnose(snapshot)
    order = [(not finding.is_urgent, KINDS.index(finding.kind)) for finding in findings]
    assert order == sorted(order)
    assert sentence(snapshot, findings).endswith(".")
    pairs = list(permutations(snapshot.names, 2))
    for finding in findings:
        assert finding.says.endswith(".")
        assert "  " not in finding.says or any(name.split() != [name] for name in snapshot.names)
        assert set(finding.members) <= set(snapshot.names)
        assert len(set(finding.members)) == len(finding.members)
        assert len(set(finding.pairs)) == len(finding.pairs)
        assert set(finding.pairs) <= set(pairs)
    if not findings:
        assert all(snapshot.path(*pair) is PathState.UP for pair in pairs)
    if PathState.DOWN not in snapshot.paths.values():
        kinds = {finding.kind for finding in findings}
        assert not kinds & {
            FindingKind.NO_QUORUM,
            FindingKind.STALE_LOG_DEADLOCK,
            FindingKind.ONE_FAILURE_AWAY,
        }
