"""Chains in files without a portal: plan them, and prove the plan by running it. Pure.

What a file leaves out: types come from the built-in catalogue, ``SERVERS_DEFAULT`` stand for servers.
"""

import random
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Any, Final

from apps.chains.engine.analysis.pairs import analyse
from apps.chains.engine.chain import Chain, CostConstants, Server
from apps.chains.engine.hybrid import Infeasible, Node, Plan
from apps.chains.engine.nfs.network_function import NetworkFunction
from apps.chains.engine.nfs.registry import MAKERS, make_nf
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.engine.planning.routes import plan_routes
from apps.chains.engine.proof.differential import Difference, TimedFrame, run_sequential, verify_plan
from apps.chains.engine.proof.synthetic_nf import synthetic_nfs
from apps.chains.formats.chain_file import ChainFile
from apps.chains.formats.definition import KnownType, chain_of, settings_check
from apps.chains.formats.named_params import resolved_params
from apps.chains.formats.plan_json import (
    JsonObject,
    answer_to_json,
    chain_to_json,
    servers_from_json,
    with_hazards,
)

SERVERS_DEFAULT: Final = tuple(Server(f"server-{number}", 4.0) for number in (1, 2, 3))
SCHEDULES: Final = 4
ODD_RATIO: Final = 0.05


@dataclass(frozen=True, slots=True)
class FilePlan:
    """A file's chain, and what the planner makes of it."""

    chain: Chain
    answer: Plan | Infeasible
    implementations: tuple[str, ...]

    def as_json(self) -> JsonObject:
        """Return the answer as REST gives it."""
        by_type = {nf.type: runs for nf, runs in zip(self.chain.nfs, self.implementations, strict=True)}
        plan = answer_to_json(self.answer, self.chain, analyse(self.chain))
        return with_hazards(plan, chain_to_json(self.chain)["nfs"], by_type)

    def verify(self, packets: Sequence[TimedFrame], seed: int) -> "VerifyReport":
        """Return how a feasible plan does against its chain, see ``plan_verify``."""
        assert isinstance(self.answer, Plan)
        return plan_verify(self.chain, self.answer.root, self.implementations, packets, seed)


@dataclass(frozen=True, slots=True)
class VerifyReport:
    """How a plan did against its chain. ``difference`` is ``None`` when all runs were equal.

    ``met``: network function, its rule or counter, and how often: what met nothing was not tried.
    """

    packet_count: int
    run_count: int
    made_up: tuple[str, ...]
    met: tuple[tuple[str, str, int], ...]
    difference: Difference | None

    def as_json(self) -> JsonObject:
        """Return plain data."""
        found = self.difference
        return {
            "packets": self.packet_count,
            "runs": self.run_count,
            "made_up": list(self.made_up),
            "met": self.met,
            "is_equal": found is None,
            "difference": None
            if found is None
            else {"kind": found.kind, "index": found.index, "detail": found.detail[:500]},
        }


def known_types(own: Mapping[str, KnownType]) -> dict[str, KnownType]:
    """Return the types that come with the product, with those of a file in front."""
    types = {
        slug: KnownType(row.profile, row.service, row.implementation, row.attachment)
        for slug, row in shipped_types().items()
    }
    return {**types, **own}


def file_plan(file: ChainFile) -> FilePlan:
    """Return the planner's answer to a file.

    Raises:
        InvalidInputError: a type is not known.
    """
    types = known_types(file.types)
    chain = chain_of(file.definition, types)
    servers = servers_from_json(file.servers) or SERVERS_DEFAULT
    answer = plan_routes(chain, servers, file.constants or CostConstants())
    return FilePlan(chain, answer, tuple(types[nf.type].implementation for nf in chain.nfs))


