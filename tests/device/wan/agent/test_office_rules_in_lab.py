"""Groups, host names, schedules, static routes, further public addresses and time, with real agents and packets."""

import re
import shutil
import socket
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from apps.wan.zones.agent.firewall_log import FirewallLog
from apps.wan.zones.engine.rules import rules_of
from tests.bed.faults import cut
from tests.bed.network import NAME_SERVER, Host, at, inside, ip, on, socket_of
from tests.bed.offline_wan import (
    FIBER,
    HOST,
    LTE,
    PORT,
    SHORT_TIMERS,
    needs_root_and_wireguard,
    offline_wan,
    public_address,
)
from tests.bed.traffic import connection, connects, passes, seen_as
from tests.bed.wan_specs import ROLE, SERVER, lan
from tests.support.lan_clients import dhcp_lease, name_server
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = needs_root_and_wireguard

GUEST, LAB, OTHER_SERVER, SECOND, THIRD = (
    "10.1.3.10",
    "10.7.0.10",
    "198.18.0.7",
    "192.168.1.10",
    "192.168.1.11",
)
UNUSED = [f"deny 172.16.0.{last} to internet" for last in range(20)]


@pytest.fixture(scope="module")
def wan():
    timers = SHORT_TIMERS | {"apps.wan.zones.agent.host_names.UNRESOLVED_AFTER_S": 1.0}
    with offline_wan(timers=timers) as wan:
        ip("guest", f"address add {GUEST}/24 dev eth0", "route add default via 10.1.3.1")
        ip("guest", f"address add {LAB} dev lo")
        ip("net", f"address add {OTHER_SERVER} dev lo")
        yield wan


class LabHost(Host):
    """The guest as a router: its sockets have an address of the network behind it."""

    def socket(self, *kind):
        opened = super().socket(*kind)
        opened.bind((LAB, 0))
        return opened


def wait_connects(origin, node, address, port=PORT):
    wait_until(lambda: connects(origin, node, address, port), f"{origin} reaches {address}")


def findings(wan):
    return " ".join(each["message"] for each in wan.branch.state(ROLE)["health"]["findings"] or ())


def flows(ends):
    return passes(*ends, PATIENCE_S) and passes(*reversed(ends), PATIENCE_S)


@pytest.mark.parametrize("padding", [[], UNUSED], ids=["few rules", "many rules"])
def test_groups_and_ranges_decide_and_a_smaller_group_ends_connections(wan, padding):
    rules = [
        *padding,
        "allow addresses:tills to addresses:payments ports:web",
        "allow 10.1.3.5-20 to any tcp:8100",
    ]
    groups = {
        "addresses:tills": ["10.1.3.8-10.1.3.12", "fd00:3::/64"],
        "addresses:payments": [SERVER, OTHER_SERVER],
        "ports:web": [f"tcp:{PORT}", "udp", "icmp"],
    }
    wan.configure(lan=lan("isolated", rules=rules, groups=groups))
    wait_connects("guest", "net", SERVER)
    wait_connects("guest", "net", SERVER, 8100)
    assert not connects("guest", "net", SERVER, PORT + 1)
    assert not connects("guest", "net", NAME_SERVER, PORT)
    with (
        connection("guest", "net", SERVER, PORT) as kept,
        connection("guest", "net", OTHER_SERVER, PORT + 100) as other,
    ):
        assert flows(kept)
        assert flows(other)
        if padding:
            assert GUEST in on("a-gw", "nft list set ip nfvportal_wan_zones passed")
        wan.configure(
            lan=lan("isolated", rules=rules, groups=groups | {"addresses:payments": [OTHER_SERVER]})
        )
        assert not passes(*kept)
        assert flows(other)


def test_the_log_names_the_rule_among_those_that_share_a_set(wan):
    rules = ["deny network:staff to any tcp:9001", *UNUSED[:15], "deny network:staff to any tcp:9017"]
    wan.configure(lan=lan(rules=rules, counts_usage=True))
    assert not any(connects("host", "net", SERVER, port) for port in (9001, 9017))
    with at("a-gw"):
        _, denied = FirewallLog(rules_of(rules)).read(with_connections=True)
    assert {(row["denied_by"], row["service"]) for row in denied} == {
        (rules[0], "tcp:9001"),
        (rules[-1], "tcp:9017"),
    }


