"""LAN networks, zones, DHCP, DNS, port forwards and usage, with real agents, dnsmasq and packets."""

import json
import re
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, contextmanager

import pytest

from tests.device.wan.agent.connections import carries, connection, passes
from tests.device.wan.agent.internet_bed import (
    FIBER,
    HEADQUARTERS,
    HOST,
    LTE,
    PORT,
    SERVER,
    internet_bed,
    receive,
)
from tests.device.wan.agent.internet_probes import (
    connects,
    needs_root_and_wireguard,
)
from tests.device.wan.agent.lan_specs import apply, lan
from tests.device.wan.agent.packet_path import HUB, WIRES
from tests.support.ending import process_end
from tests.support.lan_clients import dhcp_lease, name_server, resolve
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = needs_root_and_wireguard

GUEST, GUEST6, HOST6, MAC = "10.1.3.10", "fd00:3::10", "fd00:1::10", "02:00:00:00:03:10"
DHCP = {"first": "10.1.3.100", "last": "10.1.3.101", "lease_minutes": 60}
# Restarts the tracking of each tunnel until a packet of the headquarters comes first, as it may after a boot.
REVERSE_TUNNELS = f"""
import time
from nfvportal.datapath.linux.conntrack import connections, forget
for _ in range(400):
    tunnels = [each for each in connections() if {HEADQUARTERS!r} in each.original and each.original.protocol == 17]
    if len(tunnels) == 2 and all(each.original.source == {HEADQUARTERS!r} for each in tunnels):
        break
    forget(each for each in tunnels if each.original.source != {HEADQUARTERS!r})
    time.sleep(0.05)
else:
    raise SystemExit(tunnels)
"""


@pytest.fixture(scope="module")
def whole_bed():
    with internet_bed() as running:
        running.run("a", "sysctl -qw net.ipv6.conf.all.forwarding=1")
        for node, address in (("guest", GUEST6), ("host", HOST6)):
            running.run(node, f"ip address add {address}/64 dev eth0 nodad")
            running.run(node, f"ip route add default via {address[:-1]}")
        yield running


@pytest.fixture
def bed(whole_bed):
    for command in (
        "-4 address flush dev eth0",
        f"address add {GUEST}/24 dev eth0",
        "route replace default via 10.1.3.1",
    ):
        whole_bed.run("guest", f"ip {command}")
    return whole_bed


def wait_connects(bed, origin, node, address, port=PORT):
    wait_until(lambda: connects(bed, node, address, port, origin), f"{origin} reaches {address}")


@pytest.mark.parametrize("mode", ["local", "headquarters"])
def test_guests_reach_only_the_internet(bed, mode):
    apply(bed, mode, lan=lan(), has_proxy=True)
    bed.wait_proxy()
    wait_until(lambda: carries(bed, "guest", "net", SERVER), "guests reach the Internet")
    for address in (GUEST, GUEST6):
        wait_connects(bed, "host", "guest", address)
    wait_until(lambda: carries(bed, "host", "b", HUB), "staff reach the headquarters")
    denied = [
        ("host", HOST),
        ("host", HOST6),
        ("b", HUB),
        ("a", "10.1.3.1"),
        ("a", "fd00:3::1"),
        ("a", FIBER),
        ("net", "192.168.1.1"),
    ]
    assert not [each for each in denied if connects(bed, *each, PORT, "guest")]
    assert not carries(bed, "b", "guest", GUEST)
    bed.run("guest", "ip address add 10.1.1.77/32 dev eth0")
    with bed.open("guest", address="10.1.1.77") as forged, bed.open("net") as server:
        forged.connect((SERVER, server.getsockname()[1]))
        assert not passes(forged, server)


