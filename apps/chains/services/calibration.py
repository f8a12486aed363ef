"""Calibration: what plumbing and network functions really cost.

Before a chain is live, the trials of the servers say it (``server/self_test.py``); then its own counters do.

Agents tell the median of each operator's time over a second. The median of the last seconds' medians is not moved by
a pause of the machine. What was not measured keeps the value of the plan that is live.

Of a service time the profile's variation is kept, and the mean follows from the measured median: equal for constant
times, median / ln 2 for exponential ones, in between in proportion.

A function that rests between packets takes longer for each than one at full load: the processor's caches have forgotten
it. That is part of its local hop, and must not be taken for a function that can carry less.
"""

import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from statistics import median
from typing import Any, Final

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain as EngineChain
from apps.chains.engine.chain import CostConstants, NfInstance, Server, ServiceTime
from apps.chains.engine.hybrid import leaves
from apps.chains.engine.plane.operators import Operator, OperatorKind
from apps.chains.engine.planning.latency import utilization_of
from apps.chains.engine.planning.prediction import predict
from apps.chains.engine.planning.routes import Known
from apps.chains.formats.plan_json import constants_from_json
from apps.chains.mapping import planned_chain, planned_routes, planned_table
from apps.chains.models import Deployment, HopLatest, LatencySample
from apps.chains.selectors.draining import busy_route_count
from apps.chains.services.telemetry_rows import LATENCY_MAX_US
from apps.chains.specs import SERVER_ROLE
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device

RECENT_KEPT: Final = 15
SAMPLES_MIN: Final = 5
_LEAST_US: Final = 0.05
# In a trial's figures, and in the content of a plan for the kernel's path.
KERNEL_HOP: Final = "kernel_hop_us"
# There, nothing crosses the fabric, and no process collects the results of a block.
KERNEL_CONSTANTS: Final = CostConstants(hop_us=_LEAST_US, local_hop_us=0.0)
# Up to so many local hops beyond its service time, a function is just rested.
_RESTED_HOPS: Final = 2


@dataclass(frozen=True, slots=True)
class Measured:
    """What the live counters of a deployment say; ``None`` where too little was measured.

    Args:
        rate_pps: frames per second that the NFs process; without what offloads spare them.
        services_us: per network function, its mean service time.
        by_server_us: the same by its name and the server it runs on.
        operators_us: operator id -> median of its time, without the queue before it.
        latency_us_p50, latency_us_p99: through the whole chain.
        is_steered: whether the kernel steers its packets through stages.
    """

    rate_pps: float | None
    services_us: tuple[float | None, ...]
    by_server_us: dict[tuple[str, str], float]
    operators_us: dict[int, float]
    latency_us_p50: float | None
    latency_us_p99: float | None
    is_steered: bool = False


def active_deployment(name: str) -> Deployment | None:
    """Return the deployment that packets of a chain take."""
    rows = Deployment.objects.filter(chain__name=name, is_active=True, status="live")
    return rows.select_related("chain", "plan").first()


def _processed_ratio(first: LatencySample, last: LatencySample) -> float:
    """Return how many frames the NFs processed per packet between two samples; 1 if the agent does not report it."""
    processed, entered = (
        (last.counters.get(name) or 0) - (first.counters.get(name) or 0) for name in ("processed", "in")
    )
    return processed / entered if 0 < processed < entered else 1.0


def measured_of(row: Deployment) -> Measured:
    """Return what the last seconds say of a deployment. Two queries."""
    chain = planned_chain(row.plan)
    table = planned_table(row.plan)
    hops = list(HopLatest.objects.filter(chain=row.chain_id, epoch=row.epoch))
    samples = list(
        LatencySample.objects.filter(chain=row.chain_id, epoch=row.epoch).order_by("-at")[:RECENT_KEPT]
    )
    rate_pps = _median([sample.rate_pps for sample in samples])
    if rate_pps:
        rate_pps *= _processed_ratio(samples[-1], samples[0])
    operators_us = {hop.operator: median(hop.recent) for hop in hops if len(hop.recent) >= SAMPLES_MIN}
    services_us: dict[tuple[str, str], float] = {}
    for operator in table.operators:
        if operator.kind == OperatorKind.NF and operator.id in operators_us:
            assert operator.nf_index is not None
            nf = chain.nfs[operator.nf_index]
            mean_us = mean_of(operators_us[operator.id], nf.service)
            idle_ratio = max(0.0, 1 - utilization_of((rate_pps or 0.0) / chain.instances, mean_us))
            rested_us = _RESTED_HOPS * (nf.local_hop_us or 0.0) * idle_ratio
            if not 0 < mean_us - nf.service.mean_us < rested_us:
                services_us[nf.name, operator.server] = mean_us
    found = [[us for (name, _), us in services_us.items() if name == nf.name] for nf in chain.nfs]
    return Measured(
        rate_pps,
        tuple(median(one) if one else None for one in found),
        services_us,
        operators_us,
        _median([sample.latency_us_p50 for sample in samples]),
        _median([sample.latency_us_p99 for sample in samples]),
        any(sample.counters.get("kernel_stages") for sample in samples),
    )


