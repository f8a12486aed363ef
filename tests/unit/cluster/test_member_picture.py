"""The picture of a cluster's members."""

from dataclasses import replace
from itertools import permutations

import pytest
from django.template.loader import render_to_string

from apps.cluster.engine.values import PathState
from apps.cluster.models import Cluster, ClusterMember
from apps.cluster.selectors import ClusterLine
from apps.cluster.views.member_picture import MEMBERS_MAX, member_picture
from tests.support.people import session_client

pytestmark = pytest.mark.django_db


def line_of(names: str, relays: tuple[list[str], ...] = (), **paths: PathState) -> ClusterLine:
    """Return a cluster that ``a`` leads. Paths, such as ``ab``, are up unless they are given."""
    cluster = Cluster.objects.create(name=f"of-{len(names)}", endpoints=[], leader="a", relays=list(relays))
    states = {(start, end): paths.get(start + end, PathState.UP) for start, end in permutations(names, 2)}
    return ClusterLine(cluster, [ClusterMember(name=name) for name in names], "up", "", (), states, (), ())


def test_it_shows_the_leader_cuts_and_relays() -> None:
    line = line_of("abcd", (["b", "a", "c"],), da=PathState.DOWN, bd=PathState.LOSSY, cd=PathState.UNKNOWN)
    line.members[3].problem = "timed out"
    ring = member_picture(line)
    assert [node.note for node in ring.nodes] == ["leader", "", "", "unreachable"]
    assert [edge.state for edge in ring.edges] == ["relayed", "up", "cut", "up", "lossy", "unknown"]
    assert [edge.description for edge in ring.faults] == [
        "a – b: relayed through c",
        "a – d: cut from d to a",
        "b – d: lossy",
    ]
    drawn = render_to_string("cluster/member_picture.html", {"ring": ring, "line": line})
    assert [drawn.count(f'class="{kind}"') for kind in ("crown", "cut", "relay")] == [1, 2, 1]


def test_nothing_is_shown_as_working_unless_it_was_checked() -> None:
    ring = member_picture(replace(line_of("abc"), state="unknown", paths={}))
    assert {(node.state, node.is_leader) for node in ring.nodes} == {("unknown", False)}
    assert ring.states == {"unknown"}


@pytest.mark.parametrize("count", [0, 1, 2, MEMBERS_MAX, MEMBERS_MAX + 1])
def test_members_stay_inside_the_picture(count: int) -> None:
    ring = member_picture(line_of("abcdefghijklmnopqrstuvwxyz"[:count]))
    assert (ring is None) == (count in (0, MEMBERS_MAX + 1))
    for node in ring.nodes if ring else ():
        assert 0 < node.label_at[0] < ring.width
        assert 10 < node.label_at[1] < ring.height - 14


@pytest.mark.slow
def test_a_cluster_opens_on_it(cluster: Cluster) -> None:
    above_the_tabs = session_client("viewer").get(f"/cluster/{cluster.pk}/").text.partition("data-tabs")[0]
    assert above_the_tabs.count("data-member=") == 5
