"""Frames by ring and burst: what one sends, bundled or not, another reads as it was."""

import mmap
import random
import socket

import pytest

from nfvportal.datapath.plane.bundles import Neighbours, frames_of, hello, is_bundle
from nfvportal.datapath.plane.bursts import FREE_BEFORE, Burst, put_frame, send_frames
from nfvportal.datapath.plane.frame_ring import TO_US, RingSocket, frame_copy, give_back, receive
from nfvportal.datapath.plane.jit.kernels import compiled
from nfvportal.datapath.plane.packet_socket import TAG_TYPE_VALID, TAG_VALID, PacketSocket
from nfvportal.datapath.plane.shared_memory import SharedMemory
from tests.device.in_namespace import in_namespace, ip
from tests.support.fake_ring import SLOT_COUNT, FakeRing
from tests.support.waiting import wait_until

READER, OTHER = bytes.fromhex("020000000001"), bytes.fromhex("020000000002")
ROOM = 2048


@compiled
def put(burst: int, number: int, address: int, size: int) -> None:
    """Let Python put a frame."""
    put_frame(burst, number, address, size)


def sent(frames: list[bytes], readers: dict[bytes, int]) -> list[bytes]:
    """Send frames in one burst; return what comes over the wire."""
    memory, burst = SharedMemory(ROOM * len(frames)), Burst()
    burst.bundle_for(readers)
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 22)
    for number, frame in enumerate(frames):
        at = ROOM * number + FREE_BEFORE
        memory.write(at, frame)
        put(burst.address, number, memory.address + at, len(frame))
    with ours, theirs:
        refused = send_frames(burst.address, ours.fileno(), len(frames))
        assert burst.refused == refused
        ours.shutdown(socket.SHUT_WR)
        found = list(iter(lambda: theirs.recv(4096), b""))
    assert len([one for frame in found for one in opened(frame)]) + refused == len(frames)
    return found


def opened(frame: bytes) -> list[bytes]:
    return frames_of(frame) if is_bundle(frame) else [frame]


@pytest.mark.parametrize("seed", range(5))
def test_bundles_hold_the_frames_to_each_address_in_their_order(seed: int) -> None:
    rng = random.Random(seed)
    frames = [
        rng.choice((READER, READER, OTHER)) + rng.randbytes(rng.choice((33, 60, 90, 400, 1400, 1594)))
        for _ in range(100)
    ]
    found = sent(frames, {bytes(5) + b"\x09": 1614, READER: 1614})
    by_address = sorted(frames, key=lambda frame: frame[:6] != frames[0][:6])
    assert [one for frame in found for one in opened(frame)] == by_address
    assert max(map(len, found)) <= 1614
    assert {frame[:6] for frame in found if is_bundle(frame)} == {READER}
    assert sent(frames, {}) == frames
    ring = FakeRing()
    for frame in found:
        ring.put(frame)
    read = receive(ring.address)
    assert [frame_copy(ring.address, number) for number in range(read)] == by_address


def test_slots_are_given_back_and_used_again() -> None:
    ring, number = FakeRing(), 0
    while number < 3 * SLOT_COUNT:
        frames = [number.to_bytes(60, "big") for number in range(number, number + 300)]
        for frame in frames:
            ring.put(frame)
        while frames:
            count = receive(ring.address)
            assert [frame_copy(ring.address, place) for place in range(count)] == frames[:count]
            give_back(ring.address)
            del frames[:count]
        assert not receive(ring.address)
        number += 300


@pytest.mark.parametrize("page_bytes", [4096, 16_384, 65_536])
@in_namespace
def test_rings_work_with_every_page_size(page_bytes: int, monkeypatch: pytest.MonkeyPatch) -> None:
    if page_bytes < mmap.PAGESIZE:
        pytest.skip("this machine's pages are larger")
    monkeypatch.setattr(mmap, "PAGESIZE", page_bytes)
    for mtu in (1500, 9000, 9254):  # one for each slot size
        ip(f"link set lo mtu {mtu}")
        reader, sender, taken = RingSocket("lo", 0x88B5), PacketSocket("lo", 0), []
        # All blocks, and so also a single one, are whole pages.
        assert len(reader._slots) % (63 * page_bytes) == 0

        def take(reader: RingSocket = reader, taken: list[bytes] = taken) -> int:
            taken += [frame_copy(reader.ring, number) for number in range(receive(reader.ring))]
            give_back(reader.ring)
            return len(taken)

        # More than any ring has slots, so they cross every block's end.
        frames = [bytes(12) + b"\x88\xb5" + number.to_bytes(50) for number in range(4000)]
        for end in range(200, len(frames) + 1, 200):
            for frame in frames[end - 200 : end]:
                sender.send(frame)
            wait_until(lambda end=end: take() == end, "the frames arrive", every_s=0.001)
        assert sorted(taken) == frames


