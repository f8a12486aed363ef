"""Connections, programs and flow records outlive the agent."""

import os
import signal
import socket
import subprocess
from contextlib import ExitStack

import pytest

from apps.chains.engine.chain import Chain
from apps.chains.engine.hybrid import Copy, Nf, Parallel
from apps.chains.engine.packets.capture_file import write_pcap
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from nfvportal.agent import uninstall as uninstalling
from nfvportal.agent.service import Service
from nfvportal.datapath.linux.detached import socket_address
from nfvportal.datapath.linux.nftables import nft
from tests.bed.inline import (
    CLIENT,
    CLIENT_6,
    DENIED_PORT,
    ROLE,
    SERVER,
    SERVER_6,
    SERVER_ROLE,
    UPLINK,
    running_box,
)
from tests.bed.network import at
from tests.device.chains.agent.attachment.restarting import RULES, come_back, guarded_chain, nf, restart
from tests.device.in_namespace import in_namespace, ip
from tests.support.chain_specs import SERVERS
from tests.support.split_marker import needs_suricata
from tests.support.waiting import PATIENCE_S, wait_until


def connect(box, stack):
    with at(box.server):
        listener = stack.enter_context(socket.create_server(("", 0)))
    with at(box.client):
        client = stack.enter_context(
            socket.create_connection((SERVER, listener.getsockname()[1]), PATIENCE_S)
        )
    return client, stack.enter_context(listener.accept()[0])


@needs_suricata
@in_namespace
@pytest.mark.long
def test_waiting_clients_get_their_data_after_each_kind_of_restart(tmp_path):
    def check_traffic(text):
        server.sendall(text.encode())
        assert client.recv(99) == text.encode()
        assert box.arrivals(SERVER, DENIED_PORT) == []

    with running_box(tmp_path, is_router=True) as box, ExitStack() as stack:
        box.deploy(guarded_chain())
        box.wait_passes()
        client, server = connect(box, stack)
        pids = {name: one["pid"] for name, one in box.agent.state(SERVER_ROLE)["nfs"].items()}
        for how, number in {
            "restart": signal.SIGTERM,
            "crash": signal.SIGKILL,
            "update": signal.SIGTERM,
            "stop": signal.SIGINT,
        }.items():
            if how == "update":
                box.outdate_forwarders()
            before, classifiers = pids, box.classifiers()
            box.agent.stop(number, keeps_children=True)
            if how != "stop":
                check_traffic("without an agent")
                connect(box, stack)
            if how == "update":  # the new agent crashes while both versions of the forwarders run
                box.agent.start()
                wait_until(lambda: len(box.classifiers()) == 2, "a successor starts")
                box.agent.stop(signal.SIGKILL, keeps_children=True)
                check_traffic("without the new agent")
            pids = come_back(box)
            is_adopted = how in ("restart", "crash")
            assert [pids == before, box.classifiers() == classifiers] == [is_adopted] * 2, how
            check_traffic(how)
        assert box.agent.events("chains.nf_restarted") == box.agent.events("chains.forwarder_restarted") == []


@in_namespace
def test_a_parallel_chain_works_after_a_crash_that_its_server_has_outlived(tmp_path):
    server = SERVERS[0]
    with running_box(tmp_path, is_router=True) as box:
        block = Parallel((Nf(0, server), Nf(1, server)), (Copy.SHARED,) * 2, server)
        box.deploy(
            Chain("edge", (nf("monitor"), nf("url_filter", blocked=["a.test"])), 1000),
            root=block,
            offloads_flows=False,
        )
        box.wait_passes()
        with at(box.client), socket.socket(type=socket.SOCK_DGRAM) as sender:
            for _ in range(5000):  # the merge sees more ids than the last step can use up
                sender.sendto(b"", (SERVER, DENIED_PORT))
        box.wait_passes()
        box.agent.process.send_signal(signal.SIGSTOP)
        os.kill(box.forwarder_pid(), signal.SIGKILL)
        restart(box, signal.SIGKILL)
        assert any(box.arrivals(SERVER) for _ in range(200))


