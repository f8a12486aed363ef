"""Five incidents with real agents, and what an operator finds afterwards. The gateways' tools run meanwhile.

The incidents overlap, because each takes minutes. Branch 1 has the host ``till``, and branch 2 the host ``desk``.
"""

import socket
import subprocess
import time
from contextlib import ExitStack, contextmanager, suppress
from types import SimpleNamespace

import pytest

from nfvportal.server.check import CheckError
from tests.bed.agents import new_bed
from tests.bed.faults import black_hole, dropped, portal_down
from tests.bed.internet import HOSTS, OTHER_BRANCH, SHOP, WEB, company
from tests.bed.network import inside, ip, socket_of
from tests.bed.processes import run
from tests.bed.traffic import probing, repeating, seen_as, session
from tests.support import shop
from tests.support.chromium import chromium
from tests.support.form_pages import FormPage
from tests.support.lan_clients import name_server
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.internet.features import Features

OUTAGE_S, RATES_BPS, DENIED = 180, {"download_bps": 8_000_000, "upload_bps": 4_000_000}, 8631
MACS, STATIC = {"till": "02:00:00:00:01:07", "desk": "02:00:00:00:02:07"}, "10.11.1.20"
TILL, SERVER = SHOP.staff, SHOP.headquarters_host


def tool(operator, name, **arguments):
    started = operator.call("wan/tool-runs", gateway="b1-gw", tool=name, arguments=arguments)
    path = f"/api/v1/wan/tool-runs/{started['id']}/"
    operator.wait(lambda: operator.get(path)["state"] != "running", f"{name} ends")
    return operator.get(path)


def findings(operator, site, since_s, until_s=""):
    (row,) = (row for row in operator.rows("inventory/sites/") if row["name"] == site)
    path = f"/api/v1/inventory/sites/{row['id']}/timeline/?since={since_s}&until={until_s}"
    return operator.get(path)["findings"]


@contextmanager
def uploading():
    def move():
        with suppress(BlockingIOError):
            near.send(bytes(200_000))
        with suppress(BlockingIOError):
            far.recv(1 << 20)

    with session(TILL, SERVER, HOSTS["hq"]) as (near, far):
        near.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")
        for each in (near, far):
            each.setblocking(False)
        with repeating(move, 0.05):
            yield


@pytest.fixture(scope="module")
def whole_bed():
    with new_bed(company) as bed:
        yield bed


@pytest.fixture(scope="module")
def sites(whole_bed):
    """Both branches have DHCP, and branch 1's first provider is slow."""
    operator = whole_bed.operator
    for port, rate_bps in zip(("down0", "up0"), RATES_BPS.values(), strict=True):
        run(
            *inside(
                "isp1", *f"tc qdisc replace dev {port} root tbf rate {rate_bps} burst 8k latency 50ms".split()
            )
        )
    for number, (name, host) in enumerate({"till": TILL, "desk": OTHER_BRANCH}.items(), 1):
        gateway = f"b{number}-gw"
        operator.call(
            "wan/networks", gateway=gateway, name="staff", interface="lan0", address=f"10.1{number}.1.1/24"
        )
        host.run(f"ip link set eth0 address {MACS[name]}")
        shop.join(host, MACS[name], name, wait_until)
        ip(gateway, "neighbour flush dev lan0")
    operator.change("inventory/links", {"name": "b1-wan2"}, provider="Telco")
    operator.wait_up()
    return operator


def test_a_speed_test_finds_the_rates_of_a_shaped_link_and_sets_its_bandwidth(sites):
    def accurate_run():
        """The stalls of a busy machine look like other senders' queues, to which the test yields."""
        print(done := tool(sites, "speed", link="b1-wan1"))
        return {name: done["result"][name] for name in RATES_BPS} == pytest.approx(
            RATES_BPS, rel=0.1
        ) and done

    done = wait_until(accurate_run, "a result is within 10 %", within_s=300)
    FormPage(sites.browser, f"/wan/tool-runs/{done['id']}/bandwidth/").confirm()
    (link,) = (row for row in sites.rows("inventory/links/") if row["name"] == "b1-wan1")
    assert link["upload_bps"] == pytest.approx(done["result"]["upload_bps"], rel=0.01)


