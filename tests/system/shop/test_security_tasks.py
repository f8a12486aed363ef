"""The guided tasks of a site's Security tab, with real HTTPS and HTTP/3 clients."""

import re
import socket
import subprocess
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
from django.core.files.uploadedfile import SimpleUploadedFile
from django.test.client import BOUNDARY, MULTIPART_CONTENT, encode_multipart

from nfvportal.agent.log_spool import records_in
from tests.bed.internet import SHOP
from tests.bed.internet import WEB as FAR_AWAY
from tests.bed.laptops import Laptop, access_set_up, device_add
from tests.bed.network import Host, inside, ip, socket_of
from tests.bed.traffic import longest_gap_s, probing, seen_as
from tests.support.external_servers import certificates_write
from tests.support.foreign import missing_tool
from tests.support.form_pages import FormPage
from tests.support.split_marker import needs_suricata
from tests.support.waiting import wait_until
from tests.system.shop.two_networks import GATEWAY, NETWORKS, PROVIDER, WEB, WEB_6, task, two_networks

BLOCKED, OTHER, DENIED_PORT = "www.games.test", "news.test", 2323
SIGNATURE = 'alert udp any any -> any any (msg:"test worm"; content:"WORM"; priority:1; sid:1;)'
EVERY_WAY = {"HTTPS", "IPv6", "HTTP/3"}
# Each handshake has its own thread, because a blocked one never ends here.
HTTPS_SERVER = """
import http.server as web, os, socket, ssl, sys
os.chdir(sys.argv[1])
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(*sys.argv[2:])
web.ThreadingHTTPServer.address_family = socket.AF_INET6
server = web.ThreadingHTTPServer(("::", 443), web.SimpleHTTPRequestHandler)
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
"""


@pytest.fixture
def branch(bed, tmp_path):
    """Yield the address of the branch's Security tab. Its provider hosts the websites."""
    with two_networks(bed) as tab:
        serve_websites(bed, tmp_path)
        yield tab


def serve_websites(bed, tmp_path):
    _, certificate, key = map(str, certificates_write(tmp_path))
    (tmp_path / "page").write_text("hello")
    bed.start(PROVIDER, sys.executable, "-c", HTTPS_SERVER, str(tmp_path), certificate, key)
    bed.start(PROVIDER, "gtlsserver", "-q", "-d", str(tmp_path), WEB, "443", key, certificate)
    wait_until(lambda: ways("guests", BLOCKED) == ways("staff", BLOCKED) == EVERY_WAY, "the website loads")


