"""A branch stays closed without its agent: after a flush, after a boot, and when ``nft`` fails."""

import os
import select
import socket
import sys

import pytest

from nfvportal.datapath.linux.netfilter import NETLINK_NETFILTER
from tests.bed.network import Host, inside, on
from tests.bed.offline_wan import FIBER, HOST, LTE, needs_root_and_wireguard, offline_wan, public_address
from tests.bed.processes import run
from tests.bed.traffic import connects, datagram_source, open_socket
from tests.bed.wan_specs import ROLE, SERVER
from tests.device.wan.agent.host_firewall import TRACE
from tests.support.systemd import running_systemd
from tests.support.waiting import wait_until

pytestmark = needs_root_and_wireguard
OPEN_PORT, CLOSED_PORT, MODEM = 22, 23, "192.168.1.1"


@pytest.fixture
def wan(tmp_path):
    with offline_wan() as wan:
        netfilter = Host("a-gw").socket(socket.SOCK_RAW, socket.AF_NETLINK, NETLINK_NETFILTER)
        with running_systemd(tmp_path / "service", netfilter) as systemd:
            (wan.branch.folder / "guard").symlink_to(systemd.service.state_dir / "guard")
            wan.configure("local", inbound=[f"tcp:{OPEN_PORT}"])
            wan.wait_providers(fiber="up", lte="up")
            wait_until(lambda: public_address() in (FIBER, LTE), "hosts reach the Internet")
            yield wan


def forwarding():
    return on("a-gw", "sysctl -n net.ipv4.ip_forward").strip()


def explained():
    return run(*inside("a-gw", sys.executable, "-c", TRACE)).split()


def assert_closed():
    with open_socket("host") as host, open_socket("net") as net:
        assert [datagram_source(host, net, each) for each in (SERVER, MODEM)] == ["", ""]
        net.sendto(b"x", (HOST, host.getsockname()[1]))
        assert not select.select([host], [], [], 0.1)[0]
    assert not connects("net", "a-gw", FIBER, CLOSED_PORT)
    wait_until(lambda: connects("net", "a-gw", FIBER, OPEN_PORT), "an administrator logs in from outside")
    wait_until(lambda: connects("host", "a-gw", "10.1.1.1", CLOSED_PORT), "or from the LAN")


def assert_unmanaged_site_keeps_only_its_lan_closed(wan):
    wan.configure(None)
    wan.branch.stop(keeps_children=True)
    on("a-gw", "nft flush ruleset")
    wait_until(lambda: public_address() == HOST, "nothing outbound is filtered or translated")
    wait_until(lambda: connects("net", "a-gw", FIBER, CLOSED_PORT), "the gateway's ports are open")
    assert not connects("net", "host", HOST, CLOSED_PORT)


def test_a_branch_stays_closed_without_its_agent_and_without_nft(wan, tmp_path, monkeypatch):
    assert explained() == ["forwarded"]
    with open_socket("host") as host, open_socket("net") as net:
        wait_until(lambda: datagram_source(host, net, MODEM) == FIBER, "the modem's page is reachable")
        wan.branch.stop(keeps_children=True)
        on("a-gw", "nft flush ruleset")
        assert datagram_source(host, net, MODEM) == "", "an open flow does not leave without NAT"
    assert_closed()
    assert explained() == ["dropped", "nfvportal_guard_internet"]

    on("a-gw", "sysctl -qw net.ipv4.ip_forward=0")
    (tmp_path / "nft").write_text(f"#!/bin/sh\necho >>{tmp_path}/tried; exit 1\n")
    (tmp_path / "nft").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    wan.branch.start("--roles", ROLE)
    wait_until(lambda: "cannot be set up" in wan.branch.state(ROLE)["pairs"][0]["problem"], "the role fails")
    assert "needs a kernel" not in wan.branch.state(ROLE)["pairs"][0]["problem"]
    assert forwarding() == "0"
    assert_closed()

    (tmp_path / "nft").unlink()
    wait_until(lambda: public_address() in (FIBER, LTE), "the site opens")

    assert_unmanaged_site_keeps_only_its_lan_closed(wan)

    wan.branch.start("--roles", ROLE)
    wan.branch.wait_applied()
    wan.branch.withdraw(ROLE)
    assert (forwarding(), on("a-gw", "nft list tables")) == ("0", "")
