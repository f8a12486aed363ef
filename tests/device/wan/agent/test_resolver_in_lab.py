"""What each network's hosts can resolve, and lists in zone rules: with real agents, dnsmasq, Unbound and dig."""

import gzip
import hashlib
import re
import shutil
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_network

import pytest

from nfvportal.agent.files import memory_folder
from nfvportal.agent.lists import unpack
from tests.bed.network import inside, on
from tests.bed.offline_wan import FIBER, PORT, SHORT_TIMERS, needs_root_and_wireguard, offline_wan, wait_proxy
from tests.bed.processes import run
from tests.bed.traffic import connects, open_socket
from tests.bed.wan_specs import HUB, ROLE, SERVER, lan
from tests.device.wan.agent.host_firewall import TRACE
from tests.support.ending import process_end
from tests.support.lan_clients import name_server, resolve
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = [
    needs_root_and_wireguard,
    pytest.mark.skipif(
        not all(map(shutil.which, ("dig", "unbound", "dnsperf"))), reason="DNS tools are missing"
    ),
]
GUEST, GATEWAYS = "10.1.3.10", {"guest": "10.1.3.1", "host": "10.1.1.1"}
PUBLIC, PRINTER = "192.0.2.80", "10.1.1.7"
RECORDS = (
    f"--address=/test/net/com/{PUBLIC} --host-record=edge.ads.test,{PUBLIC} --cname=cloaked.shop.test,edge.ads.test "
    "--local-ttl=600 "
    "--dns-rr=news.test,65,00010000010003026832000500080006fe0d00020000"
)


@pytest.fixture(scope="module")
def wan(tmp_path_factory):
    pid_file = tmp_path_factory.mktemp("dns") / "pid"
    with offline_wan(timers=SHORT_TIMERS) as wan:
        for own, gateway in ((f"{GUEST}/24", GATEWAYS["guest"]), ("fd00:3::10/64 nodad", "fd00:3::1")):
            on("guest", f"ip address add {own} dev eth0")
            on("guest", f"ip route add default via {gateway}")
        options = f"--conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces --listen-address={SERVER}"
        on("net", f"dnsmasq {options} --pid-file={pid_file} {RECORDS}")
        yield wan
        wan.configure()
        folder = memory_folder(wan.branch.folder / "wan.gateway", "resolver")
        wait_until(lambda: not list(folder.glob("*.pid")), "the views have ended")
        shutil.rmtree(folder)


def stored(wan, *lines):
    """Give the gateway a version of a list, as if it had downloaded it; return its digest."""
    content = gzip.compress("".join(f"{line}\n" for line in lines).encode(), mtime=0)
    folder = wan.branch.folder / "lists" / hashlib.sha256(content).hexdigest()
    if not folder.exists():
        unpack(content, folder)
    return folder.name


def configure(wan, zone="internet_only", mode="local", has_proxy=False, **more):
    dns = {"servers": [SERVER], "forwarded": [f"corp.test={HUB}"]}
    printer = {"mac": "02:00:00:00:01:07", "address": PRINTER, "name": "printer"}
    wan.configure(
        mode, has_proxy=has_proxy, lan=lan(zone, dns=dns, reservations=[printer], counts_usage=True, **more)
    )
    wait_until(lambda: ask("host", "news.test") == PUBLIC, "the resolver works")


def filtered(wan, *names, **more):
    policy = {"allowed": {"guests": ["ok.ads.test"]}, "blocked": ["games.test"], "lists": ["ads"]}
    configure(
        wan,
        "trusted",
        filters=[policy],
        lists={"ads": stored(wan, "!own.ads.test", "ads.test", *names)},
        **more,
    )


def ask(node, question, server=""):
    """Return the last record of the response, or else its status."""
    command = f"dig +time=2 +tries=1 @{server or GATEWAYS[node]} {question}"
    text = run(*inside(node, *command.split()), may_fail=True)
    records = text.partition("ANSWER SECTION:\n")[2].partition("\n\n")[0]
    return (
        records.split()[-1]
        if records and "NOERROR" in text
        else next(iter(re.findall(r"status: (\w+)", text)), "refused")
    )


def test_guests_get_only_public_names(wan):
    configure(wan)
    questions = ("news.test", "printer.lan", f"-x {PRINTER}", "erp.corp.test")
    with name_server(open_socket("b-gw", address=HUB, port=53), "10.2.0.77"):
        assert [ask("host", each) for each in questions] == [
            PUBLIC,
            PRINTER,
            "printer.lan.",
            "10.2.0.77",
        ]
        for server in ("10.1.3.1", "fd00:3::1", "10.1.1.1"):
            assert [ask("guest", each, server) for each in questions] == [
                PUBLIC,
                "NXDOMAIN",
                "NXDOMAIN",
                PUBLIC,
            ]
    assert [ask("guest", f"+tcp {each}") for each in questions[:2]] == [PUBLIC, "NXDOMAIN"]


