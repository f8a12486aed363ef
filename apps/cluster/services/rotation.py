"""Replaces the CA, all certificates and all passwords of a deployed etcd cluster while it serves clients.

Each step waits until the deployment is ready, so at most one member restarts at a time. A member restarts when its
CAs change: it keeps the former ones as ``ca.crt`` in its own secrets until it is its turn.
"""

import json
import secrets

from django.db import transaction
from django.utils import timezone

from apps.cluster.mapping import access_of
from apps.cluster.models import ClusterKind, Deployment, Rotation
from apps.cluster.services.certificates import Authority
from apps.cluster.services.clusters import Actor
from apps.cluster.services.deployment_clients import credentials_issue
from apps.cluster.services.deployments import (
    authority_of,
    deployment_lock,
    deployment_publish,
    member_certificates,
)
from apps.cluster.specs.deployments import credentials_of, deployment_status
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import seal
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.held import held_check


@transaction.atomic
def rotation_start(*, deployment: Deployment, actor: Actor) -> None:
    """Make the members trust a new CA, and issue new credentials to all clients. The old ones keep working.

    Raises:
        InvalidInputError: says why not now.
    """
    deployment = deployment_lock(deployment)
    if deployment.backend != ClusterKind.ETCD:
        raise InvalidInputError("backend", "must be etcd for a rotation")
    if deployment.rotation:
        raise InvalidInputError("", f"a rotation is under way. {Rotation(deployment.rotation).label}")
    held_check(member.device_id for member in deployment.members.all())
    _require_ready(deployment)
    old, new = authority_of(deployment), Authority.create()
    deployment.secrets |= {"ca_certificate": old.certificate, "next_ca": [*new]}
    _trust(deployment, old.certificate + new.certificate)
    for client in deployment.clients.all():
        client.secrets |= {"standby": credentials_issue(new, client.name)}
        client.save(update_fields=["secrets"])
    _enter(deployment, Rotation.TRUSTING)
    audit_record(
        actor=actor, action="cluster.rotation_start", subject=deployment.name, before=None, after=None
    )


@transaction.atomic
def rotation_finish(*, deployment: Deployment, actor: Actor) -> None:
    """Withdraw all old credentials.

    Raises:
        InvalidInputError: says why not now.
    """
    deployment = deployment_lock(deployment)
    if deployment.rotation != Rotation.CLIENTS:
        stage = Rotation(deployment.rotation).label if deployment.rotation else "Start one first."
        raise InvalidInputError("", f"no rotation is waiting to be finished. {stage}")
    _require_ready(deployment)
    for member in deployment.members.all():
        member.secrets = member_certificates(deployment, member.address)
        member.save(update_fields=["secrets"])
    for client in deployment.clients.all():
        client.secrets = credentials_of(client)[0]
        client.save(update_fields=["secrets"])
    deployment.secrets |= {"secret": secrets.token_hex(32), "former_secrets": [deployment.secrets["secret"]]}
    _monitor_with(deployment, access_of(deployment.cluster).client_key)
    _enter(deployment, Rotation.REISSUING)
    audit_record(
        actor=actor, action="cluster.rotation_finish", subject=deployment.name, before=None, after=None
    )


@transaction.atomic
def rotation_advance(*, deployment: Deployment) -> None:
    """Take the next step, if the last one is in force."""
    deployment = deployment_lock(deployment)
    stage = deployment.rotation
    if stage in ("", Rotation.CLIENTS) or not deployment_status(deployment).is_ready:
        return
    if member := next((one for one in deployment.members.all() if "ca.crt" in one.secrets), None):
        del member.secrets["ca.crt"]
        member.save(update_fields=["secrets"])
        _enter(deployment, stage)
    elif stage == Rotation.TRUSTING:
        _issue_with_new_ca(deployment)
        _enter(deployment, Rotation.CLIENTS)
    elif stage == Rotation.REISSUING:
        _trust(deployment, deployment.secrets.pop("ca_certificate"))
        del deployment.secrets["former_secrets"]
        _enter(deployment, Rotation.RETIRING)
    else:
        deployment.rotated_at = timezone.now()
        _enter(deployment, "")


def _require_ready(deployment: Deployment) -> None:
    if not deployment_status(deployment).is_ready:
        raise InvalidInputError(
            "", "the deployment must be ready: wait for the last change, or replace lost members"
        )
    # Agents that report snapshots also restart their member when its CAs change.
    if outdated := [member.device.name for member in deployment.members.all() if not member.snapshots]:
        raise InvalidInputError("members", f"must have current agents: update {', '.join(outdated)}")


def _trust(deployment: Deployment, certificates: str) -> None:
    for member in deployment.members.all():
        member.secrets |= {"ca.crt": deployment.cluster.ca_certificate}
        member.save(update_fields=["secrets"])
    deployment.cluster.ca_certificate = certificates
    deployment.cluster.save(update_fields=["ca_certificate"])


def _issue_with_new_ca(deployment: Deployment) -> None:
    new = Authority(*deployment.secrets.pop("next_ca"))
    deployment.secrets |= {"ca_certificate": new.certificate, "ca_key": new.key}
    for client in deployment.clients.all():
        old, standby = credentials_of(client)
        client.secrets = {**standby, "standby": old}
        client.save(update_fields=["secrets"])
    deployment.cluster.client_certificate, key = new.issue()
    _monitor_with(deployment, key)


def _monitor_with(deployment: Deployment, key: str) -> None:
    cluster = deployment.cluster
    cluster.secrets_sealed = seal(json.dumps({"client_key": key, "password": deployment.secrets["secret"]}))
    cluster.save(update_fields=["client_certificate", "secrets_sealed"])


def _enter(deployment: Deployment, stage: str) -> None:
    deployment.rotation = stage
    deployment.save(update_fields=["secrets", "rotation", "rotated_at"])
    deployment_publish(deployment)
