"""The tools of a real gateway, and what it records of its hosts. ``tests/unit/scenarios`` has the long incidents."""

import subprocess
import time

import pytest

from tests.bed.internet import HOSTS, SHOP, WEB
from tests.bed.network import inside, ip, socket_of
from tests.bed.processes import run
from tests.bed.traffic import probing, seen_as
from tests.support.form_pages import FormPage
from tests.support.lan_clients import name_server
from tests.support.waiting import wait_until

RATES_BPS, DENIED = {"download_bps": 8_000_000, "upload_bps": 4_000_000}, 8631
TILL, SERVER = SHOP.staff, SHOP.headquarters_host


def tool(operator, name, **arguments):
    started = operator.call("wan/tool-runs", gateway="b1-gw", tool=name, arguments=arguments)
    path = f"/api/v1/wan/tool-runs/{started['id']}/"
    operator.wait(lambda: operator.get(path)["state"] != "running", f"{name} ends")
    return operator.get(path)


def test_the_tools_answer(operator, tmp_path):
    with name_server(socket_of("isp1", "udp", "192.168.1.1", 53)):
        lookup = tool(operator, "dns", target="www.example.test", uplink="wan1")
    assert lookup["result"]["servers"][0]["addresses"], lookup
    for number in (1, 2):
        trace = tool(operator, "traceroute", target=WEB, uplink=f"wan{number}")["result"]
        assert (trace["hops"][0]["address"], trace["outcome"]) == (f"192.168.{number}.1", "reached")
    assert tool(operator, "log")["result"]["lines"]

    with probing(TILL, SERVER, HOSTS["hq"], 8632, 0.1):
        capture = tool(operator, "capture", interface="lan0", duration_s=2, port=8632)
    file = tmp_path / "lan.pcap"
    file.write_bytes(operator.browser.request("GET", f"/api/v1/wan/tool-runs/{capture['id']}/file/")[2])
    fields = ("-eip.dst", "-eudp.dstport", "-eframe.len", "-eframe.cap_len")
    read = subprocess.check_output(["tshark", "-nr", file, "-Tfields", *fields], text=True).splitlines()
    assert read == [f"{HOSTS['hq']}\t8632\t45\t44"] * capture["result"]["packet_count"] != []


@pytest.mark.long
def test_a_denied_connection_its_rules_hits_and_its_static_host_are_recorded(operator):
    def is_logged():
        seen_as(TILL, SERVER, HOSTS["hq"], DENIED)
        found = operator.get(f"inventory/sites/{site_id}/timeline?since={began_s}")["findings"]
        return any(each["kind"] == "wan.denied" and rule in each["message"] for each in found)

    def hits():
        return [row["hit_count"] for row in operator.get("wan/lan-status/?gateway=b1-gw")["rule_hits"]]

    began_s, site_id = time.time(), operator.row("inventory/sites", "b1")["id"]
    rule = f"deny any to sites tcp:{DENIED}"
    operator.call("wan/networks", gateway="b1-gw", name="staff", interface="lan0", address="10.11.1.1/24")
    operator.call("wan/zone-policies", name="shops", rules=[rule])
    operator.call("wan/lan-settings", gateway="b1-gw", zone_policy="shops")
    operator.wait_applied("b1-gw")
    ip("b1-gw", "neighbour flush dev lan0")
    operator.wait(is_logged, "the denial is in the timeline")
    operator.wait(lambda: any(hits()[:1]), "the rule has hits")
    operator.wait(lambda: operator.rows(f"wan/lan-hosts/?q={HOSTS['b1']}"), "the host is found")


@pytest.mark.long
def test_a_speed_test_finds_the_rates_of_a_shaped_link_and_sets_its_bandwidth(operator, request):
    def accurate_run():
        """The stalls of a busy machine look like other senders' queues, to which the test yields."""
        done = tool(operator, "speed", link="b1-wan1")
        rates_bps = {name: done["result"][name] for name in RATES_BPS}
        return rates_bps == pytest.approx(RATES_BPS, rel=0.1) and done

    def shape(port, verb, *options):
        run(*inside("isp1", "tc", "qdisc", verb, "dev", port, "root", *options))

    for port, rate_bps in zip(("down0", "up0"), RATES_BPS.values(), strict=True):
        shape(port, "replace", *f"tbf rate {rate_bps} burst 8k latency 50ms".split())
        request.addfinalizer(lambda port=port: shape(port, "delete"))
    done = wait_until(accurate_run, "a result is within 10 %", within_s=300)
    FormPage(operator.browser, f"/wan/tool-runs/{done['id']}/bandwidth/").confirm()
    link = operator.row("inventory/links", "b1-wan1")
    assert link["upload_bps"] == pytest.approx(done["result"]["upload_bps"], rel=0.01)
