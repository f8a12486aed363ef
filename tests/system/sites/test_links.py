"""Links, hosts and routes of two branches on leased lines."""

import pytest

from apps.wan.pairs.engine.pair_verdict import WORKING
from tests.bed.client import Operator
from tests.bed.faults import dropped
from tests.bed.network import LANS, inside
from tests.bed.processes import run
from tests.bed.traffic import wait_answered
from tests.support.waiting import wait_until

pytestmark = pytest.mark.long

SERVER = "10.20.0.10"


def test_hosts_have_an_address_in_each_virtual_subnet(operator: Operator) -> None:
    for site in ("b1", "b2"):
        operator.wait_applied(f"{site}-host")
        shown = run(*inside(f"{site}-host", "ip", "-br", "address", "show", "eth0"))
        assert all(f" {lan.replace('.1/24', '.10/24')}" in shown for lan in LANS[site]), shown
    limits = inside("hq-host", "ip", "mptcp", "limits", "show")
    wait_until(lambda: "subflows 8" in run(*limits), "the headquarters' host accepts all subflows")


def test_links_over_the_internet_are_tunnels(operator: Operator) -> None:
    links = run(*inside("b2-gw", "ip", "-br", "link"))
    assert "wg40001a" in links
    assert "wg40002a" in links


def test_links_that_one_end_does_not_hear_are_not_up(operator: Operator) -> None:
    operator.wait_up()
    with dropped("hq-gw", "inet", "input", "udp dport 3784"):
        operator.wait(lambda: "up" not in operator.states().values(), "no link is called up")
    operator.wait_up()


def test_branches_reach_each_other_by_way_of_the_headquarters(bed, operator: Operator) -> None:
    operator.post("wan/gateway-routing", {"gateway": "hq-gw", "connects_branches": True})
    bed.serve("b2-host", "echo")
    wait_answered("b1-host", "10.12.1.10")


def test_a_drill_is_a_failover_that_does_not_count_against_the_provider(operator: Operator) -> None:
    def failures() -> list[object]:
        links = operator.get("wan/report/")["links"]
        return [failure["began_s"] for link in links for failure in link["failures"]]

    def drilled() -> list[dict[str, object]]:
        return [row for row in operator.rows("wan/failovers/") if row["is_test"]]

    operator.wait_up()
    operator.post("wan/failover-tests/", {"link": "b1-wan1", "duration_s": 600})
    (failover,) = operator.wait(drilled, "the gateways have noticed")
    assert failover["link"] == "b1-wan1"
    assert failover["moves"]
    assert operator.states()["b2-fiber"] in WORKING, "it ends at the same interface"
    with dropped("isp-b", "bridge", "forward", "iifname b1", "oifname b1"):
        wait_answered("b1-host", SERVER)  # the drill ends when no other link works
    operator.wait(lambda: operator.rows("wan/failover-tests/")[0]["message"], "the portal knows")
    assert drilled()[0]["last_heard_at_s"] not in failures()
