"""Positions of sites on the topology map. Pure and deterministic, and independent of the sites' states.

Neighbouring sites are about one unit apart, and y grows downwards.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from math import cos, hypot, pi, radians, sin, sqrt
from typing import Final

Spots = dict[int, tuple[float, float]]
Neighbours = Mapping[int, set[int]]

ASPECT: Final = 2.0  # the map's usual width over its height
GOLDEN_ANGLE: Final = pi * (3 - sqrt(5))
RING_MAX: Final = 16  # more spokes than this fill a disc


def geographic_layout(ids: Collection[int], coordinates: Mapping[int, tuple[float, float]]) -> Spots:
    """Project sites by latitude and longitude, north up. Those without coordinates form rows below.

    Complexity: sorting.
    """
    located = sorted(coordinates)
    north = [coordinates[site][0] for site in located]
    east = _unwrapped([coordinates[site][1] for site in located])
    squeeze = cos(radians((min(north) + max(north)) / 2))
    extent = max((max(east) - min(east)) * squeeze, max(north) - min(north), 1e-9)
    scale = 2 * sqrt(len(located)) / extent
    spots: Spots = {}
    seen: Counter[tuple[float, float]] = Counter()
    for site, latitude, longitude in zip(located, north, east, strict=True):
        dx, dy = _spiral(seen[latitude, longitude])  # sites at one address must not hide each other
        seen[latitude, longitude] += 1
        spots[site] = (longitude * squeeze * scale + dx / 2, -latitude * scale + dy / 2)
    return _packed([spots, *({site: (0.0, 0.0)} for site in sorted(ids) if site not in spots)])


def schematic_layout(ids: Collection[int], links: Iterable[tuple[int, int]]) -> Spots:
    """Place spokes around their hub, connected hubs on a ring, and unconnected parts in rows.

    Complexity: sorting the sites and the links.
    """
    neighbours: dict[int, set[int]] = {site: set() for site in sorted(ids)}
    for a, b in links:
        neighbours[a].add(b)
        neighbours[b].add(a)
    parts = sorted(_components(neighbours), key=len, reverse=True)
    return _packed([_component_layout(part, neighbours) for part in parts])


def _components(neighbours: Neighbours) -> Iterator[list[int]]:
    """Yield the connected components, each in depth-first order, which keeps the sites of a ring in sequence."""
    seen: set[int] = set()
    for start in neighbours:
        part, stack = [], [start]
        while stack:
            if (site := stack.pop()) not in seen:
                seen.add(site)
                part.append(site)
                stack += sorted(neighbours[site] - seen, reverse=True)
        if part:
            yield part


def _component_layout(part: Sequence[int], neighbours: Neighbours) -> Spots:
    if len(part) == 1:
        return {part[0]: (0.0, 0.0)}
    stars = [_star(hubs, spokes) for hubs, spokes in _stars(part, neighbours)]
    if len(stars) == 1:
        return stars[0]
    # A site that connects all the hubs, as a headquarters connects regions, goes in the middle.
    hubs = {next(iter(star)) for star in stars}
    middle = next(
        (star for star in stars if len(neighbours[next(iter(star))] & hubs) == len(hubs) - 1 > 2), None
    )
    if middle is not None and all(len(star) == 1 for star in stars):
        middle = None  # in a mesh it would lie on the links of the others
    return _ring([star for star in stars if star is not middle], middle or {})


def _stars(part: Sequence[int], neighbours: Neighbours) -> list[tuple[list[int], list[int]]]:
    """Split a component into groups of hubs with their spokes. A hub has at least twice the neighbours of its spoke."""
    degree = {site: len(neighbours[site]) for site in part}
    best = {site: max(neighbours[site], key=lambda other: (degree[other], -other)) for site in part}
    small = {site for site in part if degree[best[site]] >= 2 * degree[site]}
    hub_of = {site: best[site] for site in small if best[site] not in small}
    # A site between regional hubs is no spoke of one of them.
    centres = set(hub_of.values())
    hub_of = {
        site: hub for site, hub in hub_of.items() if degree[site] < 3 or not neighbours[site] <= centres
    }
    spokes: dict[int, list[int]] = defaultdict(list)
    for site in sorted(hub_of):
        spokes[hub_of[site]].append(site)
    hubs: dict[int, list[int]] = {}
    for site in part:
        if site not in hub_of:
            # A second hub for the same spokes stands next to the first.
            shared = Counter(hub_of[other] for other in sorted(neighbours[site]) if other in hub_of)
            first = next((hub for hub, count in shared.items() if 2 * count > degree[site]), site)
            hubs.setdefault(site if site in spokes else first, []).append(site)
    return [(group, spokes.get(hub, [])) for hub, group in hubs.items()]


def _star(hubs: Sequence[int], spokes: Sequence[int]) -> Spots:
    """Return hubs around the origin, then their spokes."""
    gap = max(1.0, sqrt(len(spokes)) / 16)
    spots = {hub: (gap * (index - (len(hubs) - 1) / 2), 0.0) for index, hub in enumerate(hubs)}
    inner = gap * (len(hubs) + 1) / 2
    for index, site in enumerate(spokes):
        if len(spokes) > RING_MAX:
            spots[site] = _spiral(index, inner)
        else:
            # With several hubs in a row, no spoke may lie on that row.
            angle = pi + 2 * pi * index / len(spokes) + (pi / 2 / len(spokes) if len(hubs) > 1 else 0)
            radius = max(inner, len(spokes) / 6)
            spots[site] = (radius * cos(angle), radius * sin(angle))
    return spots


def _spiral(index: int, inner: float = 0.0) -> tuple[float, float]:
    """Return a point of a sunflower spiral, which fills a disc evenly outside the radius ``inner``."""
    radius = sqrt(inner**2 + 0.36 * index)
    return radius * cos(index * GOLDEN_ANGLE), radius * sin(index * GOLDEN_ANGLE)


def _ring(groups: Sequence[Spots], middle: Spots) -> Spots:
    """Place groups, each centred on the origin, on a circle around another."""
    sizes = [_radius(group) + 0.5 for group in groups]
    shares = [size / sum(sizes) for size in sizes]
    # Each group must fit into its sector.
    radius = max(size / sin(pi * min(share, 0.5)) for size, share in zip(sizes, shares, strict=True))
    radius = max(radius, 1.0, _radius(middle) + max(sizes) + 0.5 if middle else 0)
    spots, angle = dict(middle), pi - pi * shares[0]
    for group, share in zip(groups, shares, strict=True):
        spots |= _moved(group, radius * cos(angle + pi * share), radius * sin(angle + pi * share))
        angle += 2 * pi * share
    return spots


def _packed(groups: Sequence[Spots]) -> Spots:
    """Arrange groups in centred rows. Single sites, which come last, start a row of their own."""
    boxes = [_box(group) for group in groups]
    area = sum(width * height for _, _, width, height in boxes)
    limit = max([sqrt(area * ASPECT), *(width for _, _, width, _ in boxes)])
    rows: list[list[int]] = []
    used = 0.0
    for index, (_, _, width, _) in enumerate(boxes):
        if not rows or used + width > limit + 1e-6 or len(groups[index - 1]) > len(groups[index]) == 1:
            rows.append([])
            used = 0.0
        rows[-1].append(index)
        used += width
    spots: Spots = {}
    y = 0.0
    for row in rows:
        x, row_height = -sum(boxes[index][2] for index in row) / 2, max(boxes[index][3] for index in row)
        for index in row:
            left, top, width, height = boxes[index]
            spots |= _moved(groups[index], x - left, y - top + (row_height - height) / 2)
            x += width
        y += row_height
    return spots


def _box(group: Spots) -> tuple[float, float, float, float]:
    """Return left, top, width and height, with a margin that grows with the group."""
    xs, ys = zip(*group.values(), strict=True)
    margin = max(0.5, sqrt(len(group)) / 20)
    return min(xs) - margin, min(ys) - margin, max(xs) - min(xs) + 2 * margin, max(ys) - min(ys) + 2 * margin


def _radius(group: Spots) -> float:
    return max((hypot(x, y) for x, y in group.values()), default=0.0)


def _moved(group: Spots, dx: float, dy: float) -> Spots:
    return {site: (x + dx, y + dy) for site, (x, y) in group.items()}


def _unwrapped(degrees: Sequence[float]) -> list[float]:
    """Return longitudes that continue past the 180th meridian if the sites lie around it.

    >>> _unwrapped([179, -179, 170])
    [179, 181, 170]
    """
    ring = sorted(degrees)
    gaps = [after - before for before, after in pairwise(ring)]
    if not gaps or max(gaps) <= 360 - (ring[-1] - ring[0]):
        return list(degrees)
    first = ring[gaps.index(max(gaps)) + 1]
    return [value if value >= first else value + 360 for value in degrees]
