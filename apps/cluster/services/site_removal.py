"""What the removal of a site means for clusters."""

from collections.abc import Collection, Iterator
from functools import partial

from django.urls import reverse

from apps.cluster.mapping import host_of
from apps.cluster.models import Cluster, ClusterKind, Deployment, Protection
from apps.cluster.services.clusters import cluster_delete
from apps.cluster.services.deployments import MEMBERS_MIN, deployment_delete, deployment_update, quorum_check
from apps.cluster.specs import devices_of
from apps.cluster.specs.deployments import deployment_list
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import Blocker, Consequence, Deletion, RemovalStep
from nfvportal.portal.inventory.models import Interface, Site


def removal_steps(site: Site) -> Iterator[RemovalStep]:
    """Yield the steps; see ``nfvportal.plugins.site_removal``."""
    for deployment in deployment_list().filter(members__device__site=site).distinct().order_by("pk"):
        yield from _deployment_steps(deployment, site)
    device_ids = set(site.devices.values_list("pk", flat=True))
    for protection in Protection.objects.select_related("cluster").order_by("pk"):
        switches = set(map(int, protection.specs))
        if switches & device_ids and switches - device_ids:
            yield Consequence(f"The protected routes of {protection.cluster} use this site. Plan them again.")
    yield from _monitored_steps(site, device_ids)


def _deployment_steps(deployment: Deployment, site: Site) -> Iterator[RemovalStep]:
    name, url = deployment.name, reverse("cluster_deployment", args=[deployment.pk])
    members = list(deployment.members.all())
    kept = [member.device for member in members if member.device.site_id != site.pk]
    if not kept and deployment.is_protected:
        yield Blocker(f"The cluster {name} runs only at this site, and is protected. Delete it first.", url)
    elif not kept:
        yield Deletion("Deployed clusters", name, partial(deployment_delete, deployment=deployment))
    elif deployment.backend != ClusterKind.ETCD:
        yield Blocker(
            f"The cluster {name} has members at this site, which cannot be changed. Delete it first.", url
        )
    elif len(kept) < MEMBERS_MIN:
        text = f"The cluster {name} would have fewer than {MEMBERS_MIN} members. Replace those at this site first."
        yield Blocker(text, url)
    else:
        try:
            quorum_check(deployment, kept)
        except InvalidInputError as error:
            yield Blocker(f"The cluster {name} {error.limit}.", url)
            return
        for member in members:
            if member.device not in kept:
                yield Deletion("Cluster members", f"{member.name} of {name}")
        fields = {"members": [{"device": device} for device in kept]}
        shrink = partial(deployment_update, deployment=deployment, fields=fields)
        yield Consequence(f"The cluster {name} continues with {len(kept)} members.", shrink)


def _monitored_steps(site: Site, device_ids: Collection[int]) -> Iterator[RemovalStep]:
    rows = Interface.objects.filter(device__site=site).values_list("addresses", flat=True)
    addresses = {address.partition("/")[0] for row in rows for address in row}
    for cluster in Cluster.objects.filter(deployment=None).prefetch_related("members"):
        members = cluster.members.all()
        hosts = {*map(host_of, cluster.endpoints), *(host_of(member.url) for member in members if member.url)}
        devices = devices_of(cluster)
        # Sites may reuse private addresses, so the cluster must also have an agent here, and none elsewhere.
        if devices and devices.issubset(device_ids) and members and hosts <= addresses:
            yield Deletion("Monitored clusters", cluster.name, partial(cluster_delete, cluster=cluster))
        elif devices.intersection(device_ids):
            yield Consequence(f"The cluster {cluster} is still monitored, but without this site's agents.")
