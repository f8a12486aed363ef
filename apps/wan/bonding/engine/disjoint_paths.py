"""Spreads the subflows of one MPTCP connection over the links of a site pair.

A subflow is not bound to a link. It takes the route of another virtual subnet, and so fails over with that subnet.
The plan depends only on the arguments, so both gateways choose the same link without exchanging messages.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple


class Demand(NamedTuple):
    """A subflow: the virtual subnet whose route it normally takes, and the links to which it must not be moved."""

    subnet: int
    excluded: frozenset[str] = frozenset()


def plan_routes(
    demands: Sequence[Demand],
    home: Mapping[int, str],
    current: Mapping[int, str],
    rates_bps: Mapping[str, int],
) -> list[int]:
    """Return the virtual subnet whose route each subflow takes. Earlier subflows get the faster links.

    The plan is made for the home map and then repaired, so a failure moves only the subflows of the failed link.

    Args:
        home, current: index -> preferred and current link, for the same subnets of one IP version.

    Complexity: O(subflows x subnets).

    >>> home, rates = {1: "fiber", 2: "dsl", 3: "lte"}, {"fiber": 50, "dsl": 20, "lte": 10}
    >>> plan_routes([Demand(1), Demand(1)], home, home, rates)
    [1, 2]
    >>> plan_routes([Demand(1), Demand(1)], home, {**home, 2: "fiber"}, rates)
    [1, 3]
    """
    routes = [demand.subnet for demand in demands]

    def spread(mapping: Mapping[int, str], order: Iterable[int]) -> None:
        taken, sharing = set(), []
        for at in order:
            if mapping[routes[at]] in taken:
                sharing.append(at)
            taken.add(mapping[routes[at]])
        for at in sharing:
            unavailable = taken | demands[at].excluded
            if free := [index for index, link in mapping.items() if link not in unavailable]:
                routes[at] = min(free, key=lambda i: (-rates_bps[mapping[i]], mapping[i] != home[i], i))
                taken.add(mapping[routes[at]])

    spread(home, range(len(routes)))
    is_displaced = [current[index] != home[index] for index in routes]
    for at, demand in enumerate(demands):
        if current[routes[at]] in demand.excluded:
            routes[at] = demand.subnet
    spread(current, sorted(range(len(routes)), key=is_displaced.__getitem__))
    return routes
