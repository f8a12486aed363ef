"""VRRP between the gateway and a second one, which runs natively."""

import re
import time

from tests.bed.traffic import exchange, session
from tests.external.vm.branch import GATEWAY, OTHER_PORT, PUBLIC, Branch, seen_as
from tests.external.vm.network import HOST, HQ_HOST, WEB
from tests.external.vm.site_chain import site_chain
from tests.external.vm.standby import PAGE, SECOND, second_gateway, unplugged
from tests.external.vm.vlans import Host
from tests.external.vm.waiting import wait_for, wait_for_value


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
