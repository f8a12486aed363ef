"""Unmodified bridges, routers, taps and proxies in a chain, with a real agent and real clients."""

import itertools
import os
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import pytest

from apps.chains.engine.appliances import ROUTER as ROUTING
from apps.chains.engine.appliances import TAP
from apps.chains.engine.fields import FIVE_TUPLE
from apps.chains.engine.hybrid import Copy, Nf, Parallel, Series
from apps.chains.engine.packets.resolution import request_frame
from apps.chains.engine.profiles import ActionProfile
from apps.chains.engine.programs.library import read_manifest
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.packet_socket import PacketSocket, received_by
from tests.bed.appliances import Machine
from tests.bed.inline import (
    CLIENT,
    DENIED_PORT,
    OPEN_PORT,
    ROUTER,
    SERVER,
    SERVER_6,
    SERVER_ROLE,
    UPLINK,
    running_box,
    set_fabric_mtu,
    socket_to,
)
from tests.bed.network import HERE, at, ip, nft
from tests.device.chains.agent.appliances.appliance_chains import (
    FILE,
    FILE_DIGEST,
    appliance,
    between,
    curl,
    program,
    serve,
    wait_for_health,
)
from tests.device.chains.agent.attachment.inline_chain import NAT, PUBLIC
from tests.device.chains.agent.foreign_bed import skip_without_rewriting, with_tool
from tests.device.chains.agent.rack_chains import PATIENT_US
from tests.support.chain_specs import SERVERS
from tests.support.waiting import PATIENCE_S, wait_until

PASSES, TIMES_OUT, IS_REFUSED = (0, FILE_DIGEST, ""), (28, "", ""), (7, "", "")
WEB = f"http://{SERVER}"


def outcome(box, requests):
    """Return what curl gets: a download, an upload, the denied port, and the way in; and whom the server saw."""
    box.wait_passes()
    with ThreadPoolExecutor() as pool:
        denied = pool.submit(curl, box.client, f"{WEB}:{DENIED_PORT}/", timeout_s=1)
        inbound = pool.submit(curl, box.server, f"http://{CLIENT}/", timeout_s=1)
        passed = curl(box.client, WEB), curl(box.client, WEB, "--data-binary", "@-", body=FILE)
    return *passed, denied.result(), inbound.result(), requests[-1][0]


def counts(box, column):
    return box.column(column) or [0, 0]


def arp_copies(box):
    """Return how often one ARP request from the client arrives at the server."""
    with at(box.server):
        receiver = PacketSocket("eth0", 0x0806)
    with at(box.client):
        sender = PacketSocket("eth0", 0)
    sender.send(frame := request_frame(bytes((10, 1, 0, 77)), sender.mac, bytes((10, 1, 0, 78))))
    arrived = []
    while readable([receiver], 0.3 if frame in arrived else PATIENCE_S):
        arrived += receiver.frames()
    return arrived.count(frame)


def check_kernel_path(box, machine):
    """An offloaded flow still passes the appliance, and what that rewrites meets the NFs behind it."""
    with socket_to(box.client, SERVER) as sender, socket_to(box.server, SERVER) as receiver:
        receiver.bind(("", 4001))
        numbers = itertools.count()

        def exchange():
            sent = [next(numbers).to_bytes(4) for _ in range(20)]
            for payload in sent:
                sender.sendto(payload, (SERVER, 4001))
            assert [receiver.recv(9) for _ in sent] == sent

        before = counts(box, "offloaded")[0]
        wait_until(lambda: exchange() or counts(box, "offloaded")[0] > before + 500, "it is offloaded")
        assert counts(box, "kernel_stages") == [1, 1]
        os.kill(box.forwarder_pid(), signal.SIGSTOP)
        try:
            exchange()
            nft(machine.name, "insert rule inet wall forward udp dport 4001 drop")
            sender.sendto(b"dropped", (SERVER, 4001))
            assert not readable([receiver], 0.1)
        finally:
            os.kill(box.forwarder_pid(), signal.SIGCONT)