@dataclass(frozen=True, slots=True)
class Tried:
    """What the newest trials say, as the median of all servers; ``figures``: by the names in ``self_test.py``."""

    figures: Mapping[str, float]

    @property
    def constants(self) -> CostConstants:
        """What plumbing costs; the engine's values before the first trial."""
        tried = {name: self.figures[name] for name in self.figures.keys() & {"hop_us", "local_hop_us"}}
        # Waking a core for a parallel branch takes about as long as waking a process for a hand-over.
        return CostConstants(**tried, wake_us=tried.get("local_hop_us", 0.0))

    def chain(self, chain: EngineChain) -> EngineChain:
        """Return a chain with these figures; service times that an operator stated, of function or type, stay."""
        return replace(chain, nfs=tuple(map(self._nf, chain.nfs)))

    def _nf(self, nf: NfInstance) -> NfInstance:
        service, median_us = nf.service, self.figures.get(f"{nf.type}.service_us_p50")
        if median_us is not None and nf.type in CATALOGUE and service == CATALOGUE[nf.type].service:
            service = replace(service, mean_us=mean_of(median_us, service))
        return replace(nf, service=service, local_hop_us=self.figures.get(f"{nf.type}.local_hop_us"))


def tried_now() -> Tried:
    """Return what the servers' trials say; what is no time is left out. One query."""
    servers = Device.objects.filter(roles__contains=[SERVER_ROLE]).values("pk")
    rows = Event.objects.filter(type="chains.trial.state", device_id__in=servers).order_by("device_id", "-id")
    told: dict[str, list[float]] = {}
    for data in rows.distinct("device_id").values_list("data", flat=True):
        for name, time_us in data.items():
            if isinstance(time_us, int | float) and 0 <= time_us <= LATENCY_MAX_US:
                told.setdefault(name, []).append(time_us)
    return Tried({name: median(times_us) for name, times_us in told.items()})


def mean_of(median_us: float, service: ServiceTime) -> float:
    """Return the mean of a service time from its median.

    >>> mean_of(10.0, ServiceTime(1.0, scv=0.0)), round(mean_of(10.0, ServiceTime(1.0, scv=1.0)), 3)
    (10.0, 14.427)
    """
    return max(_LEAST_US, median_us / (1 - (1 - math.log(2)) * min(service.scv, 1.0)))


def services_now(planned: EngineChain, stated: Collection[str] = ()) -> EngineChain:
    """Return a chain with the measured service times of its deployment in place of the catalogue's.

    Args:
        stated: network functions whose time the operator stated; these keep it.
    """
    row = active_deployment(planned.name)
    if row is None:
        return planned
    measured = measured_of(row)
    known = {
        nf.name: (nf.type, mean_us)
        for nf, mean_us in zip(planned_chain(row.plan).nfs, measured.services_us, strict=True)
        if mean_us is not None and nf.name not in stated
    }
    nfs = tuple(
        replace(nf, service=replace(nf.service, mean_us=known[nf.name][1]))
        if nf.name in known and known[nf.name][0] == nf.type
        else nf
        for nf in planned.nfs
    )
    return replace(planned, nfs=nfs)


def known_now(planned: EngineChain) -> Known:
    """Return what counts of a chain's deployment when it is planned again."""
    row = active_deployment(planned.name)
    if row is None:
        return Known()
    roots, nfs = [root for root, _ in planned_routes(row.plan)], planned_chain(row.plan).nfs
    # A new type may be one that allows only a single instance.
    may_drain = {nf.type for nf in planned.nfs} <= {nf.type for nf in nfs}
    holders = [
        {
            (nfs[leaf.index].name, nfs[leaf.index].type): leaf.server
            for leaf in leaves(root)
            if nfs[leaf.index].profile.remembers
        }
        for root in roots[: max(planned.instances, busy_route_count(row) if may_drain else 1)]
    ]
    services_us = measured_of(row).by_server_us if planned.instances > 1 else {}
    return Known(services_us, roots, (row.plan.content.get("split") or {}).get("buckets", ()), holders)


def chain_as_measured(row: Deployment, measured: Measured) -> EngineChain:
    """Return a deployed chain with its measured rate and service times."""
    chain = planned_chain(row.plan)
    nfs = tuple(
        nf if mean_us is None else replace(nf, service=replace(nf.service, mean_us=mean_us))
        for nf, mean_us in zip(chain.nfs, measured.services_us, strict=True)
    )
    return replace(chain, nfs=nfs, rate_pps=measured.rate_pps or chain.rate_pps)


