"""A WAN gateway's Block, for a host behind a chain's NAT."""

import asyncio
import os
import select

import pytest

from apps.wan.gateway.agent.role import Gateway
from tests.bed.inline import ROUTER, SERVER, running_box, socket_to
from tests.bed.network import ip
from tests.device.chains.agent.attachment.inline_chain import NAT, PUBLIC
from tests.device.chains.agent.attachment.offloading import needs_bpf
from tests.device.chains.agent.foreign_bed import with_tool
from tests.device.chains.agent.rack_chains import chain_of
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import Context

MAC, BURST_COUNT = "02:00:00:00:03:10", 300


def passes(sender, receiver):
    """Send a burst, and return whether any of it arrives."""
    payload = os.urandom(1000)  # the rest of an earlier burst may still arrive
    for _ in range(BURST_COUNT):
        sender.send(payload)
    arrived = []
    while select.select([receiver], [], [], 0.05 if payload in arrived else 0.5)[0]:
        arrived.append(receiver.recv(1000))
    return payload in arrived


@with_tool("nft")
@pytest.mark.parametrize("offloads_flows", [False, pytest.param(True, marks=needs_bpf)])
@pytest.mark.long(unless=["True"])
def test_a_block_ends_a_translated_stream_in_both_directions(tmp_path, offloads_flows):
    async def block():
        context = Context()
        context.state_dir = tmp_path / "gateway"
        context.state_dir.mkdir()
        gateway = Gateway(context)
        try:
            await gateway.apply({"pairs": [], "lan": {"blocked_hosts": ["02:00:00:00:03:77"]}})
            wait_until(is_flowing, "the stream runs")
            await gateway.apply({"pairs": [], "lan": {"blocked_hosts": [MAC]}})
            assert (passes(server, client), passes(client, server)) == (False, False)
            box.transfer(ROUTER, 1000)
            await gateway.apply({"pairs": []})
            wait_until(lambda: passes(client, server) and passes(server, client), "the stream runs again")
        finally:
            await gateway.withdraw()
            await gateway.close()

    def is_flowing():
        has_passed = passes(client, server) and passes(server, client)
        return has_passed and (not offloads_flows or all(box.samples()["offloaded_flows"]))

    with running_box(tmp_path, is_router=True) as box:
        ip(box.client, f"link set eth0 address {MAC}")
        box.deploy(chain_of(NAT), offloads_flows=offloads_flows)
        box.wait_passes()
        with socket_to(box.client, SERVER) as client, socket_to(box.server, SERVER) as server:
            server.bind((SERVER, 0))
            client.connect(server.getsockname())
            client.send(b"x")
            server.connect(server.recvfrom(1)[1])
            assert server.getpeername()[0] == PUBLIC
            asyncio.run(block())
