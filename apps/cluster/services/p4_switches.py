"""Assigns a P4 switch to a deployment, and records what its agent reports."""

import time
from collections.abc import Mapping, Sequence
from typing import Any

from django.db import transaction

from apps.cluster.formats.p4 import CLUSTERS_MAX, COUNTERS
from apps.cluster.models import ClusterKind, Deployment
from apps.cluster.services.clusters import Actor, clusters_announce
from apps.cluster.specs.p4 import FRESH_FOR_S, P4_ROLE, port_of, switch_ports
from nfvportal.common.checks import choice_of, number_of, object_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import fields_save


def switch_assign(deployment: Deployment, switch: Device | None, actor: Actor) -> None:
    """Set the switch of a locked deployment. A former one keeps its role, because the members may depend on it.

    Raises:
        InvalidInputError: the switch cannot assist this cluster.
    """
    if switch == deployment.switch:
        return
    if switch is not None:
        switch = Device.objects.select_for_update().get(pk=switch.pk)
        _check(deployment, switch)
        fields_save(
            entity=switch, fields={"roles": list(dict.fromkeys([*switch.roles, P4_ROLE]))}, actor=actor
        )
    members = deployment.members.values_list("device", flat=True)
    devices_mark([deployment.switch_id, switch.pk if switch else None, *members])
    deployment.switch, deployment.switch_report = switch, {}
    deployment.save(update_fields=["switch", "switch_report"])
    clusters_announce()


def _check(deployment: Deployment, switch: Device) -> None:
    if deployment.backend != ClusterKind.RAFT:
        raise InvalidInputError("switch", "must be empty: a switch can assist only the backend raft")
    if "copies" in deployment.offloads:
        raise InvalidInputError("switch", "cannot be combined with the offload copies, which does the same")
    if Deployment.objects.filter(switch=switch).count() >= CLUSTERS_MAX:
        raise InvalidInputError(
            "switch", f"{switch.name} already assists the maximum of {CLUSTERS_MAX} clusters"
        )
    ends = switch_ports(switch).values()
    missing = [
        one.device.name for one in deployment.members.all() if not port_of(ends, one.address, one.device_id)
    ]
    if missing:
        raise InvalidInputError(
            "switch",
            f"{switch.name} needs a link to {', '.join(missing)}, from an interface without an IPv4 address",
        )


@transaction.atomic
def p4_reports_store(*, device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Record the status of the clusters that a switch assists, unless a newer one is stored."""
    deployments = Deployment.objects.select_for_update().filter(switch=device_id)
    for values in zip(*columns.values(), strict=True):
        row = dict(zip(columns, values, strict=True))
        at_s = min(number_of("at_s", row["at_s"], 0, 1e11), time.time())
        deployment = deployments.filter(token=row["token"]).first()
        if deployment is None or (stored_s := deployment.switch_report.pop("at_s", 0)) >= at_s:
            continue
        counters = object_of("counters", row["counters"])
        status = {
            "state": choice_of("state", row["state"], ("assisting", "forwarding", "failed")),
            "detail": text_of("detail", row["detail"][:500], 500),
            "counters": {
                name: whole_of(name, counters[name], 0, 2**63) for name in COUNTERS if name in counters
            },
        }
        deployments.filter(pk=deployment.pk).update(switch_report={"at_s": at_s, **status})
        if status != deployment.switch_report or at_s - stored_s > FRESH_FOR_S:
            clusters_announce()
