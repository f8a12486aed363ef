"""The clients whose credentials the portal may deliver to network functions."""

from typing import Any

from apps.cluster.models import DeploymentClient
from apps.cluster.specs.deployments import connection_of


def nf_connection(name: str) -> dict[str, Any] | None:
    """Return the connection file of ``CLUSTER/CLIENT``, if an administrator made that client available to NFs."""
    cluster, _, client = name.rpartition("/")
    found = DeploymentClient.objects.filter(
        deployment__cluster__name=cluster, name=client, allows_nfs=True
    ).first()
    return connection_of(found) if found else None