@pytest.mark.parametrize(
    ("zone", "settings", "expected"),
    [
        ("isolated", {}, ["refused", "refused"]),
        ("isolated", {"rules": [f"allow {GUEST} to internet udp:123"]}, [PUBLIC, "NXDOMAIN"]),
        ("isolated", {"rules": [f"allow network:guests to {PRINTER}"]}, ["NXDOMAIN", PRINTER]),
        ("trusted", {"rules": [f"deny {GUEST} to internet"]}, ["NXDOMAIN", PRINTER]),
        ("trusted", {"blocked_hosts": [GUEST]}, ["refused", "refused"]),
        ("internet_only", {"blocked_hosts": [GUEST]}, ["refused", "refused"]),
        ("internet_only", {"rules": ["deny any to gateway udp:53"]}, ["refused", "refused"]),
    ],
)
def test_a_host_resolves_only_what_it_may_reach(wan, zone, settings, expected):
    rules = ["allow network:staff to gateway", *settings.get("rules", ())]
    configure(wan, zone, **settings | {"rules": rules})
    # From one port, as a forwarder asks: the view of the previous case must not stay.
    assert [ask("guest", f"-b {GUEST}#5353 {name}") for name in ("news.test", "printer.lan")] == expected


def test_a_filtered_network_gets_no_blocked_name_no_ech_key_and_no_other_resolver(wan):
    filtered(wan, mode="headquarters", has_proxy=True)
    wait_proxy()
    blocked = (
        "www.games.test",
        "x.ads.test",
        "cloaked.shop.test",
        "use-application-dns.net",
        "mask.icloud.com",
    )
    assert {ask("host", name) for name in blocked} == {PUBLIC}
    expected = dict.fromkeys(blocked, "NXDOMAIN") | dict.fromkeys(
        ("news.test", "ok.ads.test", "own.ads.test"), PUBLIC
    )
    for server, how in (
        ("10.1.3.1", ""),
        ("fd00:3::1", ""),
        (SERVER, ""),
        (SERVER, "+tcp"),
        ("2001:db8::53", ""),
    ):
        assert {name: ask("guest", f"{how} {name}", server) for name in expected} == expected, (
            server,
            how,
        )
    assert (ask("host", "news.test HTTPS")[:4], ask("guest", "news.test HTTPS")) == (
        "ech=",
        "NOERROR",
    )
    assert ask("guest", "printer.lan") == PRINTER
    assert connects("host", "net", SERVER, 853, wait_s=PATIENCE_S)
    assert not connects("guest", "net", SERVER, 853)
    with name_server(open_socket("b-gw", address=HUB, port=53), "10.2.0.77"):
        assert resolve(open_socket("guest"), HUB, "dc.corp.test", PATIENCE_S) == "10.2.0.77", (
            "the company's own servers stay"
        )


@pytest.mark.long
def test_a_new_version_loses_no_query_and_outlasts_the_agent(wan, tmp_path):
    filtered(wan)
    (queries := tmp_path / "queries").write_text("news.test A\nx.ads.test A\n")
    assert ask("guest", "video.test") == PUBLIC, "now the view has it in its cache"
    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(on, "guest", f"dnsperf -s 10.1.3.1 -d {queries} -Q 300 -l 12 -t 3")
        filtered(wan, "video.test", *(f"s{number}.lists.test" for number in range(50_000)))
        assert ask("guest", "video.test") == "NXDOMAIN"
        wan.branch.stop(keeps_children=True)
        wan.branch.start("--roles", ROLE)
        report = load.result()
    assert re.search(r"Queries lost: +0 ", report), report
    assert re.search(r"codes: +NOERROR \d+ \((49|50)\S+, NXDOMAIN \d+ \S+\n", report), report
    folder = memory_folder(wan.branch.folder / "wan.gateway", "resolver")
    wait_until(lambda: len(list(folder.glob("*.pid"))) == 4, "only the new version runs")
    for path in folder.glob("*.pid"):
        assert process_end(int(path.read_text()), signal.SIGKILL, PATIENCE_S)
    wait_until(lambda: ask("guest", "news.test") == PUBLIC, "the view is repaired")
    assert ask("guest", "s49999.lists.test") == "NXDOMAIN"


def test_an_address_list_applies_to_hosts_and_to_port_forwards(wan):
    forward = {
        "name": "web",
        "protocol": "tcp",
        "first_port": 8443,
        "last_port": 8443,
        "target": "10.1.1.10",
        "target_port": PORT,
    }
    rules = ["deny list:feed to any", "deny any to list:feed"]
    around = ip_network(f"{SERVER}/21", strict=False)
    for listed, is_open in (("203.0.113.128/25", True), (f"{SERVER}/32", False), (str(around), False)):
        wan.configure(
            lan=lan(rules=rules, forwards=[forward], lists={"feed": stored(wan, listed, "2001:db8::/32")})
        )
        wait_until(lambda: connects("host", "b-gw", HUB, PORT), "staff reach the headquarters")
        wait_s = PATIENCE_S if is_open else 0.3
        assert connects("host", "net", SERVER, PORT, wait_s) == is_open
        assert ("forwarded" in run(*inside("a-gw", sys.executable, "-c", TRACE))) == is_open
        with (
            open_socket("host", "tcp", port=PORT) as server,
            open_socket("net", "tcp", address=SERVER) as client,
        ):
            server.listen()
            client.settimeout(wait_s)
            assert (client.connect_ex((FIBER, 8443)) == 0) == is_open
