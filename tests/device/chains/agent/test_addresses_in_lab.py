"""Kernel hosts on one segment reach each other through a NAT and a load balancer, with no static neighbours."""

import json
import sys
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path

import pytest

from apps.chains.agent.classifier.fast.next_hops import own_mac
from apps.chains.engine.chain import Chain
from apps.chains.engine.hybrid import Copy, Nf, Node, Parallel, Series
from apps.chains.engine.plane.addresses import addresses_of
from apps.chains.engine.plane.shim import HEADER_BYTES
from nfvportal.datapath.plane.frame_ring import PACKET_MAX
from nfvportal.lab.bring_up import require_tools
from nfvportal.lab.isolation import probe_isolation
from tests.bed.rack import Rack, rack
from tests.device.chains.agent.rack_chains import ONE, chain_of
from tests.device.chains.agent.rack_replies import PING, transfer
from tests.support.chain_specs import Run, classifier_spec, in_sequence, server_spec
from tests.support.waiting import PATIENCE_S, wait_until

TOPOLOGY = Path(__file__).parents[3] / "support" / "segment.yml"
HOSTS = ("host-1", "host-2")
PUBLIC, OUTSIDE = "203.0.113.5", "203.0.113.254"
NAT = chain_of(("nat", "nat", {"inside": "10.9.0.8/29", "public": PUBLIC}), name="edge")
BYTES = 1000
DATAGRAM = "import socket, sys; socket.socket(2, 2).sendto(b'x', (sys.argv[1], int(sys.argv[2])))"


@pytest.fixture(scope="module")
def lab() -> Iterator[Rack]:
    if reason := require_tools() or probe_isolation():
        pytest.skip(f"no lab: {reason}")
    with rack(str(TOPOLOGY)) as running:
        for host in HOSTS:
            ip(running, host, "route add default via 10.9.0.1")
        yield running


def ip(lab: Rack, node: str, words: str) -> str:
    """Run the command ``ip`` on a node; return its output."""
    result = lab.lab.exec(node, ["ip", *words.split()])
    assert result["exit_code"] == 0, result
    return str(result["stdout"])


def install(lab: Rack, *chains: Chain, root: Node | None = None) -> None:
    """Make these chains, at most one, the active ones, with the addresses that the portal would list."""
    runs = [Run(chain, root or in_sequence(chain, ONE), has_replies=True) for chain in chains]
    addresses = [
        row.to_json()
        for run in runs
        for path in run.path_specs()
        for row in addresses_of(
            path["path"], [{"type": nf.type, "params": nf.params} for nf in run.chain.nfs]
        )
    ]
    lab.apply(ONE, "chains.server", server_spec(ONE, runs))
    lab.apply("dc-classifier", "chains.classifier", {**classifier_spec(runs), "addresses": addresses})


@pytest.fixture(autouse=True)
def _no_chain_afterwards(lab: Rack) -> Iterator[None]:
    yield
    install(lab)


def neighbour(lab: Rack, node: str, address: str) -> dict[str, object]:
    """Return a node's neighbour entry for an address."""
    return next(iter(json.loads(ip(lab, node, f"-json neighbour show {address}"))), {})


def mac_of(address: str) -> str:
    return own_mac(ip_address(address).packed).hex(":")


def assert_both_hosts_get_out(lab: Rack) -> None:
    for host in HOSTS:
        client, server = transfer(lab, host, "router", OUTSIDE, BYTES)
        assert (client["received"], client["is_right"], server["peer"]) == (BYTES, True, PUBLIC)


def test_the_router_resolves_the_public_address_and_replies_reach_each_host(lab: Rack) -> None:
    install(lab, NAT)
    assert_both_hosts_get_out(lab)
    assert neighbour(lab, "router", PUBLIC)["lladdr"] == mac_of(PUBLIC)


def test_replies_reach_each_host_where_the_router_sends_them_all_to_one(lab: Rack) -> None:
    install(lab, NAT)
    ip(lab, "router", f"route add {PUBLIC} via 10.9.0.11 mtu 1500")
    ip(lab, "host-2", f"route add {OUTSIDE} via 10.9.0.1 mtu 1500")
    try:
        assert_both_hosts_get_out(lab)
        in_fragments = lab.lab.exec("host-2", [sys.executable, "-c", PING, OUTSIDE, "4000"], 130)
        assert in_fragments["exit_code"] == 0, in_fragments
    finally:
        ip(lab, "router", f"route delete {PUBLIC}")
        ip(lab, "host-2", f"route delete {OUTSIDE}")


