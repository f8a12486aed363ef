"""What the removal of a site means for chains."""

from collections.abc import Iterator, Mapping
from functools import partial

from django.urls import reverse

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.models import OPEN_STATUSES, Appliance, AttachmentPoint, Chain, Deployment, DeploymentRequest
from apps.chains.services.chains import Actor, chain_delete
from apps.chains.services.deployments import ChainBusyError, change_check, removal_begin, removal_finish
from nfvportal.plugins import Blocker, Consequence, Deletion, RemovalStep
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.models import Site


def removal_steps(site: Site) -> Iterator[RemovalStep]:
    """Yield the steps; see ``nfvportal.plugins.site_removal``."""
    devices = dict(site.devices.values_list("pk", "name"))
    for point in AttachmentPoint.objects.filter(device__site=site).select_related("device"):
        yield Deletion("Attachment points", point.device.name)
    for name in Appliance.objects.filter(device__site=site).values_list("name", flat=True):
        yield Deletion("Appliances", name)
    placed: dict[int, list[Mapping[str, int]]] = {}
    for pk, device_ids in Deployment.objects.filter(status__in=OPEN_STATUSES).values_list(
        "chain", "device_ids"
    ):
        placed.setdefault(pk, []).append(device_ids)
    chains = list(Chain.objects.select_related("managed"))
    origins = {chain.definition.get("copy_of") for chain in chains}
    for chain in chains:
        if step := _step(chain, placed.get(chain.pk, []), devices, is_origin=chain.name in origins):
            yield step


def _step(
    chain: Chain, placed: list[Mapping[str, int]], devices: Mapping[int, str], *, is_origin: bool
) -> RemovalStep | None:
    """Return what happens to a chain, given the devices of its open deployments and those of the site."""
    url = reverse("chain", args=[chain.name])
    runs_here = any(pk in devices for ids in placed for pk in ids.values())
    serves_others = any(ids[CLASSIFIER] not in devices for ids in placed)
    if runs_here and serves_others:
        text = f"The chain {chain} of another site runs on this site's devices. Move or undeploy it first."
        return Blocker(text, url)
    if runs_here:
        try:
            change_check(chain)
        except ChainBusyError as error:
            return Blocker(f"The chain {chain} cannot be undeployed now: {error}.", url)
    is_attached = chain.definition.get("attachment") in devices.values()
    if is_attached and not serves_others and not is_origin:
        return Deletion("Chains", chain.name, partial(_delete, chain))
    if runs_here:
        why = "it was rolled out to other attachment points" if is_origin else "it is not bound to this site"
        return Consequence(f"The chain {chain} is undeployed, but kept: {why}.", partial(_undeploy, chain))
    if is_attached or any(nf.get("pinned_server") in devices.values() for nf in chain.definition["nfs"]):
        return Consequence(
            f"The chain {chain} names a device of this site. Edit it before its next deployment."
        )
    return None


def _undeploy(chain: Chain, *, actor: Actor) -> None:
    """Undeploy at once: no packets need to drain from devices that are being removed."""
    DeploymentRequest.objects.filter(chain=chain).delete()
    if chain.deployments.filter(status__in=OPEN_STATUSES).exists():
        try:
            row = removal_begin(chain=chain, actor=actor)
        except ChainBusyError as error:
            raise StateConflictError(str(error)) from error
        if row:
            removal_finish(row)


def _delete(chain: Chain, *, actor: Actor) -> None:
    if Chain.objects.filter(pk=chain.pk).exists():  # its owner's step may have released it
        _undeploy(chain, actor=actor)
        chain_delete(
            name=chain.name, actor=actor, owner=chain.managed.owner if hasattr(chain, "managed") else ""
        )
