"""Stores what members reported, in the order in which it was observed, and tracks whether their logs advance."""

from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Final

from apps.cluster.agent.drivers.values import MemberReading, Reading
from apps.cluster.models import Cluster, ClusterMember

LISTED: Final = ("url", "is_learner", "address")
REPORTED: Final = ("term", "log_index", "log_term", "last_index", "has_pre_vote", "election_timeout_ms")
STORED: Final = (
    *LISTED, *REPORTED, "name", "problem", "leader", "refuses", "hears", "answered_at", "observed_at", "behind_since",
    "shards",
)  # fmt: skip


def members_store(cluster: Cluster, reading: Reading, now: datetime, *, is_overtaken: bool) -> None:
    """Update the members of a locked cluster. One that does not respond keeps its last status.

    Args:
        is_overtaken: another reading was stored while this one was taken, so its member list may be the older.
    """
    rows = {row.member_id: row for row in cluster.members.all()}
    if reading.members and not (is_overtaken and rows):
        rows = _listed_rows(cluster, reading.members, rows)
    names = {member_id: row.name for member_id, row in rows.items()}
    members = reading.members or [
        MemberReading(
            row.member_id, row.name, row.url, problem=reading.problems.get(row.url, "no member lists it")
        )
        for row in rows.values()
    ]
    for member in members:
        if row := rows.get(member.member_id):
            at_s = reading.observed_at_s.get(member.url)
            at = now if at_s is None else min(now, datetime.fromtimestamp(at_s, UTC))
            # An agent's report takes time to arrive: it still replaces a failure that the portal noted meanwhile.
            stored_at = row.observed_at if is_overtaken else row.answered_at
            # A stored time in the future means that the clock was set back.
            if stored_at is None or at >= stored_at or stored_at > now:
                _status_set(row, member, at, names)
    _lag_note([*rows.values()])
    for row in rows.values():
        row.save(update_fields=STORED if row.pk else None)


def _listed_rows(
    cluster: Cluster, members: Sequence[MemberReading], known: Mapping[str, ClusterMember]
) -> dict[str, ClusterMember]:
    """Return a row for each member of the cluster's own list, and delete the others."""
    count, rows = Counter(member.name for member in members), {}
    for member in members:
        row = known.get(member.member_id) or ClusterMember(cluster=cluster, member_id=member.member_id)
        row.name = member.name if count[member.name] == 1 else f"{member.name} ({member.member_id})"
        for field in LISTED:
            setattr(row, field, getattr(member, field))
        rows[member.member_id] = row
    if removed := known.keys() - rows.keys():
        cluster.members.filter(member_id__in=removed).delete()
    return rows


def _status_set(row: ClusterMember, member: MemberReading, at: datetime, names: Mapping[str, str]) -> None:
    row.problem, row.observed_at = member.problem[:500], at
    if member.problem:
        return
    if member.log_index != row.log_index:
        row.behind_since = None
    for field in REPORTED:
        setattr(row, field, getattr(member, field))
    row.leader, row.refuses = names.get(member.leader_id, member.leader_id), member.refuses[:500]
    row.hears = {names.get(peer, peer): heard for peer, heard in member.hears.items()}
    row.shards = {shard: names.get(leader, leader) for shard, leader in member.shards.items()}
    row.answered_at = at


def _lag_note(rows: Sequence[ClusterMember]) -> None:
    """Note since when each member's leader is known to have entries that the member has not committed."""
    responding = {row.name: row for row in rows if not row.problem}
    for row in rows:
        leader = None if row.problem else responding.get(row.leader)
        if leader is None or (row.log_index or 0) >= (leader.last_index or 0):
            row.behind_since = None
        elif row.behind_since is None and row.answered_at and leader.answered_at:
            row.behind_since = max(row.answered_at, leader.answered_at)