def test_rules_apply_in_order_and_tightening_ends_open_connections(bed):
    allowed = [
        "deny zone:isolated to internet udp",
        "allow network:guests to any",
        f"allow site:hq to network:guests tcp:{PORT}",
    ]
    sites = {"hq": ["10.2.0.0/24", "169.254.0.0/16"]}
    apply(bed, lan=lan("isolated", rules=allowed, sites=sites))
    wait_connects(bed, "guest", "net", SERVER)
    wait_connects(bed, "b", "guest", GUEST)
    assert not connects(bed, "guest", GUEST, PORT + 1, "b")
    assert not connects(bed, "a", "10.1.3.1", PORT, "guest"), "any does not include the gateway"
    with bed.open("guest") as client, bed.open("net") as server:
        client.connect((SERVER, server.getsockname()[1]))
        assert not passes(client, server)
    with (
        connection(bed, "guest", "net", SERVER) as (client, server),
        bed.open("guest") as viewer,
        bed.open("host") as stream,
    ):
        viewer.connect((HOST, stream.getsockname()[1]))
        stream.connect((GUEST, viewer.getsockname()[1]))
        ends = [(client, server), (server, client), (viewer, stream), (stream, viewer)]
        assert all(passes(*each) for each in ends)
        apply(bed, lan=lan("isolated", rules=["allow network:guests to gateway tcp:8000"]))
        assert not any(passes(*each) for each in reversed(ends))
    assert connects(bed, "a", "10.1.3.1", PORT, "guest")


def test_rules_cover_proxied_connections_and_spare_the_wan_itself(bed):
    apply(bed, "headquarters", lan=lan("trusted"), has_proxy=True)
    bed.wait_proxy()
    with connection(bed, "guest", "net", SERVER) as (client, server):
        assert passes(client, server)
        assert GUEST in bed.run("a", "ss -Htn"), "the proxy carries it"
        apply(
            bed,
            "headquarters",
            lan=lan("trusted", rules=["deny network:guests to internet", "deny any to gateway"]),
            has_proxy=True,
        )
        assert not passes(server, client)
        assert not passes(client, server)
    assert not carries(bed, "guest", "net", SERVER)
    with connection(bed, "host", "net", SERVER) as (client, server):
        assert passes(client, server)
        assert HOST in bed.run("a", "ss -Htn"), (
            "the denied connection has not made the proxy give up the port"
        )
    count = len(bed.samples("rtt_ms"))
    wait_until(lambda: any(row["rtt_ms"] for row in bed.samples("rtt_ms")[count + 4 :]), "probes still pass")


