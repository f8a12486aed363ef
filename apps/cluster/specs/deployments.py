"""What is derived from a deployment: its members' specs, its clients' connection files, and its status."""

import re
from dataclasses import asdict, dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from django.db.models import QuerySet
from django.urls import reverse
from django.utils import timezone

from apps.cluster.agent.server.spec import ServerSpec
from apps.cluster.models import ClusterKind, Deployment, DeploymentClient, DeploymentMember, MemberReport
from apps.cluster.specs.p4 import SwitchStatus, switch_status
from nfvportal.portal.inventory.desired import Spec, Words
from nfvportal.portal.inventory.models import DesiredState, Device

SERVER_ROLE: Final = "cluster.server"
# In the secrets of a restore's founder: the revocation list that applies until its first revision is in force. It keeps
# clients out while the snapshot's users would reject them, which would end their watches.
CLOSED: Final = "revocations"
FRESH_FOR: Final = timedelta(seconds=15)
# Per release line, the first etcd without CVE-2026-33343, CVE-2026-44283 and CVE-2026-73499. 3.4 has none.
ETCD_FIXED: Final = ((3, 5, 33), (3, 6, 14), (3, 7, 1))


@dataclass(frozen=True, slots=True)
class StoredSnapshot:
    """A snapshot on a member's device. ``is_reachable``: the device's agent is reporting."""

    device: Device
    name: str
    taken_at: datetime
    size_bytes: int
    is_reachable: bool


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """A member's state as in ``Status``, or ``unknown`` without a recent report."""

    member: DeploymentMember
    state: str
    detail: str

    @property
    def snapshots(self) -> list[StoredSnapshot]:
        """The snapshots on its device, the newest first."""
        return [
            StoredSnapshot(
                self.member.device, name, datetime.fromtimestamp(at_s, UTC), size, self.state != "unknown"
            )
            for name, at_s, size in reversed(self.member.snapshots.get("files", ()))
        ]


@dataclass(frozen=True, slots=True)
class DeploymentStatus:
    """``is_ready``: all members run, and the last change is in force."""

    members: list[MemberStatus]
    is_ready: bool
    switch: SwitchStatus | None
    rotation: str = ""

    @property
    def snapshots(self) -> list[StoredSnapshot]:
        """The snapshots of all devices, the newest first."""
        found = [snapshot for member in self.members for snapshot in member.snapshots]
        return sorted(found, key=lambda snapshot: snapshot.taken_at, reverse=True)

    @property
    def lost(self) -> list[str]:
        """The devices whose members have failed, or do not report."""
        return [one.member.device.name for one in self.members if one.state in ("failed", "unknown")]

    @property
    def lacks_majority(self) -> bool:
        """Whether too few of the members that have joined are left."""
        voters = [one.member.device.name for one in self.members if one.member.has_joined]
        return 2 * len({*voters} & {*self.lost}) >= len(voters) > 0

    @property
    def snapshot_errors(self) -> list[str]:
        """Why devices cannot take or restore snapshots."""
        errors = ((one.member.device.name, one.member.snapshots.get("error")) for one in self.members)
        return [f"{name}: {error}" for name, error in errors if error]


def deployment_list() -> QuerySet[Deployment]:
    """Return all deployments with their clusters and members."""
    return Deployment.objects.select_related("cluster", "switch").prefetch_related("members__device")


def deployment_status(deployment: Deployment) -> DeploymentStatus:
    """Return the status as the agents report it."""
    members = [_member_status(member) for member in deployment.members.all()]
    is_ready = all(one.state == "running" and one.member.revision == deployment.revision for one in members)
    return DeploymentStatus(members, is_ready, switch_status(deployment), deployment.rotation)


def _member_status(member: DeploymentMember) -> MemberStatus:
    if SERVER_ROLE not in member.device.roles:
        return MemberStatus(member, "failed", f"the device has lost the role {SERVER_ROLE}: add it again")
    if member.reported_at and timezone.now() - member.reported_at < FRESH_FOR:
        return MemberStatus(member, member.state, member.detail)
    if not member.device.token_hash:
        return MemberStatus(member, "unknown", "the device is not enrolled")
    if DesiredState.objects.filter(device=member.device, role=SERVER_ROLE, applied_ok=False).exists():
        return MemberStatus(member, "unknown", "the agent rejected the role: update it on the device's page")
    return MemberStatus(member, "unknown", "the agent is not reporting")


