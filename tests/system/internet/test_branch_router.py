"""What goes wrong around a branch router on consumer Internet lines, with a whole portal and enrolled agents."""

import contextlib
import os
import re
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from tests.bed.faults import black_hole
from tests.bed.internet import (
    BEHIND_NAT,
    HEADQUARTERS,
    HOSTS,
    PUBLIC,
    WEB,
    headquarters_behind_nat,
    renumber,
    second_provider_route,
)
from tests.bed.network import PORTAL_ADDRESS, inside, ip, nft, pids_of, socket_of
from tests.bed.processes import run
from tests.bed.traffic import mirrored, wait_answered
from tests.support.waiting import PATIENCE_S, wait_until


def wait_seen_as(host, server, address):
    """Wait until a server sees a host's new TCP connections come from an address."""
    wait_until(
        lambda: mirrored(host, server) == address,
        f"{server} sees {host} as {address}",
        every_s=0.2,
    )


def wait_alarm(operator, pattern, *, is_open=True):
    operator.wait(
        lambda: any(re.search(pattern, text) for text in operator.alarms()) == is_open,
        f"an alarm with {pattern!r} is {'open' if is_open else 'closed'}",
    )


def endpoint_of(operator, link):
    (row,) = [row for row in operator.rows("wan/links/") if row["name"] == link]
    return row["tunnel"]["endpoint"].partition(":")[0]


def test_each_tunnel_uses_its_own_provider_and_sites_keep_their_addresses(operator):
    links = ("b1-wan1", "b1-wan2", "b2-wan1")
    operator.wait(
        lambda: [endpoint_of(operator, link) for link in links] == [*PUBLIC.values()], "the endpoints"
    )
    for site in ("b1", "b2"):
        wait_seen_as(f"{site}-host", HOSTS["hq"], HOSTS[site])
        wait_seen_as("hq-host", HOSTS[site], HOSTS["hq"])


def test_tunnels_run_with_the_scheduling_policy_of_their_agent(operator):
    policies = {}
    for pid in pids_of("b1-gw"):
        with contextlib.suppress(OSError):  # a short-lived command
            if re.match(r"wireguard-go|\S+\0nfvportal.agent\0", Path(f"/proc/{pid}/cmdline").read_text()):
                policies[pid] = os.sched_getscheduler(pid)
    assert len(set(policies.values())) == 1, policies


def test_sites_break_out_and_management_survive_a_black_hole(operator):
    """They move to a link whose interface has just flapped."""
    ip("b1-gw", "link set wan2 down", "link set wan2 up")
    second_provider_route()
    wait_seen_as("b1-host", WEB, PUBLIC["isp1"])
    with black_hole("isp1"):
        wait_answered("b1-host", HOSTS["hq"])
        wait_seen_as("b1-host", WEB, PUBLIC["isp2"])
        operator.wait_failover("b1-wan1")
        # This change can reach the gateway only over its second provider.
        operator.change_pair("b1", remote_prefixes=["0.0.0.0/0"])
        wait_seen_as("b1-host", WEB, HEADQUARTERS)
    operator.change_pair("b1", remote_prefixes=["10.20.0.0/24"])
    wait_seen_as("b1-host", WEB, PUBLIC["isp1"])


def test_tables_and_rules_return_after_a_flush(operator):
    def installed():
        """Without the proxy, which is off but stays until the last connection of any earlier test has ended."""
        rules = {rule for rule in ip("b1-gw", "rule").splitlines() if not rule.startswith("1:")}
        return rules, {table for table in nft("b1-gw", "list tables").splitlines() if "proxy" not in table}

    rules, _ = before = installed()
    nft("b1-gw", "flush ruleset")
    for priority in (int(rule.partition(":")[0]) for rule in rules):
        if 0 < priority < 32766:
            ip("b1-gw", f"rule delete priority {priority}")
    second_provider_route()
    operator.wait(lambda: installed() == before, "all rules and tables are back")
    wait_seen_as("b1-host", WEB, PUBLIC["isp1"])
    wait_answered("b1-host", HOSTS["hq"])