@pytest.mark.parametrize(("mtu", "size_mb"), [(1500, 29), (1600, 29), (2000, 37)])
@in_namespace
def test_a_deep_ring_holds_a_burst_of_16_000_full_frames(mtu: int, size_mb: int) -> None:
    ip(f"link add near mtu {mtu} type veth peer name far mtu {mtu}")
    for end in ("near", "far"):
        ip(f"link set {end} up")
    reader, sender, taken = RingSocket("near", is_deep=True), PacketSocket("far", 0), []
    assert round(len(reader._slots) / 1e6) == size_mb
    frame = READER + OTHER + b"\x88\xb5" + random.Random(mtu).randbytes(mtu)
    for _ in range(16_000):
        sender.send(frame)

    def take() -> int:
        while count := receive(reader.ring):
            taken.extend(frame_copy(reader.ring, number) for number in range(count))
            give_back(reader.ring)
        return taken.count(frame)

    wait_until(lambda: take() == 16_000, "all frames arrive whole")


@in_namespace
def test_a_deep_ring_reads_frames_that_a_later_mtu_allows() -> None:
    ip("link add near type veth peer name far mtu 2000")
    ip("link set near mtu 1500")
    for end in ("near", "far"):
        ip(f"link set {end} addrgenmode none")
        ip(f"link set {end} up")
    reader, frame = RingSocket("near", is_deep=True), READER + OTHER + b"\x88\xb5" + bytes(range(200)) * 10
    assert not reader.is_outgrown
    ip("link set near mtu 2000")
    assert reader.is_outgrown
    assert not RingSocket("near", is_deep=True).is_outgrown
    PacketSocket("far", 0).send(frame)
    wait_until(lambda: receive(reader.ring), "the frame arrives")
    assert reader.long_frame(0) == [frame]
    ip("link delete near")
    assert not reader.is_outgrown


def test_tags_are_put_back() -> None:
    ring, frame = FakeRing(has_bundles=False), bytes(range(60))
    ring.put(frame, TAG_VALID, 7)
    ring.put(frame, TAG_VALID | TAG_TYPE_VALID, 7, 0x88A8)
    ring.put(frame, TO_US)
    assert receive(ring.address) == 3
    tagged = [frame[:12] + tag + frame[12:] for tag in (b"\x81\x00\x00\x07", b"\x88\xa8\x00\x07", b"")]
    assert [frame_copy(ring.address, number) for number in range(3)] == tagged


def test_broken_bundles_are_read_as_far_as_they_hold() -> None:
    rng, whole = random.Random(7), max(sent([READER + bytes(94)] * 9, {READER: 1614}), key=len)
    for _ in range(300):
        ring, broken = FakeRing(), bytearray(whole)
        for _ in range(rng.randrange(4)):
            broken[rng.randrange(18, len(broken))] = rng.randrange(256)
        ring.put(bytes(broken[: rng.randrange(15, len(broken) + 1)]))
        assert sum(len(frame_copy(ring.address, number)) for number in range(receive(ring.address))) <= len(
            whole
        )


def test_neighbours_get_bundles_as_long_as_they_ask_for_them() -> None:
    known, greeting = Neighbours(), hello(OTHER, READER, 0x894F, 2014)
    assert is_bundle(greeting)
    ring = FakeRing()
    ring.put(greeting)
    assert receive(ring.address) == 1, "who learns from it must see it"
    known.hear(greeting, 10.0)
    assert known.readers(12.0) == {READER: 2014}
    assert not known.readers(14.0)
