"""Two branches at one headquarters: what happens at one is not felt by the other, nor by applications."""

import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial

import pytest

from tests.bed.agents import new_bed
from tests.bed.client import Operator
from tests.bed.faults import dropped, unplugged
from tests.bed.leased_lines import inventory, leased_lines, queues_set, sink_rates_mbps
from tests.bed.network import inside
from tests.bed.processes import run
from tests.bed.traffic import traffic
from tests.support.examples import repetitions
from tests.support.waiting import PATIENCE_S, wait_until

SERVER = "10.20.0.10"
GAP_MAX_MS = 200
RATE_MBPS = 70
# Longer than two of the portal's periodic comparisons.
TOGETHER_S = 22
Fault = Callable[[], AbstractContextManager[None]]


@pytest.fixture(scope="module")
def whole_bed():
    with new_bed(leased_lines) as bed:
        yield bed


def test_both_branches_reach_the_headquarters_all_the_time(operator: Operator) -> None:
    running = {site: traffic(f"{site}-host", "gap", SERVER, str(TOGETHER_S)) for site in ("b1", "b2")}
    gaps_ms = {site: int(process.communicate()[0]) for site, process in running.items()}
    assert max(gaps_ms.values()) <= GAP_MAX_MS, gaps_ms


@pytest.mark.parametrize(
    ("site", "fault"),
    [
        ("b1", partial(dropped, "isp-a", "bridge", "forward", "iifname b1", "oifname b1")),
        ("b1", partial(unplugged, "isp-a", "b1")),
        ("b2", partial(dropped, "isp-a", "bridge", "forward", "iifname b2", "oifname b2")),
    ],
    ids=["silent", "carrier", "tunnel"],
)
def test_a_failed_link_costs_a_moment(operator: Operator, site: str, fault: Fault) -> None:
    operator.wait_up()
    measured = traffic(f"{site}-host", "gap", SERVER, "8")
    time.sleep(2)  # traffic before, during and after
    with fault():
        time.sleep(4)
    assert int(measured.communicate()[0]) <= GAP_MAX_MS


def test_one_connection_fills_both_links_and_none_is_taken_for_failed(bed, operator: Operator) -> None:
    operator.wait_up()
    before, earlier_count = operator.failovers(), len(sink_rates_mbps(bed))

    def rates() -> list[int]:
        return sink_rates_mbps(bed)[earlier_count:]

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


# A steady transfer through wireguard-go needs more CPU time than a slow machine has.
@pytest.mark.parametrize(("site", "link"), repetitions([DIRECT], long=[DIRECT, TUNNEL]))
def test_the_gateways_tell_what_a_failover_cost(operator: Operator, site: str, link: str) -> None:
    def received_bytes() -> int:
        return int(run(*inside("hq-host", "cat", "/sys/class/net/eth0/statistics/rx_bytes")))

    def costs() -> list[dict]:
        rows = operator.rows(f"wan/failovers/?link={link}")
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


def test_a_branch_can_be_taken_out_and_put_back(operator: Operator) -> None:
    pairs = "/api/v1/wan/site-pairs/"
    (row,) = [row for row in operator.rows(pairs) if row["name"] == "b2-hq"]
    measured = traffic("b1-host", "gap", SERVER, "8")
    _, headers, _ = operator.browser.request("GET", f"{pairs}{row['id']}/")
    status, _, answer = operator.browser.request("DELETE", f"{pairs}{row['id']}/", etag=headers["etag"])
    assert status == 204, answer
    wait_until(
        lambda: "10.12." not in run(*inside("hq-gw", "ip", "route", "show", "table", "all")),
        "the headquarters forgets the branch",
    )  # fmt: skip
    assert int(measured.communicate()[0]) <= GAP_MAX_MS, "the other branch did not feel it"
    operator.import_csv("wan/site-pairs", inventory()["wan/site-pairs"])
    operator.wait_up()
    assert len(operator.states()) == 4
