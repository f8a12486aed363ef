"""Chains and what they may run on, as the planner takes them."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field

from apps.chains.engine.profiles import ActionProfile, StateScope

NFS_MAX = 32
SERVERS_MAX = 128


@dataclass(frozen=True, slots=True)
class ServiceTime:
    """Time one packet occupies a network function.

    Args:
        mean_us: mean, microseconds, above 0.
        scv: squared coefficient of variation; 0 constant, 1 exponential.
        is_waiting: whether it waits (for a disk, a peer, an accelerator) instead of using a processor core.
    """

    mean_us: float
    scv: float = 1.0
    is_waiting: bool = False


@dataclass(frozen=True, slots=True)
class NfInstance:
    """One network function of a chain.

    Args:
        name: unique in its chain, e.g. ``edge-firewall``.
        type: slug in the catalogue, e.g. ``firewall``.
        profile: what it does.
        service: how long a packet occupies it.
        params: settings of its implementation (JSON values).
        pinned_server: must run there; empty for anywhere.
        is_state_advisory: the operator lets its state differ from the sequential chain's; recorded in the plan.
        is_mptcp_aware: whether it sees reassembled streams; ``profile`` then covers the reassembler too.
        local_hop_us: as measured for its type; ``None``: that of ``CostConstants``.
        excluded_servers: servers on which its type is not installed.
        attachment: ``passive``, ``inline`` or ``two_sided`` for a program or an appliance, else empty.
    """

    name: str
    type: str
    profile: ActionProfile
    service: ServiceTime
    params: Mapping[str, object] = field(default_factory=dict)
    pinned_server: str = ""
    is_state_advisory: bool = False
    local_hop_us: float | None = None
    is_mptcp_aware: bool = False
    excluded_servers: frozenset[str] = frozenset()
    attachment: str = ""

    @property
    def is_passive(self) -> bool:
        """Whether packets wait only for the hand-over to it. They do wait for a reassembler."""
        return self.attachment == "passive" and not self.is_mptcp_aware

    @property
    def state_scope(self) -> StateScope:
        """Which packets must meet one instance. All subflows of an MPTCP connection do, like one flow."""
        is_per_connection = self.is_mptcp_aware and not self.profile.shared_state
        return StateScope.FLOW if is_per_connection else self.profile.state

    def may_run_on(self, server: str) -> bool:
        """Whether its pin and the server's installed types allow it there."""
        return self.pinned_server in ("", server) and server not in self.excluded_servers


def not_installed_message(name: str, type: str, pinned_server: str) -> str:
    """Return why an NF has no server."""
    where = f"{pinned_server}, to which it is pinned" if pinned_server else "any available server"
    return f"{name} needs the NF type {type}, which is not installed on {where}. See the page NF types."


@dataclass(frozen=True, slots=True)
class Chain:
    """A service function chain in the order the operator drew it.

    Args:
        name: unique, e.g. ``north-south``.
        nfs: 1 to ``NFS_MAX`` network functions.
        rate_pps: offered load, packets per second.
        packet_bytes: mean frame size; ``header_bytes``: what a header-only copy carries.
        slo_p99_us: target for the 99th percentile of latency through the chain; ``None`` for none.
        is_one_way: whether replies pass by the chain, also by functions that need both directions.
        instances: of each network function; connections are spread over them.
    """

    name: str
    nfs: tuple[NfInstance, ...]
    rate_pps: float
    packet_bytes: float = 724.0
    header_bytes: float = 64.0
    slo_p99_us: float | None = None
    is_one_way: bool = False
    instances: int = 1


@dataclass(frozen=True, slots=True)
class Server:
    """A machine that runs network functions.

    Args:
        name: device name.
        cores: processor cores that network functions may use.
        link_bps: rate of its link into the fabric, each direction.
    """

    name: str
    cores: float
    link_bps: float = 10e9

    @property
    def concurrency(self) -> float:
        """How many NFs can use a CPU at the same moment: its cores, rounded up."""
        return max(1, math.ceil(self.cores)) if math.isfinite(self.cores) else math.inf


@dataclass(frozen=True, slots=True)
class CostConstants:
    """What the plumbing costs, microseconds; measured on servers and from live counters, stored with every plan.

    Args:
        hop_us: from one server (or the classifier) to another, one way.
        local_hop_us: into a network function on the same server and out again; its process has to wake.
        mirror_us, mirror_branch_us: fixed part, and per branch.
        copy_us_per_kib: copying a packet's bytes.
        merge_us, merge_branch_us: fixed part, and per branch.
        margin_ratio: a parallel block must be better than the sequence by this share to be taken.
        tail_us: what the 99th percentile has beyond the queues' model, of whatever graph: packets wait for processors
            and for pauses of the machine as well. 0 until it was measured.
        wake_us: what a parallel block takes to wake another core and collect its results. 0 until it was measured.
    """

    hop_us: float = 30.0
    local_hop_us: float = 11.0
    mirror_us: float = 1.1
    mirror_branch_us: float = 0.5
    copy_us_per_kib: float = 0.2
    merge_us: float = 1.4
    merge_branch_us: float = 1.0
    margin_ratio: float = 0.05
    tail_us: float = 0.0
    wake_us: float = 0.0

    def local_hop_us_of(self, nf: NfInstance) -> float:
        """Return what a packet spends at a network function besides its queue and its service."""
        if nf.local_hop_us is not None:
            return nf.local_hop_us
        if nf.attachment == "two_sided":  # it returns to the classifier before and after
            return 2 * self.local_hop_us + 4 * self.hop_us
        # A packet passes two processes: the proxy, and the inline program behind it.
        return self.local_hop_us * (2 if nf.attachment == "inline" else 1)
