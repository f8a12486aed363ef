"""Link reversal: whatever fails, packets arrive while any way is left; and heights settle as the dumb twin's do."""

import pytest

from apps.cluster.engine.routes.link_reversal import link_reversal_routes, risen
from apps.cluster.engine.routes.values import ControlNetwork
from apps.cluster.engine.routes.verification import Certificate, verify
from tests.unit.cluster.engine.routes.networks import (
    connected_shapes,
    delay_ms,
    failures_of,
    has_way,
    network,
)


@pytest.mark.parametrize("count", [2, 3, 4, 5])
def test_every_small_network_survives_whatever_leaves_a_way(count: int) -> None:
    for one in connected_shapes(count):
        verdict = verify(one, link_reversal_routes(one), len(one.links))
        assert isinstance(verdict, Certificate)
        assert not verdict.is_static


def settled(
    one: ControlNetwork, heights: dict[str, int], end: str, failed: tuple[str, ...]
) -> dict[str, int]:
    """Return the heights once no switch that has a way is at the bottom of a hole, in whatever order they rise."""
    around: dict[str, list[str]] = {switch: [] for switch in one.switches}
    for link in one.links:
        if link.name not in failed:
            around[link.a].append(link.b)
            around[link.b].append(link.a)
    stuck = True
    while stuck:
        stuck = False
        for member, switch in reversed(one.members.items()):
            if member != end and has_way(one, member, end, failed):
                lower = [other for other in around[switch] if heights[other] < heights[switch]]
                if not lower:
                    heights[switch] = risen(heights[other] for other in around[switch])
                    stuck = True
    return heights


def test_switches_that_rise_by_themselves_end_up_with_ways_down() -> None:
    """What a role on every switch does without any packet: the rule alone, each time it finds itself cut off."""
    for one in connected_shapes(4):
        routes = link_reversal_routes(one)
        for end, home in one.members.items():
            for failed in failures_of(one, 3):
                heights = settled(one, dict(routes.heights[end]), end, failed)
                assert heights[home] == 0
                assert min(heights.values()) == 0


def test_tables_hold_the_ways_down_nearest_first() -> None:
    one = network([("a", "b"), ("b", "c"), ("a", "c"), ("x", "y")], None, [1, 1, 3, 1])
    routes = link_reversal_routes(one)
    assert routes.tables["a"]["a-b#0"]["at c"] == ("a-b#0", "a-c#2")
    assert routes.tables["b"][""]["at c"] == ("b-c#1",)
    assert "at c" not in routes.tables["x"][""]
    assert delay_ms(one, routes, "at a", "at c", ()) == 2
