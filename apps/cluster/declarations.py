"""The events, queries and rules that ``cluster`` offers. ``interfaces.py`` implements the queries."""

from dataclasses import replace

from nfvportal.plugins import PORTAL, EventType, Field, Query

CLUSTER = Field("string", "Name of the cluster.", suggestions="apps.cluster.interfaces:cluster_names")
PREVIOUS = Field("string", "The leader until now; empty if there was none.")
TERM = Field("integer", "The leader's Raft term.", is_optional=True)
MEMBER = {
    "name": Field("string", "Name of the member."),
    "is_responding": Field("boolean", "Whether it responded to the last poll."),
    "problem": Field("string", "Why it did not."),
}
HEALTH = {
    "name": CLUSTER,
    "state": Field("string", "The overall state.", choices=("up", "degraded", "down", "unknown")),
    "summary": Field("string", "The diagnosis, as on the cluster's page."),
    "leader": Field("string", "Null if there is no leader, or the state is unknown.", is_optional=True),
    "term": TERM,
    "members": Field("object", "All members.", fields=MEMBER, is_list=True),
}
REPAIR = {
    "cluster": CLUSTER,
    "repair": Field("string", "The repair.", choices=("transfer_leadership", "relay", "protect")),
    "message": Field("string", "Which members accept writes again, or the obstacle."),
}

EVENTS = {
    "cluster.repair_verified": EventType(
        "Cluster repair verified", "{cluster} is repaired. {message}", data=REPAIR, owner=PORTAL
    ),
    "cluster.repair_failed": EventType(
        "Cluster repair failed",
        "A repair of {cluster} failed. {message}",
        severity="warning",
        data=REPAIR,
        owner=PORTAL,
    ),
    "cluster.leader_changed": EventType(
        "Cluster leader changed",
        "{leader} is now the leader of {cluster}.",
        data={
            "cluster": CLUSTER,
            "leader": Field("string", "The new leader."),
            "previous": PREVIOUS,
            "term": TERM,
        },
        owner=PORTAL,
    ),
    "cluster.leader_lost": EventType(
        "Cluster leader lost",
        "{cluster} has no known leader; responding members: {responding}.",
        severity="warning",
        data={
            "cluster": CLUSTER,
            "previous": PREVIOUS,
            "responding": Field(
                "integer", "How many members respond. With 0, the cluster may only be unreachable."
            ),
        },
        owner=PORTAL,
    ),
}
QUERIES = {
    "cluster.health": Query(
        "apps.cluster.interfaces:health",
        "Cluster health",
        "Returns the state, leader and members of one cluster, or of all.",
        input={"cluster": replace(CLUSTER, is_optional=True)},
        output={"clusters": Field("object", "In order of name.", fields=HEALTH, is_list=True)},
    ),
}
RULES = {
    "hold-chains-without-leader": {
        "description": "Hold chain changes while a controller cluster has no leader. Choose the cluster first.",
        "event": "cluster.leader_lost",
        "conditions": [{"field": "cluster", "operator": "one_of", "value": []}],
        "group_by": ["cluster"],
        "action": "chains.hold_changes",
        "arguments": {"reason": "cluster {cluster} has no leader"},
        "cooldown_s": 0,
        "max_runs_per_hour": 1000,
        "undo_event": "cluster.leader_changed",
    },
}
