"""The BPF programs and the packet ring, without an agent or compiled loops: quick enough for an emulated machine."""

import ctypes
import os
import socket
import struct
import time
from contextlib import closing

import pytest

from apps.chains.agent.classifier.fast.kernel_entries import FIRST_LEASE, KernelEntry
from apps.chains.agent.classifier.offload.kernel import KernelFlows, key_of
from apps.chains.agent.classifier.offload.segmenter import ring_takes_offloaded_udp
from nfvportal.datapath.linux import bpf_code
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.plane.frame_ring import SLOT_BYTES, TO_US, RingSocket
from tests.bed.inline import socket_to
from tests.bed.network import HERE, add_machines, at, wire
from tests.device.in_namespace import in_namespace, ip
from tests.support.old_kernel import UDP_SEGMENT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="BPF needs root")
PORT, SEGMENT_BYTES = 7000, 1200
# Interface -> the number in its host's addresses. The machine itself is 3.
HOSTS = {"lan0": 1, "wan0": 2}
ADDRESSES = {socket.AF_INET: ("10.0.0.{}", "/24"), socket.AF_INET6: ("2001:db8::{}", "/64 nodad")}


class Bed:
    """A client on ``lan0``, and a server on ``wan0``. Nothing forwards between them but offloaded flows."""

    def __init__(self, family: int) -> None:
        self._family = family
        self._hosts = {1: "client", 2: "server", 3: HERE}
        add_machines("client", "server")
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})  # a veth keeps the order of one CPU only
        for name, number in HOSTS.items():
            host = self._hosts[number]
            wire(HERE, name, host, "eth0")
            with at(host):
                self._configure("eth0", number)
        self._configure("lan0", 3)
        wait_until(lambda: "state UP" in ip("link show wan0"), "wan0 carries frames")
        self.sides = [RingSocket(name, is_promiscuous=True) for name in HOSTS]
        self._client, self._slot = self.socket_of(1), 0

    def _configure(self, name: str, number: int) -> None:
        address, suffix = ADDRESSES[self._family]
        lines = [
            f"link set {name} address 02:00:00:00:00:0{number} up",
            f"address add {address.format(number)}{suffix} dev {name}",
            *(
                f"neighbour add {address.format(n)} lladdr 02:00:00:00:00:0{n} dev {name}"
                for n in {1, 2, 3} - {number}
            ),
        ]
        run_command(["ip", "-batch", "-"], "\n".join(lines))
        wait_until(lambda: "state UP" in ip(f"link show {name}"), f"{name} carries frames")

    def socket_of(self, number: int, port: int = PORT) -> socket.socket:
        made = socket_to(self._hosts[number], ADDRESSES[self._family][0])
        made.bind(("", port))
        return made

    def send(self, size_bytes: int, to: int = 2) -> list[bytes]:
        """Send with ``UDP_SEGMENT``; return the datagrams."""
        data, option = os.urandom(size_bytes), (socket.SOL_UDP, UDP_SEGMENT, struct.pack("=H", SEGMENT_BYTES))
        self._client.sendmsg([data], [option], 0, (ADDRESSES[self._family][0].format(to), PORT))
        return [data[start : start + SEGMENT_BYTES] for start in range(0, size_bytes, SEGMENT_BYTES)]

    def frames(self, last: bytes) -> list[bytes]:
        """Return the client's frames in the ring of ``lan0``, up to the one that ends with this payload."""
        ring, found = self.sides[0], []
        while not found or not found[-1].endswith(last):
            wait_until(lambda: ring._slots[self._slot * SLOT_BYTES] & TO_US, "a frame arrives")
            found += [frame for frame in ring.long_frame(self._slot) if frame[0] == 2]
            self._slot += 1
        return found

    def payloads(self, last: bytes) -> list[bytes]:
        return [frame[42 if self._family == socket.AF_INET else 62 :] for frame in self.frames(last)]


def programs(bed: Bed, *, is_segmenting: bool) -> closing[KernelFlows]:
    return closing(KernelFlows(bed.sides, is_segmenting=is_segmenting))


@in_namespace
def test_the_check_tells_whether_the_ring_drops_offloaded_udp() -> None:
    bed = Bed(socket.AF_INET)
    offloaded, single = bed.send(3000), bed.send(100)
    assert bed.payloads(single[0]) == offloaded * ring_takes_offloaded_udp() + single


@pytest.mark.parametrize("family", ADDRESSES, ids=["IPv4", "IPv6"])
@in_namespace
def test_the_ring_and_the_machine_get_each_datagram_once_and_in_order(family: int) -> None:
    bed = Bed(family)
    with programs(bed, is_segmenting=True), bed.socket_of(3) as own:
        for to in (2, 3):
            sent = [one for size in (100, 1201, 100, 30_000, 100) for one in bed.send(size, to)]
            assert bed.payloads(sent[-1]) == sent
        sent += bed.send(1, 3)
        assert [own.recv(2000) for _ in sent] == sent


@pytest.mark.parametrize("family", ADDRESSES, ids=["IPv4", "IPv6"])
@pytest.mark.parametrize("has_barriers", [False, True], ids=["plain", "barriers of Arm"])
@in_namespace
def test_a_flow_is_rewritten_and_forwarded_only_during_its_lease(family: int, has_barriers: bool) -> None:
    bpf_code._REORDERS_LOADS |= has_barriers
    bed = Bed(family)
    with (
        programs(bed, is_segmenting=not ring_takes_offloaded_udp()) as kernel,
        bed.socket_of(2, PORT + 1) as server,
    ):
        (frame,) = bed.frames(bed.send(100)[0])
        entry = kernel.entry_at(kernel.add(key_of(0, frame), FIRST_LEASE, 1))
        port_at = len(frame) - 100 - 6
        addresses = frame[port_at - 2 - (8 if family == socket.AF_INET else 32) : port_at]
        (port_sum,) = struct.unpack("=H", (1).to_bytes(2))
        action = struct.pack(
            "=4I36s6s", 0, port_sum, port_at + 4, 0x20, addresses + (PORT + 1).to_bytes(2), frame[:6]
        )
        ctypes.memmove(entry + KernelEntry.action, action, len(action))
        word = ctypes.c_int64.from_address
        word(entry + KernelEntry.is_active).value = 1
        word(kernel.clocks).value = word(kernel.clocks + 8 * FIRST_LEASE).value = time.monotonic_ns() + 10**13
        sent = bed.send(100) + bed.send(5000)
        assert [server.recv(2000) for _ in sent] == sent
        assert word(entry + KernelEntry.packets).value == len(sent)

        kernel.end_leases()
        sent = bed.send(5000)
        assert bed.payloads(sent[-1]) == sent
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.recv(2000)
