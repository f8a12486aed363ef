"""Issues and revokes the credentials of a deployed cluster's clients."""

import secrets
from collections.abc import Mapping
from typing import Any, Final

from apps.cluster.agent.server.spec import CLIENT_USER_PREFIX
from apps.cluster.models import ClusterKind, Deployment, DeploymentClient
from apps.cluster.services.certificates import Authority
from apps.cluster.services.clusters import Actor
from apps.cluster.services.deployments import authority_of, deployment_lock, deployment_publish
from apps.cluster.specs.deployments import connection_of, credentials_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record

CLIENTS_MAX: Final = 200


@recorded()
def client_issue(
    *,
    deployment: Deployment,
    name: str,
    prefix: str = "",
    is_read_only: bool = False,
    allows_nfs: bool = False,
    actor: Actor,
) -> DeploymentClient:
    """Create a client. With etcd it gets its own certificate, user and password.

    Raises:
        InvalidInputError: names the field.
    """
    deployment = deployment_lock(deployment)
    if deployment.clients.filter(name=name).exists():
        raise InvalidInputError("name", f"{deployment.name} already has a client {name}")
    if deployment.clients.count() >= CLIENTS_MAX:
        raise InvalidInputError("cluster", f"already has the maximum of {CLIENTS_MAX} clients")
    credentials: dict[str, Any] = {}
    if deployment.backend == ClusterKind.ETCD:
        credentials |= credentials_issue(authority_of(deployment), name)
        if next_ca := deployment.secrets.get("next_ca"):
            credentials["standby"] = credentials_issue(Authority(*next_ca), name)
    elif prefix or is_read_only:
        field = "prefix" if prefix else "is_read_only"
        raise InvalidInputError(
            field, "needs the backend etcd: all Raft clients share one key with full access"
        )
    client = deployment.clients.create(
        name=name, prefix=prefix, is_read_only=is_read_only, allows_nfs=allows_nfs, secrets=credentials
    )
    deployment_publish(deployment)
    return client


@recorded("client")
def client_update(*, client: DeploymentClient, fields: Mapping[str, Any], actor: Actor) -> DeploymentClient:
    """Change ``allows_nfs``. Other fields are part of the connection file, and may only repeat their value.

    Raises:
        InvalidInputError: names the field.
    """
    for name, value in fields.items():
        if name != "allows_nfs" and value != getattr(client, name):
            field = "cluster" if name == "deployment" else name
            raise InvalidInputError(field, "cannot be changed: add a client with another name")
    if fields.get("allows_nfs", client.allows_nfs) != client.allows_nfs:
        client.allows_nfs = fields["allows_nfs"]
        client.save(update_fields=["allows_nfs"])
        deployment_publish(deployment_lock(client.deployment))
    return client


@recorded("client")
def client_revoke(*, client: DeploymentClient, actor: Actor) -> None:
    """Delete a client. With etcd, this revokes its certificate and deletes its user."""
    deployment = deployment_lock(client.deployment)
    for certificate in (one["client_certificate"] for one in credentials_of(client)):
        deployment.revocations = authority_of(deployment).revocation_list(deployment.revocations, certificate)
        deployment.save(update_fields=["revocations"])
    client.delete()
    deployment_publish(deployment)


def credentials_issue(authority: Authority, name: str) -> dict[str, str]:
    """Return a new certificate, user and password for an etcd client."""
    certificate, key = authority.issue()
    user = f"{CLIENT_USER_PREFIX}{name}-{secrets.token_hex(4)}"
    return {
        "client_certificate": certificate,
        "client_key": key,
        "user": user,
        "password": secrets.token_hex(32),
    }


def connection_download(*, client: DeploymentClient, actor: Actor) -> dict[str, Any]:
    """Return a client's connection file, with an audit entry."""
    audit_record(actor=actor, action="cluster.client_download", subject=str(client), before=None, after=None)
    return connection_of(client)
