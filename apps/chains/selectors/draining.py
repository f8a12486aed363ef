"""Which instances of a live chain still have connections, by the reports of their servers."""

from apps.chains.engine.hybrid import leaves
from apps.chains.mapping import instance_name, planned_chain, planned_routes
from apps.chains.models import Deployment, Plan, ServerReport
from nfvportal.portal.inventory.models import Device, DeviceStatus
from nfvportal.portal.inventory.standby import active_ids


def draining_count(plan: Plan) -> int:
    """Return how many routes a plan keeps only for their open connections."""
    return len(planned_routes(plan)) - planned_chain(plan).instances


def busy_route_count(row: Deployment) -> int:
    """Return the number of routes up to the last one that is in use."""
    roots, nfs = [root for root, _ in planned_routes(row.plan)], planned_chain(row.plan).nfs
    if len(roots) == 1:
        return 1
    machines = active_ids(set(row.device_ids.values()), "chains.server")
    reports = dict(ServerReport.objects.filter(device__in=machines.values()).values_list("device", "nfs"))
    # These have not told only while an NF starts, for example with the connections that it had before a restart.
    online = Device.objects.filter(pk__in=machines.values(), status=DeviceStatus.ONLINE)
    telling = {each.pk for each in online if each.agent_version}
    for route in range(len(roots) - 1, 0, -1):
        for leaf in leaves(roots[route]):
            machine = machines[row.device_ids[leaf.server]]
            reported = reports.get(machine, {}).get(
                instance_name(row.chain.name, nfs[leaf.index].name, route), {}
            )
            if not reported.get("is_idle", machine not in telling):
                return route + 1
    return 1
