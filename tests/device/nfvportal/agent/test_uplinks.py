"""An interface's router is found wherever the system keeps it."""

import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from nfvportal.agent import portal_routes
from nfvportal.datapath.linux import dhcp_leases
from nfvportal.datapath.linux.uplinks import all_uplinks, find_uplink
from tests.device.in_namespace import in_namespace, ip
from tests.support.waiting import PATIENCE_S


def wire_up():
    ip("link add wan1 up type veth peer name wan2")
    ip("link set wan2 up")
    ip("address add 192.168.1.2/24 dev wan1")
    ip("address add 10.9.9.2/24 dev wan2")
    ip("address add 192.168.2.2/24 dev wan2")
    ip("route add default via 192.168.1.1")


def found(*arguments):
    uplink = find_uplink(*arguments)
    return uplink and (uplink.source, uplink.router, uplink.origin)


@in_namespace
def test_routes_of_every_form(monkeypatch, tmp_path):
    monkeypatch.setattr(dhcp_leases, "ROOT", tmp_path)
    wire_up()
    Path("/proc/sys/net/ipv4/nexthop_compat_mode").write_text("0")
    ip("nexthop add id 1 via 192.168.1.1 dev wan1")
    ip("nexthop add id 2 via 192.168.2.1 dev wan2")
    ip("nexthop add id 3 group 1/2")
    for hops in ("via 192.168.2.1", "nexthop via 192.168.1.1 nexthop via 192.168.2.1", "nhid 2", "nhid 3"):
        for place, origin in (("metric 9", "main table"), ("table 1000", "other table")):
            ip(f"route add default {place} {hops}")
            assert found("wan2") == ("192.168.2.2", "192.168.2.1", origin), hops
            ip(f"route delete default {place}")
    assert found("wan2") is found("missing") is found("wan1", "::") is None
    assert found("wan2", "192.168.2.7") == ("192.168.2.2", "", "main table")
    assert found("wan1", "192.0.2.1", "192.168.1.9") == ("192.168.1.2", "192.168.1.9", "operator")

    ip("route add default via 192.168.2.5 table 7 proto 201")
    assert found("wan2") is None, "a role must not read its own route back"
    assert {uplink.router for uplink in all_uplinks("192.0.2.1")} == {"192.168.1.1", "192.168.2.5"}

    ip("address add 2001:db8::2/64 dev wan2 nodad")
    ip("route add default via fe80::1 dev wan2 table 7")
    assert found("wan2", "::") == ("2001:db8::2", "fe80::1", "other table")

    ip("tuntap add ppp0 mode tun")
    ip("address add 10.64.0.2 peer 10.64.0.1 dev ppp0")
    assert found("ppp0") is None
    ip("link set ppp0 up")
    assert found("ppp0") == ("10.64.0.2", "", "point-to-point")


DHCLIENT = (
    b'lease {\n  interface "%s";\n  fixed-address 192.168.2.2;\n'
    b"  option routers %s;\n  option domain-name-servers 192.168.2.53;\n}\n"
)
LEASES = {
    "run/systemd/netif/leases/{}": b"ADDRESS=192.168.2.2\nROUTER=192.168.2.1 192.168.2.3\n",
    "run/NetworkManager/devices/{}": b"[dhcp4]\ndhcp4.routers=192.168.2.1\n",
    "var/lib/dhcp/dhclient.leases": DHCLIENT
    * 4
    % (b"wan2", b"192.168.2.8", b"wan2", b"192.168.2.1", b"wan2", b"172.16.0.1", b"wan1", b"192.168.2.9"),
    "var/lib/dhcpcd/wan2.lease": bytes([*[0] * 16, 192, 168, 2, 2, *[0] * 220])
    + bytes([53, 1, 3, 0, 3, 4, 192, 168, 2, 1, 6, 4, 192, 168, 2, 53, 255]),
}


@pytest.mark.parametrize("name", LEASES)
@in_namespace
def test_leases(name, monkeypatch, tmp_path):
    monkeypatch.setattr(dhcp_leases, "ROOT", tmp_path)
    wire_up()
    file = tmp_path / name.format(socket.if_nametoindex("wan2"))
    file.parent.mkdir(parents=True)
    for size in range(len(LEASES[name]) + 1):  # a client may be writing it
        file.write_bytes(LEASES[name][:size])
        uplink = found("wan2")
    assert uplink == ("192.168.2.2", "192.168.2.1", "DHCP lease")


@pytest.mark.parametrize("name", [name for name in LEASES if name.startswith("var/")])
def test_a_lease_counts_only_while_the_interface_has_its_address(name, monkeypatch, tmp_path):
    monkeypatch.setattr(dhcp_leases, "ROOT", tmp_path)
    (tmp_path / name).parent.mkdir(parents=True)
    (tmp_path / name).write_bytes(LEASES[name])
    assert list(map(str, dhcp_leases.leased_name_servers("wan2", 3, ["192.168.2.2/24"]))) == ["192.168.2.53"]
    assert dhcp_leases.leased_name_servers("wan2", 3, ["192.168.2.22/24"]) == []


# Shortened from a reply of systemd-networkd 262.
DESCRIPTION = (
    b'{"parameters":{"Interface":{"Index":3,"Name":"wan2","DHCPv4Client":{"Lease":{"Message":{"op":2,'
    b'"options":[{"tag":1,"data":"ffffff00"},{"tag":3,"data":"c0a80201c0a80203"}]}}}}}}\0'
)


@pytest.mark.parametrize(
    ("reply", "routers"),
    [
        (DESCRIPTION, ["192.168.2.1"]),
        (DESCRIPTION[:50], []),
        (b'{"parameters":{"Interface":{"Index":3}}}\0', []),
        (b'{"error":"org.varlink.service.MethodNotFound","parameters":{}}\0', []),
    ],
)
def test_networkd_without_lease_files(reply, routers, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)  # a socket's path must be short
    monkeypatch.setattr(dhcp_leases, "ROOT", Path())
    monkeypatch.setattr(dhcp_leases, "NETWORKD_TIMEOUT_S", PATIENCE_S)
    Path("run/systemd/netif/links").mkdir(parents=True)
    Path("run/systemd/netif/links/3").write_text("ADMIN_STATE=configured\n")
    with socket.socket(socket.AF_UNIX) as networkd, ThreadPoolExecutor() as pool:
        networkd.settimeout(PATIENCE_S)
        networkd.bind("run/systemd/netif/io.systemd.Network")
        networkd.listen()
        leased = pool.submit(list, dhcp_leases.leased_routers("wan2", 3, []))
        with networkd.accept()[0] as client:
            assert json.loads(client.recv(1000)[:-1])["parameters"] == {"InterfaceIndex": 3}
            client.sendall(reply)
        assert [str(router) for router in leased.result()] == routers


@in_namespace
def test_a_device_without_roles_soon_removes_unused_routes_to_the_portal(monkeypatch):
    wire_up()
    routes, path = portal_routes.PortalRoutes(), portal_routes.NetworkPath("192.0.2.2", find_uplink("wan1"))
    routes.reconcile(path)
    later_s = time.monotonic() + 11
    monkeypatch.setattr(portal_routes.time, "monotonic", lambda: later_s)
    routes.reconcile(None)
    assert "from 192.168.1.2" in ip("rule")
    routes.reconcile(None, is_idle=True)
    assert "192.168.1.2" not in ip("rule")
