"""Random runs of whole clusters under every fault, checked at each step."""

from collections.abc import Callable
from dataclasses import dataclass
from itertools import permutations
from random import Random

from apps.cluster.engine.raft.protocol import (
    ChangeMembers,
    Compact,
    Propose,
    Role,
    Settings,
    TransferLeadership,
)
from apps.cluster.engine.values import PathState, Variant
from tests.unit.cluster.engine.raft.checked_simulation import CheckedSimulation
from tests.unit.cluster.engine.worlds import FIVE, cluster

VARIANTS = {
    "vanilla": Variant(pre_vote=False, check_quorum=False, sticky=False),
    "leader stickiness": Variant(pre_vote=False, check_quorum=False, sticky=True),
    "PreVote": Variant(pre_vote=True, check_quorum=False, sticky=False),
    "CheckQuorum": Variant(pre_vote=False, check_quorum=True),
    "PreVote and CheckQuorum": Variant(pre_vote=True, check_quorum=True),
}
STEPS_PER_WORLD = 5_000


@dataclass(frozen=True, slots=True)
class Report:
    """What random runs went through; all properties held."""

    steps: int
    elections: int
    commits: int
    reads: int


def run_steps(variant: Variant, steps: int, seed: int) -> Report:
    """Run worlds with the seeds from ``seed`` on until they took so many steps.

    Raises:
        AssertionError: a property does not hold; a note names the seed of the world that shows it.
    """
    done: list[CheckedSimulation] = []
    while sum(world.step_count for world in done) < steps:
        world_seed = seed + len(done)
        try:
            done.append(run_world(variant, world_seed))
        except AssertionError as error:
            error.add_note(f"run_world({variant}, {world_seed})")
            raise
    return Report(
        sum(world.step_count for world in done),
        sum(len(world.elections) for world in done),
        sum(len(world.committed) for world in done),
        sum(world.read_count for world in done),
    )


def run_world(variant: Variant, seed: int) -> CheckedSimulation:
    """Run one cluster of three to five members through faults, then without any: it must recover."""
    rng = Random(seed)
    names = FIVE[: rng.randint(3, 5)]
    world = CheckedSimulation(
        cluster(names, variant=variant),
        rng,
        crash_ratio=rng.choice([0, 0.002, 0.02]),
        chaos_ratio=rng.choice([0, 0.1, 0.5]),
        delay_s=(0.0, rng.choice([0.002, 0.1, 0.5])),
        settings=Settings(heartbeat_s=rng.choice([0.1, 0.5]), max_entries=rng.choice([1, 64])),
    )
    while world.step_count < STEPS_PER_WORLD:
        rng.choice(NETWORKS)(world, names)
        pause_s = rng.choice([0.01, 0.05, 0.2])
        for _ in range(rng.randint(1, 50)):
            world.run(world.now_s + rng.expovariate(1 / pause_s))
            rng.choice(EVENTS)(world, names)
    recover(world, names)
    return world


def recover(world: CheckedSimulation, names: tuple[str, ...]) -> None:
    """End all faults and check that a write succeeds and reaches every member."""
    world.crash_ratio = world.chaos_ratio = 0.0
    world.delay_s = (0.0005, 0.002)
    world.paths.clear()
    _restart(world, names)
    deadline_s = world.now_s + 60
    while not (settled := [name for name in leaders(world) if _is_settled(world, name)]):
        assert world.now_s < deadline_s, "nobody leads though nothing is broken"
        world.run(world.now_s + 0.5)
    members = world.machines[settled[0]].members
    for name in names:
        if name not in members:
            world.crash(name)  # who was removed goes on disturbing vanilla members
    world.run(world.now_s + 20)
    (leader,) = leaders(world)
    world.ask(leader, Propose((b"last",)))
    world.run(world.now_s + 1)
    assert world.committed[-1][0].command == b"last"
    assert {world.machines[name].commit_index for name in members} == {len(world.committed)}


def _is_settled(world: CheckedSimulation, name: str) -> bool:
    machine = world.machines[name]
    log = machine.snapshot().log
    return log is not None and machine.commit_index == len(world.committed) == log[1]


def leaders(world: CheckedSimulation) -> list[str]:
    """Return who takes itself for the leader."""
    return [name for name, machine in world.machines.items() if machine.role is Role.LEADER]


def _propose(world: CheckedSimulation, names: tuple[str, ...]) -> None:
    for name in leaders(world):
        if name in world.machines:
            commands = tuple(
                b"%d" % world.rng.getrandbits(30) for _ in range(world.rng.choice([1, 1, 1, 1, 5, 100]))
            )
            world.ask(name, Propose(commands))


def _read(world: CheckedSimulation, names: tuple[str, ...]) -> None:
    for name in leaders(world):
        if name in world.machines:
            world.read(name, by_lease=world.rng.random() < 0.5)


def _cut(world: CheckedSimulation, names: tuple[str, ...]) -> None:
    share = world.rng.choice([0.2, 0.5])
    state = world.rng.choice([PathState.DOWN, PathState.LOSSY])
    world.paths = {pair: state for pair in permutations(names, 2) if world.rng.random() < share}


def _mend(world: CheckedSimulation, names: tuple[str, ...]) -> None:
    world.paths = {}


def _split(world: CheckedSimulation, names: tuple[str, ...]) -> None:
    """Part the network in two, with whoever leads in the smaller part."""
    shuffled = world.rng.sample(names, len(names))
    small = sorted(shuffled, key=lambda name: name not in leaders(world))[: (len(names) - 1) // 2]
    world.paths = {
        pair: PathState.DOWN for pair in permutations(names, 2) if (pair[0] in small) != (pair[1] in small)
    }


def _restart(world: CheckedSimulation, names: tuple[str, ...]) -> None:
    for name in names:
        if name not in world.machines:
            world.restart(name)


def _compact(world: CheckedSimulation, names: tuple[str, ...]) -> None:
    name = world.rng.choice(sorted(world.machines) or names)
    if name in world.machines:
        index = world.machines[name].commit_index
        world.ask(name, Compact(index, b"%d" % index))


def _change_members(world: CheckedSimulation, names: tuple[str, ...]) -> None:
    for name in leaders(world):
        if name in world.machines:
            members = {*world.machines[name].members}
            away = [name for name in names if name not in members]
            members ^= {world.rng.choice(away or names)}
            world.ask(name, ChangeMembers(tuple(sorted(members))))


def _transfer(world: CheckedSimulation, names: tuple[str, ...]) -> None:
    for name in leaders(world):
        if name in world.machines:
            world.ask(name, TransferLeadership(world.rng.choice(names)))


Act = Callable[[CheckedSimulation, tuple[str, ...]], None]
NETWORKS: tuple[Act, ...] = (_mend, _mend, _split, _split, _cut)
EVENTS: tuple[Act, ...] = (
    *[_propose] * 8,
    *[_read] * 8,
    *[_restart] * 4,
    _compact,
    _change_members,
    _transfer,
)
