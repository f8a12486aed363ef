"""Troubleshooting checks of one link: its uplink, NAT, tunnel and MTU."""

import contextlib
import time
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from apps.wan.diagnostics.agent.checks.host_checks import ping
from apps.wan.diagnostics.engine.diagnosis import Result, is_private, private_endpoint
from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.pairs.engine.pair_verdict import RECEIVING
from apps.wan.shared.agent.part import TunnelFacts
from apps.wan.shared.agent.uplinks import Uplinks
from apps.wan.shared.engine.addresses import version_of
from nfvportal.common.probe_codec import SIZES
from nfvportal.datapath.linux.netlink import Netlink
from nfvportal.datapath.linux.uplinks import find_uplink, interface_addresses

ARP: Final = Path("/proc/thread-self/net/arp")


@dataclass(frozen=True, slots=True)
class ObservedLink:
    """A link as the gateway sees it. ``mtu_bytes`` is the path MTU, if probes found it below the interface's."""

    pair: PairSpec
    link: GatewayLink
    state: str
    facts: TunnelFacts | None
    mtu_bytes: int | None = None

    @property
    def is_working(self) -> bool:
        """Whether probes pass."""
        return self.state in RECEIVING

    @property
    def path(self) -> tuple[str, str, str]:
        """The physical interface, the address that it must reach (if known), and its configured router."""
        tunnel = self.link.tunnel
        return (
            (tunnel.underlay, tunnel.endpoint, tunnel.router)
            if tunnel
            else (self.link.interface, self.link.peer, "")
        )


def check_uplink(name: str, target: str, router: str, *, pings_router: bool = False) -> Result:
    """Check an interface, its address and its router. The arguments are an ``ObservedLink.path``."""
    with Netlink() as netlink:
        interface = netlink.link(name)
    if interface is None:
        fix = "Connect the adapter, or choose Replace on the device's page to map its ports."
        return Result("uplink", "failed", f"Interface {name} does not exist.", fix)
    if not interface.is_up:
        return Result("uplink", "failed", f"{name} is disabled.", "Enable it in the network configuration.")
    if not interface.has_carrier:
        return Result("uplink", "failed", f"{name} has no carrier.", "Check the cable and the modem's power.")
    held = [each for each in _addresses(name) if not target or version_of(each) == version_of(target)]
    if not held:
        kind = f"IPv{version_of(target)}" if target else "IP"
        return Result(
            "uplink", "failed", f"{name} has no {kind} address.", "Check DHCP, or configure an address."
        )
    uplink = find_uplink(name, target, router) if target else find_uplink(name) or find_uplink(name, "::")
    if uplink is None and target:
        fix = f"Add a default route over {name}, or set the interface's router in the inventory."
        return Result("uplink", "failed", f"{name} has no route to {target}.", fix)
    if uplink is None or not uplink.router:
        return Result("uplink", "ok", f"{name} is up with address {held[0]}.")
    fix = "Restart the modem or router, and check its address."
    is_silent = pings_router
    with contextlib.suppress(OSError):
        is_silent = pings_router and not ping(uplink.router, source=uplink.source, interface=name)
    neighbours = map(str.split, ARP.read_text().splitlines())
    if any((row[0], row[2], row[-1]) == (uplink.router, "0x0", name) for row in neighbours):
        return Result("uplink", "failed", f"Router {uplink.router} on {name} does not respond to ARP.", fix)
    if is_silent:
        return Result("uplink", "warning", f"Router {uplink.router} on {name} does not reply to ping.", fix)
    return Result("uplink", "ok", f"{name} is up with address {uplink.source} and router {uplink.router}.")


def check_addresses(pair: PairSpec, uplinks: Uplinks) -> Iterator[Result]:
    """Yield a failure for each uplink whose network overlaps one of the pair's sites."""
    found = {(uplink, network): prefix for uplink, network, prefix in uplinks.overlaps(pair)}
    for (uplink, network), prefix in found.items():
        yield Result(
            "address",
            "failed",
            f"{uplink} is in the network {network}, which overlaps the site prefix {prefix}.",
            "Give the modem another network. Until then, some of these addresses are unreachable.",
            tuple(link.name for link in pair.links),
        )


def check_endpoint_name(seen: ObservedLink, unresolved: Collection[str]) -> Iterator[Result]:
    """Report a DNS name of the headquarters whose last lookup failed."""
    if (tunnel := seen.link.tunnel) and tunnel.endpoint_name in unresolved:
        yield Result(
            "dns",
            "warning" if seen.is_working else "failed",
            f"{tunnel.endpoint_name} cannot be resolved over any uplink, so the tunnel still uses {tunnel.endpoint}.",
            "Check the DNS record, and that a working uplink reaches a name server.",
        )