@pytest.mark.parametrize("is_steered", [True, False])
@with_tool("nft")
@pytest.mark.long(unless=["True"])
def test_a_bridged_firewall_works_as_if_cabled_and_through_changes(tmp_path, is_steered):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy = partial(box.deploy, offloads_flows=is_steered)
        requests, machine = serve(box.server, 80, 81, DENIED_PORT), Machine("one")
        serve(box.client, 80)
        with machine.cabled_directly():
            cabled = outcome(box, requests)
        assert cabled == (PASSES, PASSES, TIMES_OUT, TIMES_OUT, CLIENT)
        instances = {"box": [machine.spec]}
        # No packet may time out: none enters before the server runs, and a busy CPU does not count as loss.
        box.deploy(between(appliance()), appliances=instances, is_server_first=True, timeout_us=PATIENT_US)
        assert outcome(box, requests) == cabled
        assert curl(box.client, f"http://[{SERVER_6}]/") == PASSES
        assert arp_copies(box) == 1
        with socket_to(box.client, SERVER) as sender, socket_to(box.server, SERVER) as receiver:
            receiver.bind(("", 4000))
            sender.sendto(FILE[:5000], (SERVER, 4000))  # in fragments
            sender.setsockopt(socket.SOL_UDP, 103, 1000)  # UDP_SEGMENT
            sender.sendto(FILE[:2000], (SERVER, 4000))
            assert [receiver.recv(9000) for _ in range(3)] == [FILE[:5000], FILE[:1000], FILE[1000:2000]]
        wait_until(lambda: min(counts(box, "out")) > 2000, "both directions are counted")
        assert counts(box, "dropped") == counts(box, "timed_out") == [0, 0]
        if is_steered and os.geteuid() == 0:
            check_kernel_path(box, machine)
        else:
            assert counts(box, "offloaded") == counts(box, "kernel_stages") == [0, 0]

        # The next change can lose packets of the download. The classifier would wait out their long timeout.
        box.deploy(between(appliance()), appliances=instances, waits_for_samples=False)
        rejecting = "last", "firewall", {"default": "allow", "rules": [{"action": "reject", "dst_port": 81}]}
        with ThreadPoolExecutor() as pool:
            download = pool.submit(curl, box.client, WEB, "--limit-rate", "1500k")
            box.deploy(between(appliance(on_failure="bypass"), last=rejecting), appliances=instances)
        assert download.result() == PASSES
        assert curl(box.client, f"{WEB}:81/") == IS_REFUSED, "the reset has passed the appliance backwards"
        assert box.arrivals(SERVER, is_due=True) == [CLIENT]

        for order in ({"first": NAT}, {"last": NAT}):
            box.deploy(between(appliance(), **order), appliances=instances)
            assert curl(box.client, WEB) == PASSES
            assert requests[-1][0] == PUBLIC


@with_tool("nft")
@pytest.mark.long
def test_another_instance_takes_over_and_then_the_failure_policy(tmp_path):
    with running_box(tmp_path, is_router=False) as box, ExitStack() as faults:
        one, two = Machine("one"), Machine("two")
        probe = {
            "probe": "tcp",
            "probe_source": "10.1.0.250",
            "probe_destination": "192.0.2.250",
            "probe_port": 443,
        }
        instances = {"box": [one.spec | probe, two.spec]}
        box.deploy(between(appliance()), appliances=instances)
        wait_for_health(box, active="one", instances={"one": "", "two": ""})
        box.wait_passes()
        with one.hung():
            problem = "the tcp probe does not pass from one-lan to one-wan"
            wait_for_health(box, active="two", instances={"one": problem, "two": ""})
            box.wait_passes()
            assert not box.arrivals(SERVER, DENIED_PORT)
        wait_for_health(box, active="two", instances={"one": "", "two": ""})

        with one.hung():
            two.unplug()
            wait_for_health(box, active="", is_bypassed=False)
            assert not box.arrivals(SERVER)
            box.deploy(between(appliance(on_failure="bypass")), appliances=instances)
            box.wait_passes(port=DENIED_PORT)
            two.plug()  # as when a virtual machine starts again
            wait_for_health(box, active="two")
            box.wait_passes()
            assert not box.arrivals(SERVER, DENIED_PORT)
            faults.enter_context(two.hung())
            wait_for_health(box, active="", is_bypassed=True)
            box.wait_passes(port=DENIED_PORT)
            assert arp_copies(box) == 1

        box.agent.stop()
        box.start()
        wait_for_health(box, active="one")
        box.wait_passes()
        assert not box.arrivals(SERVER, DENIED_PORT)

        spec = box.agent.stored()[SERVER_ROLE]["spec"]
        wall = next(nf for nf in spec["nfs"] if nf["appliances"])
        missing = {**wall, "indexes": {"99": 1}, "appliances": [one.spec | {"lan_interface": "missing"}]}
        box.agent.want(SERVER_ROLE, {**spec, "nfs": [*spec["nfs"], missing]})
        wait_until(lambda: "missing does not exist" in box.agent.log(), "the edit is rejected")
        assert box.agent.state(SERVER_ROLE)["nfs"]["tested/box"]["appliance"]["active"] == "one"

        ip(HERE, "address add 10.9.9.9/24 dev one-lan")
        wall["appliances"] = [one.spec]
        box.agent.want(SERVER_ROLE, spec)
        cause = "did not start: one: one-lan has the server's address 10.9.9.9"
        wait_until(lambda: cause in box.agent.log(), "it is rejected")


