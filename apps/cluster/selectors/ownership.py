"""Which clusters, members and control links a device may report about."""

from collections.abc import Collection, Iterable
from typing import Any

from apps.cluster.models import Deployment, DeploymentMember, Protection
from nfvportal.portal.inventory.models import DesiredState


def own_clusters(device_id: int, numbers: Collection[str | int]) -> set[str | int]:
    """Return those of some clusters that a device polls a member of, or routes for."""
    states = DesiredState.objects.filter(device=device_id, role__in=("cluster.member", "cluster.switch"))
    specs: list[Any] = [spec for spec in states.values_list("spec", flat=True) if spec]
    return {cluster["number"] for spec in specs for cluster in spec["clusters"]}.intersection(numbers)


def own_deployments(device_id: int, tokens: Collection[str | int]) -> Iterable[str]:
    """Return those of some deployments that have a member on a device."""
    members = DeploymentMember.objects.filter(device=device_id, deployment__token__in=tokens)
    return members.values_list("deployment__token", flat=True)


def assisted_deployments(device_id: int, tokens: Collection[str | int]) -> Iterable[str]:
    """Return those of some deployments that a P4 switch assists."""
    return Deployment.objects.filter(switch=device_id, token__in=tokens).values_list("token", flat=True)


def own_links(device_id: int, names: Collection[str | int]) -> set[str | int]:
    """Return those of some control links that end at a switch."""
    rows = Protection.objects.filter(specs__has_key=str(device_id)).values_list("specs", flat=True)
    return {name for specs in rows for name in specs[str(device_id)]["ports"]}.intersection(names)
