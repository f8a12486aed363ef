"""Several instances of a chain: routes side by side, each with instances of its own for some of the connections.

Each route is planned for itself, on servers that the others leave alone where there are enough. A connection takes the
route of its bucket. Its bucket follows from what no function of the chain changes, so its replies find the same
instances. How many buckets a route gets says ``traffic_split``: for the target of the chain if it has one, where a
route counts as its slowest function; what is predicted of each route then has the last word.

Source: HybridSFC's traffic-level parallelism.
"""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from types import MappingProxyType
from typing import Final

from apps.chains.engine.chain import Chain, CostConstants, NfInstance, Server
from apps.chains.engine.fields import Field
from apps.chains.engine.hybrid import Infeasible, Node, Plan, Prediction, Split, leaves
from apps.chains.engine.plane.return_path import WORD_OF, functions_back
from apps.chains.engine.planning.blocks import obligations
from apps.chains.engine.planning.planner import hybridize
from apps.chains.engine.planning.prediction import predict
from apps.chains.engine.planning.room import cores_of
from apps.chains.engine.planning.traffic_split import Refused, assign_buckets, optimal_split, tail_split

_IDLE_RATIO: Final = 1e-6
# Below that shares need not change.
_BUSY_MAX: Final = 0.7
# TABLE: what translators change of packets in the direction of who began; of replies they change the same end.
_CHANGED: Final = {"nat": {Field.IP_SRC, Field.SRC_PORT}, "load_balancer": {Field.IP_DST}}
# Their connections break when they move to another server.
HOLDING_TYPES: Final = ("firewall", "nat", "load_balancer")


@dataclass(frozen=True, slots=True)
class Known:
    """What is known of a chain that runs.

    Args:
        services_us: (network function, server) -> measured mean service time.
        roots, buckets: its routes until now; they stay as far as possible.
        holders: for each route that may have connections, the servers of the NFs that hold them, by name and type.
            Routes beyond the chain's instances *drain*: they stay, without buckets.
    """

    services_us: Mapping[tuple[str, str], float] = field(default_factory=dict)
    roots: Sequence[Node] = ()
    buckets: Sequence[int] = ()
    holders: Sequence[Mapping[tuple[str, str], str]] = ()


def split_by(chain: Chain) -> tuple[str, ...]:
    """Return what tells the bucket of a connection, as words of a rule: the same in both directions.

    Empty where the chain changes all of it. Behind NAT it is the other end: so instances may share public ports.
    """
    if not functions_back(chain):
        return tuple(WORD_OF.values())
    changed = {one for nf in chain.nfs for one in _CHANGED.get(nf.type, nf.profile.writes)}
    if any(nf.profile.changes_structure for nf in chain.nfs):
        changed |= {Field.SRC_PORT, Field.DST_PORT}
    return tuple(word for one, word in WORD_OF.items() if one not in changed)


def plan_routes(
    chain: Chain,
    servers: Sequence[Server],
    constants: CostConstants,
    *,
    usage: Mapping[str, float] = MappingProxyType({}),
    known: Known = Known(),
) -> Plan | Infeasible:
    """Return the best plan for a chain with as many instances as it asks for, or why there is none.

    Args: see ``hybridize``.

    Complexity: that of ``hybridize`` per route, twice where servers have to be shared.
    """
    answer = _plan_routes(chain, servers, constants, usage, known)
    if isinstance(answer, Plan) and not math.isfinite(answer.prediction.mean_us + answer.prediction.p99_us):
        witness = (
            f"{chain.name} would be overloaded at {chain.rate_pps:,.0f} packets/s, so its latency has no bound."
            " Add instances or lower the rate."
        )
        return Infeasible("capacity", witness)
    return answer


def _plan_routes(
    chain: Chain,
    servers: Sequence[Server],
    constants: CostConstants,
    usage: Mapping[str, float],
    known: Known,
) -> Plan | Infeasible:
    by, holders = split_by(chain), _held(chain, servers, known)
    route_count = max(chain.instances, len(holders) if by else 0)
    holders += [{}] * (route_count - len(holders))
    if route_count == 1:
        return _plan_route(chain, holders[0], [servers], constants, usage)
    if not by:
        changing = ", ".join(nf.name for nf in chain.nfs if nf.profile.writes & WORD_OF.keys())
        witness = (
            f"{changing} can rewrite all fields that map return traffic to an instance. Use one instance."
        )
        return Infeasible("split", witness)
    share = replace(chain, rate_pps=chain.rate_pps / chain.instances, slo_p99_us=None)
    plans: list[Plan] = []
    cores, routes = dict(usage), Counter[str]()
    for route in range(route_count):
        fewest = min((routes[server.name] for server in servers), default=0)
        free = [server for server in servers if routes[server.name] == fewest]
        rate_pps = share.rate_pps * (1.0 if route < chain.instances else _IDLE_RATIO)
        plan = _plan_route(
            own := replace(share, rate_pps=rate_pps), holders[route], [free, servers], constants, cores
        )
        if isinstance(plan, Infeasible):
            return plan
        plans.append(plan)
        routes.update({leaf.server for leaf in leaves(plan.root)})
        for leaf in leaves(plan.root):
            cores[leaf.server] = cores.get(leaf.server, 0.0) + cores_of(own, chain.nfs[leaf.index])
    plans = [
        replace(plan, servers=tuple(servers))
        for plan in (plans if any(holders) else _as_before(plans, known.roots))
    ]
    return _shared_out(chain, plans, known, by)


def _held(chain: Chain, servers: Sequence[Server], known: Known) -> list[dict[str, str]]:
    """Return for each route the NFs that can keep their connections, with their servers."""
    names = {server.name for server in servers}
    held = [
        {
            nf.name: server
            for nf in chain.nfs
            if (server := route.get((nf.name, nf.type), "")) in names and nf.may_run_on(server)
        }
        for route in known.holders
    ]
    while len(held) > chain.instances and not held[-1]:
        held.pop()
    return held


