"""What travels on the live topics ``chains`` and ``chain:<name>``. Times ``_at_s`` are epoch seconds, others ISO 8601.

Numbered events are upserts or whole values: whoever applies one twice, or onto a newer snapshot, ends in the same
state.

``chains``: snapshot ``ChainsSnapshot``; events ``chain_changed`` ``{"chain": ChainRow}``, ``chain_removed``
``{"name": str}``, ``placement_ready`` ``{"placement": summary}`` (nothing of it is in the snapshot: pages that show
placements ask REST); telemetry: name of the chain -> ``ChainRate``.

``chain:<name>``: snapshot ``ChainSnapshot``; events

| event | data |
|---|---|
| ``chain_changed`` | ``{"chain": ChainData}`` |
| ``chain_removed`` | ``{"name": str}`` |
| ``plan_ready`` | ``{"plan": plan or infeasible}`` |
| ``plan_proposed`` | ``{"plan": summary}``, of a plan that the portal made by itself |
| ``deployment_changed`` | ``{"deployment": DeploymentData or None, "live_plan": plan or None}`` |
| ``nf_alert`` | ``{"alert": AlertData}``; earlier ones are not in the snapshot, REST has them |
| ``trace_ready`` | ``{"trace": TraceData}`` |

Telemetry (coalesced, four frames a second at most): ``hops`` -> ``{"rows": [HopData, ...]}``, all hops of the
deployment; ``latency`` -> ``LatencyPoint``.
"""

from typing import Any, Literal, TypedDict, get_args

from apps.chains.engine.fields import Field
from apps.chains.formats.definition import MatchJson, NfJson

PACKET_FIELDS = [field.value for field in Field]
ChainStatusName = Literal["draft", "planned", "pending", "applying", "live", "failed", "removed"]
PlanKindName = Literal["plan", "infeasible"]
CHAIN_STATUSES = get_args(ChainStatusName)
PLAN_KINDS = get_args(PlanKindName)
PLACEMENT_KINDS = ["placement", "infeasible"]
SloStateName = Literal["none", "unknown", "met", "missed"]
SLO_STATES = get_args(SloStateName)


class NfTypeData(TypedDict):
    """A type of network function."""

    slug: str
    title: str
    description: str
    profile: dict[str, Any]
    service: dict[str, Any]
    provenance: str
    implementation: str
    parameters: dict[str, Any] | None
    queries: list[str]
    is_builtin: bool
    can_run: bool
    is_for_tests: bool
    warning: str
    version: int
    updated_at: str
    updated_by: str


class DeploymentData(TypedDict):
    """A plan on the devices."""

    id: int
    chain: str
    plan: int
    chain_version: int
    path: int | None
    epoch: int
    status: str
    is_active: bool
    servers: list[str]
    devices: dict[str, dict[str, Any]]
    switchover: dict[str, Any]
    previous: int | None
    error: str
    reason: str
    created_at: str
    created_by: str
    live_at: str | None
    ended_at: str | None


class ChainData(TypedDict):
    """A chain as its operator drew it, and where it stands."""

    id: int
    name: str
    title: str
    nfs: list[NfJson]
    match: MatchJson
    rate_pps: float
    packet_bytes: float
    slo_p99_ms: float | None
    replan: str
    fails_over: bool
    priority: int
    skips: list[str]
    is_one_way: bool
    keeps_awake: bool
    instances: int
    attachment: str
    copy_of: str
    version: int
    updated_at: str
    updated_by: str
    deployment: DeploymentData | None


class ChainRate(TypedDict):
    """What a chain does now; ``None`` when nothing was measured in the last seconds."""

    at_s: float | None
    measured_pps: float | None
    latency_us_p50: float | None
    latency_us_p99: float | None


class ChainRow(ChainRate):
    """A chain in the list of chains."""

    id: int
    name: str
    title: str
    nf_types: list[str]
    structure: str
    rate_pps: float
    slo_p99_ms: float | None
    replan: str
    status: ChainStatusName
    slo_state: SloStateName
    alarm_count: int
    version: int
    updated_at: str
    updated_by: str


class AlertData(TypedDict):
    """A signature match; or, without signature and flow, ``suppressed_count`` matches beyond the rate limit."""

    id: int
    at_s: float
    chain: str
    nf: str
    device: str
    signature: str
    proto: str
    src: str
    src_port: int | None
    dst: str
    dst_port: int | None
    is_blocked: bool
    suppressed_count: int
    severity: str
    rule_id: str
    subflows: list[dict[str, Any]]


# Counters of one operator: ``operator, is_return`` (whether replies meet it), ``epoch, device, at_s, kind, nf, in, out,
# drop, copy, merge, timeout, lost, late, conflict, latency_us_p50, latency_us_p99, latency_bins, queue,
# answered_at_s`` (when packets last came out, or none was in it), ``received_at_s`` (when one last came in).
# Counters count since the epoch began; latencies are
# those of the last second, ``None`` when no packet passed. ``latency_bins[i]`` counts packets of 2^i up to 2^(i+1)
# microseconds, of network functions from entering to leaving, of merges from the first branch to the last; of at most
# 2000 packets a second.
HopData = dict[str, Any]


class LatencyPoint(TypedDict):
    """One second of a chain; ``bins[i]`` counts packets of 2^i up to 2^(i+1) microseconds.

    ``counters``: of packets that the chain takes; those of replies are below ``replies`` where they meet functions.
    ``lost`` counts frames of all chains, at the classifier's interfaces: too many to read, or too long to send.
    """

    at_s: float
    epoch: int
    rate_pps: float | None
    latency_us_p50: float | None
    latency_us_p95: float | None
    latency_us_p99: float | None
    bins: list[int]
    counters: dict[str, Any]


class LatencyData(TypedDict):
    """The newest second, and the last minutes without bins and counters."""

    newest: LatencyPoint | None
    history: list[dict[str, float | None]]


class TraceData(TypedDict):
    """The path of one packet."""

    nonce: str
    packet_id: int | None
    hops: list[dict[str, Any]]
    at_s: float


class SteeringData(TypedDict):
    """What copies frames on one device. ``probed``: back end of a switch -> ``ok`` or why it is not used."""

    device: str
    role: str
    primitive: str
    probed: dict[str, str]
    group_count: int
    at_s: float


class ChainsSnapshot(TypedDict):
    """All chains."""

    chains: list[ChainRow]


class ChainSnapshot(TypedDict):
    """One chain with everything its page shows.

    ``plan`` is the newest that somebody asked for, ``live_plan`` the one that packets take.
    """

    chain: ChainData
    plan: dict[str, Any] | None
    live_plan: dict[str, Any] | None
    deployment: DeploymentData | None
    hops: list[HopData]
    latency: LatencyData
