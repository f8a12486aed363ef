"""Relays between members that lose each other: their packets travel inside others, to a member that reaches both.

The network in between sees only packets between members that it lets pass. VXLAN, since kernels have it that lack other
tunnels. Addresses of the link layer follow from those of the members, so nobody has to ask for them.
"""

import json
import socket
import zlib
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any, Final

from apps.cluster.engine.repair_results import RELAY_PORT
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import ProgramMissingError, find_program, run_command
from nfvportal.datapath.linux.numbers import RELAY_RULES, RELAY_TABLES
from nfvportal.datapath.linux.sysctls import ensure_sysctl

PORT: Final = RELAY_PORT
CAP_NET_ADMIN: Final = 12
PREFIX: Final = "nfvrelay"
# What comes by the relay goes to a member or nowhere. Values: table and name of the interface.
RULES: Final = (
    f"iif {{1}} lookup {{0}} priority {RELAY_RULES[0]}",
    f"iif {{1}} blackhole priority {RELAY_RULES[1]}",
)
PREPARED_PREFIX: Final = f"{PREFIX}p"  # those of ``prepared_routes.py``
MTU: Final = 1_450
# Only what comes by the relay is forwarded, also where the way back to its sender is another one.
SETTINGS: Final = {"forwarding": "1", "rp_filter": "2", "accept_redirects": "0"}


@dataclass(frozen=True, slots=True)
class Relay:
    """What a member does for one cluster.

    Args:
        own: its IPv4 address.
        members: those of all others; it passes on what is for them.
        over: to whom -> over whom packets go, its own and those that it passes on; addresses.
    """

    number: int
    own: str
    members: tuple[str, ...]
    over: Mapping[str, str]

    @property
    def name(self) -> str:
        """The network interface."""
        return interface_name(self.number)


def interface_name(number: int) -> str:
    """Return the relay interface of a cluster."""
    return f"{PREFIX}{number % 10**7}"


def relay_lack() -> str:
    """Return what this host lacks for a relay; empty if nothing is known."""
    capabilities = Path("/proc/self/status").read_text().partition("CapEff:")[2].split()[0]
    if not int(capabilities, 16) >> CAP_NET_ADMIN & 1:
        return "the agent lacks CAP_NET_ADMIN"
    try:
        for program in ("ip", "bridge"):
            find_program(program)
    except ProgramMissingError:
        return "iproute2 is not installed"
    return ""


def relay_of(number: int, own: str, peers: Mapping[str, str], over: Mapping[str, Any]) -> Relay:
    """Return what a member does.

    Args:
        peers: names of the others with addresses.
        over: to whom -> over whom, by names.

    Raises:
        InvalidInputError: a name is unknown, or an address is not of IPv4.
    """
    try:
        addresses = {name: str(IPv4Address(address)) for name, address in peers.items()}
        ways = {addresses[to]: addresses[relay] for to, relay in over.items()}
        return Relay(number, str(IPv4Address(own)), tuple(sorted(addresses.values())), ways)
    except (KeyError, ValueError) as error:
        raise InvalidInputError("relays", f"must name members with IPv4 addresses, not {error}") from error


def relays_apply(wanted: Mapping[str, Relay]) -> None:
    """Make the kernel hold these relays (interface -> relay) and no others of ours; repeating changes nothing.

    Raises:
        InvalidInputError: the kernel refused; says why.
    """
    held = {name: mark for name, mark in tunnels().items() if not name.startswith(PREPARED_PREFIX)}
    marks = {name: mark_of(relay) for name, relay in wanted.items()}
    for name in [name for name in held if held[name] != marks.get(name)]:
        run_ip(f"ip link delete {name}")  # its routes go with it
        for _ in RULES:
            with suppress(InvalidInputError):  # one that failed half-way may have none
                run_ip(f"ip rule delete iif {name}")
    for name, relay in wanted.items():
        if held.get(name) != marks[name]:
            _make(relay, marks[name])


def tunnels() -> dict[str, str]:
    """Return our interfaces with their marks."""
    if all(not name.startswith(PREFIX) for _, name in socket.if_nameindex()):
        return {}
    shown = json.loads(run_ip("ip -j link show type vxlan") or "[]")
    return {link["ifname"]: link.get("ifalias", "") for link in shown if link["ifname"].startswith(PREFIX)}


def mark_of(settings: object) -> str:
    """Return the alias that an interface gets once it has these settings."""
    return f"{zlib.crc32(repr(settings).encode()):08x}"


def tunnel_add(name: str, identifier: int, own: str, members: Collection[str]) -> None:
    """Create an interface on which these members are neighbours."""
    run_ip(f"ip link add {name} type vxlan id {identifier} dstport {PORT} local {own} nolearning")
    run_ip(f"ip link set {name} address {_hardware(own)} mtu {MTU} up")
    for setting, value in SETTINGS.items():
        ensure_sysctl(f"net/ipv4/conf/{name}/{setting}", value)
    run_ip(
        "bridge -batch -", "".join(f"fdb append {_hardware(one)} dev {name} dst {one}\n" for one in members)
    )
    neighbours = (
        f"neigh replace {one} lladdr {_hardware(one)} dev {name} nud permanent\n" for one in members
    )
    run_ip("ip -batch -", "".join(neighbours))


def _make(relay: Relay, mark: str) -> None:
    name, table = relay.name, RELAY_TABLES[relay.number % len(RELAY_TABLES)]
    tunnel_add(name, relay.number % 2**24, relay.own, relay.members)
    lines = [
        f"route add {one} via {relay.over.get(one, one)} dev {name} onlink table {table}"
        for one in relay.members
    ]
    lines += [f"rule add {rule.format(table, name)}" for rule in RULES]
    lines += [
        f"route add {to} via {over} dev {name} onlink src {relay.own}" for to, over in relay.over.items()
    ]
    run_ip("ip -batch -", "\n".join([*lines, f"link set {name} alias {mark}", ""]))


def hardware_address(address: str) -> bytes:
    """Return the MAC address of a member's relay interface."""
    return b"\2\0" + IPv4Address(address).packed


def _hardware(address: str) -> str:
    return hardware_address(address).hex(":")


def run_ip(command: str, text: str = "") -> str:
    """Run a command of iproute2, and raise ``InvalidInputError`` if it fails."""
    try:
        return run_command(command.split(), text)
    except OSError as error:
        raise InvalidInputError("relays", f"could not be set up: {str(error)[:300]}") from error
