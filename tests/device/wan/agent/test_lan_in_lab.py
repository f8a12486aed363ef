"""LAN networks, zones, DHCP, DNS, port forwards and usage, with real agents, dnsmasq and packets."""

import json
import re
import signal
import sys
from contextlib import ExitStack, contextmanager

import pytest

from tests.bed.network import inside, on, socket_of
from tests.bed.offline_wan import (
    FIBER,
    HOST,
    LTE,
    PORT,
    PROVIDERS,
    SHORT_TIMERS,
    needs_root_and_wireguard,
    offline_wan,
    public_address,
    wait_proxy,
)
from tests.bed.processes import run
from tests.bed.traffic import connection, connects, open_socket, passes, receive, transfer
from tests.bed.wan_specs import HEADQUARTERS, HUB, ROLE, SERVER, lan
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
def whole_wan():
    with offline_wan(timers=SHORT_TIMERS) as wan:
        on("a-gw", "sysctl -qw net.ipv6.conf.all.forwarding=1")
        for node, address in (("guest", GUEST6), ("host", HOST6)):
            on(node, f"ip address add {address}/64 dev eth0 nodad")
            on(node, f"ip route add default via {address[:-1]}")
        yield wan


@pytest.fixture
def wan(whole_wan):
    for command in (
        "-4 address flush dev eth0",
        f"address add {GUEST}/24 dev eth0",
        "route replace default via 10.1.3.1",
    ):
        on("guest", f"ip {command}")
    return whole_wan


def wait_connects(origin, node, address, port=PORT):
    wait_until(lambda: connects(origin, node, address, port), f"{origin} reaches {address}")


@pytest.mark.parametrize("mode", ["local", "headquarters"])
def test_guests_reach_only_the_internet(wan, mode):
    wan.configure(mode, lan=lan(), has_proxy=True)
    wait_proxy()
    wait_until(lambda: connects("guest", "net", SERVER, PORT), "guests reach the Internet")
    for address in (GUEST, GUEST6):
        wait_connects("host", "guest", address)
    wait_until(lambda: connects("host", "b-gw", HUB, PORT), "staff reach the headquarters")
    denied = [
        ("host", HOST),
        ("host", HOST6),
        ("b-gw", HUB),
        ("a-gw", "10.1.3.1"),
        ("a-gw", "fd00:3::1"),
        ("a-gw", FIBER),
        ("net", "192.168.1.1"),
    ]
    assert not [each for each in denied if connects("guest", *each, PORT)]
    assert not connects("b-gw", "guest", GUEST, PORT)
    on("guest", "ip address add 10.1.1.77/32 dev eth0")
    with open_socket("guest", address="10.1.1.77") as forged, open_socket("net") as server:
        forged.connect((SERVER, server.getsockname()[1]))
        assert not passes(forged, server)


def test_rules_apply_in_order_and_tightening_ends_open_connections(wan):
    allowed = [
        "deny zone:isolated to internet udp",
        "allow network:guests to any",
        f"allow site:hq to network:guests tcp:{PORT}",
    ]
    sites = {"hq": ["10.2.0.0/24", "169.254.0.0/16"]}
    wan.configure(lan=lan("isolated", rules=allowed, sites=sites))
    wait_connects("guest", "net", SERVER)
    wait_connects("b-gw", "guest", GUEST)
    assert not connects("b-gw", "guest", GUEST, PORT + 1)
    assert not connects("guest", "a-gw", "10.1.3.1", PORT), "any does not include the gateway"
    with open_socket("guest") as client, open_socket("net") as server:
        client.connect((SERVER, server.getsockname()[1]))
        assert not passes(client, server)
    with (
        connection("guest", "net", SERVER, PORT) as (client, server),
        open_socket("guest") as viewer,
        open_socket("host") as stream,
    ):
        viewer.connect((HOST, stream.getsockname()[1]))
        stream.connect((GUEST, viewer.getsockname()[1]))
        ends = [(client, server), (server, client), (viewer, stream), (stream, viewer)]
        assert all(passes(*each, PATIENCE_S) for each in ends)
        wan.configure(lan=lan("isolated", rules=["allow network:guests to gateway tcp:8000"]))
        assert not any(passes(*each) for each in reversed(ends))
    assert connects("guest", "a-gw", "10.1.3.1", PORT, wait_s=PATIENCE_S)


