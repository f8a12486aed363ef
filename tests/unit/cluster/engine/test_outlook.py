"""What a cluster comes to, once elections are over."""

import pytest

from apps.cluster.engine.outlook import Outlook, outlook
from tests.unit.cluster.engine.worlds import FIVE, cluster, shapes

CASES = {
    "nothing": (cluster(), (["m1"], [], "m1 is the leader, and all 5 members are connected.")),
    "one pair": (
        cluster(cut=[("m1", "m2")]),
        (
            ["m1"],
            ["m2"],
            "Member m2 cannot reach the leader m1. Client requests to it fail. It will not recover without "
            "a repair.",
        ),
    ),
    "the leader": (
        cluster(cut=[("m1", name) for name in FIVE[1:]]),
        (
            [*FIVE[1:]],
            ["m1"],
            "Writes pause for a few seconds, until m2, m3, m4 or m5 is elected. Client requests to m1 fail "
            "until the links are restored.",
        ),
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_cases(name: str) -> None:
    world, (leaders, refused, says) = CASES[name]
    assert outlook(world) == Outlook(leaders, refused, says)


@pytest.mark.parametrize("count", [3, 4, 5])
def test_whoever_no_possible_leader_reaches_is_refused_in_every_network(count: int) -> None:
    names = FIVE[:count]
    for links in shapes(count):
        reached = {name: {name, *(a for link in links if name in link for a in link)} for name in names}
        able = [name for name in names if len(reached[name]) > count // 2]
        then = outlook(cluster(names, links))
        assert then.leaders == (["m1"] if "m1" in able else able), links
        assert then.refused == [n for n in names if all(n not in reached[a] for a in then.leaders)], links
        assert ("depends" in then.says) == (len({frozenset(reached[a]) for a in then.leaders}) > 1), links
