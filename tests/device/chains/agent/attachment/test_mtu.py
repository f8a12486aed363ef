"""A running classifier follows the MTU of its interfaces."""

import random
from dataclasses import replace
from pathlib import Path

import pytest

from nfvportal.datapath.linux.commands import run_command
from tests.bed.inline import SERVER, SERVER_6, running_box, set_fabric_mtu
from tests.bed.network import HERE, at, ip
from tests.device.chains.agent.attachment.offloading import FIREWALL, FLOWS
from tests.device.chains.agent.attachment.wire import Wire
from tests.device.chains.agent.rack_chains import chain_of
from tests.device.in_namespace import in_namespace
from tests.support.waiting import wait_until


def ring_sizes_mb(pid: int) -> list[int]:
    lines = Path(f"/proc/{pid}/maps").read_text().splitlines()
    ranges = (line.split()[0].split("-") for line in lines if "socket:" in line)
    return sorted(round((int(end, 16) - int(start, 16)) / 1e6) for start, end in ranges)


@in_namespace
def test_rings_are_replaced_when_the_mtu_outgrows_their_slots(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(chain := chain_of(FIREWALL), waits_for_samples=False)
        box.wait_passes()
        pid = box.forwarder_pid()
        assert ring_sizes_mb(pid) == [6, 29, 29]

        for host, name, sizes_mb in ((box.client, "lan0", [6, 29, 37]), (box.server, "wan0", [6, 37, 37])):
            ip(HERE, f"link set {name} mtu 2000")
            ip(host, "link set eth0 mtu 2000")
            wait_until(
                lambda sizes_mb=sizes_mb: ring_sizes_mb(pid) == sizes_mb, "only the new ring is mapped"
            )

        # The role also reopens the interfaces, at its next repair or spec, which can cost a frame. It has finished
        # one spec when the following one is active.
        for _ in range(2):
            box.deploy(chain, waits_for_samples=False)
        box.wait_passes()
        wire, rng = Wire(box, chain), random.Random(1)
        for size_bytes in range(1500, 1961, 20):
            wire.send(parts := replace(FLOWS[0], payload=rng.randbytes(size_bytes)))
            reply = wire.reply_to(parts)
            wire.check()
            wire.send(reply, side=1)
            wire.check()
        assert not box.arrivals(SERVER, 23), "the firewall still applies"
        assert box.forwarder_pid() == pid


@pytest.mark.parametrize(("is_router", "mtu"), [(False, 9000), (True, 9000), (True, 1800)])
@in_namespace
@pytest.mark.long(unless=["1800"])
def test_hosts_with_jumbo_frames_learn_the_mtu_of_the_fabric(tmp_path, is_router, mtu):
    with running_box(tmp_path, is_router=is_router) as box:
        set_fabric_mtu(1600)
        for host, name in ((box.client, "lan0"), (box.server, "wan0")):
            ip(HERE, f"link set {name} mtu {mtu}")
            ip(host, f"link set eth0 mtu {mtu}")
        box.deploy(chain_of(("ids", "ids", {"signatures": [{"name": "marker", "pattern": "no-such-text"}]})))
        box.wait_passes()
        for target in (SERVER, SERVER_6):
            box.transfer(target, 1_000_000)
            with at(box.client):
                assert " mtu 1562" in run_command(["ip", "route", "get", target])
