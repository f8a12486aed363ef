"""Fallback routing in the portal: its part of a switch's spec, and the state that the switches report."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from django.core.cache import cache
from django.utils.crypto import salted_hmac

from apps.cluster.engine.routes.adjacency import PORT
from apps.cluster.engine.routes.fallback import link_cost_us
from apps.cluster.models import Protection
from nfvportal.portal.inventory.models import Device

REPORT_LISTS: Final = ("adjacent", "bypassed", "rerouted", "unreachable")


def protection_spec(protection: Protection, device: Device) -> dict[str, Any]:
    """Return a switch's static routes and fallback routing for one cluster; see ``agent/switches/spec.py``."""
    static, network = dict(protection.specs[str(device.pk)]), protection.network
    numbers = network["devices"]
    switch = next(name for name, number in numbers.items() if number == device.pk)
    links = {}
    for name, a, b, delay_ms in network["links"]:
        if switch in (a, b):
            _, address = network["ports"][b if switch == a else a][name]  # the other end's next hop
            scope = f"{protection.cluster_id} {numbers[a]} {numbers[b]} {name}"
            key = salted_hmac("cluster.switch fallback", scope, algorithm="sha256").hexdigest()
            links[name] = {"address": address, "cost_us": link_cost_us(delay_ms), "key": key}
    attached = [member for member, (_, home) in network["members"].items() if home == switch]
    return {**static, "fallback": {"switch_count": len(numbers), "attached": attached, "links": links}}


def report_key(protection: Protection, device_id: int) -> str:
    """Return the cache key of a switch's last report under this plan."""
    return f"cluster.fallback:{protection.pk}:{protection.applied_at.timestamp()}:{device_id}"


@dataclass(frozen=True, slots=True)
class SwitchStatus:
    """Fallback routing on one switch.

    Args:
        state: ``standby``, ``rerouting``, ``partitioned``, ``blocked`` or ``unknown``.
        adjacent: links that carry advertisements; ``bypassed``: links that are down or lose packets.
        rerouted: members that it reaches through fallback routing; ``unreachable``: members without a route.
    """

    name: str
    device: Device | None
    state: str
    problem: str
    adjacent: Sequence[str] = ()
    bypassed: Sequence[str] = ()
    rerouted: Sequence[str] = ()
    unreachable: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class FallbackStatus:
    """Fallback routing of one cluster. ``active_links`` carry advertisements, as both ends report."""

    switches: Sequence[SwitchStatus] = ()
    active_links: frozenset[str] = frozenset()
    down_links: frozenset[str] = frozenset()

    @property
    def ready_count(self) -> int:
        """The number of switches on which it runs without a problem."""
        return sum(not switch.problem for switch in self.switches)


def fallback_status(protection: Protection | None) -> FallbackStatus:
    """Return what the switches have reported recently. Complexity: one query and one cache request."""
    if protection is None:
        return FallbackStatus()
    numbers = protection.network["devices"]
    keys = {report_key(protection, number): name for name, number in numbers.items()}
    reports = {keys[key]: report for key, report in cache.get_many(keys).items()}
    active, down = set(), set()
    blocked: dict[str, list[str]] = {name: [] for name in numbers}
    for link, a, b, _ in protection.network["links"]:
        ends = [reports[name] for name in (a, b) if name in reports]
        if sum(link in end["adjacent"] for end in ends) == 2:
            active.add(link)
        elif any(link in end["bypassed"] for end in ends):
            down.add(link)
        elif len(ends) == 2:
            blocked[a].append(link)
            blocked[b].append(link)
    devices = Device.objects.only("name").in_bulk(numbers.values())
    switches = [
        _switch_status(name, devices.get(number), reports.get(name), blocked[name])
        for name, number in sorted(numbers.items())
    ]
    return FallbackStatus(switches, frozenset(active), frozenset(down))


def _switch_status(
    name: str, device: Device | None, report: Mapping[str, Any] | None, blocked: Sequence[str]
) -> SwitchStatus:
    if report is None:
        return SwitchStatus(name, device, "unknown", "No recent report from the agent.")
    state = "partitioned" if report["unreachable"] else "rerouting" if report["rerouted"] else "standby"
    problem = ""
    if report["error"]:
        problem = f"Cannot open a socket: {report['error']}."
    elif blocked:
        problem = (
            f"Pings pass on {', '.join(blocked)}, but routing messages do not. Allow UDP {PORT} at both ends."
        )
    return SwitchStatus(
        name, device, "blocked" if problem else state, problem, **{key: report[key] for key in REPORT_LISTS}
    )
