"""VRRP between the gateway and a second one, which runs natively."""

import contextlib
import re
import time
from collections.abc import Iterator
from urllib.parse import urlencode

from tests.bed.traffic import exchange, session
from tests.external.vm.branch import GATEWAY, OTHER_PORT, PUBLIC, Branch, seen_as
from tests.external.vm.namespaces import Namespace
from tests.external.vm.network import CABLES, HOST, HQ_HOST, WEB, Network
from tests.external.vm.site_chain import site_chain
from tests.external.vm.vlans import Host
from tests.external.vm.waiting import wait_for, wait_for_value

PAGE = f"/wan/gateways/{GATEWAY}/"
SECOND = f"{GATEWAY}2"
SHARED = "lan0=10.11.1.1/24 lan0=10.11.2.1/24 wan1=192.168.1.250/24"
SECOND_CABLES = {
    "lan0": ("10.11.1.3/24", "lan"),
    "wan1": ("192.168.1.101/24", "isp1"),
    "wan2": ("192.168.2.101/24", "isp2"),
}


@contextlib.contextmanager
def unplugged(network: Network) -> Iterator[None]:
    taps = [f"tap-{bridge}" for bridge in CABLES["gateway"].values()]
    network.cables.run("; ".join(f"ip link set {tap} down" for tap in taps))
    try:
        yield
    finally:
        network.cables.run("; ".join(f"ip link set {tap} up" for tap in taps))


@contextlib.contextmanager
def second_gateway(branch: Branch) -> Iterator[Namespace]:
    def choose(action: str) -> None:
        form = urlencode({"does": action, "addresses": SHARED}).encode()
        status = admin.browser.request("POST", f"{PAGE}change/", form, "application/x-www-form-urlencoded")[0]
        assert status == 302, action

    admin = branch.admin
    branch.gateway.run("ip address replace 10.11.1.2/24 dev lan0")
    with branch.network.neighbour("second", SECOND_CABLES) as second:
        for number in (1, 2):
            second.run(f"ip route add default via 192.168.{number}.1 metric {number}00")
        command = admin.add_device(f"{PAGE}change/", does="add", addresses=SHARED)
        try:
            admin.enrol_natively(second, command, branch.network.folder / SECOND)
            yield second
        finally:
            choose("remove")
            admin.delete_device(SECOND)
            admin.wait_applied(GATEWAY)
            choose("delete")
    admin.wait_applied(GATEWAY)
    branch.gateway.run("ip address delete 10.11.1.2/24 dev lan0")


def test_each_gateway_takes_over_from_the_other(branch: Branch):
    def shown() -> dict[str, str]:
        page = branch.admin.page(PAGE)
        return dict(re.findall(rf">({GATEWAY}2?)</a>\s+<span[^>]+>([^<]+)", page))

    def wait_carried_by(is_second: bool) -> None:
        wait_for_value(
            lambda: (seen_as(branch.network.host, HQ_HOST), "10.11.1.1/" in second.run("ip address")),
            (HOST, is_second),
            "the host reaches the headquarters",
        )
        assert seen_as(branch.network.host, HQ_HOST, OTHER_PORT) == ""

    with site_chain(branch), second_gateway(branch) as second:
        wait_for_value(shown, {GATEWAY: "active", SECOND: "standby"}, "the states of both gateways")
        wait_carried_by(is_second=False)
        wait_for(lambda: ">synchronised<" in branch.admin.page(PAGE), "conntrackd works")
        wait_for_value(lambda: seen_as(branch.network.host, WEB), PUBLIC[0], "the first provider is in use")
        with session(Host(branch.network.host), Host(branch.network.internet), WEB) as ends:
            exchange(*ends)
            time.sleep(3)  # for the emulated conntrackd
            with unplugged(branch.network):
                wait_carried_by(is_second=True)
                exchange(*ends)
        second.run("ip link set lan0 down")
        wait_carried_by(is_second=False)
    branch.wait_working()
