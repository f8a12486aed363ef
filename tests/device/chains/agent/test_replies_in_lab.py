"""Connections of real hosts through chains that translate and filter: replies take the way back."""

import sys
from collections.abc import Iterator

import pytest

from apps.chains.engine.chain import Chain
from apps.chains.engine.hybrid import Copy, Nf, Node, Parallel, Series
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from nfvportal.datapath.plane.packet_socket import FRAME_MAX
from nfvportal.lab.bring_up import require_tools
from nfvportal.lab.isolation import probe_isolation
from tests.bed.rack import Rack, loops_ensure, rack
from tests.device.chains.agent.rack_chains import ONE, THREE, TWO, chain_of
from tests.device.chains.agent.rack_replies import (
    BYTES,
    FIREWALL,
    GENERATOR,
    NAT,
    PING,
    PUBLIC,
    SINK,
    transfer,
)
from tests.support import small_link
from tests.support.chain_specs import Run, in_sequence

RULES = (
    "table bridge filter {\n chain pass {\n type filter hook forward priority 0\n tcp dport 23 drop\n }\n}\n"
)


@pytest.fixture(scope="module")
def lab() -> Iterator[Rack]:
    """The data centre, agents offline; the public address is reached by the generator."""
    if reason := require_tools() or probe_isolation():
        pytest.skip(f"no lab: {reason}")
    loops_ensure()
    with rack() as running:
        command = ["ip", "route", "add", f"{PUBLIC}/32", "via", GENERATOR]
        assert running.lab.exec("dc-sink", command)["exit_code"] == 0
        yield running


CHAIN = chain_of(NAT, ("monitor", "monitor", {}), FIREWALL, name="edge")
OVER_SERVERS = Series((Nf(0, ONE), Nf(1, TWO), Nf(2, THREE)))


@pytest.mark.parametrize(
    ("chain", "root"), [(CHAIN, in_sequence(CHAIN, ONE)), (CHAIN, OVER_SERVERS)], ids=["one server", "three"]
)
@pytest.mark.long(unless=["three"])
def test_a_connection_passes_translation_and_firewall_both_ways(lab: Rack, chain: Chain, root: Node) -> None:
    lab.install([Run(chain, root, has_replies=True)])
    client, server = transfer(lab, "dc-generator", "dc-sink", SINK)
    assert (client["received"], client["is_right"]) == (BYTES, True)
    assert (server["received"], server["is_right"], server["peer"]) == (BYTES, True, PUBLIC)
    lab.install([])


@pytest.mark.parametrize("size", [56, 4000], ids=["one packet", "fragments"])
def test_a_ping_passes_translation_and_firewall_both_ways(lab: Rack, size: int) -> None:
    lab.install([Run(CHAIN, in_sequence(CHAIN, ONE), has_replies=True)])
    answer = lab.lab.exec("dc-generator", [sys.executable, "-c", PING, SINK, str(size)], 30)
    assert answer["exit_code"] == 0, answer
    lab.install([])


def test_who_sends_learns_of_a_smaller_link_beyond_the_chain(lab: Rack) -> None:
    """Path MTU discovery: the router's ICMP error passes firewall and NAT, else the transfer would hang."""
    lab.install([Run(CHAIN, in_sequence(CHAIN, ONE), has_replies=True)])
    lab.lab.exec("dc-generator", ["ip", "route", "add", small_link.HOST, "via", SINK])
    place = [sys.executable, "-m", "tests.support.small_link", "1300"]
    ends = transfer(lab, "dc-generator", "dc-sink", small_link.HOST, place=place)
    assert [(end["received"], end["is_right"]) for end in ends] == [(BYTES, True)] * 2
    assert ends[1]["peer"] == PUBLIC
    route = lab.lab.exec("dc-generator", ["ip", "route", "get", small_link.HOST])
    assert "mtu 1300" in route["stdout"], route
    lab.install([])


@pytest.mark.long
def test_hosts_may_leave_cutting_and_checksums_to_their_interfaces(lab: Rack) -> None:
    """As containers and virtual machines do: up to 64 kB come as one frame without a checksum. 100 MB each way."""
    chain = chain_of(NAT, FIREWALL, ("kernel", "nftables", {"ruleset": RULES}), name="foreign")
    call = "import sys; from nfvportal.datapath.linux import syscalls; getattr(syscalls, sys.argv[1])('lan0')"

    def offloads(function: str) -> None:
        for node in ("dc-generator", "dc-sink"):
            assert lab.lab.exec(node, [sys.executable, "-c", call, function])["exit_code"] == 0

    offloads("offloads_on")
    try:
        lab.install([Run(chain, in_sequence(chain, ONE), has_replies=True)])
        for size in (50 * BYTES, BYTES):
            ends = transfer(lab, "dc-generator", "dc-sink", SINK, size)
            assert [(end["received"], end["is_right"]) for end in ends] == [(size, True)] * 2
            lab.install([])  # then without a chain
            lab.lab.exec("dc-sink", ["true"])
    finally:
        offloads("offloads_off")


