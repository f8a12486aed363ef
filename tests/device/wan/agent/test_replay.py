"""What left by a link is kept, and sent again over another one: against a real kernel."""

import random
import socket
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Address
from typing import Literal

import pytest

from apps.wan.pairs.agent.links import hedger, replay_ring, replayer
from apps.wan.pairs.agent.links.hedger import Hedger
from apps.wan.pairs.agent.links.replay_ring import ReplayRing
from apps.wan.pairs.agent.links.replayer import QUEUE_S, Replayer, neighbours
from apps.wan.pairs.engine.hedging import Hedge
from apps.wan.pairs.engine.map_planner import Move
from apps.wan.pairs.engine.packet_repair import as_on_wire
from apps.wan.pairs.engine.unacknowledged import LAYOUTS, data_of
from tests.device.in_namespace import in_namespace, ip
from tests.device.wan.agent.replay_wires import RATE_BPS, UDP, Wire, frame, two_links
from tests.support.waiting import wait_until
from tests.unit.wan.engine.segments import pseudo_header, segment, summed

PEER_MAC = "02:00:00:00:00:02"


@pytest.fixture(autouse=True)
def _patient_rings(monkeypatch: pytest.MonkeyPatch) -> None:
    """A pause of this machine must not make packets too old. Rings stay as small as they can be."""
    monkeypatch.setattr(replay_ring, "KEEP_S", 600.0)
    monkeypatch.setattr(replay_ring, "MAX_BLOCKS", replay_ring.MIN_BLOCKS)
    monkeypatch.setattr(replayer, "LATE_BLOCK_S", 0.5)


def add_wire(name: str, net: str) -> None:
    """Make an interface with a known neighbour; its far end is ``<name>far``."""
    ip(f"link add {name} type veth peer name {name}far")
    ip(f"address add {net}.1/24 dev {name}")
    ip(f"link set {name} up")
    ip(f"link set {name}far up")
    ip(f"neigh add {net}.2 lladdr {PEER_MAC} dev {name}")


def number_of(packet: bytes) -> int:
    return int.from_bytes(packet[20:24])


class FarEnd:
    """Takes what arrives at the other end of a wire."""

    def __init__(self, interface: str) -> None:
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0003))
        self._socket.bind((f"{interface}far", 0x0003))
        self._socket.setblocking(False)
        self.frames: list[bytes] = []

    def take(self) -> list[bytes]:
        while True:
            try:
                data = self._socket.recv(2048)
            except BlockingIOError:
                return self.frames
            if data[12:14] == b"\x08\x00":
                self.frames.append(data)


def has_left(packet: bytes) -> bool:
    return str(IPv4Address(packet[12:16])) in ("10.1.1.10", "0.0.0.1")


def held(ring: ReplayRing, since_s: float) -> list[int]:
    ring.keep()
    return [number_of(packet.data) for packet in ring.sent(since_s, has_left)]


@in_namespace
def test_a_ring_keeps_tcp_that_left_and_nothing_else() -> None:
    add_wire("w1", "192.0.2")
    ring, wire, far = ReplayRing("w1", RATE_BPS), Wire("w1"), Wire("w1far")
    started_s = time.time()
    sent = [frame("10.1.1.10", number) for number in range(5)]
    for data in sent:
        wire.send(data)
    wire.send(frame("10.1.1.10", 98, UDP))
    far.send(frame("10.2.0.10", 99))
    wait_until(lambda: held(ring, started_s) == [0, 1, 2, 3, 4], "the kernel hands over the block")
    packets = list(ring.sent(started_s, has_left))
    assert [packet.data for packet in packets] == [data[14:] for data in sent]
    assert started_s <= packets[0].at_s <= packets[-1].at_s <= time.time()
    assert held(ring, packets[3].at_s) == [3, 4]
    ring.close()


@in_namespace
def test_acknowledgements_say_what_is_missing_whenever_it_left() -> None:
    add_wire("w1", "192.0.2")
    ring, ethernet = ReplayRing("w1", RATE_BPS), bytes(12) + b"\x08\x00"
    first, second = segment(4, 1, 2, 0, 100), segment(4, 1, 2, 100, 100)
    for name, packet in (("w1", first), ("w1", second), ("w1far", segment(4, 2, 1, 100))):
        Wire(name).send(ethernet + packet)
    wait_until(
        lambda: [packet.data for packet in ring.sent(0, has_left)] == [second], "the first has arrived"
    )
    assert [packet.data for packet in ring.sent(time.time(), has_left)] == [second]