def check_nat(seen: ObservedLink, outside: str) -> Iterator[Result]:
    """Compare the gateway's addresses with ``outside``, the one that the other end uses for it."""
    tunnel = seen.link.tunnel
    if tunnel is None or tunnel.source:
        return
    if not seen.is_working and tunnel.peer_key and is_private(tunnel.endpoint) and not _handshake_s(seen):
        yield private_endpoint(tunnel.endpoint, [tunnel.port])
    elif not outside or (seen.pair.side == "a" and not seen.is_working):
        yield Result("nat", "skipped", "The public address is known only while the tunnel works.")
    elif outside in _addresses(tunnel.underlay):
        yield Result("nat", "ok", f"The other end uses {outside}, the address of {tunnel.underlay}.")
    elif seen.is_working:
        yield Result("nat", "ok", f"{tunnel.underlay} is behind NAT with the public address {outside}.")
    else:
        message = f"The branch connects to {outside}, which is not an address of {tunnel.underlay}."
        fix = f"Check that {outside} is current, and that its UDP port {tunnel.port} is forwarded to this gateway."
        yield Result("nat", "warning", message, fix)


def check_tunnel(seen: ObservedLink) -> Iterator[Result]:
    """Check the handshake, and whether probes pass."""
    tunnel, port = seen.link.tunnel, seen.pair.probe_port
    age_s = max(0.0, time.time() - _handshake_s(seen))
    handshake = f" The last handshake was {age_s:.0f} s ago." if _handshake_s(seen) else ""
    if seen.state == "lossy":
        yield Result("tunnel", "warning", f"Many probes are lost.{handshake}", "Check the line quality.")
    elif seen.is_working:
        yield Result("tunnel", "ok", f"Probes pass in both directions.{handshake}")
    elif tunnel is None:
        fix = f"Check the line, and that the other gateway is running and allows UDP port {port}."
        yield Result("tunnel", "failed", "Probes do not pass over this direct link.", fix)
    elif not tunnel.source and not tunnel.peer_key:
        fix = "Enrol the other gateway, or fix the error on its device page."
        yield Result("tunnel", "failed", "The other gateway has not reported its WireGuard key.", fix)
    else:
        message = (
            f"Probes do not pass.{handshake}" if handshake or tunnel.source else "No WireGuard handshake."
        )
        place, origin = (tunnel.endpoint, "this") if tunnel.endpoint else ("this gateway", "the other")
        fix = (
            f"Check the provider, and that UDP port {tunnel.port} of {place} is reachable from {origin} site."
        )
        yield Result("tunnel", "failed", message, fix)


def check_mtu(seen: ObservedLink) -> Iterator[Result]:
    """Measure the path MTU by ping. The probes' estimate, which can lag, counts only if the peer ignores pings."""
    with Netlink() as netlink:
        interface = netlink.link(seen.link.interface)
    if interface is None or not seen.is_working:
        yield Result("mtu", "skipped", "The path MTU is measured only while the link works.")
        return
    full_bytes = interface.mtu_bytes
    path_bytes = _largest_ping(seen.link, full_bytes) or seen.mtu_bytes or full_bytes
    if path_bytes < full_bytes:
        fix = f"If transfers stall, lower the MTU of {seen.path[0]} by {full_bytes - path_bytes} bytes."
        yield Result(
            "mtu", "warning", f"The path carries packets of {path_bytes} bytes, but not {full_bytes}.", fix
        )
    else:
        yield Result("mtu", "ok", f"Found no limit below the MTU of {full_bytes} bytes.")


def _largest_ping(link: GatewayLink, full_bytes: int) -> int:
    """Return the largest common packet size to which the peer replies; 0 if it replies to none."""

    def passed(size_bytes: int) -> int:
        return (
            size_bytes
            if ping(link.peer, source=link.local, interface=link.interface, size_bytes=size_bytes)
            else 0
        )

    with ThreadPoolExecutor(len(SIZES)) as pool:
        return passed(full_bytes) or max(
            pool.map(passed, (size for size in SIZES if size <= full_bytes)), default=0
        )


def _handshake_s(seen: ObservedLink) -> float:
    return seen.facts.handshake_at_s if seen.facts else 0.0


def _addresses(name: str) -> list[str]:
    return [each.partition("/")[0] for each in interface_addresses().get(name, ())]
