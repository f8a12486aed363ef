"""What devices with members of clusters shall do: a function of the database, see ``inventory/desired.py``."""

from collections.abc import Collection, Iterator
from dataclasses import asdict
from typing import Any, Final

from django.db.models import F, Q
from django.template.defaultfilters import pluralize
from django.utils import timezone
from django.utils.crypto import salted_hmac

from apps.cluster.mapping import access_of, host_of, relays_in_force
from apps.cluster.models import Cluster, ClusterKind, ClusterMember, Deployment, Protection
from apps.cluster.specs.fallback import protection_spec
from apps.cluster.specs.prepared_relays import is_prepared_on
from apps.cluster.specs.repair_state import verify_request
from nfvportal.portal.demo.demo import is_demo
from nfvportal.portal.demo.services import lab_addresses
from nfvportal.portal.inventory.desired import Spec, Words
from nfvportal.portal.inventory.models import Device, Interface

ROLE: Final = "cluster.member"
# Members of several clusters may share their hosts: each cluster probes on a port of its own.
PORT_FIRST: Final = 4800
PORT_COUNT: Final = 200
# Answering status requests is most of what an idle etcd member costs.
DEMO_ASK_EVERY_S: Final = 2.0


def probe_port(cluster: Cluster) -> int:
    """Return the UDP port on which the agents of a cluster's members probe each other."""
    return cluster.fixed_probe_port or PORT_FIRST + cluster.pk % PORT_COUNT


def member_spec(device: Device) -> Spec | None:
    """Return the spec of ``cluster.member``: the clusters that have a member at an address of the device.

    A cluster whose members nobody knows yet is asked at the endpoint that people entered. Complexity: linear in the
    members of all clusters.
    """
    addresses = _addresses(Q(device=device))
    clusters = [
        spec
        for cluster in Cluster.objects.prefetch_related("members")
        if (spec := _cluster_spec(cluster, addresses))
    ]
    if not clusters:
        return None
    heirs = {
        str(member.cluster_id): member.member_id
        for member in ClusterMember.objects.filter(cluster__in=[spec["number"] for spec in clusters])
        .exclude(cluster__heir="")
        .filter(name=F("cluster__heir"))
    }
    ways = {
        cluster.pk: relays_in_force(cluster, timezone.now())
        for cluster in Cluster.objects.filter(pk__in=[spec["number"] for spec in clusters]).exclude(relays=[])
    }
    relays = {
        str(spec["number"]): {
            peer: over
            for (member, peer), over in ways[spec["number"]].items()
            if member == spec["member"] and {peer, over} <= spec["peers"].keys()
        }
        for spec in clusters
        if spec["number"] in ways and spec["member"]
    }
    names = {spec["number"]: spec["member"] for spec in clusters}
    verify = {
        str(cluster.pk): request
        for cluster in Cluster.objects.filter(pk__in=names).exclude(last_repair={})
        if (request := verify_request(cluster, names[cluster.pk]))
    }
    prepared = [
        cluster.pk
        for cluster in Cluster.objects.filter(pk__in=names, prepares_relays=True).exclude(automatic=[])
        if is_prepared_on(cluster, names[cluster.pk])
    ]
    # Agents of before know none of these.
    return {
        "clusters": clusters,
        **({"heirs": heirs} if heirs else {}),
        **({"relays": relays} if relays else {}),
        **({"verify": verify} if verify else {}),
        **({"prepared": prepared} if prepared else {}),
    }


def member_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``cluster.member`` in words."""
    if spec is None:
        return Words("Idle: no cluster has a member at an address of this device")
    names = dict(Cluster.objects.values_list("pk", "name"))
    told = ", ".join(names.get(one["number"], "a deleted cluster") for one in spec["clusters"])
    return Words(f"Monitors the local member of the cluster{pluralize(spec['clusters'])} {told}")


def switch_spec(device: Device) -> Spec | None:
    """Return the spec of ``cluster.switch``: the planned routes of every protected cluster that it is a switch of."""
    rows = Protection.objects.filter(specs__has_key=str(device.pk)).order_by("cluster_id")
    return {"clusters": [protection_spec(row, device) for row in rows]} if rows else None


def switch_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``cluster.switch`` in words."""
    if spec is None:
        return Words("Idle: no cluster has route protection on this switch")
    names = dict(Cluster.objects.values_list("pk", "name"))
    told = ", ".join(names.get(one["number"], "a deleted cluster") for one in spec["clusters"])
    return Words(f"Provides fast-failover routes for {told}")


def devices_of(cluster: Cluster) -> set[int]:
    """Return the devices at whose addresses the cluster has a member or an entered endpoint, and its switches."""
    switches = {
        int(key)
        for specs in Protection.objects.filter(cluster=cluster).values_list("specs", flat=True)
        for key in specs
    }
    hosts = {host_of(url) for url in cluster.endpoints}
    for member in cluster.members.all():
        hosts |= {member.address, host_of(member.url)}
    rows = Interface.objects.filter(device__roles__contains=[ROLE]).values_list("device_id", "addresses")
    near = {device_id for device_id, addresses in rows if hosts & {one.split("/")[0] for one in addresses}}
    assisting = Deployment.objects.filter(cluster=cluster, switch__isnull=False).values_list(
        "switch", flat=True
    )
    return near | switches | set(assisting)


def _addresses(where: Q) -> set[str]:
    rows = Interface.objects.filter(where).values_list("addresses", flat=True)
    return {address.split("/")[0] for addresses in rows for address in addresses}


def _cluster_spec(cluster: Cluster, addresses: Collection[str]) -> dict[str, Any] | None:
    members = list(cluster.members.all())
    own = next(_at(members, addresses), None)
    url = own.url if own else next((url for url in cluster.endpoints if host_of(url) in addresses), "")
    if not url:
        return None
    return {
        # Agents of before there were other kinds know none.
        **({} if cluster.kind == ClusterKind.ETCD else {"kind": cluster.kind}),
        **({"tries_writes": True} if cluster.tries_writes else {}),
        **({"ask_every_s": DEMO_ASK_EVERY_S} if is_demo() and host_of(url) in lab_addresses() else {}),
        "number": cluster.pk,
        "url": url,
        "access": {name: value for name, value in asdict(access_of(cluster)).items() if value},
        "member": own.name if own else "",
        "address": own.address if own else host_of(url),
        "port": probe_port(cluster),
        # All members get the same one, and nobody has to store it.
        "key": salted_hmac("cluster.member probes", str(cluster.pk), algorithm="sha256").hexdigest(),
        "peers": {one.name: one.address for one in members if own and one != own and one.address},
    }


def _at(members: Collection[ClusterMember], addresses: Collection[str]) -> Iterator[ClusterMember]:
    return (one for one in members if one.url and {one.address, host_of(one.url)} & {*addresses})