def test_rules_cover_proxied_connections_and_spare_the_wan_itself(wan):
    wan.configure("headquarters", lan=lan("trusted"), has_proxy=True)
    wait_proxy()
    with connection("guest", "net", SERVER, PORT) as (client, server):
        assert passes(client, server, wait_s=PATIENCE_S)
        assert GUEST in on("a-gw", "ss -Htn"), "the proxy carries it"
        wan.configure(
            "headquarters",
            lan=lan("trusted", rules=["deny network:guests to internet", "deny any to gateway"]),
            has_proxy=True,
        )
        assert not passes(server, client)
        assert not passes(client, server)
    assert not connects("guest", "net", SERVER, PORT)
    with connection("host", "net", SERVER, PORT) as (client, server):
        assert passes(client, server, wait_s=PATIENCE_S)
        assert HOST in on("a-gw", "ss -Htn"), "the denied connection has not made the proxy give up the port"
    count = len(wan.branch.rows(ROLE, "rtt_ms"))
    wait_until(
        lambda: any(row["rtt_ms"] for row in wan.branch.rows(ROLE, "rtt_ms")[count + 4 :]),
        "probes still pass",
    )


@contextmanager
def udp_flow(origin, node, address):
    """Yield both ends of a UDP flow that has passed in both directions."""
    anywhere = "::" if ":" in address else ""
    with open_socket(origin, address=anywhere) as client, open_socket(node, address=address) as server:
        client.connect((address, server.getsockname()[1]))
        client.send(b"x")
        server.connect(server.recvfrom(1)[1])
        assert passes(server, client, wait_s=PATIENCE_S)
        yield client, server


@pytest.mark.parametrize(("mode", "blocked"), [("headquarters", [MAC]), ("local", [GUEST, GUEST6])])
def test_a_block_ends_open_connections_in_both_directions(wan, mode, blocked):
    on("guest", f"ip link set eth0 address {MAC}")
    on("a-gw", "ip neighbour flush dev lan1")
    wan.configure(mode, lan=lan("trusted"), has_proxy=True)
    wait_proxy()
    wait_until(lambda: connects("guest", "net", SERVER, PORT), "the host reaches the Internet")
    wait_connects("host", "guest", GUEST6)
    with ExitStack() as stack:
        outbound = [udp_flow("guest", "net", SERVER), connection("guest", "net", SERVER, PORT)]
        inbound = [udp_flow("host", "guest", GUEST), udp_flow("host", "guest", GUEST6)]
        ends = [*map(stack.enter_context, outbound), *(stack.enter_context(each)[::-1] for each in inbound)]
        wan.configure(mode, lan=lan("trusted", blocked_hosts=blocked), has_proxy=True)
        assert not [own for own, other in ends if passes(other, own)]
        assert not [own for own, other in ends if passes(own, other)]
    with open_socket("guest", "tcp") as client, pytest.raises(ConnectionRefusedError):
        client.connect((HOST, PORT))
    assert connects("host", "net", SERVER, PORT, wait_s=PATIENCE_S)


def test_the_next_holder_of_a_blocked_hosts_addresses_is_not_blocked(wan):
    on("guest", f"ip link set eth0 address {MAC}")
    on("a-gw", "ip neighbour flush dev lan1")
    on("a-gw", "ip ntable change name ndisc_cache dev lan1 base_reachable 500 delay_probe 500 retrans 100")
    wan.configure(lan=lan("trusted"))
    wait_connects("host", "guest", GUEST6)
    wan.configure(lan=lan("trusted", blocked_hosts=[MAC]))
    assert not connects("host", "guest", GUEST6, PORT)
    on("guest", "ip link set eth0 address 02:00:00:00:03:77")
    wait_connects("host", "guest", GUEST6)


