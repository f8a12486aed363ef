"""The WAN's use of a stock kernel, without a portal. Most of it repeats tests that otherwise see only one kernel."""

import json
from collections.abc import Iterator

import pytest

from nfvportal.datapath.linux.capabilities import CAPABILITIES
from tests.external.vm.images import Image
from tests.external.vm.machine import Machine
from tests.external.vm.network import new_network

TRY_ALL = (
    "from nfvportal.datapath.linux.capabilities import *; "
    "import json; print(json.dumps(kernel_capabilities().result()))"
)
STATE = "ls /sys/class/net; nft list ruleset; tc qdisc show; ip nexthop; ip mptcp endpoint"
LIMIT_S = 1800
# One needs Linux 6.12, and the others depend on no kernel.
SELECTED = "not (black_hole or any_answer or dns_tells)"
# Scenario -> its files in tests/device/wan/agent.
SCENARIOS = {
    "tcp_proxy": (
        "test_proxy_download.py",
        "test_proxy_faults.py",
        "test_tcp_relay.py",
        "test_relay_streams.py",
    ),
    "delayed_handshakes": ("test_handshakes.py",),
    "mptcp_host": ("test_host.py", "test_mptcp_netlink.py"),
    "qos_with_fq_codel": ("test_class_queues.py",),
}


@pytest.fixture(scope="module")
def stock(image: Image) -> Iterator[Machine]:
    with new_network() as network:
        yield network.boot("gateway", image)


def test_the_kernel_has_every_capability_and_trying_leaves_no_trace(stock: Machine):
    before = stock.run(STATE)
    # Only the agent's service has a control group to divide; see test_update.py.
    wanted = dict.fromkeys(CAPABILITIES, True) | {"confinement": False}
    assert json.loads(stock.python("-c", TRY_ALL)) == wanted
    assert stock.run(STATE) == before


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_in_namespaces(stock: Machine, scenario: str):
    files = (f"tests/device/wan/agent/{name}" for name in SCENARIOS[scenario])
    stock.pytest("-k", SELECTED, *files, timeout_s=LIMIT_S)


def test_the_neighbours_of_1024_site_pairs_fit(stock: Machine):
    add = (
        "for n in $(seq 2048); do echo neigh add 10.9.$((n / 250)).$((n % 250 + 1)) lladdr 02:00:00:00:00:01"
    )
    add += " nud reachable dev many; done | ip -batch -"
    stock.run("ip link add many up type dummy; ip link set many arp on")
    assert "No buffer space" in stock.attempt(add).stderr
    stock.python("-c", "from nfvportal.datapath.linux.neighbours import *; make_room_for_neighbours(2048)")
    stock.run(f"ip neigh flush dev many; {add}")
    stock.run("ip link delete many")
