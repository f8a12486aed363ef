"""The routes of site pairs in a real kernel: carried out, kept against others, never more than ours."""

from typing import Any

import pytest

from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.pairs.agent.links.rerouter import Rerouter
from apps.wan.pairs.agent.links.site_routes import routes_of
from apps.wan.pairs.engine.map_planner import Move
from apps.wan.shared.agent.marks import id_of
from nfvportal.datapath.linux.netlink import Netlink
from tests.device.in_namespace import in_namespace, ip, ip_json
from tests.unit.wan.agent.specs import GATEWAY, add_lan, add_wan_wires, changed, leaves_by

HOME = {1: "fiber", 2: "dsl"}
NUMBER = 12
ONE, TWO = id_of(NUMBER, 1), id_of(NUMBER, 2)
PRIORITY = 10_008
SIDE_B = changed(GATEWAY, ("side",), "b")
EVERYTHING = changed(GATEWAY, ("remote_prefixes",), ["0.0.0.0/0"])


def rerouter_of(spec: dict[str, Any], mapping: dict[int, str], number: int = NUMBER) -> Rerouter:
    rerouter = Rerouter()
    rerouter.adopt(parse_pair_spec(spec, number), mapping)
    return rerouter


def kernel() -> tuple[str, str, str]:
    """Return all nexthops, rules and routes as ``ip`` shows them; IPv6 makes its own while we look."""
    return ip("nexthop show"), ip("rule show"), ip("-4 route show table all")


def table(number: int) -> dict[str, str]:
    """Return what a table does: prefix -> interface or kind, the route that counts for each prefix."""
    found: dict[str, str] = {}
    for route in sorted(ip_json(f"route show table {number}"), key=lambda route: route.get("metric", 0)):
        found.setdefault(route["dst"], route.get("dev") or route["type"])
    return found


@in_namespace
def test_packets_leave_by_the_map_and_a_second_time_changes_nothing() -> None:
    add_wan_wires()
    add_lan()
    rerouter = rerouter_of(GATEWAY, HOME)
    assert rerouter.reconcile().change_count == 8, (
        "two nexthops, two routes, a black hole behind each, two rules"
    )
    assert (leaves_by("10.1.1.10"), leaves_by("10.1.2.10")) == ("wan1", "wan2")
    assert rerouter.reconcile().change_count == 0
    assert rerouter.flip(NUMBER, [Move(1, "fiber", "dsl")])
    assert (leaves_by("10.1.1.10"), leaves_by("10.1.2.10")) == ("wan2", "wan2")
    assert rerouter.reconcile().change_count == 0, "the slow path must not undo the fast one"
    assert rerouter.held_mapping(parse_pair_spec(GATEWAY, NUMBER)) == {1: "dsl", 2: "dsl"}


@in_namespace
def test_the_other_side_sorts_by_destination() -> None:
    add_wan_wires()
    rerouter = rerouter_of(SIDE_B, HOME)
    assert rerouter.reconcile().change_count == 6
    assert table(254) | {"10.1.1.0/24": "wan1", "10.1.2.0/24": "wan2"} == table(254)
    rerouter.flip(NUMBER, [Move(2, "dsl", "fiber")])
    assert ip_json("route get 10.1.2.10")[0]["dev"] == "wan1"
    assert rerouter.reconcile().change_count == 0