@pytest.mark.long
def test_frames_that_no_server_takes_are_counted_and_pass_where_there_is_no_chain(lab: Rack) -> None:
    ends = {"dc-generator": ["lan0"], "dc-classifier": ["ingress", "egress"], "dc-sink": ["lan0"]}
    for node, interfaces in ends.items():
        for interface in interfaces:
            lab.lab.exec(node, ["ip", "link", "set", "dev", interface, "mtu", "9000"])
    monitor = chain_of(("monitor", "monitor", {}), name="watched")
    source, target = bytes((10, 9, 0, 10)), bytes((10, 9, 0, 20))
    frames = [
        build_frame(FrameParts(source, target, UDP, bytes(size), 5, 9000)) for size in (100, 4000, 8000, 1400)
    ] * 20
    lab.install([Run(monitor, in_sequence(monitor, ONE), path=9)])
    lab.assert_output(frames, 500, [frame for frame in frames if len(frame) < 2000])
    lab.install([])
    told = lab.agents["dc-classifier"].state("chains.classifier")["flows"]["9"]
    assert (told["in"], told["out"], told["dropped"], told["too_long"]) == (80, 40, 40, 40)
    lab.assert_output(frames, 500, [frame[:FRAME_MAX] for frame in frames])


def test_packets_that_grew_too_long_for_the_next_link_are_counted(lab: Rack) -> None:
    lab.lab.exec("dc-classifier", ["ip", "link", "set", "dev", "egress", "mtu", "1500"])
    sealing = chain_of(("vpn", "vpn", {"key": "only a key of a test"}), name="sealing")
    ends = bytes((10, 9, 0, 10)), bytes((10, 9, 0, 20))
    frames = [build_frame(FrameParts(*ends, UDP, bytes(size), 5, 9000)) for size in (100, 1472)] * 20
    lab.install([Run(sealing, in_sequence(sealing, ONE), path=11)])
    known = lab.agents["dc-classifier"].state("chains.classifier")["lost"]
    assert len(lab.pass_through(frames, 500, due=20)[0]) == 20
    lab.install([])
    assert lab.agents["dc-classifier"].state("chains.classifier")["lost"] - known == 20


def test_nobody_outside_reaches_the_inside_past_a_firewall(lab: Rack) -> None:
    lab.install([Run(CHAIN, in_sequence(CHAIN, ONE), has_replies=True)])
    knock = f"import socket; socket.create_connection(({GENERATOR!r}, 22), 1)"
    answer = lab.lab.exec("dc-sink", [sys.executable, "-c", knock])
    assert "TimeoutError" in answer["stderr"], "a refusal would have come from the inside"
    lab.install([])
    answer = lab.lab.exec("dc-sink", [sys.executable, "-c", knock])
    assert "ConnectionRefusedError" in answer["stderr"]


CONNECT = "import socket, sys; socket.setdefaulttimeout(120); socket.create_connection((sys.argv[1], 24))"


def test_a_rejection_crosses_servers_and_merges_unless_an_earlier_nf_drops(lab: Rack) -> None:
    def firewall(action: str, *ports: int) -> tuple[str, str, dict[str, object]]:
        rules = [{"action": action, "dst_port": list(ports)}]
        return action, "firewall", {"default": "allow", "is_stateful": False, "rules": rules}

    chain = chain_of(NAT, firewall("deny", 23), firewall("reject", 23, 24), ("monitor", "monitor", {}))
    block = Parallel((Nf(1, TWO), Nf(2, THREE)), (Copy.SHARED, Copy.HEADER), ONE)
    lab.install([Run(chain, Series((Nf(0, ONE), block, Nf(3, TWO))), path=10, has_replies=True)])
    denied = FrameParts(bytes((10, 9, 0, 10)), bytes((10, 9, 0, 20)), UDP, b"", 5, 23)
    lab.assert_output([build_frame(denied)] * 5, 500, [])
    assert (
        "ConnectionRefusedError"
        in lab.lab.exec("dc-generator", [sys.executable, "-c", CONNECT, SINK], 240)["stderr"]
    )
    lab.install([])
    counts = lab.agents["dc-classifier"].state("chains.classifier")["flows"]["10"]
    assert (counts["dropped_by"], counts["replies_sent"]) == ({"1": 5, "2": 1}, 1)
