"""Advice on disjoint paths: on which links siblings were seen, and which of them share none. Pure."""

from collections.abc import Mapping, Sequence
from itertools import combinations
from typing import Any


def path_advice(
    seen: Mapping[int, Sequence[int]], names: Mapping[int, str], links: Mapping[int, str]
) -> dict[str, Any]:
    """Return where each subflow was seen and which pairs are disjoint.

    A link is known where an observation point is on an interface of the inventory that a link ends at. A subflow that
    was seen at no such place is ``unknown``: nothing is claimed of it. Links to which several siblings came are named,
    with the siblings: one failure there hits them all.

    Args:
        seen: subflow -> numbers of the observation points that saw it.
        names, links: number of an observation point -> its name; the link that it is on, where one is known.
    """
    on_links = {
        subflow: {links[number] for number in numbers if number in links} for subflow, numbers in seen.items()
    }
    known = sorted(subflow for subflow, found in on_links.items() if found)
    disjoint = [[one, other] for one, other in combinations(known, 2) if not on_links[one] & on_links[other]]
    shared = {
        link: sorted(subflow for subflow in known if link in on_links[subflow])
        for link in sorted(set().union(*on_links.values()))
    }
    message = _words(known, disjoint, len(seen))
    return {
        "subflows": [
            {
                "subflow": subflow,
                "seen_by": [names.get(number, f"observer {number}") for number in numbers],
                "links": sorted(on_links[subflow]),
            }
            for subflow, numbers in sorted(seen.items())
        ],
        "disjoint": disjoint,
        "shared_links": {link: subflows for link, subflows in shared.items() if len(subflows) > 1},
        "unknown": sorted(seen.keys() - set(known)),
        "message": message,
    }


def _words(known: list[int], disjoint: list[list[int]], count: int) -> str:
    if len(known) < 2:
        return "Fewer than two subflows were observed on known links. Add sensors on the links."
    pairs = len(known) * (len(known) - 1) // 2
    if len(disjoint) == pairs:
        return f"All {len(known)} observed subflows use different links."
    if not disjoint:
        return f"All {len(known)} observed subflows share a link, which is a single point of failure."
    rest = f"; the links of {count - len(known)} more are unknown" if count > len(known) else ""
    return f"{len(disjoint)} of {pairs} subflow pairs use different links{rest}."