def plan_verify(
    chain: Chain, root: Node, implementations: Sequence[str], packets: Sequence[TimedFrame], seed: int
) -> VerifyReport:
    """Run a chain in sequence and its plan, in several schedules and on shared buffers, and compare bytes and states.

    Args:
        implementations: what runs each network function; those without one of ours are played by their profiles.
        packets: what goes in.
        seed: of the schedules.

    Raises:
        InvalidInputError: settings of a network function break a limit.
    """
    kinds = list(zip(chain.nfs, implementations, strict=True))
    for index, (nf, implementation) in enumerate(kinds):
        settings_check(f"nfs[{index}]", implementation, nf.params)

    def make_nfs() -> list[NetworkFunction]:
        return [
            make_nf(implementation, resolved_params(implementation, nf.params, {}))
            if implementation in MAKERS
            else played
            for (nf, implementation), played in zip(kinds, synthetic_nfs(chain), strict=True)
        ]

    nfs = make_nfs()
    expected = run_sequential(nfs, packets)
    met = tuple(
        (nf.name, what, count)
        for nf, made in zip(chain.nfs, nfs, strict=True)
        for what, count in made.counters.items()
    )
    made_up = tuple(nf.name for nf, implementation in kinds if implementation not in MAKERS)
    rng = random.Random(seed)  # noqa: S311 - not a secret
    runs: list[tuple[int | None, bool]] = [(None, False), (None, True)]
    runs += [(rng.getrandbits(32), False) for _ in range(SCHEDULES)]
    for number, (schedule, is_shared) in enumerate(runs, 1):
        found = verify_plan(
            chain, root, packets, schedule_seed=schedule, has_shared_buffers=is_shared, make_nfs=make_nfs,
            expected=expected,
        )  # fmt: skip
        if found is not None:
            return VerifyReport(len(packets), number, made_up, met, found)
    return VerifyReport(len(packets), len(runs), made_up, met, None)


def random_packets(chain: Chain, count: int, seed: int) -> list[TimedFrame]:
    """Return packets of the published mix, some of them odd, some for the chain's rules, signatures and balancers."""
    ports, texts, server_net = set(TrafficMix().server_ports), [], TrafficMix().server_net
    for params in (nf.params for nf in chain.nfs):
        rows = [*_rows_of(params, "rules"), *_rows_of(params, "signatures")]
        ports |= {port for row in rows for port in _list_of(row.get("dst_port")) if isinstance(port, int)}
        texts += [str(row["pattern"]).encode() for row in rows if "pattern" in row]
        with suppress(ValueError):
            server_net = int(IPv4Address(str(params.get("vip", "")))) & 0xFFFF0000
    mix = TrafficMix(
        odd_ratio=ODD_RATIO, server_net=server_net, server_ports=tuple(sorted(ports)), texts=tuple(texts)
    )
    return list(TrafficSource(mix, seed).timed(count, chain.rate_pps))


def _rows_of(params: Mapping[str, Any], name: str) -> list[Mapping[str, Any]]:
    return [row for row in _list_of(params.get(name)) if isinstance(row, Mapping)]


def _list_of(value: object) -> list[Any]:
    return value if isinstance(value, list) else [value]


def graph_words(root: Mapping[str, Any]) -> str:
    """Return a hybrid chain on one line: ``;`` for one after the other, ``|`` for side by side.

    >>> nf = lambda name: {"kind": "nf", "name": name, "server": "s"}
    >>> graph_words({"kind": "series", "parts": [nf("a"), {"kind": "parallel", "branches": [nf("b"), nf("c")]}]})
    'a@s ; (b@s | c@s)'
    """
    if root["kind"] == "nf":
        return f"{root['name']}@{root['server']}"
    if root["kind"] == "series":
        return " ; ".join(map(graph_words, root["parts"]))
    words = [
        f"({graph_words(branch)})" if branch["kind"] == "series" else graph_words(branch)
        for branch in root["branches"]
    ]
    return f"({' | '.join(words)})"


def plan_lines(plan: Mapping[str, Any]) -> Iterator[str]:
    """Yield a plan, or why there is none, in lines for people."""
    if plan["kind"] == "infeasible":
        yield f"no plan ({plan['reason']}): {plan['message']}"
    else:
        yield f"hybrid      {graph_words(plan['root'])}"
        yield f"sequential  {graph_words(plan['sequential_root'])}"
        for route in plan["split"]["routes"] if plan["split"] else ():
            yield f"instance    {graph_words(route['root'])}, {route['rate_pps']:,.0f} packets/s"
        for name, label in (("p50_us", "p50"), ("p99_us", "p99"), ("mean_us", "mean")):
            yield f"{label:<11} {_us(plan['prediction'][name])}, sequential {_us(plan['sequential'][name])}"
        yield f"optimal     {'yes' if plan['is_optimal'] else 'within ' + str(plan['gap_ratio'])}"
    yield from (f"warning     {caution}" for caution in plan.get("cautions", ()))
    yield from (
        f"{pair['kind']:<12}{pair['first_name']} -> {pair['second_name']}: {pair['reason']}"
        for pair in plan["pairs"]
    )


def _us(value: float | None) -> str:
    return "overloaded" if value is None else f"{value:.1f} us"