@in_namespace
def test_a_restart_or_crash_does_not_open_the_bypass_but_a_stop_or_a_hung_forwarder_does(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(Chain("edge", (nf("firewall", rules=RULES),), 1000))
        box.agent.want(ROLE, box.agent.desired[ROLE]["spec"] | {"on_failure": "open"})
        box.wait_for(is_bypass_armed=True, is_bypassing=False)
        (forwarder,) = box.classifiers()
        for number in (signal.SIGTERM, signal.SIGKILL):
            box.agent.stop(number, keeps_children=True)
            box.wait_passes()
            assert not any(box.arrivals(SERVER, DENIED_PORT) for _ in range(20))  # outlasts a lease
            if number == signal.SIGKILL:
                os.kill(forwarder, signal.SIGSTOP)
                box.wait_passes(SERVER, DENIED_PORT)
                os.kill(forwarder, signal.SIGCONT)
                wait_until(lambda: not box.arrivals(SERVER, DENIED_PORT), "the chain is back")
            box.start()
            box.wait_for(is_bypass_armed=True, is_bypassing=False)
        assert box.classifiers() == [forwarder]
        box.agent.stop(signal.SIGINT, keeps_children=True)
        box.wait_passes(SERVER, DENIED_PORT)


@in_namespace
@pytest.mark.long
def test_nothing_is_orphaned_after_a_crash(tmp_path, monkeypatch):
    def crash():
        box.deploy(Chain("edge", (nf("firewall", rules=RULES),), 1000))
        box.agent.stop(signal.SIGKILL, keeps_children=True)
        box.wait_passes()
        assert box.classifiers()

    def wait_ended():
        wait_until(lambda: not box.processes(), "all processes have ended")

    monkeypatch.setattr(uninstalling, "_kernel_cache_delete", lambda: None)
    service = Service(tmp_path, tmp_path)
    service.state_dir.mkdir()
    service.archive.touch()
    with running_box(service.state_dir, is_router=True) as box:
        crash()
        # The agent never returns. This shortens the forwarders' wait for it.
        for path in service.state_dir.glob("*/forwarder.sock"):
            with socket_address(path) as address, socket.socket(socket.AF_UNIX) as link:
                link.connect(address)
                link.sendall(b'{"linger_s": 0.1}\n')
        wait_ended()
        assert box.arrivals(SERVER) == box.arrivals(SERVER, DENIED_PORT) == []

        crash()
        for role in (ROLE, SERVER_ROLE):
            box.agent.want(role, None)
        box.agent.start()
        box.agent.wait_withdrawn()
        wait_ended()

        crash()
        uninstalling.uninstall(service, deletes_data=False)
        assert box.classifiers() == []
        wait_ended()
        assert (nft("list ruleset"), "nfvc" in ip("link")) == ("", False)


@in_namespace
@pytest.mark.long
def test_tshark_reads_the_bytes_of_both_directions_from_ipfix(tmp_path):
    with running_box(tmp_path, is_router=True) as box, ExitStack() as stack:
        collector = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        collector.bind((UPLINK, 4739))
        box.deploy(Chain("edge", (nf("monitor", both_directions=True, collector=f"{UPLINK}:4739"),), 1000))
        wanted = set()
        for client, server, family, headers in (
            (CLIENT, SERVER, socket.AF_INET, 28),
            (CLIENT_6, SERVER_6, socket.AF_INET6, 48),
        ):
            box.wait_passes(server)
            ends = []
            for host, address in ((box.client, client), (box.server, server)):
                with at(host):
                    ends.append(stack.enter_context(socket.socket(family, socket.SOCK_DGRAM)))
                ends[-1].bind((address, 7000))
                ends[-1].settimeout(PATIENCE_S)
            for _ in range(500):  # most pass in the kernel
                ends[0].sendto(bytes(100), (server, 7000))
                ends[1].sendto(bytes(1000), ends[1].recvfrom(2000)[1])
                ends[0].recv(2000)
            wanted |= {(client, 500, 500 * (100 + headers)), (server, 500, 500 * (1000 + headers))}
        messages = []

        def has_all():
            collector.settimeout(PATIENCE_S)
            messages.append(collector.recv(2000))
            return records_in(messages, tmp_path / "ipfix.pcap") == wanted

        wait_until(has_all, "the records are complete")
        for field, value in (("inputint", "1"), ("outputint", "2"), ("sampling_interval", "1")):
            command = ["tshark", "-nr", tmp_path / "ipfix.pcap", "-Tfields", f"-ecflow.{field}"]
            assert set(subprocess.check_output(command, text=True).replace(",", " ").split()) == {value}


def records_in(messages, path):
    """Return source, packets and bytes of the flows on port 7000, as tshark reads them."""
    with path.open("wb") as file:
        write_pcap(
            file, [(0, build_frame(FrameParts(bytes(4), bytes(4), 17, one, 1, 4739))) for one in messages]
        )
    fields = [f"-ecflow.{name}" for name in ("srcaddr", "srcaddrv6", "srcport", "packets", "octets")]
    totals = {}
    for line in subprocess.check_output(["tshark", "-nr", path, "-Tfields", *fields], text=True).splitlines():
        ipv4, ipv6, *columns = line.split("\t")
        for source, port, *counts in zip(*(one.split(",") for one in (ipv4 or ipv6, *columns)), strict=True):
            if port == "7000":
                totals[source] = [a + int(b) for a, b in zip(totals.get(source, (0, 0)), counts, strict=True)]
    return {(source, *counts) for source, counts in totals.items()}