def test_a_host_name_follows_its_address_and_outlasts_the_resolver_and_the_agent(wan):
    settings = lan(
        "isolated",
        rules=[*UNUSED, "allow network:guests to host:pay.example"],
        dns={"servers": [NAME_SERVER]},
    )
    wan.configure(lan=settings)
    wait_until(lambda: "find no address for pay.example" in findings(wan), "the name is reported")
    with name_server(socket_of("net", "udp", address=NAME_SERVER, port=53), SERVER):
        wait_connects("guest", "net", SERVER)
        assert not connects("guest", "net", OTHER_SERVER, PORT)
    with connection("guest", "net", SERVER, PORT + 2) as ends:
        with name_server(socket_of("net", "udp", address=NAME_SERVER, port=53), OTHER_SERVER):
            wait_connects("guest", "net", OTHER_SERVER)
        assert flows(ends), "a former address stays for its connections"
        wan.branch.stop()
        wan.branch.process = None
        wan.configure(lan=settings | {"counts_usage": True})
        assert flows(ends)
    wait_until(lambda: "pay.example" not in findings(wan), "the finding ends")


@pytest.mark.long
def test_a_schedule_follows_the_sites_time_zone_and_ends_open_connections(wan):
    """The window opens with the next minute that leaves time for the first checks."""
    local = datetime.now(UTC) + timedelta(hours=5, minutes=45)
    start = local + timedelta(seconds=72)
    window = f"{start:%a %H:%M}-{start + timedelta(hours=1):%H:%M}"
    rules = [f"deny network:guests to internet during {window}"]
    wan.configure(lan=lan(rules=rules, time_zone="Asia/Kathmandu"))
    wait_connects("guest", "net", SERVER)
    with connection("guest", "net", SERVER, PORT + 3) as ends:
        assert flows(ends)
        wait_until(lambda: not connects("guest", "net", SERVER, PORT), "the window opens", every_s=1)
        assert not passes(*ends)
    assert connects("host", "net", SERVER, PORT, wait_s=PATIENCE_S)


def test_without_a_local_time_only_the_denials_of_schedules_apply(wan):
    rules = ["allow network:guests to any during daily", "deny network:staff to any during mon 3:00-3:01"]
    wan.configure(lan=lan("isolated", rules=rules, time_zone="Nowhere/Town"))
    assert not connects("guest", "net", SERVER, PORT)
    assert not connects("host", "net", SERVER, PORT)
    wait_until(lambda: "The local time is unknown" in findings(wan), "it is reported")


def test_a_network_behind_a_router_has_the_zone_of_that_router(wan):
    def lab_seen_as():
        return seen_as(LabHost("guest"), Host("net"), SERVER, PORT)

    wan.configure(lan=lan(routes=[{"prefix": "10.7.0.0/24", "via": GUEST}]))
    wait_connects("host", "guest", LAB)
    wait_until(lambda: lab_seen_as() == FIBER, "the lab reaches the Internet")
    assert not seen_as(LabHost("guest"), Host("host"), HOST, PORT)
    wait_until(
        lambda: wan.branch.state(ROLE).get("routes") == [{"name": "10.7.0.0/24", "problem": ""}], "reported"
    )
    wan.configure(lan=lan())
    assert "10.7.0.0" not in ip("a-gw", "route")
    assert not lab_seen_as()


def forward(name, port, target, **more):
    return {"name": name, "protocol": "tcp", "first_port": port, "last_port": port, "target": target, **more}


def test_forwards_answer_only_on_their_address_or_uplink(wan):
    public = [{"uplink": "eth1", "address": each} for each in (SECOND, THIRD)]
    forwards = [
        forward("mail", 9025, HOST, address=SECOND),
        forward("web", 9025, GUEST),
        forward("spare", 9026, HOST, uplink="eth2"),
    ]
    wan.configure(lan=lan(public_addresses=public, forwards=forwards))
    wait_connects("net", "host", SECOND, 9025)
    for address in (FIBER, LTE):
        wait_connects("net", "guest", address, 9025)
    wait_connects("net", "host", LTE, 9026)
    wait_connects("guest", "host", SECOND, 9025)
    closed = [("guest", SECOND, 9025), ("guest", THIRD, 9025), ("host", FIBER, 9026), ("a-gw", THIRD, PORT)]
    assert not [each for each in closed if connects("net", *each)]
    with connection("net", "host", SECOND, 9025) as ends:
        wan.configure(lan=lan(public_addresses=public, forwards=[forwards[0] | {"address": THIRD}]))
        assert not passes(*ends)
    wan.configure(lan=lan())
    assert not re.search(f"{SECOND}|{THIRD}", ip("a-gw", "route show table local"))


