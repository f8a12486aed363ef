"""IPv6 prefixes from two providers, with a real agent, DHCPv6 server and clients."""

import contextlib
import re
import socket
import subprocess
import time

import pytest

from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.datapath.linux.tracer import trace_exchange
from tests.bed.dhcpv6 import delegating, link_local, needs_dhcpv6
from tests.bed.faults import cut
from tests.bed.network import at, inside, ip, nft, on
from tests.bed.offline_wan import HOST, PORT, SHORT_TIMERS, needs_root_and_wireguard, offline_wan
from tests.bed.traffic import connection, connects, datagram_source, open_socket, passes
from tests.bed.wan_specs import ROLE
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = [needs_root_and_wireguard, needs_dhcpv6]

FIBER, LTE, RENUMBERED = "2001:db8:a::/56", "2001:db8:b::/60", "2001:db8:c::/56"
SERVER, MAC = "2001:db8:ff::6", "02:00:00:00:06:25"
DHCP = {"first": "10.1.1.100", "last": "10.1.1.199", "lease_minutes": 60}
STAFF = {"name": "staff", "interface": "lan0", "address": "10.1.1.1/24", "dhcp": DHCP, "ipv6_subnet": 1}
GUESTS = {
    "name": "guests",
    "interface": "lan1",
    "address": "10.1.3.1/24",
    "zone": "internet_only",
    "dhcp": {**DHCP, "first": "10.1.3.100", "last": "10.1.3.199"},
    "ipv6_subnet": 17,  # the second provider's prefix is too small for it
}
MAIL = {"mac": MAC, "address": HOST, "name": "mail", "ipv6_suffix": "::25"}
TIMERS = SHORT_TIMERS | {"apps.wan.lan.agent.delegation.part.PATIENCE_S": 1.0}


@pytest.fixture(scope="module")
def bed():
    with (
        offline_wan(timers=TIMERS) as wan,
        delegating("net", fiber=("a-gw", "eth1"), lte=("a-gw", "eth2")) as isp,
    ):
        ip("net", f"address add {SERVER} dev lo")
        ip("host", f"link set eth0 address {MAC}", "token set ::25 dev eth0")
        ip("guest", "token set ::7 dev eth0")
        isp.delegate(fiber=FIBER, lte=LTE)
        yield wan, isp


@pytest.fixture
def wan(bed):
    configure(bed[0])
    wait_source("host", "2001:db8:a:1::25")
    return bed[0]


def configure(wan, mode="local", networks=(STAFF, GUESTS), targets6=(SERVER,), **lan):
    wan.configure(mode, lan={"networks": list(networks), **lan}, targets6=list(targets6))


def source(machine):
    """Return the source of a new connection, as a server on the Internet sees it."""
    with connection(machine, "net", SERVER, PORT, wait_s=0.1) as (_, far):
        return far.getpeername()[0] if far else ""


def wait_source(machine, address):
    wait_until(lambda: source(machine) == address, f"{machine} leaves as {address}")


def is_refused_at_once(machine):
    with open_socket(machine, "tcp", "::") as opened:
        opened.settimeout(0.5)
        try:
            opened.connect((SERVER, PORT + 1))
        except TimeoutError:
            return False
        except OSError:
            return not source(machine)


def reported(wan, kind):
    return {each["name"]: (each["prefix"], each["problem"]) for each in wan.branch.state(ROLE).get(kind, ())}


def traces(source, destination, port, interface=""):
    with at("a-gw"):
        return list(
            trace_exchange(Packet(source, destination, "tcp", destination_port=port, interface=interface))
        )


def test_networks_take_their_subnets_and_keep_their_zones(wan):
    wait_source("guest", "2001:db8:a:11::7")
    assert reported(wan, "ipv6_subnets") == {
        "staff": ("2001:db8:a:1::/64", ""),
        "guests": ("2001:db8:a:11::/64", ""),
    }
    wait_until(
        lambda: reported(wan, "delegations") == {"eth1": (FIBER, ""), "eth2": (LTE, "")}, "both are known"
    )
    assert connects("host", "guest", "2001:db8:a:11::7", PORT, PATIENCE_S)
    assert not connects("guest", "host", "2001:db8:a:1::25", PORT)
    for address in ("2001:db8:a:1::25", "2001:db8:b:1::25"):
        assert not connects("net", "host", address, PORT)
    for address in ("2001:db8:a:1::1", "2001:db8:b:1::1"):
        assert not connects("net", "a-gw", address, PORT)


