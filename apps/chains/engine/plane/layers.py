"""The chains that a packet passes at a classifier. Each is a *layer*, and matches the packet as it left the one before.

Packets from the LAN meet the layers in the order of the rules, and packets from outside in reverse. A chain can be set
to skip another one. If it has no return path, that holds only for connections from the LAN: otherwise no chain would
see those from outside.

The return rules of a chain that translates also match replies whose requests it never saw, such as those of a load
balancer's backend to a direct connection. So it *yields* the replies to the other chains' requests.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from apps.chains.engine.nfs.flow_match import FlowMatch
from apps.chains.engine.packets.packet import WITH_PORTS, Packet
from apps.chains.engine.plane.return_path import direction_of, return_number


class PathRule(Protocol):
    """A rule of a classifier's spec."""

    @property
    def path(self) -> int:
        """The path that its packets take."""

    @property
    def flow_match(self) -> FlowMatch:
        """Its packets."""

    @property
    def skips(self) -> Collection[int]:
        """The chains that they do not pass."""

    @property
    def yields_to(self) -> Collection[int]:
        """The chains whose replies do not take this return path, unless their requests took its chain too."""


class Skip(NamedTuple):
    """Flows that do not pass a layer, because ``chain`` is set to skip it."""

    chain: int
    match: FlowMatch
    is_outbound_only: bool = False


@dataclass(frozen=True, slots=True)
class Layer:
    """One direction of a chain. That has no matches if the chain has no return path.

    Args:
        own: of a return path, the reversed matches of its chain. It never yields these flows.
    """

    path: int
    matches: tuple[FlowMatch, ...]
    skips: tuple[Skip, ...] = ()
    yields_to: tuple[int, ...] = ()
    own: tuple[FlowMatch, ...] = ()

    def has(self, packet: Packet, key: bytes, has_ports: bool) -> bool:
        """Whether it matches a packet. Hidden ports match any, so that nothing evades a firewall."""
        if not packet.ip_version or packet.is_for_neighbours:
            return False
        if not has_ports and packet.proto in WITH_PORTS:
            return any(match.has_ends(packet.ip_version, key) for match in self.matches)
        return any(match.has(packet.ip_version, key, has_ports) for match in self.matches)

    def may_yield(self, packet: Packet, key: bytes, has_ports: bool) -> bool:
        """Whether a packet that it matches could be a reply to another chain's request."""
        is_own = any(match.has(packet.ip_version, key, has_ports) for match in self.own)
        return bool(self.yields_to) and not is_own

    def skip_of(self, packet: Packet, key: bytes, has_ports: bool) -> Skip | None:
        """Return the skip that matches a packet; preferably one that holds for all connections."""
        found = (skip for skip in self.skips if skip.match.has(packet.ip_version, key, has_ports))
        return min(found, key=lambda skip: skip.is_outbound_only, default=None)

    def skip_in(self, packet: Packet, key: bytes, has_ports: bool, *, is_outbound: bool) -> Skip | None:
        """Like ``skip_of``, if it is known whether the LAN has opened the packet's connection."""
        skip = self.skip_of(packet, key, has_ports)
        return skip if skip and (is_outbound or not skip.is_outbound_only) else None


def layers_of(
    rules: Sequence[PathRule], return_rules: Sequence[PathRule]
) -> tuple[tuple[Layer, ...], tuple[Layer, ...]]:
    """Return the layers for packets from the LAN, and for packets from outside."""
    matches: dict[int, list[FlowMatch]] = defaultdict(list)
    for rule in (*rules, *return_rules):
        matches[rule.path].append(rule.flow_match)
    two_way = {direction_of(rule.path)[0] for rule in return_rules}
    yielding = {rule.path: tuple(rule.yields_to) for rule in return_rules}
    skips: dict[int, list[Skip]] = defaultdict(list)
    for rule in rules:
        for chain in rule.skips:
            skip = Skip(rule.path, rule.flow_match, chain in two_way and rule.path not in two_way)
            skips[chain].append(skip)
            skips[return_number(chain)].append(skip._replace(match=_reversed(skip.match)))

    def layer(path: int) -> Layer:
        others = yielding.get(path, ())
        own = tuple(map(_reversed, matches.get(direction_of(path)[0], ()))) if others else ()
        return Layer(path, tuple(matches.get(path, ())), tuple(skips[path]), others, own)

    chains = list(dict.fromkeys(direction_of(path)[0] for path in matches))
    return tuple(map(layer, chains)), tuple(layer(return_number(chain)) for chain in reversed(chains))


def tracked_paths(layers: Iterable[Layer]) -> set[int]:
    """Return the paths whose connections a classifier must remember, given the layers of both sides."""
    paths: set[int] = set()
    for layer in layers:
        if skipping := [skip.chain for skip in layer.skips if skip.is_outbound_only]:
            paths.update(skipping, [return_number(layer.path)])
        paths.update(layer.yields_to)
    return paths


def overtaken(before: Sequence[Layer], after: Sequence[Layer]) -> set[int]:
    """Return the paths that come behind one which they used to precede. Packets inside them would miss that one.

    >>> one, two, three = (Layer(path, ()) for path in (1, 2, 3))
    >>> overtaken([one, two], [three, two, one])
    {1}
    """
    old, new = ([layer.path for layer in layers] for layers in (before, after))
    return {
        path for at, path in enumerate(new) if path in old and set(new[:at]) & set(old[old.index(path) :])
    }


def _reversed(match: FlowMatch) -> FlowMatch:
    return FlowMatch(match.dst, match.src, match.proto, match.dst_port, match.src_port)
