"""The queries of ``declarations.py``."""

from collections.abc import Iterable
from typing import Any

from apps.cluster.models import Cluster
from apps.cluster.selectors import ClusterLine, cluster_line, cluster_list
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import Caller


def cluster_names() -> Iterable[str]:
    """Return the names to suggest in the rule editor."""
    return Cluster.objects.values_list("name", flat=True)


def health(caller: Caller, *, cluster: str | None) -> dict[str, Any]:
    """The query ``cluster.health``."""
    rows = cluster_list() if cluster is None else cluster_list().filter(name=cluster)
    if cluster is not None and not rows:
        raise InvalidInputError("cluster", f"there is no cluster {cluster!r}")
    return {"clusters": [_health(cluster_line(row)) for row in rows]}


def _health(line: ClusterLine) -> dict[str, Any]:
    return {
        "name": line.cluster.name,
        "state": line.state,
        "summary": line.sentence,
        "leader": line.cluster.leader if line.has_leader else None,
        "term": line.cluster.leader_term if line.has_leader else None,
        "members": [
            {"name": member.name, "is_responding": not member.problem, "problem": member.problem}
            for member in line.members
        ],
    }