def ways(host, name):
    """Return the ways in which a host loads a website."""
    curl = f"curl -sk --noproxy * -m 2 https://{name}/page --resolve {name}:443:"
    quic = f"gtlsclient --handshake-timeout=2s --timeout=2s --exit-on-all-streams-close --sni={name}"
    commands = {
        "HTTPS": (f"{curl}{WEB}", "hello"),
        "IPv6": (f"{curl}[{WEB_6}]", "hello"),
        "HTTP/3": (f"{quic} {WEB} 443 https://{name}/page", "[:status: 200]"),
    }
    start = partial(subprocess.Popen, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    clients = {way: start(inside(host, *command.split())) for way, (command, _) in commands.items()}
    return {way for way, client in clients.items() if commands[way][1] in client.communicate(timeout=30)[0]}


def arrives(host, word):
    with socket_of(PROVIDER, "udp", WEB) as server, Host(host).socket(socket.SOCK_DGRAM) as client:
        server.settimeout(1)
        client.sendto(word, server.getsockname())
        with suppress(TimeoutError):
            return server.recv(100) == word
    return False


def is_answered(host, name):
    dig = inside(host, "dig", "+tries=1", "+time=2", f"@10.12.{NETWORKS[host]}.1", name)
    return subprocess.run(dig, capture_output=True).returncode == 0


def assert_only_guests_are_filtered():
    assert ways("guests", BLOCKED) == set()
    assert ways("guests", OTHER) == {"HTTPS", "IPv6"}
    assert ways("staff", BLOCKED) == ways("staff", OTHER) == EVERY_WAY


def add_firewall_and_rules(operator):
    operator.attach(site="b2", name=GATEWAY, mode="routed", lan_interface="lan0", covers_all_networks="on")
    operator.wait_attached(GATEWAY)
    rule = {"action": "deny", "proto": "tcp", "dst_port": DENIED_PORT}
    operator.deploy("edge", GATEWAY, {"firewall": {"default": "allow", "rules": [rule]}})
    operator.post("chains/rule-sets/", {"name": "own", "pause_s": 0})
    file = SimpleUploadedFile("own.rules", SIGNATURE.encode())
    body = encode_multipart(BOUNDARY, {"rule_set": "own", "file": file})
    answer = operator.browser.request("POST", "/api/v1/chains/rule-set-versions/", body, MULTIPART_CONTENT)
    operator.finish(Path(answer[1]["location"]).name)


def assert_the_log_server_will_get_the_drops(bed):
    def queued():
        files = bed.agent_folder(GATEWAY).glob("**/log_spool/*")
        records = []
        for path in files:
            with suppress(FileNotFoundError):  # the agent renames the file that it fills
                records += records_in(path)
        return {(each["kind"], each.get("nf"), each.get("signature")) for each in records}

    wanted = {
        ("dropped", "web-filter", None),
        ("dropped", "firewall", None),
        ("alert", "ips", "test worm"),
        ("blocked_name", None, None),
    }
    assert is_answered("guests", BLOCKED)
    wait_until(lambda: wanted <= queued(), "each kind of record waits on the gateway")


def assert_a_remote_device_is_inspected(bed):
    operator, laptop = bed.operator, Laptop(bed, "erin", 9, PROVIDER)
    uplink = ip(GATEWAY, "-4 -brief address show wan1").split()[2].partition("/")[0]
    access_set_up(operator, GATEWAY, uplink, "erin", is_full_tunnel="on")
    file = device_add(operator.browser, GATEWAY, "erin", destination="internet")
    operator.wait_applied(GATEWAY)
    laptop.connect(file)
    wait_until(lambda: arrives("erin", b"harmless"), "erin reaches the Internet")
    assert not arrives("erin", b"WORM")
    assert not seen_as(laptop.host, Host(PROVIDER), WEB, DENIED_PORT)


@needs_suricata
@pytest.mark.skipif(bool(missing_tool("gtlsclient")), reason="ngtcp2 is not installed")
def test_guests_lose_a_website_and_the_ips_joins_an_existing_firewall(bed, branch):
    operator = bed.operator
    block = partial(task, operator, branch, "Block websites", websites="games.test", networks=["guests"])
    with probing(Host("guests"), SHOP.internet, FAR_AWAY, 7001, is_echoed=True) as times_s:
        revert = block()
        assert longest_gap_s(times_s) < 3, "traffic continues while the gateway prepares"
    assert_only_guests_are_filtered()
    FormPage(operator.browser, revert).confirm()
    wait_until(lambda: ways("guests", BLOCKED) == EVERY_WAY, "the revert is in force")
    assert operator.rows("chains/chains") == []

    add_firewall_and_rules(operator)
    block()
    revert = task(operator, branch, "Turn on intrusion prevention", rule_set="own")
    operator.call("notifications/log-servers", name="stopped", host="127.0.0.1")
    operator.wait_applied(GATEWAY)
    count = {"match": {"networks": ["guests"]}, "nfs": [{"name": "count", "type": "monitor"}]}
    operator.call("chains/chains", name="count", attachment=GATEWAY, rate_pps=500, **count)
    operator.apply("count")
    assert_only_guests_are_filtered()
    for host in NETWORKS:
        assert (arrives(host, b"WORM"), arrives(host, b"harmless")) == (False, True)
        assert (is_answered(host, "WORM.lan"), is_answered(host, "harmless.lan")) == (False, True)
        assert not seen_as(Host(host), Host(PROVIDER), WEB, DENIED_PORT)
    drops = (
        "tcp:443 \\d+ web-filter of",
        f"tcp:{DENIED_PORT} \\d+ firewall of",
        "ips of the chain edge test worm",
    )
    for drop in drops:
        operator.wait(lambda drop=drop: re.search(drop, FormPage(operator.browser, branch).text), drop)
    assert_the_log_server_will_get_the_drops(bed)

    assert_a_remote_device_is_inspected(bed)

    FormPage(operator.browser, revert).confirm()
    wait_until(lambda: arrives("guests", b"WORM"), "the IPS is gone")
    assert "HTTPS" not in ways("guests", BLOCKED)
    assert not seen_as(Host("staff"), Host(PROVIDER), WEB, DENIED_PORT)
