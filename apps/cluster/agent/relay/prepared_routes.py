"""The interfaces, rules and routes of prepared relays.

The source port of a probe selects its path, in the rules of both ends: the first few ports take the direct path, and
each further block goes through one member. Kernels so test every detour end to end, and the direct path while a detour
is in use. The tunnel's own packets are never relayed, and a hub forwards only to the destination, so nothing can loop.
"""

import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from apps.cluster.agent.relay.tunnel import PORT, PREPARED_PREFIX, mark_of, run_ip, tunnel_add, tunnels
from apps.cluster.engine.detours import DIRECT, FAILED_AFTER
from apps.cluster.engine.values import MAX_MEMBERS
from nfvportal.datapath.linux.numbers import PREPARED_RELAY_RULES, PREPARED_RELAY_TABLES

FIRST_PORT: Final = 61_000  # above Linux's ephemeral ports
PORTS_PER_PATH: Final = FAILED_AFTER
PORT_BLOCKS: Final = 100
# Loose reverse-path filtering drops everything on an interface without an address.
PLACEHOLDER: Final = "127.0.47.99/32"
_FORWARD, _DISCARD, _EXEMPT, _PROBES, _ACTIVE, _END = PREPARED_RELAY_RULES
_FORWARD_TABLE, _ACTIVE_TABLE, _TABLES = 14, 15, 16


@dataclass(frozen=True, slots=True)
class Mesh:
    """One cluster as this host sees it. ``members``: all IPv4 addresses, in the same order on every host."""

    number: int
    own: str
    members: tuple[str, ...]

    @property
    def interface(self) -> str:
        """The name of its tunnel."""
        return f"{PREPARED_PREFIX}{self.number % 10**6}"

    @property
    def peers(self) -> list[str]:
        """The other members."""
        return [one for one in self.members if one != self.own]

    def ports(self, hub: str) -> range:
        """Return the source ports of probes through a hub, or on the direct path."""
        block = self.number % PORT_BLOCKS * (MAX_MEMBERS + 1) + (self.members.index(hub) + 1 if hub else 0)
        return range(FIRST_PORT + block * PORTS_PER_PATH, FIRST_PORT + (block + 1) * PORTS_PER_PATH)

    def table(self, index: int) -> int:
        """Return one of its routing tables. The first ones lead through the member with that index."""
        return PREPARED_RELAY_TABLES[(self.number * _TABLES + index) % len(PREPARED_RELAY_TABLES)]


def meshes_apply(wanted: Collection[Mesh]) -> bool:
    """Make the kernel hold these meshes and no others; return whether anything had to change.

    Raises:
        InvalidInputError: the kernel refused; says why.
    """
    held = {name: mark for name, mark in tunnels().items() if name.startswith(PREPARED_PREFIX)}
    if not held and not wanted:
        return False
    marks = {mesh.interface: mark_of(mesh) for mesh in wanted}
    for mesh in wanted:
        if mesh.interface in held and len(_present_routes(mesh)) < len([*_routes(mesh)]):
            held[mesh.interface] = ""  # it was down, which deletes routes and neighbours
    rules = [*dict.fromkeys(rule for mesh in wanted for rule in _rules(mesh))]
    present = [one["priority"] for one in json.loads(run_ip("ip -j rule show"))]
    present = [priority for priority in present if priority in PREPARED_RELAY_RULES]
    if held == marks and len(present) == len(rules):  # systemd-networkd deletes foreign rules when it starts
        return False
    for name in (name for name, mark in held.items() if mark != marks.get(name)):
        run_ip(f"ip link delete {name}")
    lines = [
        *(f"rule delete priority {priority}" for priority in present),
        *(f"rule add {one}" for one in rules),
    ]
    for mesh in wanted:
        name = mesh.interface
        if held.get(name) != marks[name]:
            tunnel_add(name, 2**23 + mesh.number % 2**23, mesh.own, mesh.peers)
        lines += [
            f"address replace {PLACEHOLDER} dev {name}",
            *_routes(mesh),
            f"link set {name} alias {marks[name]}",
        ]
    run_ip("ip -batch -", "\n".join([*lines, ""]))
    return True


def active_routes(mesh: Mesh) -> dict[str, str]:
    """Return the detours in use: peer -> hub."""
    rows = _present_routes(mesh)
    return {row["dst"]: row["gateway"] for row in rows if row.get("table") == str(mesh.table(_ACTIVE_TABLE))}


def active_routes_change(mesh: Mesh, before: Mapping[str, str], after: Mapping[str, str]) -> None:
    """Replace the detours in use."""
    lines = [
        f"route delete {peer} table {mesh.table(_ACTIVE_TABLE)}" for peer in before.keys() - after.keys()
    ]
    lines += [_route(mesh, peer, hub, _ACTIVE_TABLE) for peer, hub in after.items()]
    run_ip("ip -batch -", "\n".join([*lines, ""]))


def _present_routes(mesh: Mesh) -> list[dict[str, str]]:
    rows = json.loads(run_ip(f"ip -4 -j route show table all dev {mesh.interface}"))
    return [row for row in rows if "gateway" in row]


def _routes(mesh: Mesh) -> Iterator[str]:
    for peer in mesh.peers:
        yield _route(mesh, peer, peer, _FORWARD_TABLE)
        yield from (_route(mesh, peer, hub, mesh.members.index(hub)) for hub in mesh.peers if hub != peer)


def _route(mesh: Mesh, peer: str, hub: str, table: int) -> str:
    return (
        f"route replace {peer} via {hub} dev {mesh.interface} onlink src {mesh.own} table {mesh.table(table)}"
    )


def _rules(mesh: Mesh) -> Iterator[str]:
    yield f"priority {_END} nop"
    yield f"priority {_FORWARD} iif {mesh.interface} lookup {mesh.table(_FORWARD_TABLE)}"
    yield f"priority {_DISCARD} iif {mesh.interface} blackhole"
    for side in ("sport", "dport"):
        yield f"priority {_EXEMPT} ipproto 17 {side} {PORT} goto {_END}"
        for hub in (DIRECT, *mesh.peers):
            probes = f"iif lo ipproto 6 {side} {mesh.ports(hub)[0]}-{mesh.ports(hub)[-1]}"
            if hub:
                yield f"priority {_PROBES} {probes} lookup {mesh.table(mesh.members.index(hub))}"
            else:
                yield f"priority {_EXEMPT} {probes} goto {_END}"
    # For ``size_probes.py``: the kernel routes a packet with its own IP header as protocol 255.
    yield f"priority {_PROBES} oif {mesh.interface} ipproto 255 lookup {mesh.table(_FORWARD_TABLE)}"
    # TCP and UDP, by number since /etc/protocols may be missing.
    # Not all protocols: under strict reverse-path filtering, ARP on the direct path would then fail for good.
    for protocol in (6, 17):
        yield f"priority {_ACTIVE} iif lo ipproto {protocol} lookup {mesh.table(_ACTIVE_TABLE)}"