@pytest.mark.parametrize(
    "deletion",
    [
        f"rule del priority {PRIORITY}",
        f"route del 10.2.0.0/24 table {ONE}",
        f"route del blackhole 10.2.0.0/24 table {ONE}",
        f"nexthop del id {ONE}",
        "nexthop flush",
        f"route replace 10.2.0.0/24 via 192.0.2.6 table {ONE} protocol static",
        f"nexthop replace id {ONE} via 192.0.2.6 dev wan2 protocol 200",
        "link set wan1 down",
    ],
)
@in_namespace
def test_what_others_do_to_our_entries_is_repaired(deletion: str) -> None:
    add_wan_wires()
    add_lan()
    rerouter = rerouter_of(GATEWAY, HOME)
    rerouter.reconcile()
    before = kernel()
    ip(deletion)
    ip("link set wan1 up")
    assert rerouter.reconcile().change_count > 0
    assert (leaves_by("10.1.1.10"), leaves_by("10.1.2.10")) == ("wan1", "wan2")
    assert [sorted(text.splitlines()) for text in kernel()] == [sorted(text.splitlines()) for text in before]
    assert rerouter.reconcile().change_count == 0


FOREIGN = (
    "nexthop add id 5 via 192.0.2.2 dev wan1 protocol 200",
    "nexthop add id 6 via 192.0.2.2 dev wan1 protocol static",
    "rule add from 10.7.0.0/24 lookup 777 priority 777 protocol 200",
    f"rule add from 10.8.0.0/24 lookup {ONE} priority 778 protocol static",
    "route add default via 192.0.2.2 table 20001 protocol 200",
    "route add blackhole 10.66.0.0/16 protocol 200",
    f"route add 10.9.0.0/24 via 192.0.2.2 table {TWO} protocol static",
)


@pytest.mark.parametrize("spec", [GATEWAY, SIDE_B, EVERYTHING], ids=["a", "b", "everything"])
@in_namespace
def test_a_pair_that_goes_takes_everything_of_its_own_and_nothing_else(spec: dict[str, Any]) -> None:
    add_wan_wires()
    add_lan()
    for foreign in FOREIGN:
        ip(foreign)
    other = changed(spec, ("virtual_subnets",), [{"index": 1, "prefix": "10.5.1.0/24"}])
    other["home"] = other["map"] = {"1": "dsl"}
    rerouter = rerouter_of(other, {1: "dsl"}, number=7)
    rerouter.reconcile()
    before = kernel()
    rerouter.adopt(parse_pair_spec(spec, NUMBER), HOME)
    assert rerouter.reconcile().change_count
    rerouter.drop(NUMBER)
    assert rerouter.reconcile(kept=[NUMBER]).change_count == 0, "not while somebody still asks for it"
    assert rerouter.reconcile().change_count
    assert kernel() == before


@in_namespace
def test_a_smaller_spec_removes_what_it_no_longer_names() -> None:
    add_wan_wires()
    rerouter = rerouter_of(GATEWAY, HOME)
    rerouter.reconcile()
    small = changed(GATEWAY, ("virtual_subnets",), GATEWAY["virtual_subnets"][:1])
    small["home"] = small["map"] = {"1": "fiber"}
    rerouter.adopt(parse_pair_spec(small, NUMBER), {1: "fiber"})
    assert rerouter.reconcile().change_count == 4
    assert [rule.source for rule in Netlink().rules(200)] == ["10.1.1.0/24"]
    assert table(TWO) == {}


@in_namespace
def test_what_the_previous_version_made_is_replaced() -> None:
    add_wan_wires()
    add_lan()
    old_id = 0x4E460001
    for command in (
        f"nexthop add id {old_id} via 192.0.2.6 dev wan2 protocol 200",
        f"route add 10.2.0.0/24 table 10001 nhid {old_id} protocol 200",
        "rule add from 10.1.1.0/24 lookup 10001 priority 10001 protocol 200",
    ):
        ip(command)
    rerouter = Rerouter()
    assert rerouter.held_mapping(parse_pair_spec(GATEWAY)) == {1: "dsl"}, "its map goes on"
    rerouter.adopt(parse_pair_spec(GATEWAY, NUMBER), HOME)
    rerouter.reconcile()
    assert leaves_by("10.1.1.10") == "wan1"
    assert table(10_001) == {}
    assert {rule["priority"] for rule in ip_json("rule show")} == {0, PRIORITY, 32766, 32767}
    assert {nexthop["id"] for nexthop in ip_json("nexthop show")} == {ONE, TWO}


