"""OpenFlow groups in Open vSwitch itself: six switches in one process, packets traced from member to member."""

from itertools import permutations

import pytest

from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from tests.unit.cluster.engine.routes.networks import K33, delay_ms
from tests.unit.cluster.formats.ovs_fabric import fabric

FAILURES = ([], ["s1-s4#0"], ["s1-s4#0", "s1-s5#1"], ["s2-s4#3", "s3-s5#7"])


@pytest.mark.slow
def test_switches_send_packets_as_planned_whatever_is_cut() -> None:
    with fabric(K33) as switches:
        for routes in (shortest_path_routes(K33), arborescence_routes(K33)):
            switches.install(routes)
            for failed in FAILURES:
                switches.cut(failed)
                for pair in permutations(K33.members, 2):
                    expected = delay_ms(K33, routes, *pair, failed) is not None
                    assert switches.arrives(*pair, "ip") == expected, (failed, pair)
                assert switches.arrives(*pair, "arp") == expected
                switches.join(failed)