@contextmanager
def udp_flow(bed, origin, node, address):
    """Yield both ends of a UDP flow that has passed in both directions."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with bed.open(origin, family=family) as client, bed.open(node, family=family, address=address) as server:
        client.connect((address, server.getsockname()[1]))
        client.send(b"x")
        server.connect(server.recvfrom(1)[1])
        assert passes(server, client)
        yield client, server


@pytest.mark.parametrize(("mode", "blocked"), [("headquarters", [MAC]), ("local", [GUEST, GUEST6])])
def test_a_block_ends_open_connections_in_both_directions(bed, mode, blocked):
    bed.run("guest", f"ip link set eth0 address {MAC}")
    bed.run("a", "ip neighbour flush dev lan1")
    apply(bed, mode, lan=lan("trusted"), has_proxy=True)
    bed.wait_proxy()
    wait_until(lambda: carries(bed, "guest", "net", SERVER), "the host reaches the Internet")
    wait_connects(bed, "host", "guest", GUEST6)
    with ExitStack() as stack:
        outbound = [udp_flow(bed, "guest", "net", SERVER), connection(bed, "guest", "net", SERVER)]
        inbound = [udp_flow(bed, "host", "guest", GUEST), udp_flow(bed, "host", "guest", GUEST6)]
        ends = [*map(stack.enter_context, outbound), *(stack.enter_context(each)[::-1] for each in inbound)]
        apply(bed, mode, lan=lan("trusted", blocked_hosts=blocked), has_proxy=True)
        assert not [own for own, other in ends if passes(other, own)]
        assert not [own for own, other in ends if passes(own, other)]
    with bed.open("guest", socket.SOCK_STREAM) as client, pytest.raises(ConnectionRefusedError):
        client.connect((HOST, PORT))
    assert carries(bed, "host", "net", SERVER)


def test_the_next_holder_of_a_blocked_hosts_addresses_is_not_blocked(bed):
    bed.run("guest", f"ip link set eth0 address {MAC}")
    bed.run("a", "ip neighbour flush dev lan1")
    bed.run("a", "ip ntable change name ndisc_cache dev lan1 base_reachable 500 delay_probe 500 retrans 100")
    apply(bed, lan=lan("trusted"))
    wait_connects(bed, "host", "guest", GUEST6)
    apply(bed, lan=lan("trusted", blocked_hosts=[MAC]))
    assert not connects(bed, "guest", GUEST6, PORT, "host")
    bed.run("guest", "ip link set eth0 address 02:00:00:00:03:77")
    wait_connects(bed, "host", "guest", GUEST6)


def test_no_rule_cuts_a_tunnel_whose_first_tracked_packet_came_from_the_headquarters(bed):
    apply(bed, None, lan=lan())
    bed.run("a", sys.executable, "-c", REVERSE_TUNNELS)
    apply(bed, None, lan=lan(rules=["deny any to gateway"]))
    wait_connects(bed, "host", "b", HUB)
    assert HEADQUARTERS not in bed.run("a", "nft list set ip nfvportal_wan_zones rule1_log")


def lease_of(bed, mac, name=""):
    return wait_until(
        lambda: dhcp_lease(bed.new_socket("guest", socket.AF_INET, socket.SOCK_DGRAM), mac, name), "a lease"
    )


def findings(bed):
    return " ".join(each["message"] for each in bed.state()["health"]["findings"] or ())


def test_hosts_get_leases_options_and_names(bed):
    options = ["ntp-server=10.2.0.5,10.2.0.6", "66=a b#c"]
    reserved = [{"mac": "02:00:00:00:03:07", "address": "10.1.3.7", "name": "camera"}]
    dns = {"domain": "shop.test", "forwarded": [f"corp.test={HUB}"]}
    apply(bed, lan=lan(dhcp={**DHCP, "options": options}, reservations=reserved, dns=dns))

    assert lease_of(bed, reserved[0]["mac"]).address == "10.1.3.7"
    lease = lease_of(bed, MAC, "Phone")
    assert lease.address in (DHCP["first"], DHCP["last"])
    assert (lease.router, lease.name_server) == ("10.1.3.1", "10.1.3.1")
    assert (len(lease.options[42]), lease.options[66].rstrip(b"\0")) == (8, b"a b#c")
    wait_until(
        lambda: (
            [MAC, lease.address, "phone"]
            in [row[:3] for each in bed.samples("leases")[-1:] for row in each["leases"]]
        ),
        "the lease is reported",
    )
    names = {
        "camera.shop.test": "10.1.3.7",
        "phone.guests.shop.test": lease.address,
        "phone.shop.test": "",
        "erp.corp.test": "10.1.1.1",
    }
    with name_server(bed.open("b", port=53, address=HUB)):
        assert {name: resolve(bed.open("host"), "10.1.1.1", name, 5) for name in names} == names


def test_options_arrive_as_meant_and_faults_are_reported_without_ending_dhcp(bed):
    options = [
        "69=mail.example.com", "224=1.2", "132=text:100", "160=text:10.20.0.5", "43=01:04:0a", "tftp-server=10.1.1.20",
        r"bootfile-name=\boot\till.efi", "classless-static-route=10.9.0.0/16 via 10.1.3.2",
    ]  # fmt: skip
    reserved, dns = (
        [{"mac": MAC, "address": "10.1.3.9"}],
        {"servers": [SERVER], "forwarded": [f"corp.test={HUB}"]},
    )
    with name_server(bed.open("b", port=53, address=HUB)):
        apply(bed, lan=lan(dhcp={**DHCP, "options": options}, reservations=reserved, dns=dns))
        process = int((bed.state_dir("a") / "wan.gateway/dnsmasq-base.pid").read_text())
        assert process_end(process, signal.SIGKILL, PATIENCE_S)
        lease = lease_of(bed, MAC)
        wait_until(lambda: f"name server {SERVER} does not respond" in findings(bed), "a report", every_s=0.5)
    assert [lease.options[code] for code in (132, 160, 43)] == [b"100", b"10.20.0.5", b"\1\4\n"]
    assert list(lease.options[121]) == [16, 10, 9, 10, 1, 3, 2, 0, 10, 1, 3, 1]
    assert (lease.next_server, lease.options[67].rstrip(b"\0")) == ("10.1.1.20", rb"\boot\till.efi")
    assert re.findall(r"without DHCP option (\S+)", findings(bed)) == ["69=mail.example.com", "224=1.2"]
    assert HUB not in findings(bed)


def test_a_replaced_host_gets_the_reserved_address_whatever_its_name(bed):
    for number, name in enumerate(("101", "3d", "ignore", "infinite")):
        host = {"mac": f"02:00:00:00:04:0{number}", "address": "10.1.3.50", "name": name}
        apply(bed, lan=lan(dhcp={**DHCP, "first": "10.1.3.50"}, reservations=[host]))
        lease = lease_of(bed, host["mac"])
        assert (lease.address, int.from_bytes(lease.options[51])) == ("10.1.3.50", 3600)
        assert resolve(bed.open("host"), "10.1.1.1", f"{name}.lan", 5) == "10.1.3.50"


def test_hosts_stop_using_a_former_ipv6_prefix(bed):
    def preferred():
        return re.findall(r"inet6 fd00:(3\d):", bed.run("guest", "ip -6 address show -deprecated"))

    try:
        for number in ("31", "32"):
            settings = lan(dhcp=DHCP)
            settings["networks"][1]["address6"] = f"fd00:{number}::1/64"
            apply(bed, lan=settings)
            wait_until(lambda number=number: preferred() == [number], "only this is preferred", every_s=0.2)
        assert "default" in bed.run("guest", "ip -6 route show proto ra")
    finally:
        bed.run("guest", "ip -6 address flush dynamic")


def test_a_gateway_that_starts_with_another_ones_leases_keeps_them(bed):
    apply(bed)
    (bed.state_dir("a") / "wan.gateway/dnsmasq-base.leases").unlink(missing_ok=True)
    assert "10.1.3.1" not in bed.run("a", "ip address"), "what the agent created is gone"
    assert "10.1.1.1/24" in bed.run("a", "ip address"), "what the system configured stays"
    apply(bed, lan=lan(dhcp=DHCP, leases=[{"mac": MAC, "address": DHCP["last"], "name": "phone"}]))
    assert resolve(bed.open("host"), "10.1.1.1", "phone.guests.lan", 5) == DHCP["last"]
    assert dhcp_lease(bed.new_socket("guest", socket.AF_INET, socket.SOCK_DGRAM), MAC).address == DHCP["last"]


def source_from_outside(bed, address, port, target_port=0, node="guest"):
    """Return the source of a connection from the Internet to a public address, as its target sees it."""
    bed.run("net", f"ip route replace {address} dev {WIRES[address]} src {SERVER}")
    try:
        with connection(bed, "net", node, address, port, target_port, wait_s=0.5) as (_, server):
            return server.getpeername()[0] if server else ""
    finally:
        bed.run("net", f"ip route delete {address}")


def forward(name, port, target=GUEST, **more):
    return {"name": name, "protocol": "tcp", "first_port": port, "last_port": port, "target": target, **more}


@pytest.mark.parametrize("mode", ["local", "headquarters", "off"])
def test_port_forwards_keep_the_clients_address_and_work_from_inside(bed, mode):
    relayed = forward("relayed", 9443, target_port=443)
    forwards = [
        forward("range", 9000, last_port=9002, protocol="both"),
        forward("office", 9100, sources=["198.51.100.0/24"]),
        forward("neighbour", 9200, "10.1.1.11"),
        {**relayed, "via": "headquarters"},
    ]
    bed.run("host", "ip address replace 10.1.1.11/24 dev eth0")
    apply(bed, mode, lan=lan("isolated", forwards=forwards), hub_lan={"forwards": [relayed]}, has_proxy=True)
    for address, *ports in ((FIBER, 9000), (LTE, 9002), (HEADQUARTERS, 9443, 443)):
        wait_until(
            lambda each=(address, *ports): source_from_outside(bed, *each) == SERVER, f"{address} forwards"
        )
        with connection(bed, "host", "guest", address, *ports) as (_, server):
            assert server.getpeername()[0] == HOST
    with connection(bed, "host", "host", FIBER, 9200) as (_, server):
        assert server.getpeername()[0] == "10.1.1.1", "the target is in the client's network"
    assert not [
        each for each in ((FIBER, 9003), (FIBER, 9100), (FIBER, 9443, 443)) if source_from_outside(bed, *each)
    ]


def test_a_new_forward_serves_a_sender_that_began_before_it(bed):
    apply(bed, lan=lan())
    meter = forward("meter", 5140, HOST, protocol="udp")
    with bed.open("net", address=SERVER) as sender, bed.open("host", port=5140) as target:
        sender.connect((HEADQUARTERS, 5140))
        assert not passes(sender, target)
        apply(bed, lan=lan(forwards=[{**meter, "via": "headquarters"}]), hub_lan={"forwards": [meter]})
        wait_until(lambda: passes(sender, target), "its datagrams arrive")


def test_removing_a_forward_ends_its_connections_and_a_used_port_is_rejected(bed):
    apply(bed, lan=lan(forwards=[forward("shell", 9300, HOST)]))
    with connection(bed, "net", "host", FIBER, 9300) as (client, server):
        assert passes(client, server)
        with bed.open("b", socket.SOCK_STREAM, 443) as portal:
            portal.listen()
            bed.configure("local", lan=lan(), hub_lan={"forwards": [forward("web", 443)]})
            wait_until(
                lambda: "9300" not in bed.run("a", "nft list ruleset") and not passes(client, server),
                "it ends",
            )
            wait_until(
                lambda: "listens on TCP port 443" in bed.log("b"),
                "b reports",
            )
            assert "443" not in bed.run("b", "nft list ruleset")


@pytest.mark.parametrize("mode", ["local", "headquarters"])
def test_usage_names_hosts_and_destinations(bed, mode):
    apply(bed, mode, lan=lan(counts_usage=True), has_proxy=True)
    bed.wait_proxy()
    wait_until(
        lambda: bed.source_seen() in ((HEADQUARTERS,) if mode == "headquarters" else (FIBER, LTE)),
        "the mode applies",
    )
    first = len(bed.samples("hosts"))
    with bed.download() as (client, _):
        receive(client, 3_000_000)

    def counted(kind, address):
        rows = [row for each in bed.samples("hosts")[first:] for row in each[kind] if row[0] == address]
        return sum(row[1] for row in rows) >= 3_000_000 > sum(row[2] for row in rows) > 0

    wait_until(
        lambda: counted("hosts", HOST) and counted("destinations", SERVER),
        "the download is counted",
        every_s=0.2,
    )
    apply(bed, lan=lan())
    assert "usage" not in bed.run("a", "nft list tables")


PREVIEW = """
import json, sys
from apps.wan.agent.zones.preview import LanSpec, Site, ended_connections
from apps.wan.formats.gateway_spec import parse_gateway_spec
from nfvportal.common.inputs.records import record
spec = json.load(open(sys.argv[1]))["wan.gateway"]["spec"]
before, after = (record(LanSpec)("lan", each) for each in (spec["lan"], json.loads(sys.argv[2])))
for each in ended_connections(Site(before, [one.spec for one in parse_gateway_spec(spec)]), after).ended:
    print(each.service)