def overload_a_chain(operator):
    def is_found():
        return any(each["kind"] == "chains.overload" for each in findings(operator, "b1", began_s))

    began_s = time.time()
    with Features(operator).available():
        operator.deploy("slow", "b1-gw", {"waiter": {"wait_us": 10_000}}, rate_pps=50)
        with (
            TILL.socket(socket.SOCK_DGRAM) as flood,
            repeating(lambda: [flood.sendto(b"x", (WEB, 9)) for _ in range(40)], 0.02),
        ):
            operator.wait(is_found, "the overload is recorded")
        operator.run_job("chains/chains/slow/remove")


def deny(bed):
    operator = bed.operator

    def is_logged():
        """A connection can also fail because the gateway is still removing the chain."""
        is_denied = not seen_as(TILL, SERVER, HOSTS["hq"], DENIED)
        return is_denied and "wan.denied" in {each["kind"] for each in findings(operator, "b1", began_s)}

    began_s = time.time()
    operator.call(
        "wan/zone-policies",
        name="shops",
        rules=["allow any to any tcp:8601", f"deny any to sites tcp:{DENIED}"],
    )
    operator.call("wan/lan-settings", gateway="b1-gw", zone_policy="shops")
    operator.wait(is_logged, "the rule works")
    wait_until(lambda: seen_as(TILL, SERVER, HOSTS["hq"]), "other connections pass")
    # If the portal stopped before that, the gateway would roll the change back.
    trials = bed.agent_folder("b1-gw") / "state" / "rollback.json"
    operator.wait(lambda: trials.read_text().strip() == "{}", "the change is confirmed")


def run_tools(operator, folder):
    with name_server(socket_of("isp1", "udp", "192.168.1.1", 53)):
        lookup = tool(operator, "dns", target="www.example.test", uplink="wan1")
    traces = {uplink: tool(operator, "traceroute", target=WEB, uplink=uplink) for uplink in ("wan1", "wan2")}
    with probing(TILL, SERVER, HOSTS["hq"], 8632, 0.1):
        capture = tool(operator, "capture", interface="lan0", duration_s=2, port=8632)
    (folder / "lan.pcap").write_bytes(
        operator.browser.request("GET", f"/api/v1/wan/tool-runs/{capture['id']}/file/")[2]
    )
    return SimpleNamespace(
        lookup=lookup, traces=traces, capture=capture, file=folder / "lan.pcap", log=tool(operator, "log")
    )


@pytest.fixture(scope="module")
def past(whole_bed, sites, tmp_path_factory):
    began_s = time.time()
    sites.change("inventory/links", {"name": "b1-wan1"}, capacity_bps=8_000_000, upload_bps=4_000_000)
    overload_a_chain(sites)
    deny(whole_bed)
    ip("b1-host", f"address add {STATIC}/24 dev eth0")
    run(*inside("b1-host", "ping", "-c1", "-I", STATIC, "10.11.1.1"), may_fail=True)
    with ExitStack() as incidents:
        incidents.enter_context(dropped("isp2", "inet", "forward", "numgen inc mod 13 0"))
        incidents.enter_context(uploading())
        with portal_down(whole_bed.portal):
            incidents.enter_context(black_hole("isp3"))
            cut_s = time.time()
            time.sleep(45)
        restarted_s = time.time()
        sites.wait(lambda: is_back(whole_bed, restarted_s), "the portal is back")
        tools = run_tools(sites, tmp_path_factory.mktemp("capture"))
        time.sleep(max(0, cut_s + OUTAGE_S - time.time()))
        outage_s = time.time() - cut_s
    sites.wait_up()
    return SimpleNamespace(began_s=began_s, cut_s=cut_s, outage_s=outage_s, tools=tools)


