"""One plain TCP download between two gateways. It needs no punctual probes, so an emulated CPU runs it too."""

import asyncio
import contextlib
import os
import socket
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from apps.wan.agent.proxy import part
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import Netlink
from tests.device.in_namespace import in_namespace
from tests.device.wan.agent.proxy_specs import BRANCH, HUB, at, without_realtime
from tests.device.wan.agent.tunnel_bed import elsewhere, inside
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.wan.agent.specs import GATEWAY, own_gateway

SERVER = ("10.2.0.10", 80)
SIZE = 2_000_000


@without_realtime()
def serve(spec: dict[str, Any], wait: Callable[[], object]) -> None:
    async def live() -> None:
        async with own_gateway() as gateway:
            with contextlib.suppress(InvalidInputError):  # the proxy has not started yet
                await gateway.apply(spec)
            await asyncio.to_thread(wait)

    # An emulated CPU needs seconds for a pass, which would leave the proxy too little time for its handshakes.
    part.GRACE_S.update(peer=0, process=0)
    with patch("apps.wan.agent.gateway.RECONCILE_EVERY_S", 60):
        asyncio.run(live())


def wire_up(branch: int, hub: int, client: int) -> None:
    """Connect the client's namespace to ours, which is the server's."""
    for link in GATEWAY["links"]:
        name = link["interface"]
        inside(branch, f"ip link add {name} up type veth peer name {name} netns {hub}")
        inside(branch, f"ip address add {link['local']}/30 dev {name}")
        inside(hub, f"ip link set {name} up", f"ip address add {link['peer']}/30 dev {name}")
        inside(hub, f"tc qdisc add dev {name} root tbf rate 8mbit burst 64k latency 50ms")
    for gateway, host, networks in ((branch, client, ("10.1.1", "10.1.2")), (hub, os.getpid(), ("10.2.0",))):
        inside(gateway, "ip link set lo up", f"ip link add lan0 up type veth peer name eth0 netns {host}")
        inside(gateway, *(f"ip address add {network}.1/24 dev lan0" for network in networks))
        inside(host, "ip link set eth0 up", f"ip address add {networks[0]}.10/24 dev eth0")
        inside(host, f"ip route add default via {networks[0]}.1")


def received_bytes(branch: int) -> list[int]:
    with at(branch), Netlink() as kernel:
        return [kernel.counters()[link["interface"]].rx_bytes for link in GATEWAY["links"]]


def download(sender: socket.socket, receiver: socket.socket, branch: int) -> list[int]:
    """Transfer ``SIZE`` bytes, and return what each link has carried meanwhile."""
    before = received_bytes(branch)
    sending = threading.Thread(target=sender.sendall, args=(bytes(SIZE),))
    sending.start()
    with receiver.makefile("rb") as data:
        assert len(data.read(SIZE)) == SIZE
    sending.join()
    return [now - then for now, then in zip(received_bytes(branch), before, strict=True)]


@in_namespace
def test_a_download_uses_both_links_and_a_reset_reaches_the_client() -> None:
    with (
        elsewhere(partial(serve, HUB)) as (hub, start_hub),
        elsewhere(partial(serve, BRANCH)) as (branch, start_branch),
        elsewhere(lambda wait: wait()) as (client, start_client),
    ):
        wire_up(branch, hub, client)
        for start in (start_hub, start_branch, start_client):
            start()
        sockets, listener = Path(f"/proc/{branch}/net/tcp"), " 00004E7F:12B1 "  # 127.78.0.0:4785
        wait_until(
            lambda: listener in sockets.read_text(), "the proxy takes connections", every_s=0.2, within_s=600
        )
        with socket.create_server(SERVER) as server, at(client):
            server.settimeout(PATIENCE_S)
            receiver = socket.create_connection(SERVER, PATIENCE_S)
            sender, seen = server.accept()
        assert seen == receiver.getsockname()
        wait_until(lambda: min(download(sender, receiver, branch)) > SIZE / 20, "both links carry a part")
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, bytes([1, 0, 0, 0, 0, 0, 0, 0]))
        sender.close()
        with pytest.raises(ConnectionResetError):
            receiver.recv(1)
