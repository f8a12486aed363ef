"""FRR's configuration: every rule of a table in the order of its ports.

FRR 8.4 made the right routes and rules of the expected text, also when eth0 lost its carrier.
"""

import pytest

from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.values import RoutedPort
from apps.cluster.formats.frr import RULES_MAX, frr_configuration
from nfvportal.common.errors import InvalidInputError
from tests.unit.cluster.engine.routes.networks import network

EXPECTED = """\
ip route 10.9.0.2/32 10.1.0.2 eth0 1
ip route 10.9.0.2/32 10.1.2.2 eth2 2
ip route 10.9.0.3/32 10.1.2.2 eth2 1
ip route 10.9.0.3/32 10.1.0.2 eth0 2
pbr-map from-eth0 seq 1
 match dst-ip 10.9.0.2/32
 set nexthop 10.1.2.2
exit
pbr-map from-eth0 seq 2
 match dst-ip 10.9.0.2/32
 set nexthop 10.1.0.2
exit
pbr-map from-eth0 seq 3
 match dst-ip 10.9.0.3/32
 set nexthop 10.1.2.2
exit
pbr-map from-eth0 seq 4
 match dst-ip 10.9.0.3/32
 set nexthop 10.1.0.2
exit
interface eth0
 pbr-policy from-eth0
exit
"""


def test_a_triangle() -> None:
    table = arborescence_routes(network([("a", "b"), ("b", "c"), ("a", "c")])).tables["a"]
    ports = {"a-b#0": RoutedPort("eth0", "10.1.0.2"), "a-c#2": RoutedPort("eth2", "10.1.2.2")}
    text = frr_configuration(table, ports, {"at b": "10.9.0.2", "at c": "10.9.0.3"})
    assert text.startswith(EXPECTED)
    assert text.count("pbr-policy") == 2


def test_more_rules_than_frr_takes_are_refused() -> None:
    names = tuple(f"l{index}" for index in range(RULES_MAX + 1))
    ports = {name: RoutedPort(name, "10.1.0.2") for name in names}
    with pytest.raises(InvalidInputError):
        frr_configuration({"l0": {"m": names}}, ports, {"m": "10.9.0.2"})
