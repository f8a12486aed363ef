"""What adapters take and return, whatever kind of cluster they ask."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

# What a member answered, parsed but not checked; text: why it told nothing.
Told = Mapping[str, Any] | str
# What older agents report before their first poll.
NOT_POLLED = "it has not been polled yet"
# The problem of a member at whose address a server of another cluster responds.
STRAY = "a server of another cluster responds at its address"
# How the problem of a member starts when another member of the same cluster has taken its address.
REPLACED = "another member responds at its address"


@dataclass(frozen=True, slots=True)
class Access:
    """What opens a cluster; empty where it asks for nothing. Certificates and key are PEM."""

    ca_certificate: str = ""
    client_certificate: str = ""
    client_key: str = field(default="", repr=False)
    user: str = ""
    password: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class MemberReading:
    """A member of the cluster's list, with what it says of itself.

    Args:
        member_id: as the cluster's own tools show it.
        problem: why it does not answer, for an operator; empty: it answers.
        log_index: the newest entry of its log that it tells of.
        log_term: the term of that entry; ``None``: not told.
        leader_id: whom it takes for the leader; empty: nobody.
        address: where other members reach it, a host name or IP address.
        has_pre_vote: ``None``: not known.
        election_timeout_ms: how long it waits for a leader before it calls an election; ``None``: not known.
        hears: IDs of other members -> whether it hears them, as far as it says so.
        refuses: why its clients cannot write though somebody leads, with what helps; empty: nothing is known of that.
        peer_port: the TCP port on which other members connect to it; ``None``: not known.
        last_index: for a leader, the end of its log including uncommitted entries; ``None``: not known.
        shards: for software with several Raft groups, each group's name -> the ID of its leader; empty: it has none.
    """

    member_id: str
    name: str
    url: str
    is_learner: bool = False
    problem: str = ""
    term: int | None = None
    log_index: int | None = None
    log_term: int | None = None
    leader_id: str = ""
    address: str = ""
    has_pre_vote: bool | None = None
    election_timeout_ms: int | None = None
    hears: Mapping[str, bool] = field(default_factory=dict)
    refuses: str = ""
    peer_port: int | None = None
    last_index: int | None = None
    shards: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Answer:
    """What one member said, checked.

    Args:
        members: all that it knows of, itself included; none: it tells of nobody.
        leader_id: ``None``: it tells only whether it leads itself, and it does not.
        lists_all: whether ``members`` are all; else the lists of all members are merged.
        omits_unreachable: whether it does not reach the members that are missing in ``hears``.
        peer_ports: ID -> peer port, of nodes that it knows and that are not in ``members``.

    The others are as in ``MemberReading``.
    """

    cluster_id: str
    member_id: str
    members: tuple[MemberReading, ...]
    term: int | None = None
    log_index: int | None = None
    log_term: int | None = None
    leader_id: str | None = None
    has_pre_vote: bool | None = None
    election_timeout_ms: int | None = None
    hears: Mapping[str, bool] = field(default_factory=dict)
    refuses: str = ""
    lists_all: bool = True
    omits_unreachable: bool = False
    last_index: int | None = None
    shards: Mapping[str, str] = field(default_factory=dict)
    peer_ports: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Reading:
    """What was heard at one moment; no members: nobody told who they are. ``problems``: URL -> why it told nothing.

    ``observed_at_s``: URL -> when it responded, or when the failed request began, in epoch seconds.
    ``cluster_id``: the ID of the cluster that the members form; empty if none of them responded.
    """

    members: tuple[MemberReading, ...]
    problems: Mapping[str, str]
    observed_at_s: Mapping[str, float] = field(default_factory=dict, compare=False)
    cluster_id: str = ""


class RefusedError(Exception):
    """An endpoint that answers, but not what was asked; says why."""


def count_of(number: Any, limit: int = 2**63) -> int:
    """Return a number that the database can hold.

    Raises:
        ValueError: it is none, or not from 0 up to the limit.
    """
    value = int(number)
    if not 0 <= value < limit:
        raise ValueError(number)
    return value


def text_from(told: Any, length: int) -> str:
    """Return text of a stranger as the database takes it: no half characters, no zeros, not longer than this."""
    return str(told).encode(errors="replace").decode().replace("\0", "?")[:length]
