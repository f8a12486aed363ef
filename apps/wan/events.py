"""What travels on the live topics ``wan`` (all site pairs) and ``wan_pair:<name>`` (one, with everything).

Times are epoch seconds, rates bit/s, ratios 0..1. Every event is a set of upserts: whoever applies it twice, or onto a
newer snapshot, ends in the same state. An event holds any of the keys of ``WanChange``, or of ``PairChange``;
``telemetry`` maps a link's name to its newest ``LinkGoodput``, or ``LinkMeasurement``.
"""

from typing import Any, Literal, NotRequired, TypedDict, get_args

from apps.wan.pairs.engine.pair_verdict import PairStateName

LinkStateName = Literal["unknown", "up", "pausing", "lossy", "down", "hold_down"]
LINK_STATES: tuple[LinkStateName, ...] = get_args(LinkStateName)


class LinkMeasurement(TypedDict):
    """A sample or a summary of ``interval_s``. ``goodput_bps`` is the rate of the busier direction.

    ``high_loss_ratio`` is the mean loss of about 10 s, while that is high enough to show the link as lossy.
    """

    name: str
    at_s: float
    interval_s: float | None
    goodput_bps: float | None
    rx_bps: float | None
    tx_bps: float | None
    rtt_ms: float | None
    jitter_ms: float | None
    loss_ratio: float | None
    high_loss_ratio: float | None


class LinkGoodput(TypedDict):
    """What the list of all pairs shows of a measurement."""

    pair: str
    link: str
    at_s: float
    goodput_bps: float | None


class TunnelData(TypedDict):
    """A link's WireGuard tunnel; ``endpoint`` is where the headquarters sees the branch."""

    is_up: bool
    endpoint: str
    handshake_at_s: float | None


class MeteringData(TypedDict):
    """What a contract's volume makes of probing: how often and for how much while the link is idle.

    ``detection_s`` is how long a failure stays unknown then, at most.
    """

    monthly_gb: float
    probing_gb: float
    probe_interval_s: float
    detection_s: float


class DrainData(TypedDict):
    """Since when, by whom and why a link is drained."""

    since_s: float
    by: str
    reason: str


class ProviderData(TypedDict):
    """Whether a link's provider reaches the Internet, and whether it carries local break-out."""

    link: str
    provider: str
    state: str
    is_active: bool
    impairment: str
    since_s: float | None
    message: str


class InternetData(TypedDict):
    """The Internet access of a branch; ``classes`` as in ``SitePair.internet_classes``."""

    mode: str
    classes: list[str]
    providers: list[ProviderData]


class LinkData(TypedDict, total=False):
    """A link; events carry only the fields that changed, and always ``name``."""

    name: str
    provider: str
    capacity_bps: int
    is_spare: bool
    measured_down_bps: int | None
    measured_up_bps: int | None
    delay_ms: float | None
    state: LinkStateName
    direction: str
    since_s: float | None
    mtu_bytes: int | None
    tunnel: TunnelData | None
    metering: MeteringData | None
    drain: DrainData | None
    fault: str
    interval_s: float | None
    at_s: float | None
    goodput_bps: float | None
    rx_bps: float | None
    tx_bps: float | None
    rtt_ms: float | None
    jitter_ms: float | None
    loss_ratio: float | None
    high_loss_ratio: float | None


class SubnetData(TypedDict):
    """A virtual subnet; ``home`` is the link it belongs on."""

    index: int
    prefix: str
    is_default: bool
    home: str


class MapData(TypedDict):
    """Which link each virtual subnet rides on; ``number`` is that of the newest epoch."""

    number: int
    mapping: dict[str, str]
    reason: str
    actor: str
    at_s: float


class SubflowData(TypedDict):
    """A live Multipath TCP subflow and its link. A gateway reports no token or RTT, and is valid until ``until_s``."""

    token: int | None
    local: str
    remote: str
    index: int | None
    link: str
    rtt_ms: float | None
    is_separated: NotRequired[bool]
    until_s: NotRequired[float]


class FailoverData(TypedDict):
    """A failover with its cost; ``None`` is not known (yet)."""

    id: int
    link: str
    direction: str
    fault_at_s: float | None
    last_heard_at_s: float
    detected_at_s: float
    acted_at_s: float
    detection_ms: float
    action_ms: float
    transport_ms: float | None
    lost_ms: float | None
    stall_ms: float | None
    counted_by: str
    is_test: bool
    moves: list[dict[str, Any]]
    reported_by: list[str]
    restored_at_s: float | None


class DrillData(TypedDict):
    """A link that is cut on purpose; ``state`` as in ``DrillState``, ``message`` why it ended early."""

    id: int
    link: str
    starts_at_s: float
    duration_s: int
    state: str
    message: str
    actor: str


