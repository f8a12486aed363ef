"""Which servers of a live chain are lost.

An agent's status does not decide that: it can be offline while its NFs forward, and it stays online for a while after
a power cut, or for good after a fabric fault. A server is lost when the classifier loses packets and the server is not
known to have received them.
"""

from collections.abc import Collection
from dataclasses import dataclass
from datetime import timedelta
from itertools import pairwise
from typing import Final

from django.utils import timezone

from apps.chains.engine.plane.operators import OperatorTable
from apps.chains.mapping import planned_routes, planned_table
from apps.chains.models import Deployment, HopLatest, LatencySample
from apps.chains.specs import SERVER_ROLE
from nfvportal.portal.inventory.models import Device, DeviceStatus
from nfvportal.portal.inventory.standby import active_status

LOSS_WINDOW: Final = timedelta(seconds=30)
# A lost packet is reported up to 3 s after it was sent, and a healthy server's report can lag by about as much.
QUIET_S: Final = 3.5


@dataclass(frozen=True, slots=True)
class ServerLoss:
    """Lost servers, by their names in the plan.

    Args:
        is_fabric_fault: they still report, but receive no packets.
        appliance: the NF that has failed there, if the server itself works.
    """

    servers: list[str]
    is_fabric_fault: bool
    appliance: str = ""

    def __str__(self) -> str:
        return f"{self.appliance and f'{self.appliance} on '}{', '.join(self.servers)}"


@dataclass(frozen=True, slots=True)
class _Activity:
    """When a server last reported its counters, and when they last showed a new packet."""

    reported_at_s: float
    received_at_s: float


def counter_growth(before: LatencySample, after: LatencySample, *names: str) -> int:
    """Return by how much some of the classifier's counters grew, in both directions together."""

    def total(sample: LatencySample) -> int:
        directions = (sample.counters, sample.counters.get("replies") or {})
        return sum(counters.get(name) or 0 for counters in directions for name in names)

    return max(0, total(after) - total(before))


def server_loss(row: Deployment) -> ServerLoss | None:
    """Return the lost servers of a live deployment, if there are any."""
    has_one_route = len(planned_routes(row.plan)) == 1
    loss_at_s = _latest_loss_at_s(row, has_one_route)
    if loss_at_s is None:
        return None
    activity = _activity(row)
    devices = Device.objects.filter(pk__in=row.device_ids.values()).alias(active=active_status(SERVER_ROLE))
    online = devices.filter(active=DeviceStatus.ONLINE)
    online_ids = set(online.values_list("pk", flat=True))
    unreachable = [
        name
        for name, server in activity.items()
        if loss_at_s - server.reported_at_s > (QUIET_S if row.device_ids[name] in online_ids else 0)
    ]
    if unreachable:
        return ServerLoss(unreachable, is_fabric_fault=False)
    idle = {name for name, server in activity.items() if loss_at_s - server.received_at_s > QUIET_S}
    # With several instances, a healthy server is idle too if no connection is hashed to it.
    if idle and has_one_route:
        return ServerLoss(_first_on_path(planned_table(row.plan), idle), is_fabric_fault=True)
    return None


def _latest_loss_at_s(row: Deployment, has_one_route: bool) -> float | None:
    """Return when the classifier last lost packets; ``None`` if it did not, or most packets pass again.

    With several instances any loss counts, because the traffic of the surviving ones can be far larger.
    """
    recent = LatencySample.objects.filter(
        chain=row.chain_id, epoch=row.epoch, at__gte=timezone.now() - LOSS_WINDOW
    )
    for after, before in pairwise(recent.defer("bins").order_by("-at")):
        passed = counter_growth(before, after, "out", "dropped") if has_one_route else 0
        if counter_growth(before, after, "timed_out") > passed:
            return after.at.timestamp()
        if passed:
            break
    return None


def _activity(row: Deployment) -> dict[str, _Activity]:
    """Return the activity of each server. One that never reported counts from the start of the deployment."""
    start_s = (row.live_at or row.created_at).timestamp()
    devices = Device.objects.in_bulk(row.device_ids.values())
    hops = list(HopLatest.objects.filter(chain=row.chain_id, epoch=row.epoch))
    activity = {}
    for name in row.servers:
        device = devices.get(row.device_ids[name])
        own = [hop for hop in hops if device is not None and hop.device_name == device.name]
        activity[name] = _Activity(
            max([start_s, *(hop.at.timestamp() for hop in own)]),
            max([start_s, *(hop.counters.get("received_at_s", hop.at.timestamp()) for hop in own)]),
        )
    return activity


def _first_on_path(table: OperatorTable, idle: Collection[str]) -> list[str]:
    """Return the idle servers that are not merely downstream of another idle one."""
    pending = [operator for operator in table.operators if operator.server in idle]
    downstream: set[int] = set()
    while pending:
        following = {hop.operator for hop in pending.pop().next} - downstream
        downstream |= following
        pending += [table.by_id[number] for number in following]
    return sorted({one.server for one in table.operators if one.server in idle and one.id not in downstream})
