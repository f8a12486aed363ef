"""Causes and fixes for the alarms of a site pair, from what its gateways report unasked."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from apps.wan.diagnostics.engine.diagnosis import address_of, is_private, private_endpoint
from apps.wan.diagnostics.portal.selectors import Findings
from apps.wan.pairs.portal.mapping import at_work
from apps.wan.pairs.portal.models import SitePair, TunnelEnd, WanLink
from nfvportal.portal.alarms.services import MAX_MESSAGE_LENGTH
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceStatus

_PROXY_ERROR = re.compile(r"(?:^|; )([\w-]+): tcp_proxy: ([^;]+)")


def forwarding_faults(pair: SitePair, findings: Findings) -> Iterator[tuple[Device, str]]:
    """Yield each gateway whose firewall drops the pair's traffic, with cause and fix."""
    for gateway in _gateways(pair):
        if found := _findings(gateway, pair.links.all(), findings, "firewall"):
            yield gateway, _forwarding_message(gateway, found)


def pair_findings(pair: SitePair, findings: Findings, check: str) -> Iterator[tuple[Device, str]]:
    """Yield each gateway on which a periodic check has found something, with the causes and the fix."""
    for gateway in _gateways(pair):
        if found := _findings(gateway, pair.links.all(), findings, check):
            causes = " ".join(dict.fromkeys(each["message"] for each in found))
            yield gateway, f"{gateway.name}: {causes} {found[0]['fix']}"


def proxy_failures(pairs: Collection[SitePair]) -> Iterator[tuple[SitePair, str]]:
    """Yield each pair whose TCP proxy fails on a gateway, with the cause. One query, unless there is no pair."""
    failed = DesiredState.objects.filter(
        device__in={gateway.pk for pair in pairs for gateway in _gateways(pair)},
        role="wan.gateway",
        applied_ok=False,
    )
    by_name = {pair.name: pair for pair in pairs}
    for gateway, error in failed.values_list("device__name", "applied_error"):
        for name, cause in _PROXY_ERROR.findall(error):
            if name in by_name and gateway in (each.name for each in _gateways(by_name[name])):
                yield by_name[name], f"{gateway}: The TCP proxy {cause}."


def proxy_warnings(pair: SitePair, findings: Findings) -> list[str]:
    """Return why a gateway does not run the pair's TCP proxy, and which of its firewall chains the proxy skips."""
    return [
        *(message for _, message in proxy_failures([pair])),
        *(message for _, message in pair_findings(pair, findings, "proxy")),
    ]


def _forwarding_message(gateway: Device, found: Sequence[Mapping[str, Any]]) -> str:
    """Return one message with the commands of all findings, or none of them if they would be truncated."""
    scripts = (script for each in found for script in each["fix"].split("`")[1::2])
    commands = "; ".join(dict.fromkeys(command for script in scripts for command in script.split("; ")))
    causes = {each["message"] for each in found}
    cause = causes.pop() if len(causes) == 1 else "A firewall drops the hosts' connections."
    message = f"{gateway.name}: {cause} Add these rules, also to the saved configuration: {commands}"
    if len(message) > MAX_MESSAGE_LENGTH:
        return f"{gateway.name}: {cause} Run the checks on the site's Tools tab to list all rules to add."
    return message


def offline_fault(pair: SitePair, *, is_forwarding: bool) -> str:
    """Return what offline agents mean for a pair that receives no probes; empty if none is offline."""
    names = [gateway.name for gateway in _gateways(pair) if gateway.status == DeviceStatus.OFFLINE]
    if not names:
        return ""
    who = f"agent of {names[0]} is" if len(names) == 1 else f"agents of {' and '.join(names)} are"
    if is_forwarding:
        return f"The {who} offline. Its gateway still replies on the links in use, but cannot fail over."
    return (
        f"The {who} offline: stopped, or the site has lost power or all uplinks. "
        "If only the agent has stopped, traffic may still pass, but without failover."
    )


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
    for gateway in _gateways(pair):
        local = _findings(gateway, [row], findings, "uplink", "tunnel")[:1]
        if found := local + _findings(gateway, [row], findings, "dns"):
            text = " ".join(f"{each['message']} {each['fix']}" for each in found)
            return f"{gateway.name}: {text.replace('`', '')}"  # alarms are plain text
    return ""


def _findings(
    gateway: Device, rows: Iterable[WanLink], findings: Findings, *checks: str
) -> list[Mapping[str, Any]]:
    found = (each for row in rows for each in findings.get((gateway.pk, row.link.name), ()))
    return [each for each in found if each["check"] in checks]
