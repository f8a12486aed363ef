"""Causes and fixes for the alarms of a site pair, from what its gateways report unasked. No queries."""

from collections.abc import Iterable, Iterator

from apps.wan.engine.diagnosis import address_of, is_private, private_endpoint
from apps.wan.mapping import at_work
from apps.wan.models import SitePair, TunnelEnd, WanLink
from apps.wan.selectors.diagnoses import Findings
from nfvportal.inventory.models import Device, DeviceStatus


def forwarding_faults(pair: SitePair, findings: Findings) -> Iterator[tuple[Device, str]]:
    """Yield each gateway whose firewall drops the pair's traffic, with cause and fix."""
    for gateway in _gateways(pair):
        if fault := _first(gateway, pair.links.all(), findings, "firewall"):
            yield gateway, fault


def link_fault(pair: SitePair, row: WanLink, findings: Findings) -> str:
    """Return why a link does not work, and the fix; empty if that is unknown."""
    if fault := _local_fault(pair, row, findings):
        return fault
    ends = _ends(pair, row)
    if ends is None or all(end.is_up for end in ends):
        return ""
    place = address_of(ends[0].endpoint) or at_work(pair.gateway_b).name
    return (
        f"{row.link.name} has no WireGuard handshake. "
        f"Check its provider, and that UDP port {row.link.tunnel_port} of {place} is reachable."
    )


def private_endpoint_fault(pair: SitePair, failed: Iterable[WanLink], findings: Findings) -> str:
    """Return cause and fix if links lead to a private address at which no tunnel of the pair has reached the hub."""
    if any(gateway.status != DeviceStatus.ONLINE for gateway in _gateways(pair)):
        return ""
    ends = {row: both for row in pair.links.all() if (both := _ends(pair, row))}
    reached = {
        address_of(branch.endpoint)
        for branch, hub in ends.values()
        if branch.handshake_at and hub.handshake_at
    }
    ports: dict[str, list[int]] = {}
    for row in failed:
        address = address_of(ends[row][0].endpoint) if row in ends else ""
        if is_private(address) and address not in reached and not _local_fault(pair, row, findings):
            ports.setdefault(address, []).append(row.link.tunnel_port or 0)
    if not ports:
        return ""
    result = private_endpoint(*min(ports.items()))
    return f"{result.message} {result.fix}"


def _gateways(pair: SitePair) -> tuple[Device, Device]:
    return at_work(pair.gateway_a), at_work(pair.gateway_b)


def _ends(pair: SitePair, row: WanLink) -> tuple[TunnelEnd, TunnelEnd] | None:
    """Return the branch's and the headquarters' end of a WireGuard tunnel, once both have been reported."""
    ends = {end.device_id: end for end in row.tunnel_ends.all()}
    branch, hub = ends.get(pair.gateway_a_id), ends.get(pair.gateway_b_id)
    return (branch, hub) if branch and hub and row.link.tunnel_port and not row.link.is_trusted else None


def _local_fault(pair: SitePair, row: WanLink, findings: Findings) -> str:
    branch, hub = (_first(gateway, [row], findings, "uplink", "tunnel") for gateway in _gateways(pair))
    return branch or hub


def _first(gateway: Device, rows: Iterable[WanLink], findings: Findings, *checks: str) -> str:
    for row in rows:
        for finding in findings.get((gateway.pk, row.link.name), ()):
            if finding["check"] in checks:
                return f"{gateway.name}: {finding['message']} {finding['fix']}"
    return ""
