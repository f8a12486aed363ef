"""Hosts with an MTU of 9000 behind a passive and an inline Suricata."""

import socket
from dataclasses import replace

import pytest

from apps.chains.engine.streams.profile import with_reassembly
from tests.bed.inline import OPEN_PORT, SERVER, SERVER_6, running_box
from tests.bed.network import HERE, at, ip
from tests.device.chains.agent.attachment.offloading import needs_bpf
from tests.device.chains.agent.foreign_bed import with_tool
from tests.device.chains.agent.programs.program_chain import program_chain, rule
from tests.support.waiting import PATIENCE_S, wait_until

CHAIN = program_chain(
    suricata_ids={"rules": rule("SEEN", 1, proto="udp").replace("drop", "alert")},
    suricata_ips={"rules": rule("EVIL", 2, proto="udp")},
)
MPTCP_AWARE = replace(
    CHAIN,
    nfs=tuple(replace(nf, is_mptcp_aware=True, profile=with_reassembly("", nf.profile)) for nf in CHAIN.nfs),
)


def check_datagrams(box, size_bytes, port):
    """Of a datagram with the IPS's signature at its end and one with the IDS's, only the second arrives."""
    with at(box.server):
        receiver = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with at(box.client):
        sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with receiver, sender:
        receiver.bind(("", port))
        receiver.settimeout(PATIENCE_S)
        seen = b"SEEN".rjust(size_bytes)
        for payload in (seen, b"EVIL".rjust(size_bytes), seen):
            sender.sendto(payload, (SERVER, port))
        assert [receiver.recv(65_536) for _ in range(2)] == [seen, seen]

    def alerted():
        return {one["rule_id"] for one in box.agent.events("chains.nf_alert") if one.get("dst_port") == port}

    wait_until(lambda: alerted() == {"1", "2"}, "both report their signature")


@needs_bpf
@pytest.mark.parametrize("chain", [CHAIN, MPTCP_AWARE], ids=["steered", "user space"])
@with_tool("suricata")
@pytest.mark.long(unless=["steered"])
def test_jumbo_frames_are_inspected_and_pass(tmp_path, chain):
    with running_box(tmp_path, is_router=False) as box:
        for host, name in ((box.client, "lan0"), (box.server, "wan0")):
            ip(HERE, f"link set {name} mtu 9000")
            ip(host, "link set eth0 mtu 9000")
        box.deploy(chain)
        if chain is CHAIN:
            wait_until(lambda: box.column("kernel_stages") == [1, 1], "it takes the kernel's path")
        box.wait_passes()
        check_datagrams(box, 8972, OPEN_PORT + 1)
        check_datagrams(box, 20_000, OPEN_PORT + 2)  # in fragments
        for target in (SERVER, SERVER_6):
            box.transfer(target, 3_000_000)
        assert any(box.column("kernel_stages")) == (chain is CHAIN)
