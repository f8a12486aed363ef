"""IPsec peers with the kernel's ESP and XFRM interfaces, against Libreswan."""

import contextlib
import re
import shlex
from collections.abc import Iterator

from tests.external.vm.branch import GATEWAY, OTHER_PORT, Branch, black_hole, nft_table, seen_as
from tests.external.vm.libreswan import CLOUD_HOST, PARTNER_HOST, libreswan_peers
from tests.external.vm.machine import Machine
from tests.external.vm.network import HOST, SERVER
from tests.external.vm.standby import second_gateway, unplugged
from tests.external.vm.waiting import wait_for, wait_for_value

RULES = ["allow any to peer:cloud", "allow any to peer:partner tcp:8080"]
TO_PEERS = "ip daddr { 172.30.0.0/16, 172.31.0.0/24 }"


def wait_tunnels(branch: Branch, *expected: tuple[str, str]) -> None:
    def shown() -> list[tuple[str, str]]:
        peers = branch.admin.rows("wan/ipsec-peers")
        return [(each["state"], each["uplink"]) for peer in peers for each in peer["tunnels"]]

    wait_for_value(shown, list(expected), "the states and uplinks of the tunnels")


def wait_reached(branch: Branch) -> None:
    for server in (CLOUD_HOST, PARTNER_HOST):
        wait_for_value(lambda server=server: seen_as(branch.network.host, server), HOST, f"{server} responds")


@contextlib.contextmanager
def nothing_unencrypted(branch: Branch) -> Iterator[None]:
    providers = branch.network.isp1, branch.network.isp2
    counting = f"type filter hook prerouting priority 0; {TO_PEERS} counter"
    for each in providers:
        each.run(f"nft 'table ip leaks {{ chain only {{ {counting}; }}; }}'")
    yield
    for each in providers:
        assert "packets 0 " in each.run("nft list table ip leaks; nft delete table ip leaks")


def each_peer_has_its_zone(branch: Branch) -> None:
    wait_reached(branch)
    wait_for(lambda: seen_as(branch.network.host, CLOUD_HOST, OTHER_PORT), "the cloud's other port responds")
    assert seen_as(branch.network.host, PARTNER_HOST, OTHER_PORT) == ""
    learned = [each["learned"] for each in branch.admin.row("wan/ipsec-peers", "cloud")["tunnels"]]
    assert learned == [["172.30.0.0/24"]] * 2


def rekeying_keeps_the_tunnels(branch: Branch, server: Machine) -> None:
    def indexes() -> set[str]:
        return set(re.findall(r"proto esp spi (\S+)", branch.gateway.run("ip xfrm state")))

    rekey = (
        "from pathlib import Path; from apps.wan.ipsec.agent.vici import Vici; "
        "vici = Vici(next(Path('/opt/nfvportal-agent').glob('*/wan.gateway/charon.vici'))); "
        "[vici.call('rekey', {'ike': name, %s}) for name in vici.call('get-conns')['conns']]"
    )
    negotiations = "journalctl -u ipsec | grep -c 'IKE_AUTH request'"
    before, count = indexes(), server.run(negotiations)
    for which in ("", "'child': 'child0'"):
        branch.gateway.run(
            f"PYTHONPATH=/opt/nfvportal-agent/agent.zip python3 -c {shlex.quote(rekey % which)}"
        )
    wait_for(lambda: (now := indexes()).isdisjoint(before) and len(now) == len(before), "all SAs are new")
    wait_reached(branch)
    assert server.run(negotiations) == count


def the_second_tunnel_takes_over(branch: Branch) -> None:
    with nft_table(branch.network.internet, f"type filter hook forward priority 0; ip daddr {SERVER} drop"):
        wait_tunnels(branch, ("down", "wan1"), ("up", "wan1"), ("up", "wan1"))
        wait_reached(branch)
    wait_tunnels(branch, *[("up", "wan1")] * 3)


def the_second_line_takes_over(branch: Branch) -> None:
    with black_hole(branch.network.isp1):
        wait_tunnels(branch, *[("up", "wan2")] * 3)
        wait_reached(branch)
    wait_tunnels(branch, *[("up", "wan1")] * 3)


def a_reboot_without_the_agent_sends_nothing(branch: Branch) -> None:
    branch.gateway.run("systemctl disable nfvportal-agent")
    branch.gateway.reboot()
    branch.gateway.run("sysctl -qw net.ipv4.ip_forward=1; nft flush ruleset")
    wait_for(lambda: "default" in branch.gateway.run("ip route"), "the gateway has a default route")
    assert seen_as(branch.network.host, CLOUD_HOST) == ""
    assert branch.gateway.attempt(f"timeout 5 bash -c 'echo >/dev/tcp/{CLOUD_HOST}/8080'").returncode
    branch.gateway.run("systemctl enable --now nfvportal-agent")
    wait_reached(branch)


def the_standby_takes_over(branch: Branch) -> None:
    """The native standby encrypts in userspace, with selectors that ``cloud`` refuses. The machine takes both."""
    with second_gateway(branch) as second:
        branch.admin.wait_standing_by("lyon")
        with unplugged(branch.network):
            wait_for_value(
                lambda: seen_as(branch.network.host, PARTNER_HOST), HOST, "the standby has the partner"
            )
        second.run("ip link set lan0 down")
        wait_reached(branch)


def test_peers_with_libreswan(branch: Branch):
    admin = branch.admin
    with nothing_unencrypted(branch), libreswan_peers(branch) as server:
        wait_tunnels(branch, *[("up", "wan1")] * 3)
        assert seen_as(branch.network.host, CLOUD_HOST) == ""
        with (
            admin.created("wan/zone-policies", name="peers", rules=RULES),
            admin.created("wan/lan-settings", gateway=GATEWAY, zone_policy="peers"),
        ):
            each_peer_has_its_zone(branch)
            rekeying_keeps_the_tunnels(branch, server)
            the_second_tunnel_takes_over(branch)
            the_second_line_takes_over(branch)
            a_reboot_without_the_agent_sends_nothing(branch)
            the_standby_takes_over(branch)
    branch.wait_working()
