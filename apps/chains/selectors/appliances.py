"""Which instances of appliances a deployment gets, and how they are."""

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from apps.chains.engine.appliances import IMPLEMENTATIONS, ROUTER
from apps.chains.engine.hybrid import leaves
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.mapping import appliance_spec, planned_chain, planned_root
from apps.chains.models import (
    Appliance,
    AttachmentMode,
    AttachmentPoint,
    Deployment,
    NfType,
    Plan,
    ServerReport,
)
from apps.chains.specs import SERVER_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import write_record
from nfvportal.portal.inventory.models import Device, DeviceStatus
from nfvportal.portal.inventory.standby import active_machine


class ApplianceRow(NamedTuple):
    """An instance on its page. ``state`` styles the badge ``status``; ``detail`` is the cause or the next step."""

    appliance: Appliance
    chain: str
    state: str
    status: str
    detail: str = ""


def instances_for(plan: Plan, device_ids: Mapping[str, int]) -> dict[str, list[dict[str, Any]]]:
    """Return ``Deployment.appliances`` for a plan on its devices.

    Raises:
        InvalidInputError: an appliance cannot be used there.
    """
    nfs = planned_chain(plan).nfs
    types = dict(
        NfType.objects.filter(implementation__in=IMPLEMENTATIONS).values_list("slug", "implementation")
    )
    found = {}
    for leaf in (leaf for leaf in leaves(planned_root(plan)) if nfs[leaf.index].type in types):
        nf, field = nfs[leaf.index], f"nfs[{leaf.index}].type"
        rows = list(Appliance.objects.filter(nf_type=nf.type, device=device_ids[leaf.server]))
        if not rows:
            raise InvalidInputError(
                field, f"{nf.type} has no instance on {leaf.server}; plan the chain again"
            )
        users = {one.chain.name for one in deployments_using(*rows) if one.chain_id != plan.chain_id}
        if users:
            raise InvalidInputError(
                field, f"the appliance {nf.type} is in the chain {min(users)}, and can serve only one"
            )
        routed = AttachmentPoint.objects.filter(device=device_ids[CLASSIFIER], mode=AttachmentMode.ROUTED)
        if types[nf.type] == ROUTER and routed.exists():
            raise InvalidInputError(field, f"the router {nf.type} needs a transparent attachment point")
        found[nf.name] = [write_record(appliance_spec(row)) for row in rows]
    return found


def deployments_using(*rows: Appliance) -> list[Deployment]:
    """Return the installed deployments that have one of these instances, by its name or one of its interfaces."""
    names = {row.name for row in rows}
    ports = {(row.device_id, name) for row in rows for name in (row.lan_interface, row.wan_interface) if name}
    return list(
        {
            deployment: None
            for deployment, _, device_id, held in _deployed(is_installed=True)
            if held["name"] in names
            or ports & {(device_id, held["lan_interface"]), (device_id, held["wan_interface"])}
        }
    )


def _deployed(**wanted: object) -> Iterator[tuple[Deployment, str, int, dict[str, Any]]]:
    """Yield the deployment, the NF's name, the server and the spec of each deployed instance."""
    for row in Deployment.objects.filter(**wanted).exclude(appliances={}).select_related("chain", "plan"):
        nfs = planned_chain(row.plan).nfs
        for leaf in leaves(planned_root(row.plan)):
            for held in row.appliances.get(name := nfs[leaf.index].name, ()):
                yield row, name, row.device_ids[leaf.server], held


def _reported(row: Deployment, nf: str, device_id: int) -> Mapping[str, Any]:
    """Return what a server last said of an appliance; nothing while its agent is away."""
    device = Device.objects.filter(pk=device_id).first()
    machine = device and active_machine(device, SERVER_ROLE)
    if machine is None or machine.status != DeviceStatus.ONLINE:
        return {}
    nfs = ServerReport.objects.filter(device=machine).values_list("nfs", flat=True).first() or {}
    return dict(nfs.get(f"{row.chain.name}/{nf}", {}).get("appliance", {}))


def lost_appliance(row: Deployment) -> tuple[str, str] | None:
    """Return the NF and the server of an appliance that has failed there, and could move to another server."""
    nfs = planned_chain(row.plan).nfs if row.appliances else ()
    for leaf in leaves(planned_root(row.plan)) if nfs else ():
        nf, device_id = nfs[leaf.index], row.device_ids[leaf.server]
        is_down = nf.name in row.appliances and _reported(row, nf.name, device_id).get("active") == ""
        if is_down and Appliance.objects.filter(nf_type=nf.type).exclude(device=device_id).exists():
            return nf.name, leaf.server
    return None


def appliance_rows() -> list[ApplianceRow]:
    """Return all instances. Only those of a live chain are probed."""
    live = {
        held["name"]: (row, nf, device_id, held) for row, nf, device_id, held in _deployed(is_active=True)
    }
    rows = list(Appliance.objects.select_related("device"))
    chains = {(one.nf_type, one.device_id): live[one.name][0].chain.name for one in rows if one.name in live}
    return [
        _live_row(one, *live[one.name])
        if one.name in live
        else _idle_row(one, chains.get((one.nf_type, one.device_id)))
        for one in rows
    ]


def _idle_row(one: Appliance, chain: str | None) -> ApplianceRow:
    detail = (
        f"Plan and apply {chain} again to use it." if chain else "No live chain uses it, so it is not probed."
    )
    return ApplianceRow(one, "", "idle", "not in use", detail)


def _live_row(
    one: Appliance, row: Deployment, nf: str, device_id: int, held: Mapping[str, Any]
) -> ApplianceRow:
    reported, chain = _reported(row, nf, device_id), row.chain.name
    problem = reported.get("instances", {}).get(one.name)
    is_edited = (write_record(appliance_spec(one)), one.device_id) != (held, device_id)
    note = f"Changed: plan and apply {chain} again." if is_edited else ""
    if problem is None:
        return ApplianceRow(
            one, chain, "idle", "unknown", note or "Its server has not reported a probe's result."
        )
    if problem:
        return ApplianceRow(one, chain, "down", "failed", f"{problem}. {note}".strip())
    if one.name in reported.get("in_use", [reported.get("active")]):
        return ApplianceRow(one, chain, "up", "active", note)
    return ApplianceRow(one, chain, "up", "draining" if held.get("is_draining") else "standby", note)