def permission_warning(deployment: Deployment) -> str:
    """Return a warning if a member's etcd lets clients bypass their key prefix or read-only access, or may do so."""
    if deployment.backend != ClusterKind.ETCD:
        return ""
    reports = MemberReport.objects.filter(cluster=deployment.cluster_id)
    versions, affected = dict(reports.values_list("device", "told__version")), []
    for member in deployment.members.all():
        found = re.match(r"\d{1,4}\.\d{1,4}\.\d{1,4}", str(versions.get(member.device_id)))
        if not (found and _is_fixed(tuple(map(int, found[0].split("."))))):
            affected.append(f"{member.device.name} ({found[0] if found else 'version unknown'})")
    if not affected:
        return ""
    fixed = ", ".join(".".join(map(str, release)) for release in ETCD_FIXED)
    return (
        f"A hostile client can bypass its key prefix and read-only access in older versions of etcd. "
        f"This is fixed in {fixed} and later. Check {', '.join(affected)}."
    )


def _is_fixed(version: tuple[int, ...]) -> bool:
    return version >= next((fixed for fixed in ETCD_FIXED if fixed[:2] == version[:2]), ETCD_FIXED[-1])


def server_spec(device: Device) -> Spec | None:
    """Return the spec of ``cluster.server``."""
    # The revision is read before members and clients, so that it never labels an older state than its own.
    servers = [
        asdict(_server(deployment, member))
        for deployment in deployment_list().filter(members__device=device).order_by("pk")
        for member in deployment.members.all()
        if member.device_id == device.pk
    ]
    return {"servers": servers} if servers else None


def _server(deployment: Deployment, member: DeploymentMember) -> ServerSpec:
    clients = [
        {
            "user": login["user"],
            "password": login["password"],
            "prefix": client.prefix,
            "is_read_only": client.is_read_only,
        }
        for client in deployment.clients.all()
        for login in credentials_of(client)
    ]
    files = dict(member.secrets)
    revocations = files.pop(CLOSED, deployment.revocations)
    return ServerSpec(
        token=deployment.token,
        backend=deployment.backend,
        revision=deployment.revision,
        name=member.name,
        port=deployment.port,
        members={one.name: one.address for one in deployment.members.all()},
        founders=deployment.founders,
        has_joined=member.has_joined,
        offloads=deployment.offloads,
        revocations=revocations,
        certificates={"ca.crt": deployment.cluster.ca_certificate, **files},
        secret=deployment.secrets["secret"],
        clients=clients,
        has_switch=deployment.switch_id is not None,
        former_secrets=deployment.secrets.get("former_secrets", []),
        snapshot_every_s=60 * deployment.snapshot_minutes,
        snapshots_kept=deployment.snapshots_kept,
        snapshot_request=deployment.snapshot_request,
        restore_count=deployment.restore_count,
        restore_from=deployment.restore_from if member.name in deployment.founders else "",
    )


def credentials_of(client: DeploymentClient) -> list[dict[str, str]]:
    """Return the credentials of an etcd client's connection file, and during a rotation the other valid ones."""
    current = {name: value for name, value in client.secrets.items() if name != "standby"}
    return [one for one in (current, client.secrets.get("standby")) if one]


def server_summary(device: Device, spec: Spec | None) -> Words:
    """Describe the spec of ``cluster.server``."""
    if spec is None:
        return Words("Idle: no cluster is deployed on this device")
    rows = Deployment.objects.filter(members__device=device).values_list("cluster__name", "pk")
    pages = {name: reverse("cluster_deployment", args=[pk]) for name, pk in rows}
    return Words(f"Runs a member of {', '.join(pages) or 'a deleted cluster'}", pages)


def connection_of(client: DeploymentClient) -> dict[str, Any]:
    """Return a client's connection file, with its secrets."""
    deployment, cluster = client.deployment, client.deployment.cluster
    head = {"version": 1, "backend": deployment.backend, "cluster": cluster.name, "client": client.name}
    if deployment.backend == ClusterKind.RAFT:
        endpoints = [url.removeprefix("https://") for url in cluster.endpoints]
        return {**head, "endpoints": endpoints, "key": deployment.secrets["secret"]}
    return {
        **head,
        "endpoints": cluster.endpoints,
        "prefix": client.prefix,
        "is_read_only": client.is_read_only,
        "ca_certificate": cluster.ca_certificate,
        **credentials_of(client)[0],
    }
