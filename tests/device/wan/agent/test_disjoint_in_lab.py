"""Disjoint paths and drains on real gateways, with kernel MPTCP and neither a portal nor the mptcp app."""

import itertools
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from tests.bed.wan_specs import ROLE
from tests.device.wan.agent.branch import GATEWAYS, gateway_spec, running_branch
from tests.device.wan.agent.one_address import CLIENT_NODE, PORTS, announce_ports
from tests.support.waiting import PATIENCE_S, wait_until

MULTIPLIER = 50
PROGRAM = [sys.executable, "-m", "tests.device.wan.agent.one_address"]
# Records, independently of the agent, the interface by which each subflow leaves.
EGRESS = """nft table ip egress { set left { type inet_service . ifname; flags dynamic, timeout; timeout 1s; };
chain out { type filter hook postrouting priority 0;
update @left { tcp dport . oifname }; update @left { tcp sport . oifname }; }; }"""


@pytest.fixture(scope="module")
def whole_branch():
    with running_branch(MULTIPLIER) as branch:
        announce_ports(branch.lab)
        for gateway in GATEWAYS:
            branch.output(gateway, EGRESS)
        yield branch


def configure(branch, **fields):
    branch.configure(lambda side: gateway_spec(side, MULTIPLIER) | fields)


@contextmanager
def connection(branch):
    flag = branch.lab.socket_path.with_name("sending")
    flag.touch()
    with ThreadPoolExecutor() as pool:
        pool.submit(branch.lab.exec, "hq-server", [*PROGRAM, "serve"], PATIENCE_S)
        wait_until(lambda: f":{PORTS[0]}" in branch.output("hq-server", "ss -tln"), "the server listens")
        client = pool.submit(branch.lab.exec, CLIENT_NODE, [*PROGRAM, "ask", str(flag)], PATIENCE_S)
        try:
            yield
        finally:
            flag.unlink()
    assert client.result()["exit_code"] == 0, client.result()


def wait_for_links(branch, *links):
    """Wait until the subflows use only these links in both directions, and the branch has reported that."""
    wait_until(lambda: tuple(reported(branch).values()) == links, f"the gateway reports {links}")
    wanted = dict(zip(reported(branch), links, strict=True))
    unconfirmed = set(itertools.product(GATEWAYS, PORTS))

    def is_confirmed():
        for gateway in GATEWAYS:
            listed = branch.output(gateway, "nft list set ip egress left")
            for port, link in wanted.items():
                if re.findall(rf'\b{port} \. "wan-(\w+)"', listed) == [link]:
                    unconfirmed.discard((gateway, port))
        return not unconfirmed

    wait_until(is_confirmed, f"the subflows use {links}")


def reported(branch):
    """Return server port -> link for the newest connection, in the order in which its subflows opened."""
    links = {}
    for batch in branch.journals["gw-a"].batches(ROLE):
        for at, link in enumerate(batch.get("wan_link", ())):
            links[batch["local_port"][at], batch["remote_port"][at]] = link
    newest = {}
    for (_, port), link in links.items():
        newest = {port: link} if port == PORTS[0] else {**newest, port: link}
    return newest


def test_subflows_are_separated_through_failover_classes_and_drains(branch):
    configure(branch, disjoint_paths=True)
    with connection(branch):
        wait_for_links(branch, "fiber", "dsl", "lte")
        branch.lab.fault("dsl", "blackhole")
        wait_until(lambda: branch.link_of(2) != "dsl", "the subnet fails over")
        wait_for_links(branch, "fiber", branch.link_of(2), "lte")
        branch.mend()
        wait_for_links(branch, "fiber", "dsl", "lte")
        backup = {"name": "backup", "match": ["tcp:6000-6002"], "share": 0.5, "avoids": ["fiber"]}
        configure(branch, disjoint_paths=True, classes=[backup, {"name": "other", "share": 0.5}])
        wait_for_links(branch, "dsl", "lte", "dsl")
        configure(branch, disjoint_paths=True, drained=["dsl"])
        wait_for_links(branch, "fiber", "lte", "fiber")
        configure(branch)
        wait_for_links(branch, "fiber", "fiber", "fiber")
    assert "nfvportal" not in branch.output("gw-b", "nft list tables")
    assert not any("fwmark" in branch.output(gateway, "ip rule") for gateway in GATEWAYS)


def test_drained_link_is_the_last_resort(branch):
    def links():
        return {branch.link_of(index, gateway) for index in (1, 2, 3) for gateway in GATEWAYS}

    configure(branch, drained=["fiber", "lte"])
    wait_until(lambda: links() == {"dsl"}, "the drained links are unused")
    wait_until(
        lambda: set(branch.journals["gw-a"].links_and_map()[1].values()) == {"dsl"},
        "the gateway reports that",
    )
    branch.lab.fault("dsl", "blackhole")
    wait_until(lambda: "dsl" not in links(), "the drained links take over")
    configure(branch)
