"""Fallback routing: a bounded distance-vector protocol that takes over where the static routes do not deliver.

A switch knows only its own links and what its neighbours advertise. Per destination it advertises two distances:

- along the static routes, for packets that arrive on that link. A dead end has no distance, and a loop counts up to
  the limit, so both are detected without inspecting packets;
- along the shortest path, by Bellman-Ford with poisoned reverse (as in RFC 2453). No path has as many hops as there are
  switches, which ends the counting in a partition.

A packet follows the shortest path until it reaches an in-port from which the static routes deliver it, so it cannot
loop once the advertisements have settled. ``decide`` has no memory: from any state, including that after a restart,
they settle within two rounds per switch, plus one.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.values import FROM_MEMBER, SWITCHES_MAX, ControlNetwork, Routes, SwitchTable

NO_PATH: Final = 255  # as a hop count
STATIC_HOPS_PER_SWITCH: Final = 2  # static routes may backtrack; a longer one is treated as a loop
COST_MAX_US: Final = 10_000_000
LOSSY_COST_US: Final = SWITCHES_MAX * COST_MAX_US  # more than any path over clean links


class Advert(NamedTuple):
    """What a switch advertises on one link about one destination.

    Args:
        static_hops: length of the static route for packets that arrive on the link.
        is_confirmed: false if that route leads to a switch that advertises nothing; it is counted only that far.
        cost_us: delay of the shortest path, which has ``hops`` links.
    """

    static_hops: int
    is_confirmed: bool
    cost_us: int
    hops: int


Adverts = Mapping[str, Advert]  # by destination
_ATTACHED: Final = Advert(0, True, 0, 0)
_UNKNOWN: Final = Advert(0, False, 0, NO_PATH)


@dataclass(frozen=True, slots=True)
class Router:
    """The configuration of one switch. ``attached``: its own destinations; ``costs_us``: link -> delay, at least 1."""

    table: SwitchTable
    attached: Collection[str]
    costs_us: Mapping[str, int]
    switch_count: int


@dataclass(frozen=True, slots=True)
class Decision:
    """What a switch does.

    Args:
        adverts: link -> what to advertise there.
        detours: (in-port, destination) -> the out-port that replaces the static routes.
        rerouted: destinations to which packets that start here depend on fallback routing.
        unreachable: destinations without any route.
    """

    adverts: dict[str, dict[str, Advert]] = field(default_factory=dict)
    detours: dict[tuple[str, str], str] = field(default_factory=dict)
    rerouted: set[str] = field(default_factory=set)
    unreachable: set[str] = field(default_factory=set)


def link_cost_us(delay_ms: float) -> int:
    """Return the cost of a link."""
    return min(max(1, round(delay_ms * 1000)), COST_MAX_US)


def decide(router: Router, bypassed: Collection[str], received: Mapping[str, Adverts]) -> Decision:
    """Return the routes and advertisements of a switch. Complexity: O(destinations x links^2).

    Args:
        bypassed: links that the static routes skip. One that still carries advertisements is the last resort.
        received: link -> the neighbour's current advertisements, for links that have any.
    """
    decision = Decision({link: dict.fromkeys(router.attached, _ATTACHED) for link in router.costs_us})
    for destination in router.table.get(FROM_MEMBER, ()):
        offers = {link: received.get(link, {}).get(destination, _UNKNOWN) for link in router.costs_us}
        cost_us, hops, best = _shortest(router, bypassed, offers)
        for in_port, routes in router.table.items():
            static = next((port for port in routes.get(destination, ()) if port not in bypassed), None)
            static_hops, is_confirmed = NO_PATH, True
            if static and offers[static].static_hops < STATIC_HOPS_PER_SWITCH * router.switch_count:
                static_hops, is_confirmed = offers[static].static_hops + 1, offers[static].is_confirmed
            # An unconfirmed static route probably works, so only a clean path replaces it.
            needs_detour = static_hops == NO_PATH or (not is_confirmed and cost_us < LOSSY_COST_US)
            if needs_detour and best and best != static:
                decision.detours[in_port, destination] = best
            if in_port != FROM_MEMBER:
                path = (0, NO_PATH) if in_port == best else (cost_us, hops)
                decision.adverts[in_port][destination] = Advert(static_hops, is_confirmed, *path)
            elif needs_detour and best:
                decision.rerouted.add(destination)
            elif static_hops == NO_PATH:
                decision.unreachable.add(destination)
    return decision


def _shortest(
    router: Router, bypassed: Collection[str], offers: Mapping[str, Advert]
) -> tuple[int, int, str | None]:
    """Return the cost, the hop count and the first link of the best path that neighbours offer."""
    paths = [
        (offer.cost_us + router.costs_us[link] + LOSSY_COST_US * (link in bypassed), offer.hops + 1, link)
        for link, offer in offers.items()
        if offer.hops + 1 < router.switch_count
    ]
    return min(paths) if paths else (0, NO_PATH, None)


def with_fallback(network: ControlNetwork, static: Routes, links: Collection[str]) -> Routes:
    """Return routes that deliver the same packets as settled switches do, though not always on the same paths.

    Args:
        links: those that are up and carry advertisements.
    """
    usable = replace(network, links=tuple(link for link in network.links if link.name in links))
    shortest = shortest_path_routes(usable).tables
    return Routes(
        {
            switch: {
                in_port: {**routes, **shortest[switch][FROM_MEMBER]} for in_port, routes in table.items()
            }
            for switch, table in static.tables.items()
        }
    )
