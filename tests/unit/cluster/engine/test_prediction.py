"""Who can be elected: against a dumb Raft in every small network, and against every way unknown things can turn out."""

from collections.abc import Collection, Mapping
from itertools import combinations, product
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.cluster.engine.prediction import disruptors, is_contained, predict
from apps.cluster.engine.values import Member, Pair, PathState, Snapshot, Variant
from tests.support.examples import examples
from tests.unit.cluster.engine.tiny_raft import TinyRaft
from tests.unit.cluster.engine.worlds import ETCD, FIVE, K23, STAR, VANILLA, cluster, ring, shapes

SEVEN = (*FIVE, "m6", "m7")


def winners(names: Collection[str], links: Collection[Pair], logs: Mapping[str, tuple[int, int]]) -> set[str]:
    """Return who can be elected by the definition, nothing being unknown."""
    both = {*links, *(link[::-1] for link in links), *((name, name) for name in names)}
    return {a for a in names if sum((a, b) in both and logs[b] <= logs[a] for b in names) > len(names) // 2}


@pytest.mark.parametrize("count", [1, 2, 3, 4, 5])
def test_every_small_network_with_every_order_of_logs_as_a_dumb_raft(count: int) -> None:
    names, rng = FIVE[:count], Random(count)
    for links in shapes(count):
        for levels in product((1, 2, 3), repeat=count):
            if min(levels) > 1:
                continue  # an order that came before, one level lower
            logs = {name: (1, level) for name, level in zip(names, levels, strict=True)}
            snapshot = cluster(names, links, logs=logs)
            prediction = predict(snapshot)
            electable = {name for name, can in prediction.is_electable.items() if can}
            for name in names:
                fresh = TinyRaft(snapshot)
                fresh.stand(name)
                assert fresh.leaders == {name} & electable
            assert prediction.can_elect is bool(electable)
            if not electable:
                raft = TinyRaft(snapshot)
                for _ in range(10):
                    raft.stand(rng.choice(names))
                    assert not raft.leaders
                assert_fewest(names, links, logs, prediction.behind)


def assert_fewest(
    names: Collection[str],
    links: Collection[Pair],
    logs: Mapping[str, tuple[int, int]],
    behind: Collection[Pair],
) -> None:
    """Check that mending the cuts said to be behind it helps, and that no fewer do."""
    mended = [pair for pair in behind if pair[0] < pair[1]]
    assert winners(names, [*links, *mended], logs)
    missing = [link for link in combinations(names, 2) if link not in links]
    for fewer in combinations(missing, len(mended) - 1):
        assert not winners(names, [*links, *fewer], logs)


@pytest.mark.parametrize("is_sticky", [False, True])
def test_a_leader_is_deposed_only_by_who_does_not_hear_it_and_reaches_it(is_sticky: bool) -> None:
    rng = Random(7)
    for _ in range(1500):
        names = FIVE[: rng.randint(2, 5)]
        share = rng.random()
        down = {(a, b): PathState.DOWN for a in names for b in names if a != b and rng.random() < share}
        snapshot = cluster(names, paths=down)
        for leader in (name for name, can in predict(snapshot).is_electable.items() if can):
            raft = TinyRaft(snapshot, is_sticky=is_sticky)
            raft.stand(leader)
            term = raft.term[leader]
            for name in names * 6:
                raft.stand(name)
            is_deposed = raft.term[leader] > term
            assert is_deposed == (not is_sticky and bool(disruptors(snapshot, leader))), (down, leader)


LEVELS = (10, 20)
ANY_LEVEL = (7, 8, 9, 10, 13, 14, 15, 20, 23, 24, 25)  # room for three members between what is known


@given(st.data())
@settings(deadline=None, max_examples=examples(60))
def test_an_answer_is_given_when_it_holds_however_the_unknown_turns_out(data: st.DataObject) -> None:
    names = FIVE[: data.draw(st.integers(1, 5))]
    every = list(combinations(names, 2))
    state = {link: data.draw(st.sampled_from([True, True, False])) for link in every}
    doubtful = data.draw(st.lists(st.sampled_from(every), max_size=2, unique=True)) if every else []
    nameless = data.draw(st.lists(st.sampled_from(names), max_size=3, unique=True))
    logs = {name: (1, data.draw(st.sampled_from(LEVELS))) for name in names}
    links = [link for link in every if state[link] and link not in doubtful]
    snapshot = cluster(
        names,
        links,
        logs=dict.fromkeys(nameless) | {name: log for name, log in logs.items() if name not in nameless},
        paths=dict.fromkeys(doubtful, PathState.UNKNOWN) | {b[::-1]: PathState.UP for b in doubtful},
    )
    outcomes = [
        winners(
            names,
            [*links, *(link for link, works in zip(doubtful, working, strict=True) if works)],
            logs | {name: (1, level) for name, level in zip(nameless, levels, strict=True)},
        )
        for working in product((True, False), repeat=len(doubtful))
        for levels in product(ANY_LEVEL, repeat=len(nameless))
    ]
    prediction = predict(snapshot)
    assert prediction.can_elect is one_answer({bool(outcome) for outcome in outcomes})
    for name in names:
        assert prediction.is_electable[name] is one_answer({name in outcome for outcome in outcomes})


def one_answer(answers: set[bool]) -> bool | None:
    """Return the answer that all agree on, if they do."""
    return answers.pop() if len(answers) == 1 else None


@given(
    st.permutations(FIVE),
    st.sampled_from(list(shapes(5))),
    st.lists(st.integers(1, 3), min_size=5, max_size=5),
)
def test_names_and_their_order_change_nothing(names: list[str], links: list[Pair], levels: list[int]) -> None:
    logs = {name: (1, level) for name, level in zip(FIVE, levels, strict=True)}
    one, other = predict(cluster(FIVE, links, logs=logs)), predict(cluster(names, links, logs=logs))
    assert (one.has_quorum, one.is_electable, one.can_elect) == (
        other.has_quorum,
        other.is_electable,
        other.can_elect,
    )
    assert len(one.behind) == len(other.behind)


STALE_HUB = {"m1": (1, 2)}
MEASURED = {  # what etcd and PySyncObj did: can a leader be elected?
    "one pair cut": (cluster(cut=[("m1", "m2")]), True),
    "K2,3": (cluster(links=K23), True),
    "chain": (cluster(links=ring(FIVE)[1:]), True),
    "ring": (cluster(links=ring(FIVE)), True),
    "P2, stale hub": (cluster(links=STAR, logs=STALE_HUB), False),
    "hub up to date": (cluster(links=STAR), True),
    "ring of 7, nobody reaches 4": (cluster(SEVEN, ring(SEVEN)), False),
}


@pytest.mark.parametrize("name", MEASURED)
def test_as_real_clusters(name: str) -> None:
    snapshot, expected = MEASURED[name]
    assert predict(snapshot).can_elect is expected


def test_entries_that_never_reached_a_quorum_can_block_too() -> None:
    """In a chain three of five reach a quorum, so one of them has every committed entry; that is not enough.

    The leader of term 2 wrote to m1 and m2 only, that of term 3 to m5 and m4 only.
    """
    logs = {"m1": (2, 3), "m2": (2, 2), "m3": (1, 1), "m4": (3, 2), "m5": (3, 3)}
    prediction = predict(cluster(links=ring(FIVE)[1:], logs=logs))
    assert [name for name, has in prediction.has_quorum.items() if has] == ["m2", "m3", "m4"]
    assert prediction.can_elect is False


def test_logs_that_nobody_knows_have_a_newest_among_them() -> None:
    prediction = predict(cluster(logs=dict.fromkeys(FIVE)))
    assert prediction.can_elect is True
    assert set(prediction.is_electable.values()) == {None}


def test_a_silent_member_may_be_there_or_not() -> None:
    names = FIVE[:3]
    assert predict(cluster(names, silent=["m3"])).can_elect is True
    assert predict(cluster(names, silent=["m2", "m3"])).can_elect is None
    assert predict(Snapshot((Member("m1", is_answering=False),))).can_elect is None


def test_what_contains_disruptors() -> None:
    assert is_contained(VANILLA) is False
    assert is_contained(ETCD) is True
    assert is_contained(Variant(pre_vote=False, check_quorum=True)) is True, "etcd's lease"
    assert is_contained(Variant(pre_vote=False, check_quorum=True, sticky=False)) is False
    assert is_contained(Variant()) is None
    assert is_contained(Variant(pre_vote=False)) is None
