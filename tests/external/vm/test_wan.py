"""The WAN features of a gateway, on a stock kernel under systemd and AppArmor."""

import contextlib
import json
import os
import socket
from ipaddress import ip_address, ip_network

from tests.external.vm.branch import GATEWAY, LINKS, OPEN_PORT, PUBLIC, Branch, black_hole, nft_table, seen_as
from tests.external.vm.namespaces import Namespace
from tests.external.vm.network import HEADQUARTERS, HOST, HQ_HOST, NAME_SERVER, WEB
from tests.external.vm.releases import also_on_arm
from tests.external.vm.traffic import download, sent_bytes
from tests.external.vm.waiting import wait_for, wait_for_value
from tests.support.lan_router import LanRouter

BEHIND_ROUTER = "10.50.0.1"


def wait_seen_as(client: Namespace, server: str, expected: str, source: str = "") -> None:
    wait_for_value(
        lambda: seen_as(client, server, source=source), expected, f"{client.name} reaches {server}"
    )


@also_on_arm
def test_kernel_wireguard_tunnels_fail_over(branch: Branch):
    network = branch.network
    assert len(branch.gateway.run("ip -oneline link show type wireguard").splitlines()) == len(LINKS)
    for failed, provider in enumerate((network.isp1, network.isp2)):
        with black_hole(provider):
            wait_for_value(lambda link=LINKS[failed]: branch.admin.states()[link], "down", "the link fails")
            wait_seen_as(network.host, HQ_HOST, HOST)
            wait_seen_as(network.hqhost, HOST, HQ_HOST)
            wait_seen_as(network.host, WEB, PUBLIC[1 - failed])
        branch.wait_working()


def test_internet_access_has_nat_a_firewall_and_port_forwards(branch: Branch):
    network = branch.network
    network.isp1.run("ip route replace 10.11.1.0/24 via 192.168.1.100")
    assert seen_as(network.isp1, HOST) == ""
    network.isp1.run("ip route delete 10.11.1.0/24")

    forward = f"type nat hook prerouting priority dstnat; tcp dport {OPEN_PORT} fib daddr type local dnat to"
    with nft_table(branch.gateway, f"{forward} {HOST}"):
        for number, provider in enumerate((network.isp1, network.isp2), 1):
            with nft_table(provider, f"{forward} 192.168.{number}.100"):
                wait_seen_as(network.internet, PUBLIC[number - 1], WEB, source=WEB)

    with branch.changed(internet_access="headquarters"):
        wait_seen_as(network.host, WEB, HEADQUARTERS)


def dhcp_offer(client: Namespace) -> bytes:
    """Send a DHCP discover (RFC 2131) and return the offer; empty if none comes."""
    # Fields up to the transaction's number, the broadcast flag, and a hardware address.
    header = b"\1\1\6\0" + os.urandom(4) + b"\0\0\x80\0" + bytes(16) + b"\2\0\0\0\0\x10"
    # The magic cookie, the message type, and a request for the router and the name servers.
    options = bytes([99, 130, 83, 99, 53, 1, 1, 55, 2, 3, 6, 255])
    with client.entered():
        link = socket.socket(type=socket.SOCK_DGRAM)
    with link, contextlib.suppress(TimeoutError):
        link.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        link.bind(("", 68))
        link.settimeout(10)
        link.sendto(header.ljust(236, b"\0") + options, ("255.255.255.255", 67))
        return link.recv(1500)
    return b""


def test_dhcp_offers_an_address_the_router_and_name_servers(branch: Branch):
    with branch.changed(name_servers=[NAME_SERVER]):
        offer = wait_for(lambda: dhcp_offer(branch.network.host), "an offer")
    assert ip_address(offer[16:20]) in ip_network("10.11.1.128/25")
    assert b"\3\4" + socket.inet_aton("10.11.1.1") in offer[240:]
    assert b"\6\4" + socket.inet_aton(NAME_SERVER) in offer[240:]


def test_qos_queues_are_fq_codel(branch: Branch):
    def busy_leaves() -> set[str]:
        moving.read()
        queues = json.loads(branch.gateway.run("tc -json -statistics qdisc show"))
        shapers = {(queue["dev"], queue["handle"]) for queue in queues if queue["kind"] == "tbf"}
        return {
            queue["kind"]
            for queue in queues
            if (queue["dev"], queue.get("parent", "").partition(":")[0] + ":") in shapers
            and queue["packets"] > 100
        }

    with branch.changed(traffic_classes=["voice", "bulk"]), download(branch.network) as moving:
        wait_for(lambda: "fq_codel" in busy_leaves(), "the download passes fq_codel below a shaper")


def test_one_plain_tcp_download_uses_both_links(branch: Branch):
    providers = branch.network.isp1, branch.network.isp2

    def uses_both() -> bool:
        before = [sent_bytes(provider, "inner") for provider in providers]
        with download(branch.network) as moving:
            moving.read(3_000_000)
        carried = [
            sent_bytes(provider, "inner") - start for provider, start in zip(providers, before, strict=True)
        ]
        print("bytes through each provider:", carried)
        # A failover would move a plain connection too, but could not make the kernel join a subflow.
        return min(carried) > 300_000 and joined_subflows() > joined_before

    def joined_subflows() -> int:
        return int(branch.gateway.run("nstat -asz MPTcpExtMPJoinSynAckRx").split()[2])

    joined_before = joined_subflows()
    with branch.changed(has_tcp_proxy=True):
        # Connections stay plain until the gateways have found each other's proxy.
        wait_for(uses_both, "one download uses both links")
        wait_seen_as(branch.network.host, HQ_HOST, HOST)


def test_bgp_exchanges_prefixes_with_a_lan_router(branch: Branch, tmp_path):
    host = branch.network.host
    host.run(f"ip address replace {BEHIND_ROUTER}/32 dev lo")
    with LanRouter(tmp_path, "10.11.1.1").running(host.argv(), "10.50.0.0/24") as router:
        neighbour = branch.admin.call("wan/bgp-neighbours", gateway=GATEWAY, address=HOST, remote_as=65001)
        try:
            wait_for(lambda: "10.20.0.0/24" in router.learned(), "the router learns the headquarters")
            wait_seen_as(host, HQ_HOST, BEHIND_ROUTER, source=BEHIND_ROUTER)
        finally:
            branch.admin.delete(f"wan/bgp-neighbours/{neighbour['id']}")


def test_after_a_power_cut_the_gateway_works_without_the_portal(branch: Branch):
    network = branch.network
    with branch.changed(internet_access="headquarters"):
        wait_seen_as(network.host, WEB, HEADQUARTERS)
        branch.admin.wait_applied(GATEWAY)
        # At once: what the gateway has reported as applied must be on its disk.
        branch.gateway.cut_power()
        with nft_table(network.internet, "type filter hook input priority 0; iif != lo tcp dport 443 drop"):
            branch.gateway.boot()
            wait_seen_as(network.host, HQ_HOST, HOST)
            wait_seen_as(network.host, WEB, HEADQUARTERS)
    branch.wait_working()
