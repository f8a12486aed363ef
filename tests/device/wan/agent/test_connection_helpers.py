"""Passive FTP through a port forward, on a real kernel."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from apps.wan.formats import lan_spec
from apps.wan.formats.gateway_spec import GatewaySettings
from apps.wan.formats.lan_spec import Forward, LanSpec
from apps.wan.forwards.agent.rules import Surroundings, forward_table
from apps.wan.lan.agent.connection_helpers.part import HelpersPart
from apps.wan.shared.agent.part import GatewayState
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.nftables import nft
from tests.bed.network import HERE, add_machines, attach
from tests.bed.traffic import open_socket
from tests.device.in_namespace import in_namespace

PUBLIC, CLIENT, ROUTER, SERVER = "198.51.100.100", "198.51.100.7", "10.1.1.1", "10.1.1.2"
# Kernels with the fix for CVE-2025-68206 work in either order, so this drops what the others would break.
OLDER_KERNEL = """table ip older {
    chain before_nat {
        type filter hook prerouting priority -101
        iifname wan0 ct state new ct status & 0x2000 == 0 drop comment "without IPS_HELPER"
    }
}"""


def sockets_behind(interface, address, router, count):
    """Return TCP sockets of a new host behind an interface of this namespace."""
    machine = f"behind-{interface}"
    add_machines(machine)
    attach(machine, "eth0", f"{address}/24", HERE, interface, router)
    return [open_socket(machine, "tcp", port=None) for _ in range(count)]


def reconcile(**lan):
    state = GatewayState(settings=replace(GatewaySettings(), lan=LanSpec(**lan)))
    asyncio.run(HelpersPart(None, state).reconcile())


@pytest.mark.parametrize(("ports", "target_port", "used"), [((2121, 2121), 21, 2121), ((20, 22), 0, 21)])
@in_namespace
def test_passive_ftp_reaches_a_forwarded_server(ports, target_port, used):
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    control, data = sockets_behind("wan0", CLIENT, PUBLIC, 2)
    listeners = sockets_behind("lan0", SERVER, ROUTER, 2)
    for listener, port in zip(listeners, (21, 200 * 256), strict=True):
        listener.bind((SERVER, port))
        listener.listen()
    forwards = (Forward("files", "tcp", *ports, SERVER, target_port),)
    nft("-f", "-", text=forward_table(forwards, Surroundings({"wan0": ["198.51.100.0/24"]}, [], [], [], [])))
    nft("-f", "-", text=OLDER_KERNEL)
    reconcile(helpers=("ftp",), forwards=forwards)

    control.connect((PUBLIC, used))
    server = listeners[0].accept()[0]

    def reply(line):
        server.sendall(line)
        return control.recv(99)

    assert reply(b"220 ready\r\n") == b"220 ready\r\n"
    assert reply(b"227 Passive (10,1,1,2,200,0)\r\n") == b"227 Passive (198,51,100,100,200,0)\r\n"
    data.connect((PUBLIC, 200 * 256))
    assert listeners[1].accept()[1][0] == CLIENT
    assert reply(b"226 done\r\n") == b"226 done\r\n", "the longer address has shifted the sequence numbers"


@in_namespace
def test_a_helper_that_the_kernel_lacks_is_named_and_the_others_work():
    lan_spec.HELPERS["absent"] = ("tcp", 9)
    with pytest.raises(InvalidInputError, match=r"this kernel has no helper for absent$"):
        reconcile(helpers=("absent", "ftp"))
    assert 'ct helper set "ftp_tcp"' in nft("list", "ruleset")
