"""Requests snapshots of a deployed etcd cluster, and restores one."""

import time

from django.db import transaction

from apps.cluster.models import ClusterKind, Deployment
from apps.cluster.services.clusters import Actor
from apps.cluster.services.deployments import authority_of, deployment_lock, deployment_publish, member_add
from apps.cluster.specs.deployments import CLOSED, credentials_of, deployment_status
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.held import held_check
from nfvportal.portal.inventory.models import Device


@transaction.atomic
def snapshot_request(*, deployment: Deployment, actor: Actor) -> None:
    """Have every running member take a snapshot now.

    Raises:
        InvalidInputError: the backend has no snapshots.
    """
    deployment = deployment_lock(deployment)
    if deployment.backend != ClusterKind.ETCD:
        raise InvalidInputError("backend", "must be etcd for snapshots")
    deployment.snapshot_request = max(deployment.snapshot_request + 1, int(time.time()))
    deployment.save(update_fields=["snapshot_request"])
    devices_mark(member.device_id for member in deployment.members.all())
    audit_record(
        actor=actor, action="cluster.snapshot_request", subject=deployment.name, before=None, after=None
    )


@transaction.atomic
def snapshot_restore(
    *, deployment: Deployment, device: Device, snapshot: str, confirmation: str, actor: Actor
) -> None:
    """Found the cluster again from a snapshot on one device. The other devices join it as new, empty members.

    All members get new names, and so new directories: their old data stays.

    Raises:
        InvalidInputError: names the field.
    """
    deployment = deployment_lock(deployment)
    if confirmation != deployment.name:
        raise InvalidInputError("confirmation", f"must be the cluster's name, {deployment.name}")
    stored = {(one.device, one.name): one for one in deployment_status(deployment).snapshots}
    if (device, snapshot) not in stored:
        raise InvalidInputError("snapshot", f"is not among the snapshots that {device.name} has reported")
    if not stored[device, snapshot].is_reachable:
        raise InvalidInputError(
            "snapshot", f"is on {device.name}, whose agent is not reporting: choose another"
        )
    former = list(deployment.members.all())
    held_check(member.device_id for member in former)
    deployment.members.all().delete()
    deployment.generation += 1
    deployment.restore_count += 1
    for member in former:
        name = f"{member.device.name}+{deployment.generation}"
        member_add(deployment, member.device, member.address, name, actor)
        added = deployment.members.get(name=name)
        added.snapshots = member.snapshots
        if member.device == device:
            deployment.founders, deployment.restore_from = {name: member.address}, snapshot
            added.secrets |= {CLOSED: _without_clients(deployment)}
        added.save(update_fields=["snapshots", "secrets"])
    deployment.save(update_fields=["generation", "restore_count", "founders", "restore_from"])
    deployment_publish(deployment)
    after = {"device": device.name, "snapshot": snapshot}
    audit_record(
        actor=actor, action="cluster.snapshot_restore", subject=deployment.name, before=None, after=after
    )


def _without_clients(deployment: Deployment) -> str:
    """Return a revocation list that also names every client."""
    certificates = (
        one["client_certificate"] for client in deployment.clients.all() for one in credentials_of(client)
    )
    return authority_of(deployment).revocation_list(deployment.revocations, *certificates)