def test_no_rule_cuts_a_tunnel_whose_first_tracked_packet_came_from_the_headquarters(wan):
    wan.configure(None, lan=lan())
    run(*inside("a-gw", sys.executable, "-c", REVERSE_TUNNELS))
    wan.configure(None, lan=lan(rules=["deny any to gateway"]))
    wait_connects("host", "b-gw", HUB)
    assert HEADQUARTERS not in on("a-gw", "nft list set ip nfvportal_wan_zones denied1")


def lease_of(mac, name=""):
    return wait_until(lambda: dhcp_lease(socket_of("guest", "udp", port=None), mac, name), "a lease")


def findings(wan):
    return " ".join(each["message"] for each in wan.branch.state(ROLE)["health"]["findings"] or ())


def test_hosts_get_leases_options_and_names(wan):
    options = ["ntp-server=10.2.0.5,10.2.0.6", "66=a b#c"]
    reserved = [{"mac": "02:00:00:00:03:07", "address": "10.1.3.7", "name": "camera"}]
    dns = {"domain": "shop.test", "forwarded": [f"corp.test={HUB}"]}
    wan.configure(lan=lan(dhcp={**DHCP, "options": options}, reservations=reserved, dns=dns))

    assert lease_of(reserved[0]["mac"]).address == "10.1.3.7"
    lease = lease_of(MAC, "Phone")
    assert lease.address in (DHCP["first"], DHCP["last"])
    assert (lease.router, lease.name_server) == ("10.1.3.1", "10.1.3.1")
    assert (len(lease.options[42]), lease.options[66].rstrip(b"\0")) == (8, b"a b#c")
    wait_until(
        lambda: (
            [MAC, lease.address, "phone"]
            in [row[:3] for each in wan.branch.rows(ROLE, "leases")[-1:] for row in each["leases"]]
        ),
        "the lease is reported",
    )
    names = {
        "camera.shop.test": "10.1.3.7",
        "phone.guests.shop.test": lease.address,
        "phone.shop.test": "",
        "erp.corp.test": "10.1.1.1",
    }
    with name_server(open_socket("b-gw", address=HUB, port=53)):
        assert {name: resolve(open_socket("host"), "10.1.1.1", name, PATIENCE_S) for name in names} == names


def test_options_arrive_as_meant_and_faults_are_reported_without_ending_dhcp(wan):
    options = [
        "69=mail.example.com", "224=1.2", "132=text:100", "160=text:10.20.0.5", "43=01:04:0a", "tftp-server=10.1.1.20",
        r"bootfile-name=\boot\till.efi", "classless-static-route=10.9.0.0/16 via 10.1.3.2",
    ]  # fmt: skip
    reserved, dns = (
        [{"mac": MAC, "address": "10.1.3.9"}],
        {"servers": [SERVER], "forwarded": [f"corp.test={HUB}"]},
    )
    with name_server(open_socket("b-gw", address=HUB, port=53)):
        wan.configure(lan=lan(dhcp={**DHCP, "options": options}, reservations=reserved, dns=dns))
        process = int((wan.branch.folder / "wan.gateway/dnsmasq-base.pid").read_text())
        assert process_end(process, signal.SIGKILL, PATIENCE_S)
        lease = lease_of(MAC)
        silent = f"name server {SERVER} does not respond"
        wait_until(lambda: silent in findings(wan) and HUB not in findings(wan), "only that one is reported")
    assert [lease.options[code] for code in (132, 160, 43)] == [b"100", b"10.20.0.5", b"\1\4\n"]
    assert list(lease.options[121]) == [16, 10, 9, 10, 1, 3, 2, 0, 10, 1, 3, 1]
    assert (lease.next_server, lease.options[67].rstrip(b"\0")) == ("10.1.1.20", rb"\boot\till.efi")
    assert re.findall(r"without DHCP option (\S+)", findings(wan)) == ["69=mail.example.com", "224=1.2"]


