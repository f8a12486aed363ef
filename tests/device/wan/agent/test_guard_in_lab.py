"""A branch stays closed without its agent: after a flush, after a boot, and when ``nft`` fails."""

import os
import select
import shutil
import socket
import sys

import pytest

from nfvportal.datapath.linux.netfilter import NETLINK_NETFILTER
from tests.device.wan.agent.internet_bed import FIBER, HOST, LTE, SERVER, InternetBed
from tests.device.wan.agent.internet_probes import TRACE, connects, datagram_source
from tests.support.systemd import running_systemd
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("wg"), reason="needs root and wireguard-tools"),
]
OPEN_PORT, CLOSED_PORT, MODEM = 22, 23, "192.168.1.1"


@pytest.fixture
def bed(tmp_path):
    bed = InternetBed(tmp_path / f"nfvguard-{os.getpid()}")
    try:
        bed.start()
        netfilter = bed.new_socket("a", socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
        with running_systemd(tmp_path / "service", netfilter) as systemd:
            (bed.state_dir("a") / "guard").symlink_to(systemd.service.state_dir / "guard")
            bed.configure("local", inbound=[f"tcp:{OPEN_PORT}"])
            bed.wait_providers(fiber="up", lte="up")
            wait_until(lambda: bed.source_seen() in (FIBER, LTE), "hosts reach the Internet")
            yield bed
    finally:
        bed.stop()


def forwarding(bed):
    return bed.run("a", "sysctl -n net.ipv4.ip_forward").strip()


def explained(bed):
    return bed.run("a", sys.executable, "-c", TRACE).split()


def assert_closed(bed):
    with bed.open("host") as host, bed.open("net") as net:
        assert [datagram_source(host, net, each) for each in (SERVER, MODEM)] == ["", ""]
        net.sendto(b"x", (HOST, host.getsockname()[1]))
        assert not select.select([host], [], [], 0.1)[0]
    assert not connects(bed, "a", FIBER, CLOSED_PORT)
    wait_until(lambda: connects(bed, "a", FIBER, OPEN_PORT), "an administrator logs in from outside")
    wait_until(lambda: connects(bed, "a", "10.1.1.1", CLOSED_PORT, origin="host"), "or from the LAN")


def test_a_branch_stays_closed_without_its_agent_and_without_nft(bed, tmp_path, monkeypatch):
    assert explained(bed) == ["forwarded"]
    with bed.open("host") as host, bed.open("net") as net:
        wait_until(lambda: datagram_source(host, net, MODEM) == FIBER, "the modem's page is reachable")
        bed.agent_kill("a")
        bed.run("a", "nft flush ruleset")
        assert datagram_source(host, net, MODEM) == "", "an open flow does not leave without NAT"
    assert_closed(bed)
    assert explained(bed) == ["dropped", "nfvportal_guard_internet"]

    bed.run("a", "sysctl -qw net.ipv4.ip_forward=0")
    (tmp_path / "nft").write_text(f"#!/bin/sh\necho >>{tmp_path}/tried; exit 1\n")
    (tmp_path / "nft").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    bed.agent_start("a")
    wait_until(lambda: "cannot be set up" in bed.state()["pairs"][0]["problem"], "the role fails")
    assert "needs a kernel" not in bed.state()["pairs"][0]["problem"]
    assert forwarding(bed) == "0"
    assert_closed(bed)

    (tmp_path / "nft").unlink()
    wait_until(lambda: bed.source_seen() in (FIBER, LTE), "the site opens")

    bed.withdraw("a")
    assert (forwarding(bed), bed.run("a", "nft list tables")) == ("0", "")


def test_an_unmanaged_site_keeps_its_own_ports_open_and_its_lan_closed(bed):
    bed.configure(None)
    bed.wait_applied()
    bed.agent_kill("a")
    bed.run("a", "nft flush ruleset")
    wait_until(lambda: bed.source_seen() == HOST, "nothing outbound is filtered or translated")
    wait_until(lambda: connects(bed, "a", FIBER, CLOSED_PORT), "the gateway's ports are open")
    assert not connects(bed, "host", HOST, CLOSED_PORT)
