"""The clusters of the lab, added as an operator would. Safe to repeat."""

from typing import Final

from django.contrib.auth.models import AnonymousUser

from apps.cluster.models import Cluster
from apps.cluster.services.clusters import cluster_save
from apps.cluster.services.deployments import deployment_create
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.inventory.seeds import seed_once

# The cluster on which game days run.
NAME: Final = "control"
# TABLE: cluster -> its first member, from which all others are discovered.
FIRST_MEMBERS: Final = {NAME: "ctl-1", "quorum": "etcd-1"}
PORT: Final = 2379
ASSISTED, P4_SWITCH = "assisted", "p4-switch"
RAFT_MEMBERS: Final = tuple(f"raft-{number}" for number in range(1, 6))


def seed_demo() -> None:
    """Add each cluster once, if the inventory has its first member."""
    _seed_assisted()
    for name, member in FIRST_MEMBERS.items():
        interface = Interface.objects.filter(device__name=member).exclude(addresses=[]).first()
        if interface is None or not seed_once(f"cluster.cluster:{name}"):
            continue
        if not Cluster.objects.filter(name=name).exists():
            address = interface.addresses[0].split("/")[0]
            cluster = Cluster(name=name, endpoints=[f"http://{address}:{PORT}"], tries_writes=True)
            cluster_save(cluster=cluster, secrets={}, actor=AnonymousUser())


def _seed_assisted() -> None:
    devices = Device.objects.filter(site__name="p4").in_bulk([P4_SWITCH, *RAFT_MEMBERS], field_name="name")
    if len(devices) <= len(RAFT_MEMBERS) or not seed_once(f"cluster.cluster:{ASSISTED}"):
        return
    if not Cluster.objects.filter(name=ASSISTED).exists():
        members = [{"device": devices[name]} for name in RAFT_MEMBERS]
        deployment_create(
            name=ASSISTED, backend="raft", members=members, switch=devices[P4_SWITCH], actor=AnonymousUser()
        )
