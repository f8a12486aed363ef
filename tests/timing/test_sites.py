"""Two branches at one headquarters: what happens at one is not felt by the other, nor by applications.

The promises are those of an acceptance test that tried the product from outside and found eight of them broken.
"""

import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial

import pytest

from tests.bed.agents import SiteOperator, inventory, traffic
from tests.bed.network import LANS, dropped, inside, queues_set, run, unplugged
from tests.support.examples import repetitions
from tests.support.waiting import PATIENCE_S, wait_until

SERVER = "10.20.0.10"
GAP_MAX_MS = 200
RATE_MBPS = 70
# Longer than two of the portal's periodic comparisons.
TOGETHER_S = 22
Fault = Callable[[], AbstractContextManager[None]]


def test_both_branches_reach_the_headquarters_all_the_time(operator: SiteOperator) -> None:
    running = {site: traffic(f"{site}-host", "gap", SERVER, str(TOGETHER_S)) for site in ("b1", "b2")}
    gaps_ms = {site: int(process.communicate()[0]) for site, process in running.items()}
    assert max(gaps_ms.values()) <= GAP_MAX_MS, gaps_ms


def test_hosts_have_an_address_in_each_virtual_subnet(operator: SiteOperator) -> None:
    for site in ("b1", "b2"):
        shown = run(*inside(f"{site}-host", "ip", "-br", "address", "show", "eth0"))
        assert all(f" {lan.replace('.1/24', '.10/24')}" in shown for lan in LANS[site]), shown
    limits = inside("hq-host", "ip", "mptcp", "limits", "show")
    wait_until(lambda: "subflows 8" in run(*limits), "the headquarters' host accepts all subflows")


def test_links_over_the_internet_are_tunnels(operator: SiteOperator) -> None:
    links = run(*inside("b2-gw", "ip", "-br", "link"))
    assert "wg40001a" in links
    assert "wg40002a" in links


@pytest.mark.parametrize(
    ("site", "fault"),
    [
        ("b1", partial(dropped, "isp-a", "bridge", "forward", "iifname b1", "oifname b1")),
        ("b1", partial(unplugged, "isp-a", "b1")),
        ("b2", partial(dropped, "isp-a", "bridge", "forward", "iifname b2", "oifname b2")),
    ],
    ids=["silent", "carrier", "tunnel"],
)
def test_a_failed_link_costs_a_moment(operator: SiteOperator, site: str, fault: Fault) -> None:
    operator.wait_up()
    measured = traffic(f"{site}-host", "gap", SERVER, "8")
    time.sleep(2)  # traffic before, during and after
    with fault():
        time.sleep(4)
    assert int(measured.communicate()[0]) <= GAP_MAX_MS


def test_one_connection_fills_both_links_and_none_is_taken_for_failed(operator: SiteOperator) -> None:
    operator.wait_up()
    before = operator.failovers()

    def rates() -> list[int]:
        return [int(line) for line in operator.sink_path.read_text().split()]

    traffic("b1-host", "fill", SERVER, "8").wait()
    wait_until(lambda: len(rates()) == 1, "the transfer ended")
    assert rates()[0] >= 0.8 * RATE_MBPS
    queues_set("200ms")  # as DSL and LTE have them: a full queue delays probes by more than a failure would
    for _ in range(2):
        traffic("b1-host", "fill", SERVER, "6").wait()
    queues_set("50ms")
    wait_until(lambda: len(rates()) == 3, "all transfers ended")
    time.sleep(3)  # for reports that are on their way
    assert operator.failovers() == before


DIRECT, TUNNEL = pytest.param("b1", "b1-wan1", id="direct"), pytest.param("b2", "b2-fiber", id="tunnel")


# A steady transfer through wireguard-go needs more CPU time than a slow machine has during the other scenarios.
@pytest.mark.parametrize(("site", "link"), repetitions([DIRECT], long=[DIRECT, TUNNEL]))
def test_the_gateways_tell_what_a_failover_cost(operator: SiteOperator, site: str, link: str) -> None:
    def received_bytes() -> int:
        return int(run(*inside("hq-host", "cat", "/sys/class/net/eth0/statistics/rx_bytes")))

    def costs() -> list[dict]:
        rows = operator.browser.rows(f"/api/v1/wan/failovers/?link={link}")
        return [row for row in rows if row["id"] not in earlier and row["counted_by"] == "gateways"]

    operator.wait_up()
    earlier, before_bytes = operator.failovers(), received_bytes()
    with traffic(f"{site}-host", "fill", SERVER, str(PATIENCE_S)) as filling:
        try:
            # Only a transfer that was steady for 2 s is measured. The links need 3 s for this much.
            wait_until(lambda: received_bytes() - before_bytes > 3 * RATE_MBPS * 10**6 / 8, "it is under way")
            with dropped("isp-a", "bridge", "forward", f"iifname {site}", f"oifname {site}"):
                assert wait_until(costs, "the cost is known", every_s=0.2)[0]["lost_ms"] < 2000
        finally:
            filling.terminate()


def test_links_that_one_end_does_not_hear_are_not_up(operator: SiteOperator) -> None:
    operator.wait_up()
    with dropped("hq-gw", "inet", "input", "udp dport 3784"):
        wait_until(lambda: "up" not in operator.states().values(), "no link is called up")
    operator.wait_up()


def test_a_branch_can_be_taken_out_and_put_back(operator: SiteOperator) -> None:
    pairs = "/api/v1/wan/site-pairs/"
    (row,) = [row for row in operator.browser.rows(pairs) if row["name"] == "b2-hq"]
    measured = traffic("b1-host", "gap", SERVER, "8")
    _, headers, _ = operator.browser.request("GET", f"{pairs}{row['id']}/")
    status, _, answer = operator.browser.request("DELETE", f"{pairs}{row['id']}/", etag=headers["etag"])
    assert status == 204, answer
    wait_until(
        lambda: "10.12." not in run(*inside("hq-gw", "ip", "route", "show", "table", "all")),
        "the headquarters forgets the branch",
    )  # fmt: skip
    assert int(measured.communicate()[0]) <= GAP_MAX_MS, "the other branch did not feel it"
    operator.enter("wan/site-pairs", inventory()["wan/site-pairs"])
    operator.wait_up()
