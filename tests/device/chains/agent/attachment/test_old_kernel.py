"""Flow offload and offloaded UDP without tcx, and with a packet ring that drops such UDP, as on Linux 6.1."""

import os
import signal
import socket
import struct
from pathlib import Path

import pytest

from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.plane.packet_socket import enlarge_buffers
from tests.bed.bridge import on_one_processor
from tests.bed.inline import DENIED_PORT, OPEN_PORT, ROLE, SERVER, SERVER_6, Box, running_box, socket_to
from tests.device.chains.agent.attachment.inline_chain import FIREWALL, NAT, PUBLIC, machine
from tests.device.chains.agent.rack_chains import chain_of
from tests.device.in_namespace import in_namespace, ip
from tests.support.old_kernel import UDP_SEGMENT, refuse_new_features
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="BPF needs root")]


def tc(commands: str) -> str:
    return run_command(["tc", "-batch", "-"], f"{commands}\n")


def check_offloaded_udp(box: Box, target: str) -> None:
    """Send offloaded and single datagrams in turn. Each must arrive once and in order, and none at a denied port."""
    sender, allowed, denied = (socket_to(host, target) for host in (box.client, box.server, box.server))
    offloaded = [(socket.SOL_UDP, UDP_SEGMENT, struct.pack("=H", 1200))]
    # A veth keeps the order only of what one CPU sends.
    with sender, allowed, denied, on_one_processor():
        allowed.bind(("", OPEN_PORT))
        denied.bind(("", DENIED_PORT))
        enlarge_buffers(allowed)
        sender.sendmsg([bytes(3000)], offloaded, 0, (target, DENIED_PORT))
        expected = []
        for size in (1201, 100, 60_000, 100, 2400, 100):
            data = os.urandom(size)
            sender.sendmsg([data], offloaded, 0, (target, OPEN_PORT))
            expected += [data[start : start + 1200] for start in range(0, size, 1200)]
        assert [allowed.recv(2000) for _ in expected] == expected
        for each in (allowed, denied):
            each.setblocking(False)
            with pytest.raises(BlockingIOError):
                each.recv(2000)


def wait_offloaded(box: Box) -> None:
    known = min(box.samples()["offloaded_bytes"])

    def is_offloaded() -> bool:
        assert box.transfer(SERVER, 3_000_000) == PUBLIC
        return min(box.samples()["offloaded_bytes"]) > known

    wait_until(is_offloaded, "the kernel has forwarded both directions")


@pytest.mark.parametrize("is_router", [False, True], ids=["transparent", "routed"])
@in_namespace
@pytest.mark.long(unless=["routed"])
def test_flows_and_udp_are_offloaded_and_nothing_is_left(tmp_path: Path, is_router: bool) -> None:
    refuse_new_features()
    side = "nfvc-ingress" if is_router else "lan0"
    with running_box(tmp_path, is_router=is_router) as box:
        tc("qdisc add dev lan0 ingress\nfilter add dev lan0 ingress u32 match u32 0 0 classid 1:1")
        before = machine(), tc("qdisc show dev wan0 ingress")
        box.deploy(chain_of(FIREWALL, NAT))
        for target in (SERVER, SERVER_6):
            box.wait_passes(target)
            check_offloaded_udp(box, target)
        wait_offloaded(box)

        box.agent.stop(signal.SIGKILL)
        wait_until(lambda: not box.arrivals(SERVER), "the forwarder has ended")
        assert tc(f"filter show dev {side} ingress").count("nfvportal") == 1
        box.start()
        box.wait_passes()
        assert tc(f"filter show dev {side} ingress").count("nfvportal") == 1

        box.agent.stop(signal.SIGKILL)
        box.agent.want(ROLE, None)
        box.agent.start()
        wait_until(lambda: (machine(), tc("qdisc show dev wan0 ingress")) == before, "all is removed")


@in_namespace
def test_udp_is_segmented_without_flow_offload_and_repaired(tmp_path: Path) -> None:
    refuse_new_features()
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(chain_of(FIREWALL), offloads_flows=False)
        box.wait_passes()
        for damage in ("tc qdisc del dev lan0 clsact", "ip link set nfvc-segment0 down"):
            pair = ip("link show nfvc-segment0").split(":")[0]
            run_command(damage.split())
            wait_until(lambda pair=pair: is_renewed(pair), "the forwarder has repaired it")
            box.wait_passes()
            check_offloaded_udp(box, SERVER)
        assert box.agent.state(ROLE)["flow_offload"] == {"is_active": False, "error": ""}


def is_renewed(old_index: str) -> bool:
    return any(name == "nfvc-segment0" and str(index) != old_index for index, name in socket.if_nameindex())
