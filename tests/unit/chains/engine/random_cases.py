"""Random chains of network functions made from profiles, random plans of them, and what differs when both run."""

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from apps.chains.engine.analysis.pairs import analyse
from apps.chains.engine.chain import Chain, NfInstance, ServiceTime
from apps.chains.engine.fields import PAYLOAD_FIELDS, WRITABLE, Field
from apps.chains.engine.hybrid import Copy, Nf, Node, Parallel, Series, Verdict, VerdictKind, leaves
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.profiles import ActionProfile, Flag, StateScope
from apps.chains.engine.proof.differential import Difference, TimedFrame, verify_plan
from apps.chains.engine.proof.synthetic_nf import synthetic_nfs

SERVERS: Final = ("a", "b", "c")
_FRAMES: Final = 2000

Declare = Callable[[ActionProfile], ActionProfile]


def random_profile(rng: random.Random, pool: Sequence[Field]) -> ActionProfile:
    """Return a profile over a few fields; the fewer, the more often two profiles meet."""
    writable = [field for field in pool if field in WRITABLE]
    # Rich profiles forbid everything, so most are kept modest: else random graphs would hardly ever be parallel.
    busy = rng.choice((0.1, 0.25, 0.5))
    reads: set[Field] = {field for field in pool if rng.random() < busy}
    writes: set[Field] = {field for field in writable if rng.random() < busy}
    flags = {Flag.TTL_DEC} if rng.random() < 0.12 else set()
    if rng.random() < 0.04:
        flags.add(Flag.LEN_CHANGE)
        reads |= PAYLOAD_FIELDS
        writes |= PAYLOAD_FIELDS
    if rng.random() < 0.03:
        flags.add(rng.choice(list(Flag)[:8]))
    drops = rng.random() < 0.2
    return ActionProfile(
        reads=frozenset(reads),
        writes=frozenset(writes),
        adds_header=rng.random() < 0.1,
        removes_header=rng.random() < 0.06,
        drops=drops,
        drop_reads=frozenset(field for field in pool if rng.random() < busy) if drops else frozenset(),
        flags=frozenset(flags),
        state=rng.choice((StateScope.NONE, StateScope.FLOW, StateScope.SHARED)),
        shared_state="pool" if rng.random() < 0.08 else "",
    )


def random_chain(rng: random.Random, nf_count: int) -> Chain:
    """Return a chain of synthetic network functions, profiles over three to eight fields of its own."""
    fields = rng.sample(list(Field), rng.randint(3, 8))
    return Chain(
        "random",
        tuple(
            NfInstance(
                f"nf{index}",
                "synthetic",
                random_profile(rng, fields),
                ServiceTime(10.0),
                is_state_advisory=rng.random() < 0.1,
            )
            for index in range(nf_count)
        ),
        1000.0,
    )


def random_root(
    rng: random.Random, chain: Chain, servers: Sequence[str], merge_servers: Sequence[str]
) -> Node:
    """Return a hybrid chain that keeps every order obligation, parallel wherever it may and a coin agrees."""
    verdicts = analyse(chain)
    return _random_node(rng, chain, verdicts, list(range(len(chain.nfs))), servers, merge_servers)


def _random_node(
    rng: random.Random,
    chain: Chain,
    verdicts: Sequence[Sequence[Verdict | None]],
    indexes: list[int],
    servers: Sequence[str],
    merge_servers: Sequence[str],
) -> Node:
    if len(indexes) == 1:
        return Nf(indexes[0], rng.choice(servers))
    groups = _independent_groups(verdicts, indexes)
    if len(groups) > 1 and rng.random() < 0.85:
        branches = _gathered(rng, groups)
        nodes = [_random_node(rng, chain, verdicts, part, servers, merge_servers) for part in branches]
        nodes = [
            inner for node in nodes for inner in (node.branches if isinstance(node, Parallel) else [node])
        ]
        nodes.sort(key=lambda node: min(leaf.index for leaf in leaves(node)))
        return Parallel(tuple(nodes), random_copies(rng, chain, verdicts, nodes), rng.choice(merge_servers))
    cut = rng.randint(1, len(indexes) - 1)
    parts: list[Node] = []
    for half in (indexes[:cut], indexes[cut:]):
        node = _random_node(rng, chain, verdicts, half, servers, merge_servers)
        parts += node.parts if isinstance(node, Series) else [node]
    return Series(tuple(parts))


def _is_no(verdicts: Sequence[Sequence[Verdict | None]], i: int, j: int) -> bool:
    verdict = verdicts[min(i, j)][max(i, j)]
    return verdict is not None and verdict.kind is VerdictKind.NO


def _independent_groups(
    verdicts: Sequence[Sequence[Verdict | None]], indexes: Sequence[int]
) -> list[list[int]]:
    """Return the connected parts under "must keep the order": no pair across two of them is refused."""
    groups: list[list[int]] = []
    for index in indexes:
        tied = [group for group in groups if any(_is_no(verdicts, other, index) for other in group)]
        groups = [group for group in groups if group not in tied]
        groups.append(sorted([index, *(other for group in tied for other in group)]))
    return groups


