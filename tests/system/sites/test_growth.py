"""The same sites as they grow: each test leaves what it added to those that follow."""

import sys
from functools import partial

import pytest

from apps.wan.engine.pair_verdict import WORKING
from tests.bed.agents import TRAFFIC, SiteOperator, traffic, wait_answered
from tests.bed.network import cut_off, dropped, inside, run
from tests.support.examples import repetitions
from tests.support.waiting import PATIENCE_S, wait_until

SERVER, SERVER_6 = "10.20.0.10", "fd00:20::10"
PAIRS, INTERFACES = "wan/site-pairs", "inventory/interfaces"


def on(device: str, words: str) -> str:
    return run(*inside(device, *words.split()))


def is_working(operator: SiteOperator, link: str) -> bool:
    return operator.states()[link] in WORKING


def address_add(operator: SiteOperator, device: str, interface: str, *addresses: str) -> None:
    """Give an interface addresses of IPv6, on the device and in the inventory."""
    for address in addresses:
        on(device, f"ip address add {address} dev {interface} nodad")
    held = on(device, f"ip -br address show {interface} scope global").split()[2:]
    operator.change(INTERFACES, {"device": device, "name": interface}, addresses=held)


def test_branches_reach_each_other_by_way_of_the_headquarters(operator: SiteOperator) -> None:
    for name in ("b1", "b2-hq"):
        operator.change(PAIRS, {"name": name}, remote_prefixes=["10.20.0.0/24", "10.8.0.0/13"], hold_max_s=1)
    operator.start("b2-host", sys.executable, str(TRAFFIC), "echo")
    wait_answered("b1-host", "10.12.1.10")


def test_a_drill_is_a_failover_that_does_not_count_against_the_provider(operator: SiteOperator) -> None:
    def failures() -> list[object]:
        links = operator.browser.get_json("/api/v1/wan/report/")["links"]
        return [failure["began_s"] for link in links for failure in link["failures"]]

    def drilled() -> list[dict[str, object]]:
        return [row for row in operator.browser.rows("/api/v1/wan/failovers/") if row["is_drill"]]

    operator.wait_up()
    operator.post("/api/v1/wan/drills/", {"link": "b1-wan1", "duration_s": 600})
    (failover,) = wait_until(drilled, "the gateways have noticed", every_s=0.2)
    assert failover["link"] == "b1-wan1"
    assert failover["moves"]
    assert is_working(operator, "b2-fiber"), "it ends at the same interface"
    with dropped("isp-b", "bridge", "forward", "iifname b1", "oifname b1"):
        wait_answered("b1-host", SERVER)  # the drill ends when no other link works
    wait_until(
        lambda: operator.browser.rows("/api/v1/wan/drills/")[0]["words"], "the portal knows", every_s=0.2
    )
    assert drilled()[0]["last_heard_at_s"] not in failures()


def test_ipv6_rides_on_all_links_of_any_kind_and_fails_over(operator: SiteOperator) -> None:
    """One link becomes WireGuard over IPv6, the other one VXLAN."""
    address_add(operator, "hq-gw", "lan0", "fd00:20::1/64")
    address_add(operator, "hq-gw", "wan1", "fd00:a::1/64")
    address_add(operator, "b2-gw", "lan0", "fd00:12:1::1/64", "fd00:12:2::1/64")
    on("hq-host", f"ip address add {SERVER_6}/64 dev eth0 nodad")
    on("hq-host", "ip route add default via fd00:20::1")
    on("b2-gw", "ip address add fd00:a::3/64 dev wan1 nodad")
    operator.change(INTERFACES, {"device": "b2-gw", "name": "wan1"}, addresses=["fd00:a::3/64"])
    operator.change("inventory/links", {"name": "b2-dsl"}, is_trusted=True)
    prefixes = ("10.12.1.0/24", "10.12.2.0/24", "fd00:12:1::/64", "fd00:12:2::/64")
    operator.change(
        PAIRS,
        {"name": "b2-hq"},
        virtual_subnets=[
            {"index": at, "prefix": each, "is_default": at % 2} for at, each in enumerate(prefixes, 1)
        ],
        remote_prefixes=["10.20.0.0/24", "fd00:20::/64"],
        name_servers=[SERVER],
    )
    wait_answered("b2-host", SERVER_6)
    wait_until(lambda: "[fd00:a::3]" in on("hq-gw", "wg show wg40001b endpoints"), "the tunnel is over IPv6")
    wait_until(lambda: ":2::ff:fe00:10" in on("b2-host", "ip address"), "a host makes an address by itself")
    wait_until(lambda: "tentative" not in on("b2-host", "ip address"), "all addresses are the host's")
    with traffic("b2-host", "fill", SERVER_6, str(PATIENCE_S)) as filling:
        try:
            for tunnel in ("wg40001a", "vx40002a"):
                sent = f"cat /sys/class/net/{tunnel}/statistics/tx_bytes"
                enough = int(on("b2-gw", sent)) + 3_000_000
                wait_until(lambda: int(on("b2-gw", sent)) > enough, f"{tunnel} carries a subflow")  # noqa: B023
        finally:
            filling.kill()
    for provider in ("isp-a", "isp-b"):
        with dropped(provider, "bridge", "forward", "iifname b2", "oifname b2"):
            wait_answered("b2-host", SERVER_6)
    operator.change(INTERFACES, {"device": "b2-gw", "name": "wan1"}, addresses=[])


@pytest.mark.parametrize("site", ["b2", "hq"][-repetitions(1, long=2) :])
def test_a_second_gateway_takes_over_with_all_links(operator: SiteOperator, site: str) -> None:
    operator.add_second_gateway(site)
    first = operator.wait_standing_by(site)
    (second,) = {f"{site}-gw", f"{site}-gw2"} - {first}
    with cut_off(first):
        for host in ("b1-host", "b2-host"):
            wait_answered(host, SERVER)
        for working, broken in (("b2-fiber", "isp-b"), ("b2-dsl", "isp-a")):
            with dropped(broken, "bridge", "forward", 'iifname "b2*"', 'oifname "b2*"'):
                wait_answered("b2-host", SERVER)
                wait_until(partial(is_working, operator, working), "the portal hears of it", every_s=0.2)
    assert operator.wait_standing_by(site) == second
    wait_until(lambda: "wg" not in on(first, "ip -br link"), "who stands by has no tunnels")
