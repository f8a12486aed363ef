"""One office with every default, which then becomes a headquarters. ``tests/timing`` has its gaps and delays."""

from collections import Counter

from tests.bed.faults import black_hole
from tests.bed.internet import WEB
from tests.bed.network import Host, socket_of
from tests.bed.offices import headquarters_make, host_of, office_add, public, wait_uplinks
from tests.bed.traffic import (
    connects,
    datagram_source,
    exchange,
    open_socket,
    receive,
    seen_as,
    session,
    transfer,
)
from tests.support.lan_clients import resolve
from tests.support.waiting import wait_until

HOST, SERVER = Host("paris-host"), Host("web")


def resolves():
    return resolve(socket_of("paris-host", "udp"), "10.11.1.1", "www.example", 2) == WEB


def causes(operator):
    return [(row["kind"], row["subject"]) for row in operator.rows("alarms?state=open") if row["is_active"]]


def failures(operator):
    """The report also has those of earlier scenarios."""
    links = operator.wait(lambda: operator.get("wan/report")["links"], "the first measurements arrive")
    return Counter({row["link"]: row["failure_count"] for row in links if row["down_s"]})


def test_a_host_browses_and_a_failed_line_is_one_alarm_that_the_report_counts(operator):
    wait_until(resolves, "the host resolves a name")
    line = {public("paris", 1): 1, public("paris", 2): 2}[seen_as(HOST, SERVER, WEB)]
    port, other = f"wan{line}", 3 - line
    assert causes(operator) == []
    earlier = failures(operator)
    with black_hole(f"paris-isp{line}"):
        wait_until(lambda: seen_as(HOST, SERVER, WEB) == public("paris", other), "the other line takes over")
        wait_uplinks(operator, "paris", **{port: "down", f"wan{other}": "up"})
        assert resolves()
        assert operator.wait(lambda: causes(operator), "an alarm") == [
            ("wan.uplink_down", f"paris-gw:{port}")
        ]
    wait_uplinks(operator, "paris", wan1="up", wan2="up")
    assert len(operator.rows("alarms")) == 1
    assert failures(operator) - earlier == {f"paris-gw:{port}": 1}


def test_the_checks_and_tools_know_each_uplink(operator):
    path = "wan/gateways/paris-gw/troubleshoot"
    operator.call(path, host=WEB)
    results = operator.wait(lambda: operator.get(path)["results"], "the checks end")
    assert [row["status"] for row in results if row["check"] in ("uplink", "ping")] == ["ok"] * 3
    trace = {"gateway": "paris-gw", "tool": "traceroute", "arguments": {"target": WEB, "uplink": "wan2"}}
    path = f"wan/tool-runs/{operator.call('wan/tool-runs', **trace)['id']}"
    hops = operator.wait(lambda: operator.get(path)["result"], "the traceroute ends")["hops"]
    assert hops[0]["address"] == "192.168.2.1"


def test_providers_reach_nothing_but_a_port_forward(operator):
    forward = {"gateway": "paris-gw", "name": "shop", "ports": "8443", "target": host_of("paris")}
    operator.call("wan/port-forwards", **forward)
    for line in (1, 2):
        provider, outside = f"paris-isp{line}", public("paris", line)
        wait_until(lambda outside=outside: connects("web", "paris-host", outside, 8443), "the forward works")
        assert not connects("web", "paris-gw", outside, 22)
        assert not connects(provider, "paris-gw", f"192.168.{line}.2", 8080)
        assert not connects(provider, "paris-gw", "10.11.1.1", 8080)
        assert not resolve(socket_of(provider, "udp"), "10.11.1.1", "www.example")
        with open_socket(provider) as sender, open_socket("paris-host") as receiver:
            assert not datagram_source(sender, receiver, host_of("paris"))


def test_the_office_becomes_a_headquarters_and_an_office_again(bed, operator):
    office_add(bed, "lyon")
    with (
        transfer("paris-host", "web", WEB) as (download, _),
        session(Host("lyon-host"), SERVER, WEB) as browsing,
    ):
        headquarters_make(bed)
        receive(download, 20_000_000)
        exchange(*browsing)
        assert len(operator.states()) == 6
        with session(Host("lyon-host"), HOST, host_of("paris")) as between, black_hole("paris-isp1"):
            exchange(*between)
            wait_until(lambda: seen_as(Host("nice-host"), HOST, host_of("paris")), "nice reaches paris")
            named = [("wan.uplink_down", "paris-gw:wan1")]
            operator.wait(lambda: causes(operator) == named, "one alarm names the line")
        assert [row["subject"] for row in operator.rows("alarms")] == ["paris-gw:wan1"]
        pair = operator.row("wan/site-pairs", "lyon")["id"]
        operator.submit(f"/wan/gateways/lyon-gw/headquarters/{pair}/?delete", delete="")
        wait_until(lambda: not seen_as(Host("lyon-host"), HOST, host_of("paris")), "the sites are apart")
        operator.wait_applied("lyon-gw")
        exchange(*browsing)
