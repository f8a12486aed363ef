"""MPTCP-aware NFs on a real agent without a portal: recorded captures, and the kernel's own connections."""

import socket
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import ServiceTime
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import parse
from apps.chains.formats.definition import KnownType, chain_of, definition_parse
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.syscalls import write_sysctls
from nfvportal.lab.traffic.split_message import multipath_socket
from tests.bed.inline import SERVER, running_box
from tests.bed.network import at
from tests.device.chains.agent.streams.inspecting import ENGINES, chain_with, hosts_of
from tests.device.in_namespace import in_namespace
from tests.support.examples import examples
from tests.support.split_marker import Transfer
from tests.support.subflows import MARKER, SUBFLOW_COUNTS, capture
from tests.support.transfer import exchange
from tests.support.waiting import PATIENCE_S, wait_until

TCP_FASTOPEN_CONNECT = 30


def replay(box, frames):
    """Send each frame from its side, and return the numbers of those that were dropped."""
    ends, dropped = [], []
    for host in (box.client, box.server):
        with at(host):
            ends.append(socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0))
        ends[-1].bind(("eth0", 0x0800))
        ends[-1].settimeout(PATIENCE_S)
    for number, frame in enumerate(frames, 1):
        side = parse(frame).flow_key()[3] == 1
        follower = build_frame(FrameParts(bytes((10, 9, 9, 1)), bytes((10, 9, 9, 2)), 17, b"%30d" % number))
        ends[side].send(frame)
        ends[side].send(follower)
        if frame not in list(iter(lambda end=ends[1 - side]: end.recv(2048), follower)):
            dropped.append(number)
    for end in ends:
        end.close()
    return dropped


@pytest.mark.parametrize("engine", ENGINES)
@in_namespace
@pytest.mark.long(unless=["suricata"])
def test_each_capture_gives_one_alert(tmp_path, engine):
    with running_box(tmp_path, is_router=False) as box:
        for mode in ("ids", "ips"):
            check_captures(box, engine, mode)


def check_captures(box, engine, mode):
    completing_frames = dict(zip(SUBFLOW_COUNTS, (14, 8, 10, 12), strict=True))
    known = len(box.agent.events("chains.nf_alert"))

    def alerts():
        return box.agent.events("chains.nf_alert")[known:]

    for number, (name, subflow_count) in enumerate(SUBFLOW_COUNTS.items()):
        if number < 2:  # the first two have the same ports, so the second gets a new instance
            box.deploy(chain_with(engine + mode, name=f"{mode}{number}"))
        frames = capture(name)
        dropped = replay(box, frames)
        if mode == "ids":
            assert dropped == []
        elif subflow_count == 1:
            assert dropped[0] == completing_frames[name]
        else:
            assert dropped == list(range(completing_frames[name], len(frames) + 1))
        alert = wait_until(lambda number=number: alerts()[number:], name)[0]
        assert (len(alert["subflows"]), alert["is_blocked"]) == (subflow_count, mode == "ips")
    assert [one["dst_port"] for one in alerts()] == [7001, 7001, 7000, 7021]


@pytest.mark.parametrize("engine", ENGINES)
@in_namespace
@pytest.mark.long(unless=["in"])
def test_a_split_marker_is_blocked_only_with_the_option_and_clean_connections_pass(tmp_path, engine):
    with running_box(tmp_path, is_router=True) as box:
        box.deploy(chain_with(engine + "ips", is_mptcp_aware=False))
        with hosts_of(box) as hosts:
            hosts.send_split(MARKER).wait_complete()
            assert box.agent.events("chains.nf_alert") == []

            box.deploy(chain_with(engine + "ips"))
            hosts.check_blocking(examples(50))
        with hosts_of(box, is_ipv6=True) as hosts:
            hosts.check_blocking(3)
        blocks = box.agent.events("chains.connection_blocked")
        assert [(len(one["subflows"]), len(one["tokens"])) for one in blocks] == [(2, 2)] * (examples(50) + 3)
        check_clean_connections(box)
        assert box.agent.events("chains.connection_blocked") == blocks