def test_the_public_address_is_announced_and_resolves_only_while_the_chain_is_active(lab: Rack) -> None:
    ip(lab, "router", f"neighbour replace {PUBLIC} dev lan0 lladdr 02:00:00:00:00:99 nud stale")
    install(lab, NAT)
    wait_until(lambda: neighbour(lab, "router", PUBLIC)["lladdr"] == mac_of(PUBLIC), "the entry is replaced")
    install(lab)
    ip(lab, "router", f"neighbour delete {PUBLIC} dev lan0")
    ip(lab, "router", "ntable change name arp_cache dev lan0 retrans 100")
    lab.lab.exec("router", [sys.executable, "-c", DATAGRAM, PUBLIC, "9"])
    wait_until(lambda: neighbour(lab, "router", PUBLIC)["state"] == ["FAILED"], "the router gives up")


def test_clients_reach_a_backend_on_the_segment_by_a_virtual_address(lab: Rack) -> None:
    params = {"vip": "10.9.0.100", "backends": [{"address": "10.9.0.21"}]}
    install(lab, chain_of(("balancer", "load_balancer", params), name="web"))
    client, server = transfer(lab, "host-2", "backend", "10.9.0.100", BYTES)
    assert (client["received"], client["is_right"], server["peer"]) == (BYTES, True, "10.9.0.12")


def test_the_same_over_ipv6(lab: Rack) -> None:
    enable = "open('/proc/sys/net/ipv6/conf/lan0/disable_ipv6', 'w').write('0')"
    for node, address in (("host-1", "fd09::11"), ("backend", "fd09::21")):
        if lab.lab.exec(node, [sys.executable, "-c", enable])["exit_code"]:
            pytest.skip("no IPv6")
        ip(lab, node, f"address add {address}/64 dev lan0 nodad")
    params = {"vip": "fd09::100", "backends": [{"address": "fd09::21"}]}
    install(lab, chain_of(("balancer", "load_balancer", params), name="web"))
    # No program listens, so only the backend's kernel can have sent this reset.
    knock = "import socket; socket.create_connection(('fd09::100', 81), 120)"
    result = lab.lab.exec("host-1", [sys.executable, "-c", knock], 130)
    assert "ConnectionRefusedError" in result["stderr"]
    assert neighbour(lab, "host-1", "fd09::100")["lladdr"] == mac_of("fd09::100")


@pytest.mark.parametrize("mtu", [9000, PACKET_MAX - 14])
@pytest.mark.long(unless=["9202"])
def test_jumbo_frames_pass_once_the_fabric_takes_them(lab: Rack, mtu: int) -> None:
    nat = ("nat", "nat", dict(NAT.nfs[0].params))
    chain = chain_of(("monitor", "monitor", {}), ("ids", "ids", {}), nat, name="jumbo")
    root = Series((Parallel((Nf(0, ONE), Nf(1, ONE)), (Copy.SHARED, Copy.FULL), ONE), Nf(2, ONE)))
    install(lab, chain, root=root)
    ends = {
        "host-1": "lan0",
        "lan": "p1 p3",
        "dc-classifier": "ingress egress",
        "wan": "p1 p3",
        "router": "lan0",
    }
    for node, interfaces in ends.items():
        for interface in interfaces.split():
            ip(lab, node, f"link set dev {interface} mtu {mtu}")
    for node in ("dc-classifier", ONE):
        ip(lab, node, f"link set dev fabric mtu {mtu + HEADER_BYTES}")

    def passes_longest() -> bool:
        for node in ("host-1", "router"):
            ip(lab, node, "route flush cache")  # the classifier may have reported the former MTU
        ping = [sys.executable, "-c", PING, OUTSIDE, str(mtu - 28), "1"]
        return lab.lab.exec("host-1", ping, PATIENCE_S)["exit_code"] == 0

    wait_until(passes_longest, "the forwarders have noticed the new MTU")
    results = transfer(lab, "host-1", "router", OUTSIDE)
    assert [(end["received"], end["is_right"]) for end in results] == [(2_000_000, True)] * 2
