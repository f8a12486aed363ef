"""Reads routers and name servers from a DHCP client's lease. Some clients install neither for a second interface."""

import contextlib
import json
import re
import socket
from collections.abc import Collection, Iterator
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

ROOT: Final = Path("/")
NETWORKD_TIMEOUT_S: Final = 0.5
OPTIONS_AT, OPTION_PAD, OPTION_ROUTER, OPTION_DNS, OPTION_END = 240, 0, 3, 6, 255  # RFC 2131 and 2132
YOUR_ADDRESS: Final = slice(16, 20)
# Option -> its name in the files of systemd-networkd and of dhclient. NetworkManager uses both.
_NAMES: Final = {OPTION_ROUTER: (b"ROUTER", b"routers"), OPTION_DNS: (b"DNS", b"domain.name.servers")}


def leased_routers(interface: str, index: int, held: Collection[str]) -> Iterator[IPv4Address]:
    """Yield the routers that systemd-networkd, NetworkManager, dhclient and dhcpcd have recorded, newest first."""
    return (addresses[0] for addresses in _leased(interface, index, held, OPTION_ROUTER))


def leased_name_servers(interface: str, index: int, held: Collection[str]) -> list[IPv4Address]:
    """Return the name servers of the newest lease that has any."""
    return next(_leased(interface, index, held, OPTION_DNS), [])


def _leased(interface: str, index: int, held: Collection[str], option: int) -> Iterator[list[IPv4Address]]:
    """Yield the addresses that each recorded lease has in an option.

    Args:
        held: the interface's addresses. dhclient and dhcpcd keep past leases, even after a change to a static address.
    """
    own = {address.partition("/")[0] for address in held}
    short, long = _NAMES[option]
    key_value = re.compile(rb"^(?:%s|(?:dhcp4\.)?%s)=([0-9. ]+)" % (short, long), re.MULTILINE)
    dhclient = re.compile(
        rb'interface "([^"]+)";[^}]*?fixed-address ([0-9.]+);[^}]*?option %s ([0-9., ]+)' % long
    )
    found = [_unpacked(_networkd_option(index, option))]
    for folder in ("run/systemd/netif/leases", "run/NetworkManager/devices"):
        found += map(_split, key_value.findall(_read(ROOT / folder / str(index))))
    for path in sorted([*ROOT.glob("var/lib/dhcp/dhclient*"), *ROOT.glob("var/lib/dhclient/*")]):
        leases = reversed(dhclient.findall(_read(path)))
        found += [
            _split(value) for name, at, value in leases if name == interface.encode() and at.decode() in own
        ]
    message = _read(ROOT / f"var/lib/dhcpcd/{interface}.lease")
    if ".".join(map(str, message[YOUR_ADDRESS])) in own:
        found.append(_unpacked(_message_option(message, option)))
    for addresses in filter(None, found):
        with contextlib.suppress(ValueError):
            yield list(map(IPv4Address, addresses))


def _split(text: bytes) -> list[str | bytes]:
    return [*text.decode().replace(",", " ").split()]


def _unpacked(value: bytes) -> list[str | bytes]:
    return [value[at : at + 4] for at in range(0, len(value), 4)]


def _networkd_option(index: int, wanted: int) -> bytes:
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
            if option["tag"] == wanted:
                return bytes.fromhex(option["data"])
    return b""


def _message_option(message: bytes, wanted: int) -> bytes:
    at = OPTIONS_AT
    while at + 1 < len(message) and message[at] != OPTION_END:
        if message[at] == wanted:
            return message[at + 2 : at + 2 + message[at + 1]]
        at += 1 if message[at] == OPTION_PAD else 2 + message[at + 1]
    return b""


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:
        return b""
