"""Layouts of the map: true directions, spokes around their hub, and no site on top of another."""

from itertools import combinations
from math import dist
from random import Random

import pytest

from nfvportal.portal.overview.map_layout import geographic_layout, schematic_layout


def star(hub: int, spokes: range) -> list[tuple[int, int]]:
    return [(hub, spoke) for spoke in spokes]


def closest(spots: dict[int, tuple[float, float]]) -> float:
    return min(dist(*pair) for pair in combinations(spots.values(), 2))


def test_north_is_up_and_east_is_right_across_the_180th_meridian() -> None:
    spots = geographic_layout([1, 2, 3], {1: (-18, 178), 2: (-13.8, -172), 3: (-21, -175)})
    fiji, samoa, tonga = spots[1], spots[2], spots[3]
    assert fiji[0] < tonga[0] < samoa[0]
    assert samoa[1] < fiji[1] < tonga[1]


def test_sites_at_one_address_are_apart_and_those_without_one_are_below() -> None:
    spots = geographic_layout(range(6), {0: (48, 2), 1: (48, 2), 2: (48, 2), 3: (43, 7)})
    assert closest(spots) > 0.25
    assert min(spots[4][1], spots[5][1]) > max(spots[site][1] for site in range(4))


SHAPES = {
    "no links": (9, []),
    "pair and others": (5, [(0, 1)]),
    "small hub": (8, star(3, range(3)) + star(3, range(4, 8))),
    "large hub": (300, star(0, range(1, 300))),
    "two hubs": (100, star(0, range(2, 100)) + star(1, range(2, 100))),
    "regions": (204, star(0, range(1, 4)) + [(1 + site % 3, site) for site in range(4, 204)]),
    "ring": (30, [(site, (site + 1) % 30) for site in range(30)]),
    "mesh": (7, list(combinations(range(7), 2))),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_usual_shapes_leave_space_between_all_sites(shape: str) -> None:
    count, links = SHAPES[shape]
    spots = schematic_layout(range(count), links)
    assert spots.keys() == set(range(count))
    assert closest(spots) > 0.75


@pytest.mark.parametrize("seed", range(20))
def test_any_graph_gets_a_layout_that_ignores_the_order_of_its_links(seed: int) -> None:
    rng = Random(seed)
    links = rng.sample(list(combinations(range(40), 2)), rng.randrange(5, 90))
    spots = schematic_layout(range(40), links)
    assert len(spots) == 40
    assert closest(spots) > 0.4
    assert spots == schematic_layout(range(40), links[::-1])


@pytest.mark.parametrize(
    ("shape", "hubs"), [("small hub", {3}), ("large hub", {0}), ("two hubs", {0, 1}), ("regions", {0})]
)
def test_hubs_are_in_the_middle(shape: str, hubs: set[int]) -> None:
    count, links = SHAPES[shape]
    spots = schematic_layout(range(count), links)
    x, y = (sum(values) / count for values in zip(*spots.values(), strict=True))
    assert set(sorted(spots, key=lambda site: dist(spots[site], (x, y)))[: len(hubs)]) == hubs