def is_back(bed, since_s):
    """The agents count as online from before the stop, until they reconnect or time out."""
    seen = f"SELECT name FROM inventory_device WHERE status = 'online' AND last_seen_at > to_timestamp({since_s})"
    with suppress(CheckError):
        is_ready = bed.operator.browser.request("GET", "/readyz")[0] == 200
        return is_ready and {("hq-gw",), ("b1-gw",)} <= set(bed.portal.ask(seen))
    return False


def test_the_tools_answer(past):
    tools = past.tools
    assert tools.lookup["result"]["servers"][0]["addresses"], tools.lookup
    for number, trace in enumerate(tools.traces.values(), 1):
        assert (trace["result"]["hops"][0]["address"], trace["result"]["outcome"]) == (
            f"192.168.{number}.1",
            "reached",
        )
    assert any("connected" in line for line in tools.log["result"]["lines"]), tools.log
    fields = ("-eip.dst", "-eudp.dstport", "-eframe.len", "-eframe.cap_len")
    read = subprocess.check_output(["tshark", "-nr", tools.file, "-Tfields", *fields], text=True).splitlines()
    assert read == [f"{HOSTS['hq']}\t8632\t45\t44"] * tools.capture["result"]["packet_count"] != []


def test_an_outage_counts_in_full_although_the_portal_was_stopped(sites, past):
    def outages():
        (site,) = (row for row in sites.get("wan/report/")["sites"] if row["site"] == "b2")
        return [
            each for each in site["failures"] if each["ended_s"] > past.cut_s and each["cause"] == "providers"
        ]

    (outage, *_) = sites.wait(outages, "both gateways have reported")
    print(outage, past.outage_s)
    assert outage["ended_s"] - outage["began_s"] == pytest.approx(past.outage_s, abs=10)


def test_three_pages_lead_from_a_name_to_each_cause(whole_bed, sites, past):
    expected = {
        "till": {
            "chains.overload": "Chain slow was overloaded.",
            "wan.denied": f"deny any to sites tcp:{DENIED}",
            "config.change": "A change came just before",
            "wan.link_full": "filled the upload of b1-wan1",
            "wan.loss": "Provider Telco lost",
        },
        "desk": {"wan.outage": "so its providers failed"},
    }

    def kinds(site):
        return {each["kind"] for each in findings(sites, site, past.began_s)}

    for kind in expected["till"]:
        sites.wait(lambda kind=kind: kind in kinds("b1"), f"{kind} is found")
    with chromium() as browser:
        page = browser.new_page(base_url=whole_bed.portal.url)
        page.set_default_timeout(PATIENCE_S * 1000)
        page.goto("/login/")
        page.fill("[name=username]", "admin")
        page.fill("[name=password]", whole_bed.portal.password)
        page.keyboard.press("Enter")
        page.wait_for_url(lambda url: "login" not in url)
        for name, causes in expected.items():
            page.goto(f"/search/?q={name}")
            page.locator('a[href^="/wan/lan-hosts/"]', has_text=name).click()
            page.get_by_role("button", name="15m").click()
            page.wait_for_selector(".track-chart .main-svg")
            print(page.inner_text(".findings"))
            for kind, words in causes.items():
                assert words in " ".join(page.locator(f'[data-finding="{kind}"]').all_inner_texts())
            assert ("Host till" in page.inner_text(".findings")) == (name == "till")
    assert findings(sites, "b2", past.began_s, past.cut_s - 1) == []


def test_hits_are_counted_and_static_hosts_are_found(sites, past):
    def hits():
        return [row["hit_count"] for row in sites.get("wan/lan-status/?gateway=b1-gw")["rule_hits"]]

    sites.wait(lambda: all(hits()[:2]), "both rules have hits")
    assert [row["mac"] for row in sites.rows(f"wan/lan-hosts/?q={STATIC}")] == [MACS["till"]]