def test_a_black_holed_line_fails_over_by_prefix_translation(wan, bed):
    wait_until(
        lambda: len(reported(wan, "delegations")) == 2 and "eth2" in on("a-gw", "nft list ruleset ip6"),
        "both",
    )
    wan.wait_providers(fiber="up", lte="up")
    foreign_count = bed[1].foreign_count()
    with open_socket("host", "udp", "::") as sender, open_socket("net", "udp", "::") as receiver:
        assert datagram_source(sender, receiver, SERVER, PATIENCE_S) == "2001:db8:a:1::25"
        with cut("net", "fiber"):
            began_s = time.monotonic()
            wait_source("host", "2001:db8:b:1::25")
            print(f"failover: {time.monotonic() - began_s:.2f} s")
            wait_until(
                lambda: datagram_source(sender, receiver, SERVER) == "2001:db8:b:1::25", "an open flow moves"
            )
            request, reply = traces("2001:db8:a:1::25", SERVER, 443)
            assert (request.interface, request.leaving.source) == ("eth2", "2001:db8:b:1::25")
            assert (reply.verdict, reply.leaving.destination) == ("forwarded", "2001:db8:a:1::25")
            wait_until(
                lambda: is_refused_at_once("guest"), "a network without a subnet there falls back to IPv4"
            )
            with connection("host", "net", SERVER, PORT + 2) as ends:
                on("net", "nft flush table inet cut_fiber")
                wait_source("host", "2001:db8:a:1::25")
                assert passes(*ends, PATIENCE_S), "a connection stays with the backup"
    assert bed[1].foreign_count() == foreign_count


@contextlib.contextmanager
def without_ipv6(port):
    """Drop what a provider should pass on. Its router, DHCPv6 and IPv4 go on."""
    rule = f"iifname {port} ip6 daddr {SERVER} drop"
    nft("net", f"table ip6 no_{port} {{ chain lost {{ type filter hook prerouting priority 0; {rule}; }}; }}")
    try:
        yield
    finally:
        nft("net", f"delete table ip6 no_{port}")


def test_a_line_whose_ipv6_alone_fails_is_left_and_reported(wan, bed):
    def wait_health(*states):
        wait_until(
            lambda: tuple(each.get("health") for each in wan.branch.state(ROLE)["delegations"]) == states,
            str(states),
        )

    def faults():
        return str(wan.branch.state(ROLE).get("health"))

    wait_health("up", "up")
    foreign_count = bed[1].foreign_count()
    with open_socket("host", "udp", "::") as sender, open_socket("net", "udp", "::") as receiver:
        assert datagram_source(sender, receiver, SERVER, PATIENCE_S) == "2001:db8:a:1::25"
        with without_ipv6("fiber"):
            wait_source("host", "2001:db8:b:1::25")
            wait_until(
                lambda: datagram_source(sender, receiver, SERVER) == "2001:db8:b:1::25", "a flow moves"
            )
            wait_until(lambda: "eth1 gets no reply to its IPv6" in faults(), "it is a fault")
            wait_until(
                lambda: "no reply" in reported(wan, "ipv6_subnets")["guests"][1], "guests have no other"
            )
            wait_until(lambda: is_refused_at_once("guest"), "they fall back to IPv4")
            assert [(each["state"], each.get("has_failed_ipv6")) for each in wan.providers()] == [
                ("up", True),
                ("up", None),
            ]
            with without_ipv6("lte"):
                wait_health("down", "down")
                wait_until(lambda: is_refused_at_once("host"), "all fall back to IPv4")
                configure(wan, targets6=["2001:db8:ff::7"])
                wait_health("unknown", "unknown")
                wait_until(lambda: "IPv6" not in faults(), "a target that never replies is no fault")
    wait_source("host", "2001:db8:a:1::25")
    configure(wan)
    wait_health("up", "up")
    assert bed[1].foreign_count() == foreign_count


def test_a_network_prefers_its_chosen_uplink(wan):
    configure(wan, exits=[{"source": "10.1.1.0/24", "uplink": "eth2"}])
    wait_source("host", "2001:db8:b:1::25")