@pytest.mark.long
def test_a_forward_chain_that_drops_is_named(operator):
    nft("b2-gw", "table ip filter { chain FORWARD { type filter hook forward priority 0; policy drop; }; }")
    try:
        wait_alarm(operator, "FORWARD")
    finally:
        nft("b2-gw", "delete table ip filter")
    wait_alarm(operator, "FORWARD", is_open=False)


@pytest.mark.long
def test_a_headquarters_behind_one_to_one_nat(operator):
    """The headquarters keeps running, so it still knows the branches and calls them from its public address."""

    def enter_address(address):
        operator.change("inventory/interfaces", {"device": "hq-gw", "name": "wan1"}, addresses=[address])

    def endpoints():
        return run(*inside("b2-gw", "wg", "show", "all", "endpoints"))

    def wait_called():
        """Count handshake initiations: the endpoint shows one only until the agent's next pass."""
        rule = f"ip saddr {HEADQUARTERS} meta l4proto udp @th,64,8 1 counter"
        nft("b2-gw", f"table ip calls {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}")
        try:
            wait_until(
                lambda: "packets 0 " not in nft("b2-gw", "list table ip calls"), "the headquarters calls"
            )
        finally:
            nft("b2-gw", "delete table ip calls")

    alarm = rf"connects to the headquarters at {BEHIND_NAT}, a private address.*NAT"
    try:
        with headquarters_behind_nat():
            enter_address(f"{BEHIND_NAT}/30")
            wait_until(lambda: HEADQUARTERS not in endpoints(), "the branch uses the private address")
            wait_called()
            wait_alarm(operator, alarm)
            assert not [text for text in operator.alarms() if "Repeated repairs" in text]
            enter_address(f"{HEADQUARTERS}/32")
            operator.wait_up()
            for site in ("b1", "b2"):
                wait_seen_as(f"{site}-host", HOSTS["hq"], HOSTS[site])
            wait_alarm(operator, alarm, is_open=False)
    finally:
        enter_address(f"{HEADQUARTERS}/30")


@pytest.mark.long
def test_a_tunnel_follows_a_new_public_address(operator):
    renumber("isp3", "up0", "198.51.100.51/28", "198.51.100.49")
    try:
        wait_answered("b2-host", HOSTS["hq"])
        operator.wait(lambda: endpoint_of(operator, "b2-wan1") == "198.51.100.51", "the endpoint")
    finally:
        renumber("isp3", "up0", f"{PUBLIC['isp3']}/28", "198.51.100.49")


@pytest.mark.long
def test_a_branch_with_a_mistyped_bandwidth_stays_manageable(bed, operator):
    def is_shaped_to_bits():
        names = re.findall(r"nfvq\w+", run(*inside("b2-gw", "ip", "-brief", "link")))
        shown = [run(*inside("b2-gw", "tc", "class", "show", "dev", name)) for name in names]
        return [bool(re.search(r"ceil \d\dbit", each)) for each in shown]

    def reaches_portal():
        with socket_of("b2-gw", "tcp", port=None) as client:
            client.settimeout(PATIENCE_S)
            client.connect((PORTAL_ADDRESS, urlsplit(bed.portal.url).port))
            client.sendall(f"GET /static/js/live.js HTTP/1.0\r\nHost: {PORTAL_ADDRESS}\r\n\r\n".encode())
            with client.makefile("rb") as response:
                return len(response.read()) > 5000  # over ten minutes at the shaped rate

    operator.change_pair("b2", traffic_classes=["voice"])
    try:
        operator.change("inventory/links", {"name": "b2-wan1"}, capacity_bps=100)
        operator.wait(lambda: is_shaped_to_bits() == [True, True], "both directions are shaped")
        assert reaches_portal()
        operator.change("inventory/links", {"name": "b2-wan1"}, capacity_bps=10**8)
        operator.wait(lambda: is_shaped_to_bits() == [False, False], "the correction applies")
        wait_seen_as("b2-host", HOSTS["hq"], HOSTS["b2"])
    finally:
        operator.change("inventory/links", {"name": "b2-wan1"}, capacity_bps=10**8)
        operator.change_pair("b2", traffic_classes=[])
