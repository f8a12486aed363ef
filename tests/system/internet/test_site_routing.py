"""Routing between sites with a whole portal, enrolled agents and real BGP neighbours."""

import sys

import pytest

from tests.bed.faults import black_hole
from tests.bed.internet import HOSTS, PUBLIC, WEB
from tests.bed.network import inside
from tests.bed.processes import run
from tests.support.lan_router import needs_bird
from tests.support.waiting import wait_until
from tests.system.internet.features import lan_router

pytestmark = needs_bird
CLIENT = """
import socket, sys
link = socket.create_connection((sys.argv[2], 8080), 1, (sys.argv[1], 0))
link.sendall(b"GET /")
print(link.recv(100).decode(), end="")
"""


def seen_as(site, source, server):
    """Return the address from which a server sees a TCP connection come; empty if it fails."""
    return run(*inside(f"{site}-host", sys.executable, "-IS", "-c", CLIENT, source, server), may_fail=True)


def wait_reached(site, source, server, translated=()):
    wait_until(
        lambda: seen_as(site, source, server) in (translated or [source]),
        f"{source} reaches {server}",
        every_s=0.2,
    )


def test_a_prefix_announced_at_one_branch_is_reachable_from_another_until_it_is_withdrawn(operator):
    wrong = {"0.0.0.0/0", "10.12.1.0/25"}
    with (
        operator.created("wan/gateway-routing", gateway="hq-gw", connects_branches=True),
        lan_router(operator, "b1", "10.50.0.1", "10.50.0.0/24", *wrong) as (router, path),
        lan_router(operator, "hq", "10.60.0.1", "10.60.0.0/24") as (core, _),
    ):
        wait_reached("b2", HOSTS["b2"], HOSTS["b1"])
        wait_reached("b2", HOSTS["b2"], "10.50.0.1")
        wait_reached("b1", "10.50.0.1", "10.60.0.1")
        wait_reached("b1", "10.50.0.1", WEB, PUBLIC.values())
        assert operator.get(path)["rejected"].keys() == wrong
        wait_until(
            lambda: router.learned() >= {"10.12.1.0/24", "10.20.0.0/24", "10.60.0.0/24"}, "branch 1 learns"
        )
        wait_until(lambda: core.learned() >= {"10.12.1.0/24", "10.50.0.0/24"}, "the headquarters learns")

        router.announce()
        for gateway in ("b1-gw", "hq-gw", "b2-gw"):
            shown = inside(gateway, "ip", "route", "show", "table", "all")
            operator.wait(lambda shown=shown: "10.50.0.0" not in run(*shown), f"{gateway} withdraws it")
        wait_until(lambda: "10.50.0.0/24" not in core.learned(), "the headquarters' router loses it")
        assert not seen_as("b2", HOSTS["b2"], "10.50.0.1")

        router.announce("10.50.0.0/24")
        wait_reached("b2", HOSTS["b2"], "10.50.0.1")
        with black_hole("isp1"):
            wait_reached("b2", HOSTS["b2"], "10.50.0.1")
            wait_reached("b1", "10.50.0.1", WEB, [PUBLIC["isp2"]])


@pytest.mark.long
def test_an_aggregate_connects_branches_only_with_branch_to_branch_routing(operator):
    for site in ("b1", "b2"):
        operator.change_pair(site, remote_prefixes=["10.0.0.0/8"])
    for has_proxy in (False, True):
        operator.change_pair("b1", has_tcp_proxy=has_proxy)
        with operator.created("wan/gateway-routing", gateway="hq-gw", connects_branches=True):
            wait_reached("b1", HOSTS["b1"], HOSTS["b2"])
            wait_reached("b2", HOSTS["b2"], HOSTS["b1"])
        operator.wait_applied("hq-gw")
        wait_until(lambda: not seen_as("b1", HOSTS["b1"], HOSTS["b2"]), "the branches are apart")
        wait_reached("b1", HOSTS["b1"], HOSTS["hq"])
        assert not seen_as("b1", HOSTS["b1"], HOSTS["b2"])
        assert not seen_as("b2", HOSTS["b2"], HOSTS["b1"])
