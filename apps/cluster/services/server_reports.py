"""Records what agents report about deployed members, and continues a rotation or a restore that waits for it."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from django.db import transaction
from django.utils import timezone

from apps.cluster.agent.server.spec import SNAPSHOTS_MAX
from apps.cluster.models import Deployment, DeploymentMember, Rotation
from apps.cluster.services.clusters import cluster_readings_forget, clusters_announce
from apps.cluster.services.rotation import rotation_advance
from apps.cluster.specs.deployments import CLOSED
from nfvportal.common.checks import list_of, number_of, object_of, text_of, whole_of
from nfvportal.portal.inventory.desired_states import devices_mark


def server_reports_store(*, device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Record the status of a device's own members, unless a newer one is stored."""
    for values in zip(*columns.values(), strict=True):
        member = _report_store(device_id, dict(zip(columns, values, strict=True)))
        if member and member.deployment.restore_count and member.name in member.deployment.founders:
            cluster_readings_forget(member.deployment.cluster)  # the restored cluster has another ID
    rotating = Deployment.objects.filter(members__device=device_id).exclude(
        rotation__in=("", Rotation.CLIENTS)
    )
    for deployment in rotating:
        rotation_advance(deployment=deployment)


@transaction.atomic
def _report_store(device_id: int, row: Mapping[str, Any]) -> DeploymentMember | None:
    """Return the member if it has just joined."""
    members = DeploymentMember.objects.select_for_update(of=("self",)).filter(device=device_id)
    member = members.filter(deployment__token=row["token"], name=row["name"]).first()
    at = min(datetime.fromtimestamp(number_of("at_s", row["at_s"], 0, 1e11), UTC), timezone.now())
    if member is None or (member.reported_at and member.reported_at >= at):
        return None
    status = {
        "state": text_of("state", row["state"], 20),
        "detail": text_of("detail", row["detail"][:500], 500),
        "revision": whole_of("revision", row["revision"], 0, 2**62),
        "voter_count": whole_of("voter_count", row["voter_count"], 0, 1000),
        "has_joined": member.has_joined or row["state"] == "running",
        "snapshots": _snapshots(row["snapshots"]) if row.get("snapshots") else {},
    }
    DeploymentMember.objects.filter(pk=member.pk).update(reported_at=at, **status)
    if any(getattr(member, name) != value for name, value in status.items()):
        clusters_announce()
    if status["revision"] and CLOSED in member.secrets:
        del member.secrets[CLOSED]
        member.save(update_fields=["secrets"])
        devices_mark([device_id])
    if status["has_joined"] == member.has_joined:
        return None
    devices_mark([device_id])
    return member


def _snapshots(sent: object) -> dict[str, Any]:
    report = object_of("snapshots", sent)
    files = [
        [text_of("name", name, 100), number_of("at_s", at_s, 0, 1e11), whole_of("size", size, 0, 2**62)]
        for name, at_s, size in list_of("files", report["files"][-SNAPSHOTS_MAX:], 0, SNAPSHOTS_MAX)
    ]
    return {"files": files, "error": text_of("error", report["error"][:500], 500)}