@in_namespace
def test_what_another_branch_acknowledges_says_nothing_of_this_one() -> None:
    add_wire("w1", "192.0.2")
    ring, ethernet, lost = ReplayRing("w1", RATE_BPS), bytes(12) + b"\x08\x00", segment(4, 1, 2, 0, 100)
    for packet in (lost, segment(4, 1, 3, 0, 100)):
        Wire("w1").send(ethernet + packet)
    for packet in (segment(4, 3, 1, 100), segment(4, 2, 1, 0)):
        Wire("w1far").send(ethernet + packet)
    (found,) = wait_until(lambda: ring.sent(time.time(), lambda data: data[19] == 2), "it is missed")
    assert found.data == lost


@in_namespace
def test_a_ring_forgets_and_goes_on() -> None:
    add_wire("w1", "192.0.2")
    ring, wire = ReplayRing("w1", RATE_BPS), Wire("w1")
    wire.send(frame("10.1.1.10", 1))
    wait_until(lambda: held(ring, 0.0) == [1], "it is kept")
    replay_ring.KEEP_S = 0.0
    wait_until(lambda: held(ring, 0.0) == [], "it is forgotten")
    # Far more than fits, with nobody looking: the kernel stops when the ring is full, and starts again.
    for number in range(10_000):
        wire.send(frame("10.1.1.10", number, size=1400))
    wait_until(lambda: held(ring, 0.0) == [], "the full ring is given back")
    replay_ring.KEEP_S = 600.0
    wire.send(frame("10.1.1.10", 7))
    wait_until(lambda: held(ring, 0.0) == [7], "it keeps again")
    ring.close()


def on_two_wires(body: Callable[[Replayer, Wire, FarEnd], None]) -> None:
    add_wire("w1", "192.0.2")
    add_wire("w2", "198.51.100")
    spec, running = two_links(), Replayer()
    running.start()
    running.reconcile([spec])
    wait_until(lambda: len(running._rings) == 2, "the rings are there")
    try:
        body(running, Wire("w1"), FarEnd("w2"))
    finally:
        running.stop()


@in_namespace
def test_what_moved_is_sent_again_in_order_to_the_new_neighbour() -> None:
    def body(running: Replayer, wire: Wire, far: FarEnd) -> None:
        replay = partial(running.replay, two_links())
        wire.send(frame("10.1.1.10", 1))
        sent_s = time.time()
        wait_until(lambda: time.time() - sent_s > 2 * QUEUE_S, "the first frame is old")
        since_s = time.time()
        for number in range(10, 30):
            wire.send(frame(f"10.1.{number % 2 + 1}.10", number))
        # The last frames are still in the block that the kernel fills.
        replay("one", (Move(1, "one", "two"),), since_s)
        wanted = [number for number in range(10, 30) if number % 2 == 0]
        wait_until(lambda: [number_of(data[14:]) for data in far.take()] == wanted, "they arrive")
        assert {data[:6].hex(":") for data in far.frames} == {PEER_MAC}

    on_two_wires(body)


@in_namespace
def test_moves_of_other_links_or_to_unknown_ones_replay_nothing() -> None:
    def body(running: Replayer, wire: Wire, far: FarEnd) -> None:
        replay = partial(running.replay, two_links())
        since_s = time.time()
        wire.send(frame("10.1.1.10", 1))
        replay("one", (Move(1, "two", "one"), Move(2, "one", "elsewhere")), since_s)
        wire.send(frame("10.1.2.10", 2))
        replay("one", (Move(2, "one", "two"),), since_s)
        wait_until(lambda: [number_of(data[14:]) for data in far.take()] == [2], "only the asked one arrives")

    on_two_wires(body)


