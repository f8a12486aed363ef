"""What the association engine says: subflows, evidence, connections, changes and alarms. Values only."""

from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple


class FlowKey(NamedTuple):
    """A subflow's 4-tuple, as written by people; the lower (address, port) as numbers comes first.

    Who opened the subflow is in ``Subflow.is_a_client``, since a sample need not show it.
    """

    a: str
    a_port: int
    b: str
    b_port: int


class EvidenceKind(StrEnum):
    """Tests that join a subflow to a connection, strongest first; docs/mptcp/association.md lists T1 to T8."""

    TOKEN = "token"  # noqa: S105  # T1: MP_JOIN names the token of the connection's key, or two joins the same one
    KEY = "key"  # T2
    IDSN = "idsn"  # T3: the first DSN follows from the key
    DATA_FIN = "data_fin"  # T4
    BOTH_SPACES = "both_spaces"  # T5
    ONE_SPACE_64 = "one_space_64"  # T6
    ALIGNED_32 = "aligned_32"  # T7
    EQUAL_32 = "equal_32"  # T6 at 32 bit, where a direction stands still
    COVERAGE = "coverage"  # T8: speaks of completeness, never of identity


# Who joins by a token proves to the server that it knows both keys. Numbers of one direction, and keys, may be chosen
# by one end alone: they join as long as nothing speaks against them, and never block by themselves.
HARD: frozenset[EvidenceKind] = frozenset({EvidenceKind.TOKEN})


class Evidence(NamedTuple):
    """Why a subflow belongs to its connection."""

    kind: EvidenceKind
    subflow: int  # the one that joined
    other: int | None  # the sibling it was tested against; None: the connection's aggregate
    false_probability: float  # that this test holds by chance, given the numbers in play, 0..1
    words: str  # one sentence an operator understands, with the figures
    at_s: float  # when it was found


class SubflowState(StrEnum):
    """Where a subflow is in its life."""

    ACTIVE = "active"
    CLOSED = "closed"  # FIN, RST, MP_TCPRST or REMOVE_ADDR was seen
    IDLE = "idle"  # nothing for the idle time; still known


class Subflow(NamedTuple):
    """One subflow; numbers are per direction, a to b first."""

    id: int  # stable within an association domain
    flow: FlowKey
    epoch: int  # counts reuses of the 4-tuple, from 0
    state: SubflowState
    is_a_client: bool | None  # whether ``flow.a`` opened it; None when that was not seen
    first_s: float
    last_s: float
    packet_count: int
    seen_by: tuple[int, ...]  # observation points, sorted
    dsn_low: tuple[int | None, int | None]  # lowest data sequence number, unwrapped; None: unseen
    dsn_high: tuple[int | None, int | None]  # highest
    same_as: int | None = None  # the subflow that it is, seen on the other side of an address translation


class Fallback(NamedTuple):
    """When a connection went on as plain TCP, and why, in words."""

    at_s: float
    words: str


@dataclass(frozen=True, slots=True)
class Connection:
    """Subflows that belong together."""

    id: int  # stable; after a merge the older one's id stays
    subflows: tuple[Subflow, ...]
    evidence: tuple[Evidence, ...]
    confidence: float  # probability that all subflows belong together, 0..1
    is_blockable: bool  # each joined by hard evidence or by both spaces: a verdict asks for that
    is_ended: bool
    coverage: tuple[float | None, float | None]  # share of its bytes that these carried, per direction
    tokens: tuple[int, ...]  # of its keys, the client's first; a join names one
    first_s: float
    last_s: float
    fallback: Fallback | None = None  # None where it stayed, as far as was seen, Multipath TCP


class ChangeKind(StrEnum):
    """What can happen to connections, as subscribers are told."""

    CONNECTION_FOUND = "connection_found"
    SUBFLOW_JOINED = "subflow_joined"
    SUBFLOW_LEFT = "subflow_left"
    CONNECTION_ENDED = "connection_ended"
    CONNECTIONS_MERGED = "connections_merged"
    CONNECTION_SPLIT = "connection_split"
    ALARM = "alarm"


class AlarmKind(StrEnum):
    """What deserves an operator's eye."""

    JOIN_FLOOD = "join_flood"
    KEY_CHANGE = "key_change"
    DUPLICATE_ADD_ADDR = "duplicate_add_addr"
    FALSE_MERGE_SUSPECTED = "false_merge_suspected"


class Change(NamedTuple):
    """One thing that happened."""

    kind: ChangeKind
    at_s: float
    connection: int  # id it happened to
    other: int | None = None  # merged into it or split from it; or what a subflow that joined was alone
    subflow: int | None = None  # id, where one joined or left
    alarm: AlarmKind | None = None
    words: str = ""
