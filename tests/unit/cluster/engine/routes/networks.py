"""Control networks for tests, and a dumb twin of what switches do: by names, one packet after the other."""

from collections.abc import Collection, Iterator, Sequence
from itertools import combinations

from apps.cluster.engine.routes.values import FROM_MEMBER, ControlLink, ControlNetwork, Routes
from apps.cluster.engine.values import Pair
from tests.unit.cluster.engine.worlds import shapes


def network(
    links: Sequence[Pair], members: Collection[str] | None = None, delays_ms: Sequence[float] = ()
) -> ControlNetwork:
    """Return a network; member "at X" is attached to switch X, by default every switch has one (of at most nine)."""
    switches = tuple(dict.fromkeys(name for link in links for name in link))
    named = tuple(
        ControlLink(f"{a}-{b}#{index}", a, b, delays_ms[index] if delays_ms else 1.0)
        for index, (a, b) in enumerate(links)
    )
    return ControlNetwork(switches, named, {f"at {name}": name for name in (members or switches[:9])})


SIXTEEN_LINKS = network([(f"s{one}", f"s{(one + step) % 8}") for one in range(8) for step in (1, 2)])


def connected_shapes(count: int) -> Iterator[ControlNetwork]:
    """Yield every connected network of ``count`` switches, one of each shape, with a member at each switch."""
    for links in shapes(count):
        if links and len({name for link in links for name in link}) == count:
            one = network(links)
            if all(has_way(one, "at m1", member, ()) for member in one.members):
                yield one


K33 = network(
    [(a, b) for a in ("s1", "s2", "s3") for b in ("s4", "s5", "s6")], ["s1", "s2", "s3", "s4", "s5"]
)


def has_way(one: ControlNetwork, start: str, end: str, failed: Collection[str]) -> bool:
    """Return whether any way is left between two members."""
    flooded, size = {one.members[start]}, 0
    while len(flooded) > size:
        size = len(flooded)
        for link in one.links:
            if link.name not in failed and flooded & {link.a, link.b}:
                flooded |= {link.a, link.b}
    return one.members[end] in flooded


def delay_ms(
    one: ControlNetwork, routes: Routes, start: str, end: str, failed: Collection[str]
) -> float | None:
    """Return how long a packet takes; ``None``: it never arrives."""
    links = {link.name: link for link in one.links}
    switch, in_port, took_ms = one.members[start], FROM_MEMBER, 0.0
    for _ in range(
        2 * len(links) + 2
    ):  # who has not arrived after crossing each link both ways turns in a loop
        if switch == one.members[end]:
            return took_ms
        in_port = next(
            (port for port in routes.tables[switch][in_port].get(end, ()) if port not in failed), FROM_MEMBER
        )
        if in_port == FROM_MEMBER:
            return None
        link = links[in_port]
        switch = link.b if switch == link.a else link.a
        took_ms += link.delay_ms
    return None


def failures_of(one: ControlNetwork, most: int) -> Iterator[tuple[str, ...]]:
    """Yield all sets of at most ``most`` links, smallest first."""
    for count in range(most + 1):
        yield from combinations([link.name for link in one.links], count)
