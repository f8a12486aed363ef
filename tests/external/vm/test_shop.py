"""The shop of ``docs/wan/guide.md``, with real VLANs on a stock kernel."""

import time
from functools import partial

import pytest

from tests.external.vm.branch import GATEWAY, OTHER_PORT, Branch, black_hole, new_branch, seen_as
from tests.external.vm.network import HEADQUARTERS, HQ_HOST, PORTAL_NAME, WEB
from tests.external.vm.site_chain import site_chain
from tests.external.vm.vlans import Host, host_in_vlan
from tests.external.vm.waiting import wait_for
from tests.support import shop

UNMANAGED = "[Match]\nName=lan0\n[Link]\nUnmanaged=yes\n"


@pytest.fixture
def unenrolled(image):
    with new_branch(image, has_numba=True) as made:
        yield made


def test_a_shop_is_built_from_an_empty_port_and_returns_with_a_clock_in_the_past(unenrolled: Branch):
    network, gateway, admin = unenrolled.network, unenrolled.gateway, unenrolled.admin
    unenrolled.enrol()
    gateway.write("/etc/systemd/network/00-empty.network", UNMANAGED)
    gateway.run("systemctl restart systemd-networkd; ip address flush dev lan0; ip link set lan0 down")

    staff = {"name": "staff", "interface": "lan0", "address": "10.11.1.1/24", "zone": "trusted"}
    admin.submit(f"/wan/gateways/{GATEWAY}/networks/add/", **staff, **shop.NETWORK)
    shop.build(admin, GATEWAY, {"interface": "lan0", "vlan": 20}, {"interface": "lan0", "vlan": 30})
    admin.wait_applied(GATEWAY)
    with host_in_vlan(network, "guest", 20) as guest, host_in_vlan(network, "camera", 30) as camera:
        check = partial(
            shop.check,
            shop.Shop(Host(network.host), guest, camera, Host(network.hqhost), Host(network.internet)),
            wait_for,
            web=WEB,
            hub=HEADQUARTERS,
            hub_host=HQ_HOST,
            outside_name=PORTAL_NAME,
        )
        with site_chain(unenrolled):
            check(providers=[partial(black_hole, network.isp1)])
            wait_for(lambda: seen_as(guest.space, WEB), "the open port answers")
            assert seen_as(guest.space, WEB, OTHER_PORT) == ""
        wait_for(lambda: seen_as(guest.space, WEB, OTHER_PORT), "the denied port answers without the chain")

        # WireGuard takes a handshake with an older time for a replay, and the portal's certificate is not valid yet.
        gateway.shut_down()
        gateway.boot("-rtc", "base=2020-01-01")
        check(providers=[])
        assert int(gateway.run("date +%s")) < time.time() - 86_400
