"""Deploys clusters on devices, changes their members, and records what their agents report."""

import secrets
import time
from collections.abc import Collection, Mapping, Sequence
from itertools import count
from typing import Any, Final

from apps.cluster.agent.server.spec import PEER_NAME, SERVERS_MAX
from apps.cluster.models import Cluster, ClusterKind, Deployment, DeploymentMember
from apps.cluster.services.certificates import Authority
from apps.cluster.services.clusters import Actor, cluster_delete, cluster_save, clusters_announce
from apps.cluster.services.p4_switches import switch_assign
from apps.cluster.specs import ROLE
from apps.cluster.specs.deployments import SERVER_ROLE, deployment_list, deployment_status
from nfvportal.common.checks import choice_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.held import held_check
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import fields_save

ROLES: Final = (SERVER_ROLE, ROLE)
MEMBERS_MIN: Final = 3
MEMBERS_MAX: Final = 7
DEFAULT_PORTS: Final = {"etcd": 2379, "raft": 4750}
BACKENDS: Final = [(name, ClusterKind(name).label) for name in DEFAULT_PORTS]
OFFLOADS: Final = ("copies", "quorum")
FIXED: Final = ("name", "backend", "port", "offloads")
SETTINGS: Final = ("is_protected", "snapshot_minutes", "snapshots_kept")
# Each has a ``device``, and optionally an ``address``.
Members = Sequence[Mapping[str, Any]]


@recorded()
def deployment_create(
    *,
    name: str,
    members: Members,
    backend: str = "etcd",
    port: int | None = None,
    offloads: Collection[str] | None = None,
    is_protected: bool = True,
    tries_writes: bool = False,
    switch: Device | None = None,
    actor: Actor,
    **snapshot_settings: int,
) -> Deployment:
    """Start a cluster on devices, which get the roles that they need, and monitor it.

    Raises:
        InvalidInputError: names the field.
    """
    is_etcd = backend == ClusterKind.ETCD
    if is_etcd and offloads:
        raise InvalidInputError("offloads", "must be empty: only the backend raft has kernel offloads")
    if offloads is None:
        offloads = () if is_etcd else ("quorum",)
    addresses = _addresses(members, {})
    held_check(device.pk for device in addresses)
    port = port or next(one for one in count(DEFAULT_PORTS[backend], 2) if not _port_user(addresses, one))
    authority, secret = Authority.create(), secrets.token_hex(32)
    certificate, key = authority.issue()
    cluster = Cluster(
        name=name,
        kind=backend,
        endpoints=_endpoints(addresses, port),
        ca_certificate=authority.certificate,
        client_certificate=certificate,
        user="root" if is_etcd else "",
        tries_writes=tries_writes,
    )
    deployment = Deployment.objects.create(
        cluster=cluster_save(cluster=cluster, secrets={"client_key": key, "password": secret}, actor=actor),
        port=port,
        offloads=sorted(set(offloads)),
        is_protected=is_protected,
        token=f"{name}-{secrets.token_hex(4)}",
        founders={device.name: address for device, address in addresses.items()},
        revocations=authority.revocation_list(),
        secrets={"ca_key": authority.key, "secret": secret},
        **snapshot_settings,
    )
    for device, address in addresses.items():
        member_add(deployment, device, address, device.name, actor)
    switch_assign(deployment, switch, actor)
    deployment_publish(deployment)
    return deployment


@recorded("deployment")
def deployment_update(*, deployment: Deployment, fields: Mapping[str, Any], actor: Actor) -> Deployment:
    """Change ``members``, ``switch``, ``tries_writes`` or ``SETTINGS``. Other fields may only repeat their value.

    Raises:
        InvalidInputError: names the field.
    """
    deployment = deployment_lock(deployment)
    for name in FIXED:
        if name in fields and fields[name] != getattr(deployment, name):
            raise InvalidInputError(name, "cannot be changed after deployment")
    for name in fields.keys() & SETTINGS:
        setattr(deployment, name, fields[name])
    deployment.save(update_fields=SETTINGS)
    devices_mark(member.device_id for member in deployment.members.all())
    if fields.get("tries_writes", deployment.tries_writes) != deployment.tries_writes:
        if deployment.backend != ClusterKind.ETCD:
            raise InvalidInputError("tries_writes", "must be off: the write probe supports only etcd")
        deployment.cluster.tries_writes = fields["tries_writes"]
        deployment.cluster.save(update_fields=["tries_writes"])
    if "members" in fields:
        _members_set(deployment, fields["members"], None, actor)
    switch_assign(deployment, fields.get("switch", deployment.switch), actor)
    return deployment_list().get(pk=deployment.pk)


@recorded("deployment")
def member_replace(
    *, deployment: Deployment, member: Device, device: Device, address: str = "", actor: Actor
) -> Deployment:
    """Replace the member on one device by an empty one on ``device``, which may be the same.

    Raises:
        InvalidInputError: names the field.
    """
    deployment = deployment_lock(deployment)
    devices = [row.device for row in deployment.members.all()]
    choice_of("member", member.name, (one.name for one in devices))
    others = [{"device": one} for one in devices if one != member]
    _members_set(deployment, [*others, {"device": device, "address": address}], member, actor)
    return deployment_list().get(pk=deployment.pk)


@recorded("deployment", deletes=True)
@recorded(lambda deployment, **_: [deployment.cluster])  # while it does not count as a monitored one
def deployment_delete(*, deployment: Deployment, actor: Actor) -> None:
    """Stop the members and delete the cluster from the portal. The data stays on the devices.

    Raises:
        InvalidInputError: it is protected.
    """
    deployment = deployment_lock(deployment)
    if deployment.is_protected:
        raise InvalidInputError(
            "is_protected", f"must be set to false before {deployment.name} can be deleted"
        )
    devices_mark([deployment.switch_id, *(member.device_id for member in deployment.members.all())])
    deployment.delete()
    cluster_delete(cluster=deployment.cluster, actor=actor)


