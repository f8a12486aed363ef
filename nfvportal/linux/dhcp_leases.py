"""Reads the router from a DHCP client's lease. Some clients install no default route for a second interface."""

import contextlib
import json
import re
import socket
from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

ROOT: Final = Path("/")
_KEY_VALUE: Final = re.compile(rb"^(?:ROUTER|(?:dhcp4\.)?routers)=([0-9.]+)", re.MULTILINE)
_DHCLIENT: Final = re.compile(rb'interface "([^"]+)";[^}]*?option routers ([0-9.]+)')
NETWORKD_TIMEOUT_S: Final = 0.5
OPTIONS_AT, OPTION_PAD, OPTION_ROUTER, OPTION_END = 240, 0, 3, 255  # RFC 2131 and 2132


def leased_routers(interface: str, index: int) -> Iterator[IPv4Address]:
    """Yield the routers that systemd-networkd, NetworkManager, dhclient and dhcpcd have recorded, newest first."""
    found: list[str | bytes] = [_networkd_router(index)]
    for folder in ("run/systemd/netif/leases", "run/NetworkManager/devices"):
        found += [router.decode() for router in _KEY_VALUE.findall(_read(ROOT / folder / str(index)))]
    for path in sorted([*ROOT.glob("var/lib/dhcp/dhclient*"), *ROOT.glob("var/lib/dhclient/*")]):
        leases = reversed(_DHCLIENT.findall(_read(path)))
        found += [router.decode() for name, router in leases if name == interface.encode()]
    found.append(_router_option(_read(ROOT / f"var/lib/dhcpcd/{interface}.lease")))
    for router in found:
        with contextlib.suppress(ValueError):
            yield IPv4Address(router)


def _networkd_router(index: int) -> bytes:
    """Ask systemd-networkd over Varlink, because systemd 262 writes no lease files. Older versions return an error."""
    state = _read(ROOT / f"run/systemd/netif/links/{index}")
    if not state or b"ADMIN_STATE=unmanaged" in state:
        return b""
    request = {"method": "io.systemd.Network.Link.Describe", "parameters": {"InterfaceIndex": index}}
    with contextlib.suppress(OSError, LookupError, ValueError), socket.socket(socket.AF_UNIX) as networkd:
        networkd.settimeout(NETWORKD_TIMEOUT_S)
        networkd.connect(str(ROOT / "run/systemd/netif/io.systemd.Network"))
        networkd.sendall(json.dumps(request).encode() + b"\0")
        reply = b""
        while not reply.endswith(b"\0") and (received := networkd.recv(65_536)):
            reply += received
        lease = json.loads(reply[:-1])["parameters"]["Interface"]["DHCPv4Client"]["Lease"]
        for option in lease["Message"]["options"]:
            if option["tag"] == OPTION_ROUTER:
                return bytes.fromhex(option["data"])[:4]
    return b""


def _router_option(message: bytes) -> bytes:
    at = OPTIONS_AT
    while at + 1 < len(message) and message[at] != OPTION_END:
        if message[at] == OPTION_ROUTER:
            return message[at + 2 : at + 6]
        at += 1 if message[at] == OPTION_PAD else 2 + message[at + 1]
    return b""


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:
        return b""
