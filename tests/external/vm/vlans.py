"""Hosts on the access ports of a VLAN switch. The kernel of a build machine may have no VLANs, so a thread tags."""

import contextlib
import fcntl
import os
import select
import socket
import struct
import threading
from collections.abc import Iterator
from typing import Final

from tests.external.vm.namespaces import Namespace
from tests.external.vm.network import Network

TUNSETIFF, TAP_WITHOUT_HEADER = 0x400454CA, 0x1002
ADDRESSES_BYTES: Final = 12


class Host:
    """A namespace as ``tests/support/shop.py`` uses it."""

    def __init__(self, space: Namespace) -> None:
        self.space = space
        self.run = space.run

    def socket(self, kind: int) -> socket.socket:
        with self.space.entered():
            return socket.socket(type=kind)


@contextlib.contextmanager
def _tap(space: Namespace, name: str) -> Iterator[int]:
    with space.entered():
        tap = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH", name.encode(), TAP_WITHOUT_HEADER))
    space.run(f"ip link set {name} up")
    try:
        yield tap
    finally:
        os.close(tap)


@contextlib.contextmanager
def host_in_vlan(network: Network, name: str, vlan: int) -> Iterator[Host]:
    """Add a host whose frames reach the gateway's LAN port with a tag."""
    tag, is_over = struct.pack("!HH", 0x8100, vlan), threading.Event()

    def switch() -> None:
        while not is_over.is_set():
            for port in select.select([access, trunk], [], [], 0.2)[0]:
                frame = os.read(port, 2000)
                addresses, rest = frame[:ADDRESSES_BYTES], frame[ADDRESSES_BYTES:]
                if port == access:
                    os.write(trunk, addresses + tag + rest)
                elif rest.startswith(tag):
                    os.write(access, addresses + rest.removeprefix(tag))

    space = network.add_namespace(name)
    with _tap(space, "eth0") as access, _tap(network.cables, f"vlan{vlan}") as trunk:
        network.cables.run(f"ip link set vlan{vlan} master lan")
        thread = threading.Thread(target=switch)
        thread.start()
        try:
            yield Host(space)
        finally:
            is_over.set()
            thread.join()