def _plan_route(
    chain: Chain,
    held: Mapping[str, str],
    choices: Sequence[Sequence[Server]],
    constants: CostConstants,
    usage: Mapping[str, float],
) -> Plan | Infeasible:
    """Plan on the first servers that fit, if possible without moving the NFs that hold connections."""
    staying = {
        name: server
        for name, server in held.items()
        if name in {nf.name for nf in chain.nfs if nf.type in HOLDING_TYPES}
    }
    pinned = replace(
        chain,
        nfs=tuple(replace(nf, pinned_server=staying.get(nf.name, nf.pinned_server)) for nf in chain.nfs),
    )
    for wanted in (pinned, chain) if staying else (chain,):
        for servers in choices:
            plan = hybridize(wanted, servers, constants, usage=usage)
            if isinstance(plan, Plan):
                return replace(plan, chain=chain)
    return plan


def _as_before(plans: Sequence[Plan], roots: Sequence[Node]) -> list[Plan]:
    """Return routes in such an order that those that were there keep their places."""
    left = list(plans)
    found: list[Plan | None] = []
    for root in roots[: len(plans)]:
        found.append(next((plan for plan in left if set(leaves(plan.root)) == set(leaves(root))), None))
        left = [plan for plan in left if plan is not found[-1]]
    found += [None] * (len(plans) - len(found))
    return [plan or left.pop(0) for plan in found]


def _shared_out(chain: Chain, plans: Sequence[Plan], known: Known, by: tuple[str, ...]) -> Plan | Infeasible:
    """Return one plan of all routes; shares are even at first, and stay as they are while all is well with them."""
    chains = [_as_measured(chain, plan.root, known.services_us) for plan in plans]

    def predicted(buckets: Sequence[int], roots: Sequence[Node]) -> tuple[Prediction, ...]:
        return tuple(
            predict(
                replace(one, rate_pps=chain.rate_pps * (buckets.count(route) / len(buckets) or _IDLE_RATIO)),
                root, plans[0].servers, plans[0].constants,
            )
            for route, (one, root) in enumerate(zip(chains, roots, strict=True))
        )  # fmt: skip

    # Where functions take other times than elsewhere, a block may no longer pay off.
    options = [plan.root for plan in plans], [plan.sequential_root for plan in plans]
    even = range(chain.instances)
    roots = tuple(
        root if hybrid.p99_us <= plain.p99_us else in_sequence
        for root, in_sequence, hybrid, plain in zip(
            *options, *(predicted(even, one) for one in options), strict=True
        )
    )
    buckets, target_us = tuple(known.buckets), chain.slo_p99_us or math.inf
    if set(buckets) != set(even):
        buckets = assign_buckets([1.0] * len(even), buckets)
    if not _is_well(predicted(buckets, roots), target_us):
        slowest_us = [max(nf.service.mean_us for nf in one.nfs) for one in chains[: len(even)]]
        rates = _rates(chain, slowest_us, predicted([-1], roots)[: len(even)], plans[0].constants.tail_us)
        if isinstance(rates, Refused):
            return Infeasible("capacity", rates.witness)
        buckets = assign_buckets(rates, known.buckets)
    predictions = predicted(buckets, roots)
    slowest = max(set(buckets), key=lambda route: predictions[route].p99_us)
    worst, in_sequence = predictions[slowest], predicted(buckets, options[1])
    plan = replace(
        plans[0],
        root=roots[0],
        obligations=obligations(chain, roots[0]),
        chain=chain,
        prediction=worst,
        sequential=in_sequence[slowest],
        split=Split(roots, predictions, buckets, by),
    )
    if worst.p99_us <= target_us:
        return plan
    witness = (
        f"The p99 latency target of {chain.name} is {target_us / 1000:,.3f} ms; with {chain.instances}"
        f" instances the slowest needs {worst.p99_us / 1000:,.3f} ms at {chain.rate_pps:,.0f} packets/s."
    )
    return Infeasible("slo", witness, plan)


def _is_well(predictions: Sequence[Prediction], target_us: float) -> bool:
    busiest = max(stage.utilization for one in predictions for stage in one.stages)
    return busiest < _BUSY_MAX and all(one.p99_us <= target_us for one in predictions)


def _as_measured(chain: Chain, root: Node, services_us: Mapping[tuple[str, str], float]) -> Chain:
    """Return the chain with the times that its functions take on a route's servers."""
    servers = {leaf.index: leaf.server for leaf in leaves(root)}

    def measured(index: int, nf: NfInstance) -> NfInstance:
        mean_us = services_us.get((nf.name, servers[index]), nf.service.mean_us)
        return replace(nf, service=replace(nf.service, mean_us=mean_us))

    return replace(chain, nfs=tuple(measured(index, nf) for index, nf in enumerate(chain.nfs)))


def _rates(
    chain: Chain, slowest_us: Sequence[float], idle: Sequence[Prediction], tail_us: float
) -> tuple[float, ...] | Refused:
    """Return the packets per second of each route: for the target where queues of this kind can keep it."""
    mu_pps = [1e6 / time_us for time_us in slowest_us]
    if chain.slo_p99_us is not None:
        rest_us = max(one.mean_us - time_us for one, time_us in zip(idle, slowest_us, strict=True))
        left_s = (chain.slo_p99_us - rest_us - tail_us) / 1e6
        rates = tail_split(mu_pps, chain.rate_pps, left_s) if left_s > 0 else None
        if isinstance(rates, tuple):
            return rates
    return optimal_split(mu_pps, chain.rate_pps)
