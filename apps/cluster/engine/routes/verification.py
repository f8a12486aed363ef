"""Whether routes keep their promise: every set of failures up to a size, every pair of members, no sampling.

Static routes are followed as the switches would carry them out; those with state together with what switches do about
failures. The answer is a certificate, or the fewest failures that break the promise.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from apps.cluster.engine.routes.failure_sets import failure_sets
from apps.cluster.engine.routes.forwarding import Ending, Walk, forward
from apps.cluster.engine.routes.graph import Graph, connected, graph_of, rules_of, shortest_delays
from apps.cluster.engine.routes.link_reversal import forward_reversing, nearest_first
from apps.cluster.engine.routes.values import ControlNetwork, Routes
from apps.cluster.engine.values import Pair

Follow = Callable[[int, int], Walk]  # (switch that sends, failed links) -> way


@dataclass(frozen=True, slots=True)
class Detour:
    """The route that failures make longer than any other, beside the shortest one of the whole network."""

    pair: Pair
    failed: tuple[str, ...]
    delay_ms: float
    shortest_ms: float


@dataclass(frozen=True, slots=True)
class Certificate:
    """All members that still have a way to each other reach each other, whichever links fail.

    Args:
        failures: up to so many links at once.
        set_count: so many sets of failed links are covered, the empty one included.
        is_static: switches do it with their tables alone; else they must remember and tell neighbours.
        detour: the longest; ``None`` when no two members are at different switches with a way between them.
    """

    failures: int
    set_count: int
    is_static: bool
    detour: Detour | None

    @property
    def says(self) -> str:
        """Return the guarantee in a sentence or two."""
        links = {0: "With all links up", 1: "After any single link failure"}
        when = links.get(self.failures, f"After any {self.failures} link failures")
        how = (
            "Static routes are sufficient."
            if self.is_static
            else "This requires link reversal in the switches."
        )
        return f"{when}, members stay connected if a physical path remains. {how}"


@dataclass(frozen=True, slots=True)
class Counterexample:
    """Members that have a way to each other, and yet packets get lost. No fewer failures do that.

    Args:
        pair: who sends to whom.
        failed: the links; empty when packets get lost although all links work.
        switches: the packet's way, from the sender's switch on.
        ending: it turns in a loop, or a switch has no usable port for it.
    """

    pair: Pair
    failed: tuple[str, ...]
    switches: tuple[str, ...]
    ending: Ending
    is_static: bool

    @property
    def says(self) -> str:
        """Return what happens in a sentence."""
        links = " and ".join(self.failed)
        when = (
            f"When {links} {'fails' if len(self.failed) == 1 else 'fail'}" if links else "With all links up"
        )
        end = "loop" if self.ending is Ending.LOOP else f"are dropped at {self.switches[-1]}"
        return (
            f"{when}, packets from {self.pair[0]} to {self.pair[1]} {end}, although a physical path exists."
        )


def verify(network: ControlNetwork, routes: Routes, failures: int) -> Certificate | Counterexample:
    """Return whether members reach each other whenever they have a way and at most ``failures`` links fail.

    Only members that share no switch depend on routes. A counterexample of n links says that any n - 1 are survived.

    Complexity: O(pairs x length^failures x length), some 10 ms for nine members, 16 links and three failures.
    """
    graph, index = graph_of(network), network.switches.index
    worst, detour, most = None, None, failures
    for end, home in network.members.items():
        follow, shortest_ms = follower(network, graph, routes, end), shortest_delays(graph, index(home))
        for start, switch in network.members.items():
            for failed, (ending, arcs, _) in _ways(graph, follow, index(switch), index(home), most):
                if ending is not Ending.DELIVERED:
                    passed = (switch, *(network.switches[graph.heads[arc]] for arc in arcs))
                    names = link_names(network, failed)
                    worst = Counterexample((start, end), names, passed, ending, not routes.heights)
                    most = len(names) - 1
                    break
                delay_ms = sum(graph.delays_ms[arc] for arc in arcs)
                extra_ms = delay_ms - shortest_ms[index(switch)]
                if switch != home and (detour is None or extra_ms > detour.delay_ms - detour.shortest_ms):
                    names = link_names(network, failed)
                    detour = Detour((start, end), names, delay_ms, shortest_ms[index(switch)])
    if worst:
        return worst
    set_count = sum(math.comb(len(network.links), count) for count in range(failures + 1))
    return Certificate(failures, set_count, not routes.heights, detour)


def follower(network: ControlNetwork, graph: Graph, routes: Routes, member: str) -> Follow:
    """Return what follows packets to a member as these routes send them."""
    end = network.switches.index(network.members[member])
    if member in routes.heights:
        ports = nearest_first(graph, end)
        heights = [routes.heights[member][switch] for switch in network.switches]
        return lambda start, failed: forward_reversing(graph, ports, heights, start, end, failed)
    rules = rules_of(network, graph, routes.tables, member)
    return lambda start, failed: forward(graph, rules, start, end, failed)


def link_names(network: ControlNetwork, links: int) -> tuple[str, ...]:
    """Return the names of the links in a bit mask."""
    return tuple(link.name for index, link in enumerate(network.links) if links >> index & 1)


def _ways(graph: Graph, follow: Follow, start: int, end: int, most: int) -> Iterator[tuple[int, Walk]]:
    """Yield the failures that make a difference and leave a way, fewest first, with what becomes of the packet."""

    def trial(failed: int) -> tuple[Walk, int]:
        walk = follow(start, failed)
        return walk, walk.asked

    for failed, walk in failure_sets(trial, most):
        if walk.ending is Ending.DELIVERED or start in connected(graph, end, failed):
            yield failed, walk
