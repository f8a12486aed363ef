"""A second gateway for the branch, which runs natively."""

import contextlib
from collections.abc import Iterator
from urllib.parse import urlencode

from tests.external.vm.branch import GATEWAY, Branch
from tests.external.vm.namespaces import Namespace
from tests.external.vm.network import CABLES, Network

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