def test_hosts_and_networks_leave_by_their_address_or_uplink_while_its_line_works(wan):
    def guests_seen_as():
        return seen_as(Host("guest"), Host("net"), SERVER, PORT)

    exits = [
        {"source": f"{HOST}/32", "uplink": "eth1", "address": SECOND},
        {"source": "10.1.3.0/24", "uplink": "eth2"},
    ]
    wan.configure(lan=lan(public_addresses=[{"uplink": "eth1", "address": SECOND}], exits=exits))
    wait_until(lambda: (public_address(), guests_seen_as()) == (SECOND, LTE), "each has its exit")
    with ExitStack() as stack:
        steady, server = (stack.enter_context(socket_of(node, "udp", port=9400)) for node in ("host", "net"))
        server.settimeout(0.2)

        def steady_seen_as():
            steady.sendto(b"", (SERVER, 9400))
            try:
                return server.recvfrom(1)[1][0]
            except TimeoutError:
                return ""

        wait_until(lambda: steady_seen_as() == SECOND, "a flow has the address")
        with cut("net", "fiber"):
            wan.wait_providers(fiber="down", lte="up")
            assert {(public_address(), steady_seen_as()) for _ in range(6)} == {("", "")}, (
                "it takes no other address"
            )
            exits.insert(1, {"source": f"{HOST}/32", "uplink": "eth2", "address": "192.168.2.10"})
            public = [{"uplink": each["uplink"], "address": each["address"]} for each in exits[:2]]
            wan.configure(lan=lan(public_addresses=public, exits=exits))
            wait_until(lambda: {public_address(), steady_seen_as()} == {"192.168.2.10"}, "but its second one")
    wait_until(lambda: public_address() == SECOND, "the host is back")


CHRONYD = shutil.which("chronyd") or shutil.which("chronyd", path=Path(sys.executable).parent)


@contextmanager
def chrony(*directives):
    """Run the gateway's chrony, which leaves the clock alone."""
    options = "-d", "-x", "-u", "root", "cmdport 0", "pidfile /run/chronyd.pid"
    with subprocess.Popen(
        inside("a-gw", CHRONYD, *options, *directives), stderr=subprocess.DEVNULL
    ) as daemon:
        try:
            yield
        finally:
            daemon.terminate()


def gets_time(machine, server):
    client = (
        CHRONYD,
        "-Q",
        "-t2",
        "-u",
        "root",
        "pidfile /run/client.pid",
        f"server {server} iburst maxsamples 1",
    )
    return (
        "System clock wrong by"
        in subprocess.run(inside(machine, *client), capture_output=True, text=True, check=False).stderr
    )


@pytest.mark.skipif(not CHRONYD, reason="needs chrony")
def test_an_isolated_host_gets_the_time_that_dhcp_announces(wan):
    dhcp = {"first": "10.1.3.100", "last": "10.1.3.101", "lease_minutes": 60}
    wan.configure(lan=lan("isolated", dhcp, serves_time=True))
    wait_until(lambda: "chrony does not take commands" in findings(wan), "a stopped chrony is reported")
    with chrony():
        wait_until(lambda: "no working time source" in findings(wan), "so is one without a source")
    with chrony("local stratum 5"):
        wait_until(lambda: wan.branch.state(ROLE)["time"] == [{"name": "time", "problem": ""}], "it serves")
        lease = wait_until(
            lambda: dhcp_lease(socket_of("guest", "udp", port=None), "02:00:00:00:03:10"), "a lease"
        )
        wait_until(lambda: gets_time("guest", socket.inet_ntoa(lease.options[42])), "the guest gets the time")
        assert not gets_time("net", FIBER)
        wan.configure(lan=lan("trusted"))
        assert not gets_time("guest", "10.1.3.1")
