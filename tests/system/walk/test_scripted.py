"""What the walk's steps cannot express, on its gateways."""

import socket
import struct

import pytest

from tests.bed.network import ip, socket_of
from tests.support.form_pages import FormPage
from tests.support.lan_clients import resolve
from tests.system.walk.document import document
from tests.system.walk.machines import socket_at
from tests.system.walk.model import Flow
from tests.system.walk.state import HTTP, TCP, WEB
from tests.system.walk.steps import REFUSED

CHAIN = {"b1.chain": ["outbound"], "b1.attachment": {"covers_all_networks": True, "on_failure": "closed"}}
GUESTS = {"b1.b": {"subnet": 3, "zone": "trusted", "ipv6": False}, "b1.guests": ["monitor"], "b1.skips": True}


def assert_explanation_of_a_guest(walk):
    answer = walk.portal.explain("b1", Flow("b1b", "10.11.3.10", "10.11.1.10", "tcp", HTTP))
    messages = " ".join(step["message"] for step in answer["steps"])
    assert "Enters chain b1-guests." in messages
    assert "Skips chain b1-chain" in messages
    assert [step["stage"] for step in answer["reply_steps"][:2]] == ["arrival", "inspection"]


@pytest.mark.long
def test_a_host_cannot_become_the_ipv6_router(walk):
    with socket_at("b1a", socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as host:
        host.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        host.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        host.sendto(struct.pack("!BBHBBHII", 134, 0, 0, 64, 0, 1800, 0, 0), ("ff02::1", 0))
    assert resolve(socket_of("b1a", "udp"), "10.11.1.1", "www.example", 30), "a later packet has arrived"
    assert "lana" not in ip("b1", "-6 route show default")


@pytest.mark.long
def test_conflicts_are_refused_and_previews_name_the_connections_that_would_end(walk):
    assert not walk.take({"set": CHAIN | GUESTS, "by": "file"})
    assert_explanation_of_a_guest(walk)
    for name in REFUSED:
        assert not walk.try_refused(name, "b1")

    operator = walk.bed.operator
    page = FormPage(
        operator.browser,
        f"/config/objects/wan.site_pairs/{operator.row('wan/site-pairs', 'b1')['id']}/?part=internet",
    )
    preview = page.send(internet_access="off").text
    assert f"10.11.1.10 {WEB} tcp:{HTTP}" in preview
    assert "10.20.1.10" not in preview

    chain, _ = document(walk.state | {"b1.chain": [f"deny tcp {TCP}"]})["chains.chains"]
    del chain["deployed"]
    operator.send("PUT", "chains/chains/b1-chain", chain)
    ended = operator.get(f"chains/plans/{operator.plan('b1-chain')['id']}/ended-connections")
    assert {row["service"] for row in ended["connections"]} == {f"tcp:{TCP}"}
    assert {row["server"] for row in ended["connections"]} >= {WEB, "10.20.1.10", "fd00:20:1::10"}
    assert not ended["unknown"]