@pytest.mark.parametrize("zone", ["trusted", "isolated"])
def test_an_open_port_is_reached_through_each_provider_until_it_is_closed(wan, zone):
    networks = STAFF | {"zone": zone}, GUESTS
    configure(wan, networks=networks, reservations=[MAIL | {"ipv6_open_ports": f"tcp:{PORT}"}])
    wait_until(lambda: connects("net", "host", "2001:db8:b:1::25", PORT), "the second provider leads to it")
    request, reply = traces(SERVER, "2001:db8:b:1::25", PORT, "eth2")
    assert (request.verdict, request.leaving.destination, reply.interface) == (
        "forwarded",
        "2001:db8:a:1::25",
        "eth2",
    )
    for address in ("2001:db8:a:1::25", "2001:db8:b:1::25"):
        configure(wan, networks=networks, reservations=[MAIL | {"ipv6_open_ports": f"tcp:{PORT}"}])
        assert not connects("net", "host", address, PORT + 1)
        with connection("net", "host", address, PORT) as (near, far):
            assert passes(near, far, PATIENCE_S)
            assert passes(far, near, PATIENCE_S)
            configure(wan, networks=networks, reservations=[MAIL])
            assert not passes(near, far)


def test_rules_that_name_ipv4_addresses_hold_for_ipv6(wan):
    configure(wan, rules=["deny 10.1.1.77 to internet"])
    assert is_refused_at_once("host"), "any IPv6 address in that network may be the denied host's"
    wait_source("guest", "2001:db8:a:11::7")
    configure(wan, rules=[f"allow {HOST} to internet", "deny network:staff to internet"], reservations=[MAIL])
    wait_source("host", "2001:db8:a:1::25")
    configure(
        wan, rules=["allow 10.1.1.77 to internet", "deny network:staff to internet"], reservations=[MAIL]
    )
    assert not source("host")
    configure(wan, rules=["deny internet to 2001:db8:a:1::25"])
    wait_until(lambda: "stops matching" in str(wan.branch.state(ROLE).get("health")), "it is a fault")
    opened = MAIL | {"ipv6_open_ports": "tcp"}
    configure(wan, rules=[f"deny internet to {HOST} tcp:{PORT}"], reservations=[opened])
    assert connects("net", "host", "2001:db8:a:1::25", PORT + 1, PATIENCE_S)
    assert not connects("net", "host", "2001:db8:a:1::25", PORT)


def test_a_denial_by_ipv4_address_holds_for_private_addresses_and_the_resolver(wan):
    networks = STAFF | {"address6": "fd00:1::1/64"}, GUESTS | {"address6": "fd00:3::1/64"}
    servers = "10.1.1.1", "fd00:1::1", "2001:db8:a:1::1", link_local("a-gw", "lan0") + "%eth0"

    def apply(*rules):
        configure(wan, networks=networks, rules=list(rules), reservations=[MAIL])

    def answering():
        def answer(server):
            command = inside("host", "dig", "+short", "+tries=1", "+time=2", f"@{server}", "mail.lan")
            return subprocess.run(command, capture_output=True, text=True, check=False).stdout.split()

        return [each for each in servers if HOST in answer(each)]

    def reaches_guest():
        return connects("host", "guest", "fd00:3::7", PORT)

    apply("deny 10.1.2.77 to any")
    wait_until(lambda: reaches_guest() and answering() == list(servers), "nothing is denied")
    for rule in ("deny 10.1.1.77 to any", "deny 10.1.1.77 to gateway udp:53"):
        apply(rule)
        wait_until(lambda: "10.1.1.1" in answering(), "other hosts ask over IPv4")
        assert answering() == ["10.1.1.1"]
        with at("a-gw"):
            query = Packet("fd00:1::25", "fd00:1::1", "udp", destination_port=53)
            assert next(iter(trace_exchange(query))).verdict == "dropped"
    for rule in (f"deny {HOST} to any", f"deny {HOST} to 10.1.3.2", "deny any to 10.1.3.0/24"):
        apply(rule)
        assert not reaches_guest()
        assert traces("fd00:1::25", "fd00:3::7", PORT)[0].verdict == "dropped"
    apply("allow fd00:1::25 to any", "deny 10.1.1.77 to any")
    wait_until(lambda: reaches_guest() and "fd00:1::1" in answering(), "an earlier rule makes an exception")
    for machine, address in (("host", "fd00:1::25"), ("guest", "fd00:3::7")):
        ip(machine, f"address delete {address}/64 dev eth0")


