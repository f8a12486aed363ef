"""The etcd clusters of the lab, added as an operator would. Safe to repeat."""

from typing import Final

from django.contrib.auth.models import AnonymousUser

from apps.cluster.models import Cluster
from apps.cluster.services.clusters import cluster_save
from nfvportal.inventory.models import Interface
from nfvportal.inventory.seeds import seed_once

# The cluster on which game days run.
NAME: Final = "control"
# TABLE: cluster -> its first member, from which all others are discovered.
FIRST_MEMBERS: Final = {NAME: "ctl-1", "quorum": "etcd-1"}
PORT: Final = 2379


def seed_demo() -> None:
    """Add each cluster once, if the inventory has its first member."""
    for name, member in FIRST_MEMBERS.items():
        interface = Interface.objects.filter(device__name=member).exclude(addresses=[]).first()
        if interface is None or not seed_once(f"cluster.cluster:{name}"):
            continue
        if not Cluster.objects.filter(name=name).exists():
            address = interface.addresses[0].split("/")[0]
            cluster = Cluster(name=name, endpoints=[f"http://{address}:{PORT}"], tries_writes=True)
            cluster_save(cluster=cluster, secrets={}, actor=AnonymousUser())