def _gathered(rng: random.Random, groups: list[list[int]]) -> list[list[int]]:
    """Return the groups, some of them put together, at least two left."""
    count = rng.randint(2, len(groups))
    rng.shuffle(groups)
    branches = groups[:count]
    for group in groups[count:]:
        chosen = rng.randrange(count)
        branches[chosen] = sorted(branches[chosen] + group)
    return branches


def random_copies(
    rng: random.Random, chain: Chain, verdicts: Sequence[Sequence[Verdict | None]], nodes: Sequence[Node]
) -> tuple[Copy, ...]:
    """Return what each branch works on: sharing where every pair agrees, headers where they suffice, else all."""
    members = [[leaf.index for leaf in leaves(node)] for node in nodes]
    copies = [
        Copy.FULL
        if any(chain.nfs[index].profile.needs_payload for index in part) or rng.random() < 0.2
        else Copy.HEADER
        for part in members
    ]
    if Copy.FULL not in copies:
        copies[rng.randrange(len(copies))] = Copy.FULL
    sharing: list[int] = []
    for branch in rng.sample(range(len(nodes)), len(nodes)):
        others = [index for other in sharing for index in members[other]]
        pairs = [verdicts[min(i, j)][max(i, j)] for i in members[branch] for j in others]
        if all(verdict is not None and verdict.kind is VerdictKind.OK for verdict in pairs):
            sharing.append(branch)
    if len(sharing) > 1 or rng.random() < 0.5:
        for branch in sharing:
            copies[branch] = Copy.SHARED
    return tuple(copies)


@dataclass(frozen=True, slots=True)
class Case:
    """One random case; ``seed`` makes it again.

    Args:
        chain: what the network functions really do; ``declared``: what the planner is told (the same, but in mutants).
        root: a plan of what is declared.
    """

    seed: int
    chain: Chain
    declared: Chain
    root: Node
    packets: tuple[TimedFrame, ...]


@dataclass(frozen=True, slots=True)
class Report:
    """What a number of cases gave.

    Args:
        cases, parallel_cases: how many, and how many of them had a parallel block at all.
        packets: how many went through both.
        differences: seed of the case and what differed, at most ten.
        difference_count: all of them.
    """

    cases: int
    parallel_cases: int
    packets: int
    differences: tuple[tuple[int, Difference], ...]
    difference_count: int


def case_frames(seed: int) -> list[bytes]:
    """Return frames for cases to choose from: few flows, so that state matters, and many oddities."""
    mix = TrafficMix(flow_count=12, ipv6_ratio=0.35, tcp_ratio=0.6, odd_ratio=0.3, small_ratio=0.97)
    return list(TrafficSource(mix, seed).frames(_FRAMES))


def make_case(seed: int, frames: Sequence[bytes], declare: Declare | None = None) -> Case:
    """Return the case of a seed; ``declare`` makes the planner see other profiles than the truth."""
    rng = random.Random(seed)
    chain = random_chain(rng, rng.choice((2, 2, 3, 3, 4, 5, 6)))
    declared = chain
    if declare is not None:
        nfs = tuple(replace(nf, profile=declare(nf.profile)) for nf in chain.nfs)
        declared = replace(chain, nfs=nfs)
    root = random_root(rng, declared, SERVERS[: rng.randint(1, 3)], (*SERVERS, CLASSIFIER))
    at_us, packets = 0, []
    for _ in range(rng.randint(2, 5)):
        at_us += rng.randrange(1, 1000)
        packets.append((at_us, rng.choice(frames)))
    return Case(seed, chain, declared, root, tuple(packets))


def run_case(case: Case) -> Difference | None:
    """Return the difference in one case, ``None`` when there is none; cases take turns in sharing buffers."""
    return verify_plan(
        case.declared,
        case.root,
        case.packets,
        schedule_seed=case.seed,
        has_shared_buffers=case.seed % 2 == 1,
        make_nfs=lambda: synthetic_nfs(case.chain),
    )


def has_parallel(node: Node) -> bool:
    """Whether any part runs side by side with another."""
    return isinstance(node, Parallel) or (isinstance(node, Series) and any(map(has_parallel, node.parts)))


def run_cases(count: int, seed: int, *, frames: Sequence[bytes] | None = None) -> Report:
    """Run random cases with the seeds ``seed`` to ``seed + count - 1``. Complexity: about 1 ms per case."""
    frames = frames or case_frames(seed)
    parallel = packets = found = 0
    differences: list[tuple[int, Difference]] = []
    for number in range(seed, seed + count):
        case = make_case(number, frames)
        parallel += has_parallel(case.root)
        packets += len(case.packets)
        difference = run_case(case)
        if difference is not None:
            found += 1
            if len(differences) < 10:
                differences.append((number, difference))
    return Report(count, parallel, packets, tuple(differences), found)