@in_namespace
def test_a_flip_of_all_that_a_spec_can_hold() -> None:
    """64 virtual subnets over 256 prefixes: more answers than a socket holds at once."""
    add_wan_wires()
    spec = changed(GATEWAY, ("remote_prefixes",), [f"10.2.{at}.0/24" for at in range(256)])
    spec["virtual_subnets"] = [{"index": at, "prefix": f"10.1.{at}.0/24"} for at in range(1, 65)]
    spec["home"] = spec["map"] = {str(at): "fiber" for at in range(1, 65)}
    rerouter = rerouter_of(spec, dict.fromkeys(range(1, 65), "fiber"))
    rerouter.reconcile()
    assert rerouter.flip(NUMBER, [Move(at, "fiber", "dsl") for at in range(1, 65)])
    assert rerouter.reconcile().change_count == 0
    assert rerouter.held_mapping(parse_pair_spec(spec, NUMBER)) == dict.fromkeys(range(1, 65), "dsl")


@in_namespace
def test_a_flip_that_the_kernel_does_not_answer_is_told_and_made_good() -> None:
    """The failure must still be reported: an exception here would swallow the event."""
    add_wan_wires()
    rerouter = rerouter_of(GATEWAY, HOME)
    rerouter.reconcile()
    rerouter._fast.close()
    assert not rerouter.flip(NUMBER, [Move(1, "fiber", "dsl")])
    assert rerouter.reconcile().change_count == 1, "the slow path carries out what the fast one could not"
    assert rerouter.held_mapping(parse_pair_spec(GATEWAY, NUMBER))[1] == "dsl"
    assert rerouter.flip(NUMBER, [Move(1, "dsl", "fiber")])
    assert rerouter.held_mapping(parse_pair_spec(GATEWAY, NUMBER))[1] == "fiber"


@in_namespace
def test_routes_lost_with_the_carrier_are_back_after_the_flip() -> None:
    add_wan_wires()
    add_lan()
    rerouter = rerouter_of(GATEWAY, HOME)
    rerouter.reconcile()
    ip("link set wan1 down")
    assert rerouter.reconcile().refused.keys() == {NUMBER}, "nothing can be set over a dead interface"
    assert rerouter.flip(NUMBER, [Move(1, "fiber", "dsl")])
    assert leaves_by("10.1.1.10") == "wan2"
    assert rerouter.reconcile().change_count == 0


@pytest.mark.parametrize("spec", [GATEWAY, SIDE_B], ids=["a", "b"])
@in_namespace
def test_site_packets_never_leave_by_another_default_route(spec: dict[str, Any]) -> None:
    add_wan_wires()
    add_lan()
    ip("link add inet type veth peer name inet-far")
    ip("address add 203.0.113.1/24 dev inet")
    ip("link set inet up")
    ip("link set inet-far up")
    ip("route add default via 203.0.113.2")
    spec = changed(spec, ("virtual_subnets", 0, "prefix"), "10.5.1.0/24")
    rerouter_of(spec, dict.fromkeys(HOME, "fiber")).reconcile()
    asked = "10.2.0.10 from 10.5.1.10" if spec["side"] == "a" else "10.5.1.10 from 10.2.0.10"
    assert ip_json(f"route get {asked} iif lan0")[0]["dev"] == "wan1"
    ip("link set wan1 down")
    with pytest.raises(AssertionError):
        ip(f"route get {asked} iif lan0")
    assert ip_json("route get 198.51.100.7 from 10.9.0.10 iif lan0")[0]["dev"] == "inet", (
        "others' packets may"
    )


