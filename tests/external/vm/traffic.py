"""Traffic between the namespaces, and ways to disturb it."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from typing import Final

from tests.external.vm.namespaces import Namespace
from tests.external.vm.network import HQ_HOST, Network
from tests.external.vm.waiting import PATIENCE_S

BLOCK: Final = bytes(1 << 16)


class Download:
    """An endless download from the headquarters' host to the branch's. It moves only while ``read`` is called."""

    def __init__(self, link: socket.socket) -> None:
        self.link = link

    def read(self, size_bytes: int = 200_000) -> None:
        while size_bytes > 0:
            data = self.link.recv(size_bytes)
            assert data, "the download ended"
            size_bytes -= len(data)


@contextlib.contextmanager
def download(network: Network, protocol: int = socket.IPPROTO_TCP) -> Iterator[Download]:
    def serve() -> None:
        with contextlib.suppress(OSError), listener.accept()[0] as link:
            while True:
                link.sendall(BLOCK)

    with network.hqhost.entered():
        listener = socket.socket(proto=protocol)
    with network.host.entered():
        client = socket.socket(proto=protocol)
    with listener, client:
        listener.bind((HQ_HOST, 0))
        listener.listen()
        threading.Thread(target=serve, daemon=True).start()
        client.settimeout(PATIENCE_S)
        client.connect(listener.getsockname())
        yield Download(client)


def sent_bytes(space: Namespace, interface: str) -> int:
    return int(space.run(f"cat /sys/class/net/{interface}/statistics/tx_bytes"))