def check_clean_connections(box):
    """Connections of every kind arrive intact."""
    with ThreadPoolExecutor() as pool, hosts_of(box):
        for kind in ("multipath", "fallback", "fast open", "checksums", "loss"):
            for host in (box.client, box.server):
                with at(host):
                    checksums = str(int(kind == "checksums"))
                    write_sysctls({"net/ipv4/tcp_fastopen": "1543", "net/mptcp/checksum_enabled": checksums})
            if kind == "loss":
                rule = "type filter hook forward priority 0; numgen inc mod 97 == 96 drop;"
                run_command(["nft", "-f", "-"], f"table ip loss {{ chain forward {{ {rule} }}; }}")
            with at(box.server):
                listener = socket.socket() if kind == "fallback" else multipath_socket(SERVER)
            with at(box.client):
                client = multipath_socket(SERVER)
            with listener, client:
                listener.bind((SERVER, 0))
                listener.listen()
                client.setsockopt(socket.IPPROTO_TCP, TCP_FASTOPEN_CONNECT, kind == "fast open")
                client.connect(listener.getsockname())
                client.sendall(b"early")
                with listener.accept()[0] as server:
                    assert server.recv(5) == b"early"
                    ends = list(pool.map(exchange, (client, server), (1_000_000,) * 2))
            assert [(end["received"], end["is_right"]) for end in ends] == [(1_000_000, True)] * 2, kind


@in_namespace
def test_a_connection_continues_when_its_options_are_stripped_after_data_has_flowed(tmp_path):
    with running_box(tmp_path, is_router=True) as box:
        box.deploy(chain_with("ips"))
        with at(box.server):
            listener = multipath_socket(SERVER)
        with at(box.client):
            client = multipath_socket(SERVER)
        with listener, client:
            listener.bind((SERVER, 0))
            listener.listen()
            client.settimeout(PATIENCE_S)
            client.connect(listener.getsockname())
            with listener.accept()[0] as server:
                server.settimeout(PATIENCE_S)
                for number in range(6):
                    if number == 3:
                        rule = "type filter hook output priority 0; tcp option mptcp exists reset tcp option mptcp;"
                        with at(box.client):
                            run_command(["nft", "-f", "-"], f"table ip strip {{ chain out {{ {rule} }}; }}")
                    for sender, receiver in ((client, server), (server, client)):
                        sender.sendall(b"message %d" % number)
                        assert receiver.recv(99) == b"message %d" % number
                client.sendall(MARKER)
                (alert,) = wait_until(lambda: box.agent.events("chains.nf_alert"), "it is still inspected")
                assert alert["is_blocked"]


@in_namespace
def test_a_new_url_filter_reads_a_request_that_changes_its_subflow(tmp_path):
    known = KnownType(CATALOGUE["url_filter"].profile, ServiceTime(10), "url_filter")

    def request(hosts, host):
        transfer = Transfer(hosts, greeting=b"GET / HTTP/1.1\r\n")
        hosts.callback(transfer.close)
        transfer.send(1, b"Host: %s\r\n\r\n" % host)
        return transfer

    def deploy(box, **options):
        nf = {"name": "filter", "type": "url_filter", "params": {"blocked": ["games.example"]}, **options}
        definition = definition_parse({"name": "edge", "rate_pps": 1000, "nfs": [nf]})
        box.deploy(chain_of(definition, {"url_filter": known}))

    with running_box(tmp_path, is_router=True) as box, hosts_of(box) as hosts:
        deploy(box, is_mptcp_aware=False)
        request(hosts, b"games.example").wait_complete()
        deploy(box)
        blocked = request(hosts, b"games.example")
        wait_until(lambda: blocked.has_reinjected or b"games" in blocked.read(), "a reinjection")
        request(hosts, b"news.example").wait_complete()
        assert b"games" not in blocked.read()


@in_namespace
def test_sibling_subflows_reach_the_same_instance(tmp_path):
    with running_box(tmp_path, is_router=True) as box, hosts_of(box) as hosts:
        box.deploy(replace(chain_with("ips"), instances=3))
        hosts.check_blocking(16)
        assert len({one["instance"] for one in box.agent.events("chains.connection_blocked")}) > 1