"""


def test_the_preview_is_right_about_port_forwards_and_ipv6(bed):
    forwards = [forward("kept", 9401, HOST), forward("removed", 9402, HOST)]
    apply(bed, lan=lan(forwards=forwards))
    after = lan(forwards=forwards[:1], rules=["deny network:staff to network:guests tcp:9404"])
    wait_connects(bed, "host", "guest", GUEST6)
    with ExitStack() as stack:
        opened = {
            port: stack.enter_context(connection(bed, "net", "host", FIBER, port)) for port in (9401, 9402)
        }
        for port in (9403, 9404):
            listener = stack.enter_context(bed.open("guest", socket.SOCK_STREAM, port, socket.AF_INET6))
            listener.listen()
            client = stack.enter_context(bed.open("host", socket.SOCK_STREAM, 0, socket.AF_INET6))
            client.connect((GUEST6, port))
            opened[port] = client, stack.enter_context(listener.accept()[0])
        program = [sys.executable, "-c", PREVIEW, bed.state_dir("a") / "desired.json", json.dumps(after)]
        foreseen = subprocess.check_output(["ip", "netns", "exec", bed.namespace("a"), *program], text=True)
        assert sorted(foreseen.split()) == ["tcp:9402", "tcp:9404"]
        apply(bed, lan=after)
        wait_until(
            lambda: [port for port in opened if not passes(*opened[port])] == [9402, 9404], "these end"
        )