@with_tool("nft")
def test_a_router_with_nat_works_as_if_cabled(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        set_fabric_mtu(1600)  # every piece has a single segment
        requests, one, two = (
            serve(box.server, 80, DENIED_PORT),
            Machine("one", "router"),
            Machine("two", "router"),
        )
        serve(box.client, 80)
        for host, gateway in ((box.client, ROUTER), (box.server, UPLINK)):
            ip(host, f"route replace default via {gateway}")
        with one.cabled_directly():
            cabled = outcome(box, requests)
        assert cabled == (PASSES, PASSES, TIMES_OUT, TIMES_OUT, UPLINK)
        for host in (box.client, box.server, one.name):
            ip(host, "neighbour flush all")
        probe = {
            "probe": "ping",
            "probe_source": "10.1.0.250",
            "probe_destination": "192.0.2.250",
            "probe_gateway": ROUTER,
        }
        box.deploy(between(appliance(ROUTING)), appliances={"box": [one.spec | probe, two.spec | probe]})
        assert outcome(box, requests) == cabled
        wait_for_health(box, active="one", instances={"one": "", "two": ""})
        with one.hung():
            wait_for_health(box, active="two")
            assert curl(box.client, WEB) == PASSES


@with_tool("nft")
def test_a_declared_bridge_runs_beside_a_tap_and_its_undeclared_writes_are_detected(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        requests, machine, sensor = (
            serve(box.server, 80, DENIED_PORT),
            Machine("one"),
            Machine("tap", "tap", ""),
        )
        serve(box.client, 80)
        declared = appliance(declared=ActionProfile(reads=FIVE_TUPLE, drops=True))
        block = Parallel((Nf(1, SERVERS[0]), Nf(2, SERVERS[0])), (Copy.SHARED, Copy.SHARED), SERVERS[0])
        box.deploy(
            between(appliance(TAP, name="sensor"), declared),
            root=Series((Nf(0, SERVERS[0]), block, Nf(3, SERVERS[0]))),
            appliances={"box": [machine.spec], "sensor": [sensor.spec | {"probe": "carrier"}]},
        )
        assert outcome(box, requests) == (PASSES, PASSES, TIMES_OUT, TIMES_OUT, CLIENT)
        with at(sensor.name):
            assert min(received_by(side)[0] for side in ("lan", "wan")) > len(FILE)
            ip(sensor.name, "link set lan down")
        wait_for_health(box, "sensor", instances={"tap": "tap-lan has no carrier"})
        assert curl(box.client, WEB) == PASSES
        assert not box.agent.events("chains.undeclared_write")
        skip_without_rewriting()
        nft(machine.name, f"insert rule inet wall forward udp dport {OPEN_PORT} ip dscp set 10")
        if os.geteuid() == 0:
            assert counts(box, "kernel_stages") == [1, 1]

        def reported():
            assert not box.arrivals(SERVER)
            return box.agent.events("chains.undeclared_write")

        (write,) = wait_until(reported, "the write is reported")
        assert (write["nf"], write["field"]) == ("tested/box", "ip_tos")


@with_tool("nft")
def test_a_two_sided_program_gets_each_direction_at_its_own_side(tmp_path, monkeypatch):
    script = "ip link add br0 up type bridge; ip link set lan master br0; ip link set wan master br0"
    rule = "table bridge t { chain c { type filter hook forward priority 0; iif wan udp dport 8080 drop; }; }"
    text = f"""{{type: wall, title: Wall, attachment: Two-sided, ready: ^up,
      command: [sh, -c, "{script}; nft '{rule}'; echo up; exec sleep 900"]}}"""
    (tmp_path / "programs").mkdir()
    (tmp_path / "programs/wall.yaml").write_text(text)
    monkeypatch.setenv("NFV_PROGRAMS_FOLDER", str(tmp_path / "programs"))
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(between(program(read_manifest(text, "wall.yaml"))))
        box.wait_passes()
        box.transfer()
        assert box.arrivals(CLIENT, OPEN_PORT + 1, is_inbound=True, is_due=True) == [SERVER]
        assert not box.arrivals(CLIENT, is_inbound=True)
