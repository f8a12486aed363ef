"""What is known of a Raft cluster at one moment, and what is found in it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import StrEnum

from nfvportal.common.errors import InvalidInputError

MAX_MEMBERS = 9
Pair = tuple[str, str]  # from, to: names of members


class PathState(StrEnum):
    """How packets fare from one member to another; one direction only."""

    UP = "up"
    LOSSY = "lossy"
    DOWN = "down"
    UNKNOWN = "unknown"


class FindingKind(StrEnum):
    """What can be wrong with a cluster, in an operator's words; worst first."""

    SPLIT_BRAIN = "split brain"
    PARTIAL_PARTITION = "partial partition"
    NO_QUORUM = "no quorum connected"
    STALE_LOG_DEADLOCK = "stale-log deadlock"
    NO_LEADER = "no leader"
    OSCILLATING_LEADERSHIP = "oscillating leadership"
    WRITES_REFUSED = "writes refused"
    LEADERLESS_MEMBER = "leaderless member"
    FLAPPING_MEMBER = "flapping member"
    RELAY_FAILING = "relay failing"
    RELAYED_PATH = "relayed path"
    PEER_PORT_BLOCKED = "peer port blocked"
    LARGE_PACKETS_DROPPED = "large packets dropped"
    NAME_UNRESOLVED = "name resolution failing"
    TERM_INFLATION = "term inflation"
    ONE_FAILURE_AWAY = "quorum one failure away"
    SINGLE_LINK = "single link to quorum"
    UNREACHED_LEADER = "clients cannot reach the leader"
    NOT_ANSWERING = "member not answering"
    CUT_PATH = "cut path"
    ONE_WAY_PATH = "one-way path"
    LOSSY_PATH = "lossy path"
    NO_DETOUR = "no working detour"
    DANGEROUS_SETTINGS = "dangerous settings"
    PROBES_BLOCKED = "probes blocked"
    UNKNOWN_PATH = "unknown path"

    @property
    def label(self) -> str:
        """Its name on pages; the values are public and stay as they are."""
        return _LABELS.get(self, self.value.capitalize())


_LABELS = {
    FindingKind.NO_QUORUM: "No quorum",
    FindingKind.WRITES_REFUSED: "Writes failing",
    FindingKind.UNREACHED_LEADER: "Leader unreachable",
    FindingKind.NOT_ANSWERING: "Member unreachable",
    FindingKind.CUT_PATH: "Path down",
    FindingKind.DANGEROUS_SETTINGS: "Risky configuration",
}


@dataclass(frozen=True, slots=True)
class Variant:
    """Which protections against partial connectivity the members run with; ``None``: not known.

    Args:
        pre_vote: a member asks whether it could win before it raises its term; who hears a leader says no.
        check_quorum: a leader steps down when it no longer hears a quorum.
        sticky: a member that hears its leader ignores requests for votes. Where this is not known,
            ``check_quorum`` speaks for it: etcd has both or neither.
        election_timeout_ms: how long members wait for a leader before they call an election; the shortest if they
            differ.
    """

    pre_vote: bool | None = None
    check_quorum: bool | None = None
    sticky: bool | None = None
    election_timeout_ms: int | None = None

    @property
    def election_timeout_s(self) -> float:
        """The election timeout; if it is not known, the default of etcd and OVSDB."""
        return (self.election_timeout_ms or 1000) / 1000

    @property
    def is_sticky(self) -> bool | None:
        """Whether requests for votes are ignored while a leader is heard, as far as known."""
        return self.check_quorum if self.sticky is None else self.sticky


@dataclass(frozen=True, slots=True)
class Member:
    """One member as it tells of itself.

    Args:
        name: unique in its cluster; any Unicode.
        log: (term of the last entry, index of the last entry); ``None``: not known.
        term: its current term; ``None``: not known.
        leader: name of the member that it takes for the leader; ``None``: nobody.
        is_answering: whether it answered when asked last; silence is unknown, never down.
        refuses: why its clients cannot write though somebody leads, with what helps; empty: nothing is known of that.
    """

    name: str
    log: tuple[int, int] | None = None
    term: int | None = None
    leader: str | None = None
    is_answering: bool = True
    refuses: str = ""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A cluster at one moment.

    Args:
        members: one to nine voting members.
        paths: (from, to) -> state; a pair that is missing is unknown, one that names a stranger is ignored.
        rtt_ms: the longest round trip measured between two members; ``None``: not known.
        tells_leader: whether members say who leads; else nobody named does not mean that nobody leads.

    Raises:
        InvalidInputError: no member, more than nine, or two of one name.
    """

    members: tuple[Member, ...]
    paths: Mapping[Pair, PathState] = field(default_factory=dict)
    variant: Variant = Variant()
    rtt_ms: float | None = None
    tells_leader: bool = True

    def __post_init__(self) -> None:
        """Refuse what no cluster looks like."""
        if not 1 <= len(self.members) <= MAX_MEMBERS:
            raise InvalidInputError("members", f"must be 1 to {MAX_MEMBERS} members")
        if len(set(self.names)) < len(self.members):
            raise InvalidInputError("members", "must have different names")

    @property
    def names(self) -> tuple[str, ...]:
        """The members' names, in order."""
        return tuple(member.name for member in self.members)

    def path(self, start: str, end: str) -> PathState:
        """Return how packets fare from one member to another; to itself always up."""
        return PathState.UP if start == end else self.paths.get((start, end), PathState.UNKNOWN)


class EvidenceSource(StrEnum):
    """Where an observation comes from."""

    MEMBER = "member"
    PROBE = "probe"
    HISTORY = "history"

    @property
    def label(self) -> str:
        """Its name on pages."""
        return "Member status" if self is EvidenceSource.MEMBER else self.value.capitalize()


@dataclass(frozen=True, slots=True)
class Evidence:
    """An observation on which a finding rests, made at ``at_s`` in epoch seconds."""

    source: EvidenceSource
    says: str
    at_s: float

    @property
    def at(self) -> datetime:
        """When it was observed."""
        return datetime.fromtimestamp(self.at_s, UTC)


@dataclass(frozen=True, slots=True)
class Finding:
    """One thing that is wrong or may become so.

    Args:
        members: whom it concerns, in the order of the snapshot.
        pairs: paths (from, to) behind it; empty when no path is to blame.
        says: one or more whole sentences for an operator.
        heals_itself: whether it ends without anybody's hand while the network stays as it is; ``None``: not known.
        is_urgent: clients are refused now, or may be at any moment.
        evidence: what was observed; empty for a hypothetical cluster.
    """

    kind: FindingKind
    members: tuple[str, ...]
    pairs: tuple[Pair, ...]
    says: str
    heals_itself: bool | None
    is_urgent: bool
    evidence: tuple[Evidence, ...] = ()