def test_a_replaced_host_gets_the_reserved_address_whatever_its_name(wan):
    for number, name in enumerate(("101", "3d", "ignore", "infinite")):
        host = {"mac": f"02:00:00:00:04:0{number}", "address": "10.1.3.50", "name": name}
        wan.configure(lan=lan(dhcp={**DHCP, "first": "10.1.3.50"}, reservations=[host]))
        lease = lease_of(host["mac"])
        assert (lease.address, int.from_bytes(lease.options[51])) == ("10.1.3.50", 3600)
        assert resolve(open_socket("host"), "10.1.1.1", f"{name}.lan", PATIENCE_S) == "10.1.3.50"


def test_hosts_stop_using_a_former_ipv6_prefix(wan):
    def preferred():
        return re.findall(r"inet6 fd00:(3\d):", on("guest", "ip -6 address show -deprecated"))

    try:
        for number in ("31", "32"):
            settings = lan(dhcp=DHCP)
            settings["networks"][1]["address6"] = f"fd00:{number}::1/64"
            wan.configure(lan=settings)
            wait_until(lambda number=number: preferred() == [number], "only this is preferred", every_s=0.2)
        assert "default" in on("guest", "ip -6 route show proto ra")
    finally:
        on("guest", "ip -6 address flush dynamic")


def test_a_gateway_that_starts_with_another_ones_leases_keeps_them(wan):
    wan.configure()
    (wan.branch.folder / "wan.gateway/dnsmasq-base.leases").unlink(missing_ok=True)
    assert "10.1.3.1" not in on("a-gw", "ip address"), "what the agent created is gone"
    assert "10.1.1.1/24" in on("a-gw", "ip address"), "what the system configured stays"
    wan.configure(lan=lan(dhcp=DHCP, leases=[{"mac": MAC, "address": DHCP["last"], "name": "phone"}]))
    assert resolve(open_socket("host"), "10.1.1.1", "phone.guests.lan", PATIENCE_S) == DHCP["last"]
    assert lease_of(MAC).address == DHCP["last"]


def source_from_outside(address, port, target_port=0, node="guest"):
    """Return the source of a connection from the Internet to a public address, as its target sees it."""
    on("net", f"ip route replace {address} dev {PROVIDERS[address]} src {SERVER}")
    try:
        with connection("net", node, address, port, target_port, wait_s=0.5) as (_, server):
            return server.getpeername()[0] if server else ""
    finally:
        on("net", f"ip route delete {address}")


def forward(name, port, target=GUEST, **more):
    return {"name": name, "protocol": "tcp", "first_port": port, "last_port": port, "target": target, **more}


@pytest.mark.parametrize("mode", ["local", "headquarters", "off"])
def test_port_forwards_keep_the_clients_address_and_work_from_inside(wan, mode):
    relayed = forward("relayed", 9443, target_port=443)
    forwards = [
        forward("range", 9000, last_port=9002, protocol="both"),
        forward("office", 9100, sources=["198.51.100.0/24"]),
        forward("neighbour", 9200, "10.1.1.11"),
        {**relayed, "via": "headquarters"},
    ]
    on("host", "ip address replace 10.1.1.11/24 dev eth0")
    wan.configure(
        mode, lan=lan("isolated", forwards=forwards), hub_lan={"forwards": [relayed]}, has_proxy=True
    )
    for address, *ports in ((FIBER, 9000), (LTE, 9002), (HEADQUARTERS, 9443, 443)):
        wait_until(lambda each=(address, *ports): source_from_outside(*each) == SERVER, f"{address} forwards")
        with connection("host", "guest", address, *ports) as (_, server):
            assert server.getpeername()[0] == HOST
    with connection("host", "host", FIBER, 9200) as (_, server):
        assert server.getpeername()[0] == "10.1.1.1", "the target is in the client's network"
    assert not [
        each for each in ((FIBER, 9003), (FIBER, 9100), (FIBER, 9443, 443)) if source_from_outside(*each)
    ]