def test_dhcpv6_gives_a_host_its_reserved_address_and_dns_has_it(wan, tmp_path):
    configure(wan, reservations=[MAIL | {"ipv6_suffix": "::2525"}])
    (tmp_path / "conf").write_text("ipv6only\nnoipv6rs\nia_na\n")
    private = "mkdir -p /run/dhcpcd; mount -t tmpfs none /run/dhcpcd; mount -t tmpfs none /var/lib/dhcpcd"
    ask = f"{private}; timeout {PATIENCE_S} dhcpcd --test --config {tmp_path}/conf eth0; exit"
    command = inside("host", "unshare", "--mount", "--pid", "--fork", "sh", "-c", ask)
    assert "2001:db8:a:1::2525" in subprocess.run(command, capture_output=True, text=True, check=False).stdout
    assert on("host", "dig +short @10.1.1.1 mail.lan AAAA").strip() == "2001:db8:a:1::2525"


def test_an_agent_that_restarts_keeps_its_clients_and_prefixes(wan):
    clients = on("a-gw", "ss -H -6 -ulnp sport = :546")
    with connection("host", "net", SERVER, PORT) as ends:
        wan.branch.stop(keeps_children=True)
        wan.branch.start("--roles", ROLE, under=wan._under)
        configure(wan, serves_time=False, counts_usage=True)
        assert passes(*ends, PATIENCE_S)
    assert on("a-gw", "ss -H -6 -ulnp sport = :546") == clients


def test_a_prefix_waits_until_the_chains_know_it(wan):
    configure(wan, networks=[STAFF | {"inspected_prefix": "2001:db8:9::/64"}, GUESTS])
    wait_until(lambda: "service chains" in reported(wan, "ipv6_subnets")["staff"][1], "it says why")
    assert not source("host")
    configure(wan, networks=[STAFF | {"inspected_prefix": "2001:db8:a:1::/64"}, GUESTS])
    wait_source("host", "2001:db8:a:1::25")


def test_hosts_rules_and_open_ports_follow_a_new_prefix(wan, bed):
    configure(wan, rules=["deny 10.1.3.0/24 to internet"], reservations=[MAIL | {"ipv6_open_ports": "tcp"}])
    bed[1].delegate(fiber=RENUMBERED, lte=LTE)
    wait_source("host", "2001:db8:c:1::25")
    assert re.findall("2001:db8:(.):", on("host", "ip -6 address show -deprecated")) == ["c"]
    wait_until(lambda: "2001:db8:c:11::7" in on("guest", "ip -6 address show -tentative"), "guests follow")
    assert is_refused_at_once("guest")
    assert connects("net", "host", "2001:db8:c:1::25", PORT, PATIENCE_S)
    assert connects("net", "host", "2001:db8:b:1::25", PORT, PATIENCE_S)
    assert not connects("guest", "host", "2001:db8:c:1::25", PORT)
    foreign_count = bed[1].foreign_count()
    ip("host", "address add 2001:db8:b:1::99/64 dev eth0 nodad preferred_lft 0")
    for former in ("2001:db8:a:1::25", "2001:db8:b:1::99"):
        with open_socket("host", "udp", former) as stale, open_socket("net", "udp", "::") as receiver:
            assert not datagram_source(stale, receiver, SERVER)
    ip("host", "address delete 2001:db8:b:1::99/64 dev eth0")
    assert bed[1].foreign_count() == foreign_count


def test_other_modes_end_the_clients_and_another_client_is_named(bed):
    wan = bed[0]
    configure(wan)
    configure(wan, "off")
    wait_until(lambda: not on("a-gw", "ss -H -6 -uln sport = :546"), "the clients end")
    assert "2001:db8" not in on("a-gw", "ip -6 address")
    own = link_local("a-gw", "eth1")
    with at("a-gw"), socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as other:
        other.bind((own, 546, 0, socket.if_nametoindex("eth1")))
        configure(wan)
        wait_until(lambda: "another DHCPv6 client" in str(reported(wan, "delegations")), "it says why")
        wait_source("host", "2001:db8:b:1::25")
        wait_until(lambda: "guests has no IPv6" in str(wan.branch.state(ROLE)["health"]), "it is a fault")
    wan.branch.withdraw(ROLE)
    wait_until(lambda: not on("a-gw", "ss -H -6 -uln sport = :546"), "the clients end")
    assert "2001:db8" not in on("a-gw", "ip -6 address", "ip -6 route show table all")