def with_kernel_hops(chain: EngineChain, hop_us: float) -> EngineChain:
    """Return a chain on the kernel's path: programs and appliances are a hop away, and other NFs are offloaded."""
    return replace(
        chain, nfs=tuple(replace(nf, local_hop_us=hop_us * bool(nf.attachment)) for nf in chain.nfs)
    )


def constants_now(name: str, *, is_steered: bool = False) -> CostConstants:
    """Return what plumbing costs: measured on the chain's own deployment, else on any, else by the servers' trials.

    Args:
        is_steered: on the kernel's path, where no process stands between the NFs. Neither path tells of the other.
    """
    row = active_deployment(name)
    if row is None:
        others = Deployment.objects.filter(is_active=True, status="live").select_related("chain", "plan")
        row = others.order_by("-live_at").first()
    if row and is_steered == (KERNEL_HOP in row.plan.content):
        measured = measured_of(row)
        if row.chain.name == name or measured.is_steered == is_steered:
            return calibrate(row, measured)
    return KERNEL_CONSTANTS if is_steered else tried_now().constants


def calibrate(row: Deployment, measured: Measured) -> CostConstants:
    """Return a deployment's constants with what was measured in their place.

    A mirror's and a merge's fixed part is what is left of the median after the parts per branch; the hop is what is
    left of the whole chain's median after everything else, shared by all hops on the wire. How far the 99th
    percentile is from the median, beyond what queues explain, is the tail: the median alone would promise too much.
    """
    # Of several routes the first stands for all.
    chain, (root, rate_pps) = planned_chain(row.plan), planned_routes(row.plan)[0]
    constants = constants_from_json(row.plan.content["constants"])
    table = planned_table(row.plan)
    mirror_us = _fixed(table.operators, OperatorKind.MIRROR, measured, constants)
    merge_us = _fixed(table.operators, OperatorKind.MERGE, measured, constants)
    constants = replace(
        constants,
        mirror_us=constants.mirror_us if mirror_us is None else mirror_us,
        merge_us=constants.merge_us if merge_us is None else merge_us,
    )
    if measured.latency_us_p50 is None:
        return constants
    servers = tuple(Server(**server) for server in row.plan.content["candidates"])
    real = chain_as_measured(row, measured)
    real = replace(real, rate_pps=real.rate_pps * rate_pps / chain.rate_pps)
    if KERNEL_HOP in row.plan.content:
        real = with_kernel_hops(real, row.plan.content[KERNEL_HOP])
    predicted = predict(real, root, servers, replace(constants, tail_us=0.0))
    if not math.isfinite(predicted.p50_us):
        return constants
    left_us = (measured.latency_us_p50 - predicted.p50_us) / (predicted.servers_crossed + 1)
    constants = replace(constants, hop_us=max(_LEAST_US, constants.hop_us + left_us))
    if measured.latency_us_p99 is None:
        return constants
    spread_us = measured.latency_us_p99 - measured.latency_us_p50
    return replace(constants, tail_us=max(0.0, spread_us - (predicted.p99_us - predicted.p50_us)))


def _fixed(
    operators: tuple[Operator, ...], kind: OperatorKind, measured: Measured, constants: CostConstants
) -> float | None:
    """Return the fixed part of a mirror or merge, the median over all of them; ``None`` when none was measured."""
    left = []
    for operator in operators:
        if operator.kind != kind or operator.id not in measured.operators_us:
            continue
        if kind == OperatorKind.MERGE:
            assert operator.merge is not None
            parts_us = constants.merge_branch_us * operator.merge.branch_count
        else:
            parts_us = constants.mirror_branch_us * len(operator.next)
        left.append(max(_LEAST_US, measured.operators_us[operator.id] - parts_us))
    return median(left) if left else None


def comparison_of(row: Deployment) -> dict[str, Any]:
    """Return prediction beside measurement: whole chain, and each network function."""
    chain, content = planned_chain(row.plan), row.plan.content
    measured = measured_of(row)
    return {
        "rate_pps": {"planned": chain.rate_pps, "measured": measured.rate_pps},
        "p50_us": {"predicted": content["prediction"]["p50_us"], "measured": measured.latency_us_p50},
        "p99_us": {"predicted": content["prediction"]["p99_us"], "measured": measured.latency_us_p99},
        "sequential_p50_us": content["sequential"]["p50_us"],
        "services": [
            {"name": nf.name, "planned_us": nf.service.mean_us, "measured_us": mean_us}
            for nf, mean_us in zip(chain.nfs, measured.services_us, strict=True)
        ],
    }


def _median(values: list[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return median(known) if len(known) >= SAMPLES_MIN else None
