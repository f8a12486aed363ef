"""What partial connectivity does to each variant in a simulated minute, in situations of real clusters."""

from itertools import permutations
from random import Random

import pytest

from apps.cluster.engine.prediction import predict
from apps.cluster.engine.raft.protocol import Accepted, Propose
from apps.cluster.engine.raft.simulation import Simulation
from apps.cluster.engine.values import Pair, PathState, Variant
from tests.unit.cluster.engine.raft.checked_simulation import CheckedSimulation
from tests.unit.cluster.engine.raft.random_steps import VARIANTS, leaders
from tests.unit.cluster.engine.worlds import ETCD, FIVE, K23, STAR, cluster, ring, shapes

CONTAINED = [name for name in VARIANTS if name != "vanilla"]


def run_minute(world: CheckedSimulation, flapping: str | None = None) -> tuple[int, float]:
    """Return how often leadership changed, and the share of writes, ten a second to whoever leads, that were kept.

    Args:
        flapping: member that is cut off for 3 s, back for 3 s, and so on.
    """
    count_before = len(world.elections)
    accepted: list[list[Accepted]] = []
    for tenth in range(600):
        if flapping and tenth % 30 == 0:
            state = PathState.UP if tenth % 60 else PathState.DOWN
            world.paths = {pair: state for pair in permutations(FIVE, 2) if flapping in pair}
        answers = [answer for name in leaders(world) for answer in world.ask(name, Propose((b"write",)))]
        accepted.append([answer for answer in answers if isinstance(answer, Accepted)])
        world.run(world.now_s + 0.1)
    world.run(world.now_s + 1)
    kept = {(entry.index, entry.term) for entry, _ in world.committed}
    written = sum(any((one.first_index, one.term) in kept for one in answers) for answers in accepted)
    return len(world.elections) - count_before, written / 600


def healthy(variant: Variant) -> tuple[CheckedSimulation, str]:
    """Return five members after 5 s, and who leads them."""
    world = CheckedSimulation(cluster(variant=variant), Random(1))
    world.run(5)
    return world, leaders(world)[0]


@pytest.mark.parametrize("variant", VARIANTS)
def test_a_leader_cut_from_one_member(variant: str) -> None:
    """Vanilla members elect until somebody leads whom all hear; else the cut member stays out for ever."""
    world, leader = healthy(VARIANTS[variant])
    cut = next(name for name in FIVE if name != leader)
    world.paths = {(leader, cut): PathState.DOWN, (cut, leader): PathState.DOWN}
    changes, written = run_minute(world)
    if variant == "vanilla":
        assert 1 <= changes <= 6
        assert 0.8 < written < 1
    else:
        assert (changes, written) == (0, 1)
        assert world.machines[cut].leader is None


@pytest.mark.parametrize("links", [ring(FIVE)[1:], ring(FIVE), K23], ids=["chain", "ring", "K2,3"])
def test_no_member_is_heard_by_all(links: list[Pair]) -> None:
    """Vanilla members never come to rest; a real cluster of them changed its leader 22 to 27 times."""
    world = CheckedSimulation(cluster(links=links, variant=VARIANTS["vanilla"]), Random(1))
    changes, written = run_minute(world)
    assert 10 <= changes <= 30
    assert 0.3 < written < 0.8
    for variant in CONTAINED:
        world = CheckedSimulation(cluster(links=links, variant=VARIANTS[variant]), Random(1))
        world.run(5)
        assert run_minute(world) == (0, 1)


@pytest.mark.parametrize("variant", VARIANTS)
def test_a_stale_hub_lets_nobody_win(variant: str) -> None:
    start = cluster(links=STAR, logs={"m1": (1, 2)}, variant=VARIANTS[variant])
    assert run_minute(CheckedSimulation(start, Random(1))) == (0, 0)


@pytest.mark.parametrize("variant", VARIANTS)
def test_a_flapping_member_deposes_leaders_unless_it_asks_first(variant: str) -> None:
    """Real clusters: 7 changes and 68 % of writes without pre-vote, none and 100 % with it."""
    world, leader = healthy(VARIANTS[variant])
    changes, written = run_minute(world, next(name for name in FIVE if name != leader))
    if VARIANTS[variant].pre_vote:
        assert (changes, written) == (0, 1)
    else:
        assert 5 <= changes <= 15
        assert 0.6 < written < 0.95


@pytest.mark.slow
def test_somebody_is_elected_exactly_where_that_is_predicted() -> None:
    rng = Random(1)
    for links in shapes(5):
        for _ in range(3):
            logs = {name: (1, rng.randint(1, 3)) for name in FIVE}
            start = cluster(links=links, logs=logs, variant=ETCD)
            simulation = Simulation(start, rng)
            simulation.run(20)
            winners = {name for _, name in simulation.elections.values()}
            electable = {name for name, can in predict(start).is_electable.items() if can}
            assert bool(winners) is bool(electable)
            assert winners <= electable