@in_namespace
def test_a_gateway_that_sends_everything_to_the_headquarters_stays_in_its_own_networks() -> None:
    add_wan_wires()
    add_lan()
    rerouter = rerouter_of(EVERYTHING, HOME)
    rerouter.reconcile()
    assert leaves_by("10.1.1.10", "8.8.8.8") == "wan1"
    assert ip_json("route get 10.1.1.10 from 10.1.1.1")[0]["dev"] == "lan0"
    assert leaves_by("10.1.1.10", "10.1.2.10") == "lan0", "nor do neighbours go out and come back"
    ip("address add 10.3.0.1/24 dev lan0")
    assert rerouter.reconcile().change_count == 2, "a network that comes later is exempt in both tables"
    assert leaves_by("10.1.1.10", "10.3.0.10") == "lan0"
    ip("address del 10.3.0.1/24 dev lan0")
    rerouter.reconcile()
    assert leaves_by("10.1.1.10", "10.3.0.10") == "wan1"


@in_namespace
def test_networks_behind_a_router_of_the_site_are_its_own_and_old_routes_to_the_headquarters_are_not() -> (
    None
):
    add_wan_wires()
    add_lan()
    ip("route add 10.66.0.0/16 via 10.1.1.254")
    ip("route add 10.2.0.0/24 via 192.0.2.6")
    ip("route add default via 10.1.1.254")
    rerouter_of(EVERYTHING, HOME).reconcile()
    assert ip_json("route get 10.66.5.5 from 10.1.1.1")[0]["dev"] == "lan0", "the portal may stand there"
    assert leaves_by("10.1.1.10") == "wan1"
    assert leaves_by("10.1.1.10", "8.8.8.8") == "wan1"


@in_namespace
def test_a_connected_network_is_never_taken_over_by_a_virtual_subnet_of_the_same_prefix() -> None:
    add_wan_wires()
    add_lan()
    rerouter = rerouter_of(SIDE_B, HOME)
    rerouter.reconcile()
    assert rerouter.flip(NUMBER, [Move(1, "fiber", "dsl")])
    assert ip_json("route get 10.1.1.10")[0]["dev"] == "lan0"


@in_namespace
def test_half_of_a_connected_network_is_not_taken_over_either() -> None:
    add_wan_wires()
    add_lan()
    half = changed(SIDE_B, ("virtual_subnets", 0, "prefix"), "10.1.1.0/25")
    rerouter = rerouter_of(half, HOME)
    assert rerouter.reconcile().refused == {}
    assert rerouter.flip(NUMBER, [Move(1, "fiber", "dsl")])
    assert ip_json("route get 10.1.1.10")[0]["dev"] == "lan0", "the portal may stand there"


def test_a_site_s_network_may_lie_within_the_wide_network_of_a_provider() -> None:
    pair = parse_pair_spec(SIDE_B, NUMBER)
    for network, count in (("0.0.0.0/1", 0), ("0.0.0.0/0", 1)):
        assert len(routes_of(pair, 1, frozenset([network]))) == count, network


@in_namespace
def test_the_pair_with_the_longest_prefixes_is_asked_first() -> None:
    """One pair to the headquarters with everything behind it, one straight to a neighbour: both from the same hosts."""
    add_wan_wires()
    add_lan()
    for first, second in ((3, 4), (6, 5)):
        rerouter = rerouter_of(EVERYTHING, dict.fromkeys(HOME, "fiber"), first)
        neighbour = changed(GATEWAY, ("remote_prefixes",), ["10.7.0.0/24"])
        rerouter.adopt(parse_pair_spec(neighbour, second), dict.fromkeys(HOME, "dsl"))
        rerouter.reconcile()
        assert leaves_by("10.1.1.10", "10.7.0.10") == "wan2"
        assert leaves_by("10.1.1.10", "10.2.0.10") == "wan1"


def test_numbers_of_pairs_do_not_meet() -> None:
    assert len({id_of(pair, index) for pair in range(300) for index in (1, 255)}) == 600
    assert id_of(65_535, 255) < 1 << 32