@pytest.mark.parametrize("address", ["127.0.0.1", "::1"])
@in_namespace
def test_what_the_kernel_leaves_to_the_network_card_can_be_sent_again(address: str) -> None:
    ip("link set lo up")
    ring, payload = ReplayRing("lo", RATE_BPS), random.Random(1).randbytes(9_001)
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with (
        socket.create_server((address, 5001), family=family),
        socket.create_connection((address, 5001)) as client,
    ):
        client.sendall(payload)
        (left,) = wait_until(
            lambda: {data for _, data, is_whole in ring.unread() if is_whole and data_of(data)}, "it is kept"
        )
    pieces, at = as_on_wire(left), LAYOUTS[left[0] >> 4][0]
    assert len(left) > len(payload) > 7 * max(map(len, pieces))
    assert {summed(pseudo_header(piece) + piece[at:]) for piece in pieces} == {0xFFFF}
    assert b"".join(piece[len(left) - len(payload) :] for piece in pieces) == payload


class Hedged:
    """Two wires; what virtual subnet 1 sends by the first is hedged by the second, with a second of patience."""

    def __init__(self, side: Literal["a", "b"]) -> None:
        add_wire("w1", "192.0.2")
        add_wire("w2", "198.51.100")
        self.hedger, self._rings = Hedger(), {name: ReplayRing(name, RATE_BPS) for name in ("w1", "w2")}
        self.hedger.reconcile(replace(two_links(), side=side), {(1, "one"): Hedge("two", 10**12, 1.0)})

    def cross(self, wire: str, packet: bytes) -> None:
        Wire(wire).send(bytes(12) + b"\x08\x00" + packet)
        wait_until(
            lambda: packet[:40] in [head[:40] for head in self._rings[wire[:2]].newest()], "it is kept"
        )

    def copies(self, after_s: float = 1.0) -> list[tuple[bytes, str]]:
        return [
            (packet, link.name) for packet, link in self.hedger.overdue(self._rings, time.time() + after_s)
        ]


HOST, OTHER_HOST, SERVER = (int(IPv4Address(each)) for each in ("10.1.1.10", "10.1.2.10", "10.2.0.10"))


@pytest.mark.parametrize("side", ["a", "b"])
@in_namespace
def test_only_a_hedged_subnets_data_is_copied_unless_any_link_acknowledges_it(
    side: Literal["a", "b"],
) -> None:
    bed = Hedged(side)
    (source, target), others = (
        ((host, SERVER) if side == "a" else (SERVER, host)) for host in (HOST, OTHER_HOST)
    )
    sent = [segment(4, source, target, first, 100) for first in (0, 100, 200)]
    for packet in (*sent, segment(4, others[0], others[1], 0, 100)):
        bed.cross("w1", packet)
    bed.cross("w1far", segment(4, target, source, 100))
    bed.cross("w2far", segment(4, target, source, 200))
    assert bed.copies() == [(sent[2], "two")]


@in_namespace
def test_a_gateway_that_has_too_many_packets_to_read_rests_and_goes_on() -> None:
    hedger.MAX_PACKETS_PER_S = 2
    bed = Hedged("a")
    for first in (0, 100, 200):
        bed.cross("w1", segment(4, HOST, SERVER, first, 100))
    assert (bed.copies(-hedger.REST_S), bed.hedger.is_resting) == ([], True)
    bed.cross("w1", later := segment(4, HOST, SERVER, 300, 100))
    assert (bed.copies(), bed.hedger.is_resting) == ([(later, "two")], False)


@in_namespace
def test_an_order_that_fails_does_not_end_the_replays() -> None:
    def body(running: Replayer, wire: Wire, far: FarEnd) -> None:
        running.hedge(two_links(), {(9, "one"): Hedge("two", RATE_BPS, 1.0)})
        since_s = time.time()
        wire.send(frame("10.1.1.10", 1))
        running.replay(two_links(), "one", (Move(1, "one", "two"),), since_s)
        wait_until(far.take, "it arrives")

    on_two_wires(body)


def test_the_neighbour_table_is_read_and_incomplete_rows_are_left_out() -> None:
    table = (
        "IP address       HW type     Flags       HW address            Mask     Device\n"
        "192.0.2.2        0x1         0x2         02:00:00:00:00:02     *        w1\n"
        "192.0.2.3        0x1         0x0         00:00:00:00:00:00     *        w1\n"
        "broken\n"
    )
    assert neighbours(table) == {("192.0.2.2", "w1"): bytes.fromhex("020000000002")}
