"""A company that runs release 0.12.0, from git history, with its weak defaults is upgraded while traffic flows."""

import contextlib
import re
import socket
from functools import partial

import pytest

from nfvportal.datapath.plane.jit.directory import cache_directory
from tests.bed.agents import FROM_ARCHIVE, new_bed
from tests.bed.internet import HOSTS, WEB, company
from tests.bed.network import PORTAL_ADDRESS, Host, add_machines, ip, wire
from tests.bed.traffic import seen_as
from tests.support.waiting import wait_until
from tests.unit.compatibility.history import has_release, release_extract

RELEASE, DENIED = "9164936d", 8523
TILL, GUEST, SERVER = Host("b1-host"), Host("b1-guest"), Host("web")
QUIC_INITIAL = b"\xc0\x00\x00\x00\x01".ljust(1200, b"\0")
CURRENT_CHAINS = """
    SELECT 1 FROM chains_deployment d JOIN chains_plan p ON p.id = d.plan_id JOIN chains_chain c ON c.id = d.chain_id
    WHERE d.is_active AND d.status = 'live' AND p.chain_version = c.version
"""
FLOWING = {"Internet": True, "headquarters": True, "guests": True, "UDP": True, "denied port": False}
WEAK = FLOWING | {"denied port of guests": True, "HTTP/3": True}
SAFE = FLOWING | {"denied port of guests": False, "HTTP/3": False}


def datagram_arrives(payload):
    with TILL.socket(socket.SOCK_DGRAM) as sender, SERVER.socket(socket.SOCK_DGRAM) as receiver:
        receiver.bind(("", 443))
        receiver.settimeout(1)
        sender.sendto(payload, (WEB, 443))
        with contextlib.suppress(TimeoutError):
            return receiver.recv(2000) == payload
    return False


def passing():
    return {
        "Internet": bool(seen_as(TILL, SERVER, WEB)),
        "headquarters": bool(seen_as(TILL, Host("hq-host"), HOSTS["hq"])),
        "guests": bool(seen_as(GUEST, SERVER, WEB)),
        "UDP": datagram_arrives(b"x"),
        "denied port": bool(seen_as(TILL, SERVER, WEB, DENIED)),
        "denied port of guests": bool(seen_as(GUEST, SERVER, WEB, DENIED)),
        "HTTP/3": datagram_arrives(QUIC_INITIAL),
    }


def wait_passing(bed, expected):
    bed.operator.wait(lambda: bed.portal.ask(CURRENT_CHAINS), "the stored chain is live")
    bed.operator.wait_applied("b1-gw")
    with contextlib.suppress(AssertionError):  # the comparison below says more
        wait_until(lambda: passing() == expected, "the traffic is as expected", within_s=60)
    assert passing() == expected


def weak_chain_add(operator):
    """Add a guest network, and by REST a chain that names none of the protective settings."""
    add_machines("b1-guest")
    wire("b1-guest", "eth0", "b1-gw", "lan1")
    ip("b1-guest", "address add 10.11.20.10/24 dev eth0")
    ip("b1-guest", "route add default via 10.11.20.1")
    network = {"name": "guests", "interface": "lan1", "address": "10.11.20.1/24", "has_dhcp": False}
    operator.call("wan/networks", gateway="b1-gw", **network)
    operator.change("inventory/devices", "b1-gw", roles=["wan.gateway", "chains.classifier", "chains.server"])
    operator.call("chains/attachment-points", device="b1-gw", mode="routed", lan_interface="lan0")
    operator.wait_attached("b1-gw")
    rules = [{"action": "deny", "proto": "tcp", "dst_port": [DENIED]}, {"proto": "udp"}]
    nfs = [
        {"name": "firewall", "type": "firewall", "params": {"default": "allow", "rules": rules}},
        {"name": "filter", "type": "url_filter", "params": {"blocked": ["games.example"]}},
    ]
    operator.call("chains/chains", name="site", attachment="b1-gw", rate_pps=500, nfs=nfs)
    operator.apply("site")


@pytest.mark.skipif(not has_release(RELEASE), reason="this needs a full clone")
def test_traffic_flows_while_it_gets_protected_and_the_revert_works(tmp_path):
    release_extract(RELEASE, tmp_path)
    topology = partial(company, environment=FROM_ARCHIVE)
    with new_bed(topology, source=tmp_path, NFV_CACHE_DIR=str(cache_directory())) as bed:
        operator = bed.operator
        weak_chain_add(operator)
        wait_passing(bed, WEAK)

        bed.portal.upgrade("--no-lab", "--no-demo", "--host", PORTAL_ADDRESS)
        (change,) = re.findall(r"/config/changes/(\d+)/", bed.portal.output())
        assert "Change chain site" in bed.portal.output()
        operator.wait_all(
            lambda: {row["name"]: row["status"] for row in operator.rows("inventory/devices")},
            "online",
            "the old agents",
        )
        assert passing() == WEAK, "they keep their configuration"

        assert operator.run_job("inventory/devices/update-agents", {"pause_s": 0}) == {"updated": 3}
        wait_passing(bed, SAFE)

        operator.call(f"config/changes/{change}/revert")
        wait_passing(bed, WEAK)
