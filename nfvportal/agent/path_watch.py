"""What runs alongside a TCP connection to the portal: stall detection, failback, and address reports."""

import asyncio
import contextlib
import socket
from collections.abc import Callable
from typing import Any, Final

from websockets.exceptions import InvalidHandshake

from nfvportal.agent.portal import Opened, Portal
from nfvportal.agent.portal_routes import NetworkPath
from nfvportal.common import wire
from nfvportal.datapath.linux.uplinks import ports

CHECK_EVERY_S: Final = 1.0
STALLED_CHECKS: Final = 5
FAILBACK_EVERY_S: Final = 20.0
FAILBACK_PROBES: Final = 3
ADDRESSES_SETTLE_S: Final = 2.0
REPORT_EVERY_S: Final = 300.0
ADDRESS_GROUPS: Final = 0x10 | 0x100  # RTMGRP_IPV4_IFADDR and RTMGRP_IPV6_IFADDR


class FailbackError(ConnectionError):
    """Ends a connection over a fallback uplink, in favour of ``opened``."""

    def __init__(self, opened: Opened) -> None:
        super().__init__("the default route works again")
        self.opened = opened


def uplink_facts(opened: Opened) -> dict[str, Any]:
    """Return the interface and the local address of a connection, for the device's page."""
    source = opened.socket.local_address[0]
    names = (port.name for port in ports() if any(one.startswith(f"{source}/") for one in port.addresses))
    name = opened.path.uplink.interface if opened.path and opened.path.uplink else next(names, "")
    return {"interface": name, "address": source, "is_fallback": opened.is_fallback}


async def detect_stall(portal: Portal, opened: Opened) -> None:
    """Raise ``ConnectionError`` when TCP keeps retransmitting: a black hole, or a NAT that lost the mapping.

    The kernel of a busy portal still acknowledges, so this can react much sooner than missed heartbeats.
    """
    raw, count = opened.socket.transport.get_extra_info("socket"), 0
    source = opened.socket.local_address[0]
    while count < STALLED_CHECKS:
        await asyncio.sleep(CHECK_EVERY_S)
        _, _, retransmits, probes = raw.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 4)
        count = count + 1 if retransmits or probes else 0
    portal.failed_source = source
    opened.socket.transport.abort()
    raise ConnectionError(f"packets from {source} are no longer acknowledged")


async def fail_back(portal: Portal, opened: Opened, token: str) -> None:
    """Raise ``FailbackError`` once the default route is stable again; the fallback may be metered."""
    count = 0
    while opened.path and opened.is_fallback:
        await asyncio.sleep(FAILBACK_EVERY_S)
        try:
            probe = await portal.connect_by(token, [NetworkPath(opened.path.server)])
        except (OSError, InvalidHandshake):
            count = 0
            continue
        count += 1
        if count == FAILBACK_PROBES:
            raise FailbackError(probe)
        await probe.socket.close()


async def report_interfaces(send: Callable[[wire.Frame], None]) -> None:
    """Send the interfaces' addresses now, after every change, and periodically."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK) as changes:
        changes.bind((0, ADDRESS_GROUPS))
        sent = None
        while True:
            rows = [port for port in await asyncio.to_thread(ports) if port.addresses and not port.is_tunnel]
            columns = {name: [getattr(row, name) for row in rows] for name in ("name", "mac", "addresses")}
            if columns != sent:
                send({"type": "samples", "role": wire.INTERFACES, "columns": columns})
                sent = columns
            try:
                async with asyncio.timeout(REPORT_EVERY_S):
                    await asyncio.get_running_loop().sock_recv(changes, 1)
            except OSError:  # the timeout, or more changes than the socket holds
                sent = None
            await asyncio.sleep(ADDRESSES_SETTLE_S)
            with contextlib.suppress(OSError):
                while changes.recv(1):
                    pass
