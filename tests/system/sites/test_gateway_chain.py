"""A chain on a branch's WAN gateway."""

import time

import pytest

from apps.wan.pairs.engine.pair_verdict import WORKING
from tests.bed.client import Operator
from tests.bed.faults import dropped
from tests.bed.network import inside
from tests.bed.processes import run
from tests.bed.traffic import mirrored, traffic
from tests.support.waiting import wait_until
from tests.system.chain_checks import CLOSED, DENY, OPEN, explain

pytestmark = pytest.mark.long

HEADQUARTERS = "10.20.0.10"


def counted(operator, counter):
    newest = operator.get("chains/chains/branch/latency/")["newest"]
    return newest["counters"].get(counter, 0) if newest else 0


def test_a_chain_on_a_gateway_filters_through_a_failover(bed, operator: Operator):
    bed.serve("hq-host", "mirror")
    operator.attach(site="b2", name="b2-gw", mode="routed", lan_interface="lan0")
    gateway = operator.wait_attached("b2-gw")
    wait_until(lambda: mirrored("b2-host", HEADQUARTERS, CLOSED), "the port is open without a chain")
    operator.deploy("branch", "b2-gw", {"firewall": {"default": "allow", "rules": [DENY]}})
    # Starting NFs can stall the userspace tunnels, which then count as pausing for a minute.
    operator.wait(lambda: set(operator.states().values()) <= set(WORKING), "all links work")

    verdict, subjects = explain(operator, "b2", "10.12.1.10", HEADQUARTERS, OPEN)
    assert (verdict, subjects.get("chain"), "link" in subjects) == ("forwarded", "branch", True)
    assert explain(operator, "b2", "10.12.1.10", HEADQUARTERS, CLOSED)[0] == "dropped"
    verdict, subjects = explain(operator, "hq", HEADQUARTERS, "10.12.1.10", OPEN)
    assert (verdict, subjects.get("interface"), subjects.get("link", "")[:3]) == ("forwarded", "lan0", "b2-")
    verdict, subjects = explain(operator, "hq", "10.12.1.10", HEADQUARTERS, OPEN)
    assert (verdict, subjects.get("route")) == ("forwarded", "lan0")

    filling = traffic("b2-host", "fill", HEADQUARTERS, "6")
    time.sleep(2)  # traffic before, during and after
    with dropped("isp-a", "bridge", "forward", "iifname b2", "oifname b2"):
        assert filling.wait() == 0, "the transfer ends over the other link"
        operator.wait_failover("b2-fiber")
        wait_until(lambda: mirrored("b2-host", HEADQUARTERS, OPEN), "the open port answers")
        assert mirrored("b2-host", HEADQUARTERS, CLOSED) == ""
    operator.wait(lambda: counted(operator, "out") > 1000, "the transfer went through the chain")
    operator.wait(lambda: counted(operator, "offloaded") > 1000, "the kernel forwarded it")

    operator.run_job("chains/chains/branch/remove")
    operator.detach(gateway)
    wait_until(lambda: "nfv-" not in run(*inside("b2-gw", "ip", "-br", "link")), "the gateway is as before")
    wait_until(lambda: mirrored("b2-host", HEADQUARTERS, CLOSED), "the gateway routes by itself again")
