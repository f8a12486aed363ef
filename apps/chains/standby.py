"""Chains on a gateway's standby; see ``nfvportal.plugins.OnStandby``."""

from apps.chains.coverage import coverage_of, mode_of
from apps.chains.mapping import planned_chain
from apps.chains.models import AttachmentMode, Deployment, FailurePolicy
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, SWITCH_ROLE, attachment_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import TakeoverEffects
from nfvportal.portal.inventory.desired_states import devices_mark, roles_mark
from nfvportal.portal.inventory.models import Device


def applies(device: Device, standby: Device) -> bool:
    """Whether the attachment point is routed. A transparent one on both machines would make a bridging loop.

    Raises:
        InvalidInputError: chains are deployed on the standby itself.
    """
    if CLASSIFIER_ROLE not in device.roles or mode_of(attachment_of(device)) != AttachmentMode.ROUTED:
        return False
    if {CLASSIFIER_ROLE, SERVER_ROLE}.intersection(standby.roles) and _peers_of(standby):
        raise InvalidInputError(
            "", f"{standby} has chains of its own, and gets none from {device} until you undeploy them"
        )
    return True


def effects(device: Device, idle: Device) -> TakeoverEffects:
    """Return what happens without the chains, and which NFs lose their state."""
    rows = Deployment.objects.filter(is_active=True, device_ids__classifier=device.pk).select_related(
        "chain", "plan"
    )
    if not rows:
        return TakeoverEffects("No chain is deployed yet.")
    point = attachment_of(device)
    traffic = f"the traffic of {', '.join(coverage_of(point).interfaces)}"
    if point.on_failure == FailurePolicy.OPEN:
        effect = f"forward {traffic} unfiltered, because the attachment point fails open"
    elif idle.desired_states.filter(role=CLASSIFIER_ROLE, applied_revision__isnull=False).exists():
        effect = f"block {traffic}, unless an earlier version of the chains still runs there"
    else:
        effect = f"forward {traffic} unfiltered if it has not received the chains"
    ended = [
        f"Connections that depend on the state of {', '.join(names)} in the chain {row.chain.name}"
        for row in rows
        if any(row.device_ids[name] == device.pk for name in row.servers)
        and (names := [nf.name for nf in planned_chain(row.plan).nfs if nf.profile.remembers])
    ]
    return TakeoverEffects(f"After a takeover, {idle} would {effect}.", ended)


def peers_mark(device: Device) -> None:
    """Give the devices that share a chain with this one its current MAC address on the fabric."""
    devices_mark(_peers_of(device))
    roles_mark(SWITCH_ROLE)


def _peers_of(device: Device) -> set[int]:
    held = Deployment.objects.filter(is_installed=True).values_list("device_ids", flat=True)
    return {pk for ids in held if device.pk in ids.values() for pk in ids.values()}
