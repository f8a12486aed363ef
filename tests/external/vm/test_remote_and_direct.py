"""Remote access and direct tunnels with the kernel's WireGuard."""

import contextlib
import re

from tests.bed.internet import UNBONDED
from tests.external.vm.branch import (
    GATEWAY,
    OTHER_PORT,
    PATIENT_PROBING,
    PUBLIC,
    SITE,
    Branch,
    nft_table,
    seen_as,
)
from tests.external.vm.namespaces import Namespace
from tests.external.vm.network import HOST, NAME_SERVER, WEB, wire
from tests.external.vm.waiting import wait_for, wait_for_value

NETWORK = {"name": "remote", "interface": "nfvremote", "address": "10.240.0.1/24", "zone": "isolated"}
DEVICE, NICE_HOST = "10.240.0.2", "10.13.1.10"


def on_the_internet(branch: Branch, name: str, address: str) -> contextlib.AbstractContextManager[Namespace]:
    return branch.network.neighbour(name, {"wan1": (f"{address}/24", "servers")})


def test_a_device_reaches_one_service_through_each_line(branch: Branch):
    admin, network, own = branch.admin, branch.network, {"gateway": GATEWAY}
    with contextlib.ExitStack() as stack:
        for number, provider in enumerate((network.isp1, network.isp2), 1):
            forward = f"iifname outer udp dport 31820 dnat to 192.168.{number}.100"
            stack.enter_context(nft_table(provider, f"type nat hook prerouting priority -100; {forward}"))
        stack.enter_context(admin.created("wan/networks", **own, **NETWORK, has_dhcp=False))
        stack.enter_context(admin.created("wan/remote-access", **own, endpoint=PUBLIC[0]))
        rules = [f"allow person:admin to {HOST} tcp:8080"]
        stack.enter_context(admin.created("wan/zone-policies", name="people", rules=rules))
        stack.enter_context(admin.created("wan/lan-settings", **own, zone_policy="people"))
        device = admin.call("wan/remote-devices", **own, owner="admin", name="laptop")
        admin.wait_applied(GATEWAY)
        assert "wireguard" in branch.gateway.run("ip -d link show nfvremote-0")

        laptop, path = (
            stack.enter_context(on_the_internet(branch, "laptop", "192.0.2.30")),
            network.folder / "lyon.conf",
        )
        laptop.run(f"ip route add default via {NAME_SERVER}")
        for address in PUBLIC:
            path.write_text(re.sub("DNS = .*", "", device["file"]).replace(PUBLIC[0], address))
            laptop.run(f"wg-quick up {path} >/dev/null 2>&1")
            wait_for_value(lambda: seen_as(laptop, HOST), DEVICE, f"the device gets in at {address}")
            assert seen_as(laptop, HOST, OTHER_PORT) == ""
            laptop.run(f"wg-quick down {path}")
    admin.wait_applied(GATEWAY)
    assert "nfvremote" not in branch.gateway.run("ip link")


def test_a_branch_takes_the_direct_path(branch: Branch):
    def paths() -> list[str]:
        seen_as(network.host, NICE_HOST)
        return [row["state"] for row in admin.rows("wan/direct-tunnels")]

    admin, network = branch.admin, branch.network
    nice = SITE | {"name": "nice", "networks": ["10.13.1.0/24"], "links": SITE["links"][:1]}
    with on_the_internet(branch, "nice", "192.0.2.40") as gateway, network.neighbour("nicehost", {}) as host:
        gateway.run(f"ip route add default via {NAME_SERVER}")
        wire(host, "eth0", f"{NICE_HOST}/24", gateway, "lan0", "10.13.1.1/24")
        (added,) = admin.post("/api/v1/wan/branches/", [nice])
        admin.change_pair("nice", internet_targets=[WEB], **PATIENT_PROBING, **UNBONDED)
        admin.enrol_natively(gateway, added["command"], network.folder / "nice-gw")
        with admin.created("wan/gateway-routing", gateway="hq-gw", connects_branches=True):
            wait_for_value(paths, ["direct"], "the path is direct")
            with nft_table(network.hq, "type filter hook forward priority 0; policy drop"):
                wait_for_value(lambda: seen_as(host, HOST), NICE_HOST, "the hosts need no headquarters")
            # Without its agent, the gateway's routes end by themselves.
            branch.gateway.run("kill -STOP $(systemctl show -P MainPID nfvportal-agent)")
            wait_for(
                lambda: "nfvdirect" not in branch.gateway.run("ip -4 route show table all"), "the routes end"
            )
            wait_for_value(lambda: seen_as(host, HOST), NICE_HOST, "the headquarters carries the traffic")
            branch.gateway.run("kill -CONT $(systemctl show -P MainPID nfvportal-agent)")
            wait_for_value(paths, ["direct"], "the path is direct again")
    path = f"/api/v1/inventory/sites/{admin.row('inventory/sites', 'nice')['id']}/removal/"
    assert admin.browser.request("POST", path, b"{}", "application/json", "*")[0] == 200
