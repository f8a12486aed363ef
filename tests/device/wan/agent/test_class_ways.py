"""Classes of traffic stay off links that they avoid, in a real kernel, and follow every failover."""

from typing import Any

import pytest

from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.agent.links.rerouter import Rerouter
from apps.wan.pairs.engine.map_planner import Move
from apps.wan.qos.agent.steering import TABLE, ClassSteering
from apps.wan.shared.agent.detours import class_detours
from nfvportal.datapath.linux.numbers import DETOUR_RULE
from tests.device.in_namespace import in_namespace, ip
from tests.device.wan.agent.copied_packets import datagram, numbers, wire
from tests.unit.wan.agent.specs import CLASSES, GATEWAY, add_lan, add_wan_wires, changed

HOME = {"1": "fiber", "2": "dsl"}


def avoiding_pair(side: str = "a") -> PairSpec:
    """Return a site pair whose backups use the DSL link only when nothing else works."""
    classes = changed({"of": CLASSES}, ("of", 2, "avoids"), ["dsl"])["of"]
    return parse_pair_spec({**changed(GATEWAY, ("side",), side), "classes": classes}, 12, "b1-hq")


@pytest.mark.parametrize(
    ("mapping", "ways"),
    [
        (HOME, {"backup": {2: 1}}),
        ({"1": "fiber", "2": "fiber"}, {}),
        ({"1": "dsl", "2": "dsl"}, {}),
        ({}, {}),
    ],
)
def test_only_what_rides_on_an_avoided_link_takes_another_way(mapping: Any, ways: Any) -> None:
    assert class_detours(avoiding_pair(), mapping) == ways


@in_namespace
@pytest.mark.parametrize("side", ["a", "b"])
def test_backups_leave_by_the_other_link_and_fail_over_with_it(side: str) -> None:
    add_wan_wires()
    add_lan()
    ip("address add 10.2.0.1/24 dev lan0")
    for name, peer in (("wan1", "192.0.2.2"), ("wan2", "192.0.2.6")):
        ip(f"neighbour replace {peer} lladdr 02:00:00:00:00:02 dev {name}")
    if side == "a":  # the headquarters' network is not here, nor is the branch's there
        ip("address delete 10.2.0.1/24 dev lan0")
        ends = ("10.1.2.10", "10.2.0.7")
    else:
        ip("address delete 10.1.1.1/24 dev lan0")
        ip("address delete 10.1.2.1/24 dev lan0")
        ends = ("10.2.0.7", "10.1.2.10")
    pair, ways, rerouter = avoiding_pair(side), ClassSteering(), Rerouter()
    rerouter.adopt(pair, {1: "fiber", 2: "dsl"})
    rerouter.reconcile()
    before = ip("rule show"), ip("-4 route show table all")

    def leaves() -> dict[str, list[int]]:
        other = tuple(end.replace("10.2.0.7", "10.2.0.8") for end in ends)
        with wire("lan0") as lan, wire("wan1") as one, wire("wan2") as two:
            lan.send(datagram("lan0", *ends, 9, 1))
            lan.send(datagram("lan0", *other, 9, 2))
            return {"fiber": numbers(one), "dsl": numbers(two)}

    assert leaves() == {"fiber": [], "dsl": [1, 2]}
    ways.reconcile([pair], {12: {"map": HOME}})
    assert leaves() == {"fiber": [1], "dsl": [2]}
    rerouter.flip(12, [Move(1, "fiber", "dsl")])
    assert leaves() == {"fiber": [], "dsl": [1, 2]}, "when needed, and at once"
    rerouter.flip(12, [Move(1, "dsl", "fiber")])
    rerouter.reconcile()
    assert leaves() == {"fiber": [1], "dsl": [2]}
    ClassSteering().reconcile([], {})
    assert (ip("rule show"), ip("-4 route show table all")) == before
    assert str(DETOUR_RULE) not in ip("rule show"), TABLE