def deployment_lock(deployment: Deployment) -> Deployment:
    """Return the current row, locked until the transaction ends."""
    return deployment_list().select_for_update(of=("self",)).get(pk=deployment.pk)


def deployment_publish(deployment: Deployment) -> None:
    """Send a new revision to the members. It follows the clock, so that it also grows after a database restore."""
    deployment.revision = max(deployment.revision + 1, int(time.time()))
    deployment.save(update_fields=["revision"])
    devices_mark(deployment.members.values_list("device", flat=True))
    clusters_announce()


def authority_of(deployment: Deployment) -> Authority:
    """Return the CA that issues certificates. During a rotation, the cluster trusts another one too."""
    stored = deployment.secrets
    return Authority(stored.get("ca_certificate", deployment.cluster.ca_certificate), stored["ca_key"])


def member_certificates(deployment: Deployment, address: str) -> dict[str, str]:
    """Return new certificates and keys for a member, by file name."""
    authority, files = authority_of(deployment), {}
    files["server.crt"], files["server.key"] = authority.issue(address=address)
    files["peer.crt"], files["peer.key"] = authority.issue(address=address, common_name=PEER_NAME)
    return files


def _members_set(deployment: Deployment, members: Members, replaced: Device | None, actor: Actor) -> None:
    rows = list(deployment.members.all())
    addresses = _addresses(members, {row.device: row.address for row in rows})
    kept = {row.device for row in rows if addresses.get(row.device) == row.address and row.device != replaced}
    if len(kept) == len(rows) == len(addresses):
        return
    if deployment.backend != ClusterKind.ETCD:
        raise InvalidInputError("members", "can be changed only with the backend etcd")
    quorum_check(deployment, kept)
    held_check(device.pk for device in addresses)
    devices_mark(row.device_id for row in rows)
    deployment.members.exclude(device__in=kept).delete()
    deployment.generation += 1
    deployment.save(update_fields=["generation"])
    for device, address in addresses.items():
        if device not in kept:
            member_add(deployment, device, address, f"{device.name}+{deployment.generation}", actor)
    # Not by ``cluster_save``, for which other endpoints mean another cluster.
    Cluster.objects.filter(pk=deployment.cluster_id).update(endpoints=_endpoints(addresses, deployment.port))
    deployment_publish(deployment)


def quorum_check(deployment: Deployment, kept: Collection[Device]) -> None:
    """A former member stops at once, so those that stay must be a majority of all that may have a vote."""
    members = deployment_status(deployment).members
    running = [one.member for one in members if one.state == "running" and one.member.device in kept]
    voter_count = sum(
        one.member.has_joined or one.state == "joining" or one.member.name in deployment.founders
        for one in members
    )
    # Members also count those whose removal is still pending.
    quorum = max([voter_count, *(member.voter_count for member in running)]) // 2 + 1
    if len(running) < quorum:
        names = ", ".join(member.device.name for member in running) or "none"
        raise InvalidInputError(
            "members",
            f"must keep {quorum} running members for a quorum, but would keep: {names}. "
            "Restart or replace failed members first, one at a time. If a majority is lost, restore a snapshot",
        )


def member_add(deployment: Deployment, device: Device, address: str, name: str, actor: Actor) -> None:
    """Add an empty member, and give its device the roles."""
    device = Device.objects.select_for_update().get(pk=device.pk)
    if other := _port_user([device], deployment.port):
        raise InvalidInputError("port", f"{deployment.port} overlaps the ports of {other}")
    if DeploymentMember.objects.filter(device=device).count() >= SERVERS_MAX:
        raise InvalidInputError("members", f"{device.name} already runs the maximum of {SERVERS_MAX} members")
    fields_save(entity=device, fields={"roles": list(dict.fromkeys([*device.roles, *ROLES]))}, actor=actor)
    files = member_certificates(deployment, address)
    DeploymentMember.objects.create(
        deployment=deployment, device=device, name=name, address=address, secrets=files
    )


def _addresses(members: Members, current: Mapping[Device, str]) -> dict[Device, str]:
    if not MEMBERS_MIN <= len(members) <= MEMBERS_MAX:
        raise InvalidInputError("members", f"must be {MEMBERS_MIN} to {MEMBERS_MAX} devices")
    addresses = {
        row["device"]: _address(row["device"], row.get("address", ""), current.get(row["device"], ""))
        for row in members
    }
    if len(set(addresses.values())) < len(members):
        raise InvalidInputError("members", "must not repeat a device or an address")
    return addresses


def _address(device: Device, given: str, current: str) -> str:
    """Return a member's address. Any is accepted for a device whose addresses are not known yet."""
    if current and given in ("", current):
        return current
    rows = device.interfaces.values_list("addresses", flat=True)
    known = sorted({address.partition("/")[0] for row in rows for address in row if ":" not in address})
    if given and (given in known or not known):
        return given
    if not given and len(known) == 1:
        return str(known[0])
    needed = (
        f"one of its IPv4 addresses: {', '.join(known)}" if known else "an IPv4 address: none is known yet"
    )
    raise InvalidInputError("members", f"{device.name} must be listed with {needed}")


def _port_user(devices: Collection[Device], port: int) -> DeploymentMember | None:
    """Return a member on one of the devices whose two ports overlap those that start at ``port``."""
    rows = DeploymentMember.objects.filter(
        device__in=list(devices), deployment__port__range=(port - 1, port + 1)
    )
    return rows.first()


def _endpoints(addresses: Mapping[Device, str], port: int) -> list[str]:
    return sorted(f"https://{address}:{port}" for address in addresses.values())
