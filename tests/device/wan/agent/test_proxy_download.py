"""One plain TCP download between two gateways. It needs no punctual probes, so an emulated CPU runs it too."""

import socket
import threading
from contextlib import ExitStack

import pytest

from tests.bed.network import on
from tests.bed.offline import OfflineAgent
from tests.bed.offline_wan import add_direct_wan, received_bytes, with_constants
from tests.bed.traffic import connection
from tests.bed.wan_specs import ROLE
from tests.device.in_namespace import in_namespace
from tests.device.wan.agent.proxy_specs import BRANCH, HUB
from tests.support.waiting import wait_until

SERVER = ("10.2.0.10", 80)
SIZE = 2_000_000
PORTS = ("wan1", "wan2")
# An emulated CPU needs seconds for a pass. That, or real-time priority, would leave the proxy too little time.
GENTLE = (
    "setpriv",
    "--bounding-set=-sys_nice",
    *with_constants({"apps.wan.gateway.agent.role.RECONCILE_EVERY_S": 60}),
)


def download(sender: socket.socket, receiver: socket.socket) -> list[int]:
    """Transfer ``SIZE`` bytes, and return what each link has carried meanwhile."""
    before = received_bytes(PORTS)
    sending = threading.Thread(target=sender.sendall, args=(bytes(SIZE),))
    sending.start()
    with receiver.makefile("rb") as data:
        assert len(data.read(SIZE)) == SIZE
    sending.join()
    return [now - then for now, then in zip(received_bytes(PORTS), before, strict=True)]


@in_namespace
def test_a_download_uses_both_links_and_a_reset_reaches_the_client(tmp_path) -> None:
    add_direct_wan("rate 8mbit burst 64k latency 50ms")
    with ExitStack() as stack:
        for side, spec in (("b", HUB), ("a", BRANCH)):
            agent = stack.enter_context(OfflineAgent(side, tmp_path / side, f"{side}-gw"))
            agent.want(ROLE, spec)
            agent.start("--roles", ROLE, under=GENTLE)
        wait_until(
            lambda: "127.78." in on("a-gw", "ss -Htln"), "the proxy listens", every_s=0.2, within_s=600
        )
        receiver, sender = stack.enter_context(connection("host", "server", *SERVER))
        assert sender.getpeername() == receiver.getsockname()
        wait_until(lambda: min(download(sender, receiver)) > SIZE / 20, "both links carry a part")
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, bytes([1, 0, 0, 0, 0, 0, 0, 0]))
        sender.close()
        with pytest.raises(ConnectionResetError):
            receiver.recv(1)