class AgentData(TypedDict):
    """The agent of a device that takes part."""

    device: str
    status: str
    last_seen_s: float | None


class GoodputPoint(TypedDict):
    """One second of one link."""

    link: str
    at_s: float
    bps: float


class PairEnd(TypedDict):
    """One side of a site pair; of two gateways, the one at work."""

    site: str
    site_title: str
    gateway: str


class PairLink(TypedDict):
    """A link as the list of all pairs shows it."""

    name: str
    state: LinkStateName
    is_drained: bool
    since_s: float | None
    capacity_bps: int
    at_s: float | None
    goodput_bps: float | None


class PairData(TypedDict):
    """A site pair in one line. ``message`` explains ``state``, from the gateways' last reports."""

    name: str
    a: PairEnd
    b: PairEnd
    state: PairStateName
    message: str
    since_s: float | None
    links: list[PairLink]


class WanSnapshot(TypedDict):
    """All site pairs, by name, and the agents of their gateways."""

    pairs: list[PairData]
    agents: list[AgentData]


class WanChange(TypedDict, total=False):
    """What an event about all pairs may carry."""

    pair: PairData
    removed: str
    agent: AgentData


class ProxyData(TypedDict):
    """The TCP proxy of a pair; ``None``: its gateways carry nothing, or have not told for some time."""

    is_on: bool
    connection_count: int | None


class ClassLink(TypedDict):
    """What a class of traffic sends over one link; ``None``: that gateway has not told for some time.

    ``is_avoided``: it rides there only while nothing else works; ``shortfall``: by which limits of the class.
    """

    link: str
    is_avoided: bool
    shortfall: str
    from_branch_bps: int | None
    to_branch_bps: int | None


class ClassData(TypedDict):
    """A class of traffic; ``match`` is what belongs to it, ``dropped_count`` what found its queue full just now.

    ``copies`` says when its datagrams travel on a second link, too: never, doubtful (while theirs is) or always.
    """

    name: str
    description: str
    match: list[str]
    is_on: bool
    copies: str
    dropped_count: int
    links: list[ClassLink]


class PairParts(TypedDict):
    """What people enter of a pair, and where it stands."""

    pair: PairData
    links: list[LinkData]
    virtual_subnets: list[SubnetData]
    has_disjoint_paths: bool
    proxy: ProxyData
    internet: InternetData
    classes: list[ClassData]


class PairSnapshot(PairParts):
    """Everything the page of a site pair shows."""

    map: MapData | None
    subflows: list[SubflowData]
    failovers: list[FailoverData]
    agents: list[AgentData]
    goodput: list[GoodputPoint]
    drills: list[DrillData]


class PairChange(TypedDict, total=False):
    """What an event about one pair may carry; ``links`` and ``virtual_subnets`` replace what was there."""

    pair: PairData
    removed: str
    links: list[LinkData]
    virtual_subnets: list[SubnetData]
    has_disjoint_paths: bool
    proxy: ProxyData
    internet: InternetData
    classes: list[ClassData]
    link: LinkData
    map: MapData
    subflows: list[SubflowData]
    failover: FailoverData
    drills: list[DrillData]
    agent: AgentData


class Failure(TypedDict):
    """From when to when a link was down, in epoch seconds."""

    began_s: float
    ended_s: float


class ClassVolume(TypedDict):
    """What a class of traffic carried."""

    name: str
    rx_bytes: int
    tx_bytes: int


class LinkPlace(TypedDict):
    """Where a link is, or was."""

    link: str
    pair: str
    site: str
    provider: str
    capacity_bps: int


class LinkReport(LinkPlace):
    """What a time was like on one link; ``None``: not measured. Received and sent as the branch sees it."""

    availability: float | None
    known_s: float
    down_s: float
    longest_s: float
    failure_count: int
    failures: list[Failure]
    rtt_ms_avg: float | None
    rtt_ms_max: float | None
    loss_ratio: float | None
    rx_bytes: float | None
    tx_bytes: float | None
    busiest_bps: float | None
    classes: list[ClassVolume]
    maintenance_s: float


class SiteFailure(Failure):
    """A time in which no headquarters reached a site. ``cause`` is one of ``engine.outages.Cause``."""

    cause: str


class SiteReport(TypedDict):
    """The availability of a branch site. ``maintenance_s`` is the downtime within maintenance windows."""

    site: str
    site_id: int
    availability: float | None
    known_s: float
    down_s: float
    maintenance_s: float
    longest_s: float
    failure_count: int
    failures: list[SiteFailure]
