"""keepalived and dnsmasq as a gateway keeps them: across its own restarts, and taken back."""

import contextlib
import os
import shutil
import signal
import socket
import struct
from dataclasses import replace
from pathlib import Path

import pytest

from apps.wan.formats.gateway_spec import StandbySpec, parse_pair_spec
from apps.wan.lan.agent.networks.dhcp import DhcpServer
from apps.wan.standby.agent.vrrp import Vrrp
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.uplinks import held_addresses
from tests.device.in_namespace import in_namespace, ip
from tests.support.ending import process_end
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.wan.agent.specs import DUAL, add_lan

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not all(map(shutil.which, ("keepalived", "dnsmasq"))),
    reason="needs root, keepalived and dnsmasq",
)
FIRST = StandbySpec(200, (("lan0", "10.1.1.1/24"), ("lan0", "10.1.2.1/24"), ("lan0", "fd00::1/64")), True, "")


@in_namespace
def test_a_gateway_shares_its_addresses_only_when_that_is_safe_and_gets_them_back(tmp_path: Path) -> None:
    add_lan()
    twin = Vrrp(tmp_path)
    with pytest.raises(InvalidInputError, match="own address on lan0"):
        twin.reconcile(FIRST)
    assert (twin.is_active, twin.public_key) == (True, ""), "it works on alone, and lets no second one begin"
    ip("address add 10.1.1.2/24 dev lan0")
    ip("route add 10.9.0.0/16 via 10.1.1.9")
    try:
        twin.reconcile(replace(FIRST, is_first=False))
        assert (twin.is_active, list(tmp_path.glob("*.pid"))) == (False, [])
        twin.reconcile(FIRST)
        wait_until(lambda: set(FIRST.addresses) <= held_addresses(), "keepalived holds all")
        process = (tmp_path / "keepalived.pid").read_text()
        again = Vrrp(tmp_path)
        again.reconcile(FIRST)
        assert (again.is_active, again.public_key) == (True, twin.public_key)
        assert (tmp_path / "keepalived.pid").read_text() == process
        os.kill(int(process), signal.SIGTERM)
        wait_until(lambda: not (tmp_path / "keepalived.pid").exists(), "all is as after a power cut")
        with pytest.raises(InvalidInputError, match="own address on late0"):
            Vrrp(tmp_path).reconcile(replace(FIRST, addresses=(*FIRST.addresses, ("late0", "192.0.2.1/24"))))
        wait_until(lambda: set(FIRST.addresses) <= held_addresses(), "the site has its gateway all the same")
    finally:
        Vrrp(tmp_path).reconcile(None)
    assert held_addresses() == {*FIRST.addresses, ("lan0", "10.1.1.2/24")}
    assert ip("route show 10.9.0.0/16")


@in_namespace
def test_shared_addresses_survive_a_modem_that_is_late_or_returns(tmp_path):
    def plug_in_modem():
        ip("link add modem0 up type veth peer name modem0-far")
        ip("link set modem0-far up")
        ip("address add 192.0.2.2/24 dev modem0")

    def holds(addresses):
        with contextlib.suppress(InvalidInputError):  # it names the missing interface
            Vrrp(tmp_path).reconcile(spec)
        return set(addresses) <= held_addresses()

    add_lan()
    ip("address add 10.1.1.2/24 dev lan0")
    plug_in_modem()
    spec = replace(FIRST, addresses=(*FIRST.addresses, ("modem0", "192.0.2.1/24")))
    try:
        Vrrp(tmp_path).reconcile(spec)
        wait_until(lambda: set(spec.addresses) <= held_addresses(), "keepalived holds all")
        assert process_end(int((tmp_path / "keepalived.pid").read_text()), signal.SIGTERM, PATIENCE_S)
        assert held_addresses().isdisjoint(spec.addresses)
        for _ in range(2):
            ip("link delete modem0")
            wait_until(lambda: holds(FIRST.addresses), "the LAN has its gateway", every_s=0.2)
            plug_in_modem()
            wait_until(lambda: holds(spec.addresses), "the uplink has its address", every_s=0.2)
        ip("link set lan0 down")
        wait_until(lambda: not holds(spec.addresses[-1:]), "an idle gateway gives it up", every_s=0.2)
    finally:
        Vrrp(tmp_path).reconcile(None)


@in_namespace
def test_router_advertisements_last_long_enough_for_android(tmp_path: Path) -> None:
    add_lan()
    for at in (1, 2):
        ip(f"address add fd00:{at}::1/64 dev lan0 nodad")
    with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as host:
        host.settimeout(PATIENCE_S)
        host.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        try:
            DhcpServer(tmp_path).reconcile([parse_pair_spec({**DUAL, "name_servers": ["10.2.0.53"]})])
            host.sendto(bytes([133]) + bytes(7), ("ff02::1", 0, 0, socket.if_nametoindex("lan0-far")))
            advertisement = next(each for each in (host.recv(2000) for _ in range(100)) if each[0] == 134)
        finally:
            DhcpServer(tmp_path).reconcile([])
    assert int.from_bytes(advertisement[6:8]) == 1800


@in_namespace
def test_a_host_is_offered_an_address_its_gateway_and_name_servers(tmp_path: Path) -> None:
    add_lan()
    Path("/proc/sys/net/ipv4/conf/all/accept_local").write_text("1")
    discover = struct.pack(
        "!4BI2xH16x6s202xI4B", 1, 1, 6, 0, 7, 0x8000, b"\2host!", 0x63825363, 53, 1, 1, 255
    )
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as host:
        host.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        host.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lan0-far")
        host.bind(("", 68))
        host.settimeout(0.5)

        def offered() -> bytes:
            host.sendto(discover, ("255.255.255.255", 67))
            with contextlib.suppress(TimeoutError):
                return host.recv(2000)
            return b""

        try:
            pair = parse_pair_spec({**DUAL, "name_servers": ["10.2.0.53"]})
            with pytest.raises(InvalidInputError, match="cannot serve fd00:1::/64"):
                DhcpServer(tmp_path).reconcile([pair], [("lan0", "10.1.1.7/24")])
            offer = wait_until(offered, "an offer comes")
        finally:
            DhcpServer(tmp_path).reconcile([])
    assert bytes([10, 1, 1, 128]) <= offer[16:20] <= bytes([10, 1, 1, 254])
    assert bytes([3, 4, 10, 1, 1, 7]) in offer, "the router is the address that moves"
    assert bytes([6, 4, 10, 2, 0, 53]) in offer
    assert ":0043 " not in Path("/proc/net/udp").read_text()
