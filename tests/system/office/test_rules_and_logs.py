"""An office enters its rule book by pages, and its log server and flow collector see what happens."""

import time

from tests.bed.internet import WEB
from tests.bed.network import inside, ip, socket_of
from tests.bed.offices import host_of
from tests.bed.processes import Processes, run
from tests.bed.rsyslog import Rsyslog, needs_rsyslog
from tests.bed.traffic import connects
from tests.support.examples import repetitions
from tests.support.waiting import wait_until
from tests.system.office.paris import FORMS, GATEWAY, HOST, explained, page, tab

SECOND, LAB = "192.168.1.25", "10.11.50.10"


def rules_set(operator, *rows, **more):
    cells = {f"rules-{at}": [row[at] for row in rows] for at in range(5)}
    page(operator, f"{FORMS}/policies/add/").save(**cells, **more)
    operator.wait_applied(GATEWAY)


def test_groups_a_schedule_a_second_address_and_a_route(operator):
    host, groups = host_of("paris"), "/config/objects/rule_groups/add/"
    page(operator, groups).save(name="tills", entries=f"{host} # Till 1")
    page(operator, groups).save(name="payments", entries="www.example\r\n198.18.0.0/24")
    rules_set(
        operator,
        ("allow", "addresses:tills", "addresses:payments", "tcp:443", ""),
        ("deny", "network:lan", "internet", "tcp:443,444", "daily"),
        ("deny", host, "internet", "tcp:444", ""),
        time_zone="Europe/Paris",
    )
    wait_until(lambda: connects(HOST, "web", WEB, 443), "the till reaches the provider")
    assert not connects(HOST, "web", WEB, 444)
    assert "Never matches: rule 2" in tab(operator, "security")
    packet = {"source": host, "destination": WEB, "protocol": "tcp", "destination_port": 444}
    assert "The rule is “deny network:lan to internet" in str(explained(operator, **packet))
    page(operator, f"/config/objects/rule_groups/{operator.row('rule-groups', 'tills')['id']}/").save(
        entries="10.11.1.9"
    )
    wait_until(lambda: not connects(HOST, "web", WEB, 443), "the gateway follows the group")

    page(operator, f"{FORMS}/addresses/add/").save(
        address=SECOND, uplink="wan1", host=host, open_ports="tcp:25"
    )
    page(operator, f"{FORMS}/routes/add/").save(prefix="10.11.50.0/24", via=host)
    ip(HOST, f"address add {LAB} dev lo")
    wait_until(lambda: connects("paris-isp1", HOST, SECOND, 25), "the mail server is published")
    assert not connects("paris-isp1", HOST, SECOND, 22)
    wait_until(
        lambda: run(*inside(HOST, "ping", "-c1", "-W1", "-I", LAB, WEB), may_fail=True).count("1 received"),
        "the lab is routed",
    )

    neighbours = {"source": LAB, "destination": "10.11.1.50", "protocol": "icmp"}
    assert explained(operator, **neighbours)["verdict"] == "depends", "the router delivers it itself"

    def states():
        status = operator.get(f"wan/lan-status/?gateway={GATEWAY}")
        return [each["state"] for name in ("static_routes", "public_addresses") for each in status[name]]

    operator.wait(lambda: states() == ["up", "up"], "the pages show both")
    ip(HOST, f"address delete {LAB}/32 dev lo")


def denied_ports(server):
    return {
        each["destination_port"]
        for each in server.records(GATEWAY, "denied")
        if each["rule"].endswith("udp:7000-7999")
    }


def send_datagrams(ports):
    with socket_of(HOST, "udp") as opened:
        for port in ports:
            opened.sendto(b"", (WEB, port))


@needs_rsyslog
def test_nothing_is_lost_while_the_log_server_is_stopped(operator, tmp_path):
    server = Rsyslog(tmp_path, "web", WEB)
    run(
        "ip",
        "route",
        "replace",
        WEB,
        "via",
        ip("net", "-4 -brief address show portal").split()[2].partition("/")[0],
    )
    with server:
        page(operator, "/config/objects/log_servers/add/").save(
            name="siem", host=WEB, ca_certificate=server.authority
        )
        rules_set(operator, ("deny", "network:lan", "internet", "udp:7000-7999", ""))
        send_datagrams(range(7000, 7500))
        assert not connects("paris-isp1", GATEWAY, "192.168.1.2", 23)
        wait_until(lambda: len(denied_ports(server)) == 500, "every packet is logged")
        wait_until(
            lambda: 23 in {each["destination_port"] for each in server.records(GATEWAY, "denied")},
            "so is the provider's",
        )
        operator.wait(lambda: "delivered" in tab(operator, "security"), "the page says so")
    send_datagrams(range(7500, 8000))
    operator.call("inventory/sites", name="annex", title="Two\u2028lines")
    operator.wait(
        lambda: "Connection refused" in tab(operator, "security"), "the gateway reports the failure"
    )
    operator.wait(lambda: operator.row("notifications/log-servers", "siem")["error"], "the portal does too")
    time.sleep(repetitions(0, long=60))
    with server:
        wait_until(lambda: len(denied_ports(server)) == 1000, "the rest arrives")
        wait_until(
            lambda: [
                each for each in server.records("portal", "audit") if each["subject"] == "Two\u2028lines"
            ],
            "so does the audit entry",
        )
    assert not server.records(GATEWAY, "lost")


def test_tshark_reads_the_flows_with_their_interfaces(operator, tmp_path):
    def flows():
        fields = ["srcaddr", "dstaddr", "dstport", "packets", "inputint", "outputint", "if_name"]
        options = [each for name in fields for each in ("-e", f"cflow.{name}")]
        rows = run("tshark", "-r", str(capture), "-Tfields", *options, may_fail=True).splitlines()
        columns = [[cell.split(",") for cell in row.split("\t")] for row in rows]
        return {each for row in columns for each in zip(*row[:-1], strict=False)}, {
            name for row in columns for name in row[-1]
        }

    capture, host = tmp_path / "flows.pcap", host_of("paris")
    with (
        socket_of("web", "udp", port=4739),
        socket_of("web", "udp", port=7100),
        Processes(tmp_path) as processes,
    ):
        processes.start(
            "capture",
            inside("web", "tcpdump", "-U", "-Z", "root", "-i", "eth0", "-w", str(capture), "udp port 4739"),
        )
        operator.call("notifications/log-servers", name="flows", protocol="ipfix", host=WEB)
        operator.wait_applied(GATEWAY)
        send_datagrams([7100] * 7)
        wait_until(
            lambda: (host, WEB, "7100", "7") in {each[:4] for each in flows()[0]},
            "the flow is exported",
            every_s=2,
        )
    records, names = flows()
    numbers = {name: ip(GATEWAY, f"link show {name}").partition(":")[0] for name in ("lan0", "wan1", "wan2")}
    (interfaces,) = {each[4:] for each in records if each[2] == "7100"}
    assert interfaces in {(numbers["lan0"], numbers[each]) for each in ("wan1", "wan2")}
    assert numbers.keys() <= names
