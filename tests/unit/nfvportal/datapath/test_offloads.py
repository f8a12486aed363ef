"""What hosts leave to their interfaces is done as if they had done it themselves, by Python and by compiled loops."""

import random
from itertools import accumulate

import pytest

from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import TCP, UDP
from nfvportal.datapath.plane.frame_ring import frame_copy, give_back, receive
from nfvportal.datapath.plane.offloads import HEADER, NEEDS_CHECKSUM, Offload, finish
from tests.support.fake_ring import FakeRing

ENDS = {4: (b"\x0a\0\0\1", b"\x0a\0\0\2"), 6: (b"\xfd" + bytes(14) + b"\1", b"\xfd" + bytes(14) + b"\2")}
SUM_AT, HEADER_BYTES = {TCP: 16, UDP: 6}, {TCP: 20, UDP: 8}
FIN_PUSH_ACK_REDUCED = 0x99


def frame_of(
    version: int, proto: int, payload: bytes, *, seq: int = 0, ip_id: int = 0, flags: int = 0x10
) -> bytes:
    source, target = ENDS[version]
    return build_frame(
        FrameParts(source, target, proto, payload, 5, 80, seq=seq, ip_id=ip_id, tcp_flags=flags)
    )


@pytest.mark.parametrize("proto", [TCP, UDP], ids=["tcp", "udp"])
@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize("size", [9, 100, 1448, 1449, 5000, 60_001])
def test_a_long_frame_is_what_the_host_would_have_sent(version: int, proto: int, size: int) -> None:
    payload, start = random.Random(size).randbytes(size), 34 if version == 4 else 54
    seq, ip_id, mss = 2**32 - 700, 65_534, 1448
    kind = 5 if proto == UDP else 1 if version == 4 else 4
    long = frame_of(version, proto, payload, seq=seq, ip_id=ip_id, flags=FIN_PUSH_ACK_REDUCED)
    parts = [payload[at : at + mss] for at in range(0, size, mss)]
    places = accumulate(map(len, parts), initial=seq)
    expected = []
    for number, (part, place) in enumerate(zip(parts, places, strict=False)):
        flags = 0x10 | (0x09 if number == len(parts) - 1 else 0) | (0 if number else 0x80)
        expected.append(
            frame_of(version, proto, part, seq=place % 2**32, ip_id=(ip_id + number) % 2**16, flags=flags)
        )
    assert finish(long, Offload(NEEDS_CHECKSUM, kind, 0, mss, start, SUM_AT[proto])) == expected


@pytest.mark.parametrize("proto", [TCP, UDP], ids=["tcp", "udp"])
def test_compiled_loops_write_the_same_checksums(proto: int) -> None:
    rng, ring = random.Random(proto), FakeRing(has_bundles=False, has_offloads=True)
    for _ in range(200):
        version = rng.choice((4, 6))
        start = 34 if version == 4 else 54
        whole = frame_of(version, proto, rng.randbytes(rng.randrange(1500)))
        ends = b"".join(ENDS[version]) + bytes((0, proto)) + (len(whole) - start).to_bytes(2)
        at = start + SUM_AT[proto]
        begun = whole[:at] + (int.from_bytes(ends) % 0xFFFF).to_bytes(2) + whole[at + 2 :]
        left = Offload(NEEDS_CHECKSUM, 0, 0, 0, start, SUM_AT[proto])
        assert finish(begun, left) == [whole]
        ring.put(begun, left=HEADER.pack(*left))
        assert receive(ring.address) == 1
        assert frame_copy(ring.address, 0) == whole
        give_back(ring.address)


def test_what_nobody_knows_how_to_cut_is_told() -> None:
    long = frame_of(4, TCP, bytes(5000))
    for left in (Offload(1, 3, 0, 1448, 34, 6), Offload(1, 1, 0, 0, 34, 16), Offload(1, 1, 0, 9, 6000, 16)):
        assert finish(long, left) == []
    ring = FakeRing(has_bundles=False, has_offloads=True)
    ring.put(long[:1500], left=HEADER.pack(1, 1, 0, 700, 34, 16))
    assert (receive(ring.address), frame_copy(ring.address, 0)) == (1, b"")


def tunnelled(kind, frame, ip_id):
    if kind == "pppoe":
        return frame[:12] + b"\x88\x64\x11\0\0\1" + (len(frame) - 12).to_bytes(2) + b"\0\x21" + frame[14:]
    gre = b"\x80\0" + frame[12:14] + bytes(4) + frame[14:]
    proto, body = {
        "ip-in-ip": (4, frame[14:]),
        "gre": (47, gre[:4] + (-int.from_bytes(gre) % 0xFFFF).to_bytes(2) + gre[6:]),
        "vxlan": (UDP, b"\x08" + bytes(7) + frame),
    }[kind]
    return frame_of(4, proto, body, ip_id=ip_id)


@pytest.mark.parametrize("kind", ["ip-in-ip", "gre", "vxlan", "pppoe"])
@pytest.mark.parametrize("version", [4, 6])
def test_segments_inside_a_tunnel_get_their_own_outer_headers(kind, version):
    payload = random.Random(1).randbytes(2500)
    long = tunnelled(kind, frame_of(version, TCP, payload), 0)
    expected = [
        tunnelled(kind, frame_of(version, TCP, payload[at : at + 1000], seq=at, ip_id=number), number)
        for number, at in enumerate((0, 1000, 2000))
    ]
    assert (
        finish(long, Offload(NEEDS_CHECKSUM, 1 if version == 4 else 4, 0, 1000, len(long) - 2520, 16))
        == expected
    )