def test_a_new_forward_serves_a_sender_that_began_before_it(wan):
    wan.configure(lan=lan())
    meter = forward("meter", 5140, HOST, protocol="udp")
    with open_socket("net", address=SERVER) as sender, open_socket("host", port=5140) as target:
        sender.connect((HEADQUARTERS, 5140))
        assert not passes(sender, target)
        wan.configure(lan=lan(forwards=[{**meter, "via": "headquarters"}]), hub_lan={"forwards": [meter]})
        wait_until(lambda: passes(sender, target), "its datagrams arrive")


def test_removing_a_forward_ends_its_connections_and_a_used_port_is_rejected(wan):
    wan.configure(lan=lan(forwards=[forward("shell", 9300, HOST)]))
    with connection("net", "host", FIBER, 9300) as (client, server):
        assert passes(client, server, wait_s=PATIENCE_S)
        with open_socket("b-gw", "tcp", port=443) as portal:
            portal.listen()
            wan.want("local", lan=lan(), hub_lan={"forwards": [forward("web", 443)]})
            wait_until(
                lambda: "9300" not in on("a-gw", "nft list ruleset") and not passes(client, server),
                "it ends",
            )
            wait_until(
                lambda: "listens on TCP port 443" in wan.headquarters.log(),
                "b reports",
            )
            assert "443" not in on("b-gw", "nft list ruleset")


@pytest.mark.parametrize("mode", ["local", "headquarters"])
def test_usage_names_hosts_and_destinations(wan, mode):
    wan.configure(mode, lan=lan(counts_usage=True), has_proxy=True)
    wait_proxy()
    wait_until(
        lambda: public_address() in ((HEADQUARTERS,) if mode == "headquarters" else (FIBER, LTE)),
        "the mode applies",
    )
    first = len(wan.branch.rows(ROLE, "hosts"))
    with transfer("host", "net", SERVER) as (client, _):
        receive(client, 300_000)

    def counted(kind, address):
        rows = [
            row for each in wan.branch.rows(ROLE, "hosts")[first:] for row in each[kind] if row[0] == address
        ]
        return sum(row[1] for row in rows) >= 300_000 > sum(row[2] for row in rows) > 0

    wait_until(
        lambda: counted("hosts", HOST) and counted("destinations", SERVER),
        "the download is counted",
        every_s=0.2,
    )
    wan.configure(lan=lan())
    assert "usage" not in on("a-gw", "nft list tables")


PREVIEW = """
import json, sys
from apps.wan.zones.agent.preview import LanSpec, Site, ended_connections
from apps.wan.formats.gateway_spec import parse_gateway_spec
from nfvportal.common.inputs.records import record
spec = json.load(open(sys.argv[1]))["wan.gateway"]["spec"]
before, after = (record(LanSpec)("lan", each) for each in (spec["lan"], json.loads(sys.argv[2])))
for each in ended_connections(Site(before, [one.spec for one in parse_gateway_spec(spec)]), after).ended:
    print(each.service)
"""


def test_the_preview_is_right_about_port_forwards_and_ipv6(wan):
    forwards = [forward("kept", 9401, HOST), forward("removed", 9402, HOST)]
    wan.configure(lan=lan(forwards=forwards))
    after = lan(forwards=forwards[:1], rules=["deny network:staff to network:guests tcp:9404"])
    wait_connects("host", "guest", GUEST6)
    with ExitStack() as stack:
        opened = {port: stack.enter_context(connection("net", "host", FIBER, port)) for port in (9401, 9402)}
        for port in (9403, 9404):
            listener = stack.enter_context(open_socket("guest", "tcp", address="::", port=port))
            listener.listen()
            client = stack.enter_context(open_socket("host", "tcp", address="::"))
            client.connect((GUEST6, port))
            opened[port] = client, stack.enter_context(listener.accept()[0])
        program = [sys.executable, "-c", PREVIEW, wan.branch.folder / "desired.json", json.dumps(after)]
        foreseen = run(*inside("a-gw", *program))
        assert sorted(foreseen.split()) == ["tcp:9402", "tcp:9404"]
        wan.configure(lan=after)
        wait_until(
            lambda: [port for port in opened if not passes(*opened[port])] == [9402, 9404], "these end"
        )
