"""A cluster as a picture: its members in a ring, with the leader, the paths between them, and the relays."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Final

from apps.cluster.engine.values import Pair, PathState
from apps.cluster.models import ClusterMember
from apps.cluster.selectors import ClusterLine

RING: Final = 88  # radius for up to seven members, in units in which text is 13 high
MARGIN_X: Final = 112
MARGIN_Y: Final = 56
LABEL_GAP: Final = 26
MEMBERS_MAX: Final = 15  # with more, the lines cannot be told apart
Point = tuple[float, float]


@dataclass(frozen=True, slots=True)
class Node:
    """A member. ``state`` is that of its badge, and ``note`` the second line of its label."""

    name: str
    at: Point
    label_at: Point
    anchor: str
    state: str
    note: str
    is_leader: bool


@dataclass(frozen=True, slots=True)
class Edge:
    """Both directions between two members: ``up``, ``lossy``, ``cut``, ``relayed`` or ``unknown``."""

    one: Node
    other: Node
    state: str
    description: str

    @property
    def mark_at(self) -> Point:
        """Where a cut is marked; near one end, because other lines cross further in."""
        (x1, y1), (x2, y2) = self.one.at, self.other.at
        return round(0.73 * x1 + 0.27 * x2, 1), round(0.73 * y1 + 0.27 * y2, 1)


@dataclass(frozen=True, slots=True)
class MemberPicture:
    """What is drawn. ``relays`` holds the three members of each relay, with the one that forwards in the middle."""

    width: int
    height: int
    nodes: Sequence[Node]
    edges: Sequence[Edge]
    relays: Sequence[tuple[Node, Node, Node]]

    @property
    def faults(self) -> list[Edge]:
        """The paths that are known not to work directly and without loss."""
        return [edge for edge in self.edges if edge.state not in ("up", "unknown")]

    @property
    def states(self) -> set[str]:
        """The states of paths that the legend explains."""
        return {edge.state for edge in self.edges}


def member_picture(line: ClusterLine) -> MemberPicture | None:
    """Draw a cluster; ``None`` if it has no members, or too many."""
    count = len(line.members)
    if not 0 < count <= MEMBERS_MAX:
        return None
    radius = RING * max(1.0, count / 7) if count > 1 else 0
    centre = (radius + MARGIN_X, radius + MARGIN_Y)
    nodes = {
        member.name: _node(line, member, centre, radius, math.tau * index / count)
        for index, member in enumerate(line.members)
    }
    relays = [
        (nodes[one], nodes[hub], nodes[other])
        for one, other, hub in line.relays
        if nodes.keys() >= {one, other, hub}
    ]
    hubs = {frozenset((one.name, other.name)): hub.name for one, hub, other in relays}
    edges = [
        _edge(one, other, line.paths, hubs.get(frozenset((one.name, other.name)), ""))
        for one, other in combinations(nodes.values(), 2)
    ]
    return MemberPicture(round(2 * centre[0]), round(2 * centre[1]), list(nodes.values()), edges, relays)


def _node(line: ClusterLine, member: ClusterMember, centre: Point, radius: float, angle: float) -> Node:
    x, y = math.sin(angle), -math.cos(angle)
    is_leader = line.has_leader and member.name == line.cluster.leader
    if member.problem:
        state, note = "warning", "unreachable"
    elif member.name in line.failing:
        state, note = "down", "requests fail"
    elif line.state == "unknown":
        state, note = "unknown", "unknown"
    else:
        state, note = "ok", "leader" if is_leader else "learner" if member.is_learner else ""
    # A label has two lines, so one above the ring starts higher.
    label_y = centre[1] + (radius + LABEL_GAP) * y + (12 if y > 0 else 16) * y
    return Node(
        member.name,
        (round(centre[0] + radius * x, 1), round(centre[1] + radius * y, 1)),
        (round(centre[0] + (radius + LABEL_GAP) * x, 1), round(label_y, 1)),
        "start" if x > 0.3 else "end" if x < -0.3 else "middle",
        state,
        note,
        is_leader,
    )


def _edge(one: Node, other: Node, paths: Mapping[Pair, PathState], hub: str) -> Edge:
    """The worse direction decides, and a path that nothing probes is never drawn as working."""
    directions = [(one.name, other.name), (other.name, one.name)]
    states = [paths.get(pair, PathState.UNKNOWN) for pair in directions]
    names = f"{one.name} – {other.name}"
    if states.count(PathState.DOWN) == 1:
        start, end = directions[states.index(PathState.DOWN)]
        state, description = "cut", f"{names}: cut from {start} to {end}"
    elif PathState.DOWN in states:
        state, description = "cut", f"{names}: cut"
    elif PathState.LOSSY in states:
        state, description = "lossy", f"{names}: lossy"
    elif hub:
        return Edge(one, other, "relayed", f"{names}: relayed through {hub}")
    elif PathState.UNKNOWN in states:
        state, description = "unknown", f"{names}: not probed"
    else:
        state, description = "up", f"{names}: up"
    return Edge(one, other, state, f"{description}, with a relay through {hub}" if hub else description)
