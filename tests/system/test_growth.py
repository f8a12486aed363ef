"""Sites on leased lines get IPv6, other kinds of tunnel, and then standby gateways."""

from functools import partial

import pytest

from apps.wan.pairs.engine.pair_verdict import WORKING
from tests.bed.agents import new_bed
from tests.bed.client import Operator
from tests.bed.faults import dropped
from tests.bed.leased_lines import add_standby, cut_off, leased_lines
from tests.bed.network import on
from tests.bed.traffic import traffic, wait_answered
from tests.support.examples import repetitions
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.long

SERVER, SERVER_6 = "10.20.0.10", "fd00:20::10"
INTERFACES = "inventory/interfaces"


def address_add(operator: Operator, device: str, interface: str, *addresses: str) -> None:
    """Give an interface addresses of IPv6, on the device and in the inventory."""
    for address in addresses:
        on(device, f"ip address add {address} dev {interface} nodad")
    held = on(device, f"ip -br address show {interface} scope global").split()[2:]
    operator.change(INTERFACES, {"device": device, "name": interface}, addresses=held)


def check_ipv6_uses_all_links_of_any_kind_and_fails_over(operator: Operator) -> None:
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
    operator.change_pair(
        "b2-hq",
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


def check_a_standby_takes_over_with_all_links(bed, operator: Operator, site: str) -> None:
    add_standby(bed, site)
    first = operator.wait_standing_by(site)
    (second,) = {f"{site}-gw", f"{site}-gw2"} - {first}
    with cut_off(first):
        for host in ("b1-host", "b2-host"):
            wait_answered(host, SERVER)
        for working, broken in (("b2-fiber", "isp-b"), ("b2-dsl", "isp-a")):
            with dropped(broken, "bridge", "forward", 'iifname "b2*"', 'oifname "b2*"'):
                wait_answered("b2-host", SERVER)
                operator.wait(
                    lambda link=working: operator.states()[link] in WORKING, "the portal hears of it"
                )
    assert operator.wait_standing_by(site) == second
    wait_until(lambda: "wg" not in on(first, "ip -br link"), "who stands by has no tunnels")


def test_ipv6_and_standby_gateways_work_on_links_of_any_kind():
    with new_bed(partial(leased_lines, probe_interval_ms=100)) as bed:
        bed.operator.change_pair("b1", remote_prefixes=["10.20.0.0/24", "10.8.0.0/13"])
        check_ipv6_uses_all_links_of_any_kind_and_fails_over(bed.operator)
        for site in repetitions(["hq"], long=["b2", "hq"]):
            check_a_standby_takes_over_with_all_links(bed, bed.operator, site)
