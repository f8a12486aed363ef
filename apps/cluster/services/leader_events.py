"""Publishes the events ``cluster.leader_changed`` and ``cluster.leader_lost``."""

import time
from collections.abc import Sequence
from typing import Any

from apps.cluster.agent.drivers.adapters import ADAPTERS
from apps.cluster.models import Cluster, ClusterMember
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.events.words import severity_of


def last_seen_leader(cluster: Cluster) -> str | None:
    """Return the leader at the last poll: empty if none was visible, ``None`` before the first poll."""
    return (cluster.leader_changes[-1][1] or "") if cluster.leader_changes else None


def leader_event_publish(cluster: Cluster, previous: str | None, members: Sequence[ClusterMember]) -> None:
    """Publish an event if ``last_seen_leader`` is no longer ``previous``."""
    leader = last_seen_leader(cluster)
    if leader == previous or not ADAPTERS[cluster.kind].tells_leader:
        return
    data: dict[str, Any] = {"cluster": cluster.name, "previous": previous or ""}
    responding = sum(not member.problem for member in members)
    if leader:
        name, data = "cluster.leader_changed", {**data, "leader": leader, "term": cluster.leader_term}
    elif previous or responding:
        name, data = "cluster.leader_lost", {**data, "responding": responding}
    else:  # a new cluster that has never responded
        return
    event_publish(type=name, at_s=time.time(), severity=severity_of(name), subject=cluster.name, data=data)
