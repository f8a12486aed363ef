"""The loop of a link, as Python and as machine code."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from ctypes import addressof, c_int32, c_uint8

import pytest

from nfvportal.datapath.plane.jit.kernels import kernel_of
from nfvportal.lab.link_model import COUNTERS, Direction, Slot, open_direction, reshape
from nfvportal.lab.relay import Loop
from nfvportal.lab.relay_loop import FRAME_MAX_BYTES, move_frames, new_exchange
from nfvportal.lab.topology import LinkShape

AS_PYTHON = kernel_of(move_frames).py_func
SLOTS = 64
FRAMES = [bytes([number]) * (14 + number) for number in range(40)]
SHAPE = LinkShape(rate_bps=None, delay_ms=0, loss_ratio=0.3, queue_bytes=65_536)


@pytest.fixture(scope="module")
def machine_code() -> Loop:
    """Compiled by the set-up for tests; else now."""
    return kernel_of(move_frames).entry


def waiting(end: socket.socket) -> Iterator[bytes]:
    with suppress(BlockingIOError):
        while True:
            yield end.recv(FRAME_MAX_BYTES)


def passed(*loops: Loop) -> tuple[list[list[bytes]], list[list[int]]]:
    """Send the frames both ways once for each loop, all over one memory; return what came out, and the counters."""
    links, slots, times_ms = (Direction * 2)(), (Slot * (2 * SLOTS))(), (c_int32 * 1)()
    frames = (c_uint8 * (2 * SLOTS * FRAME_MAX_BYTES))()
    for side, link in enumerate(links):
        open_direction(link, side * SLOTS, SLOTS, side, 0.0)
        reshape(link, slots, times_ms, SHAPE, False, 0.0)
    with ExitStack() as stack:
        pairs = [socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET) for _ in range(3)]
        ends = [stack.enter_context(end) for pair in pairs for end in pair]
        host_a, port_a, host_b, port_b, lab, orders = ends
        exchange = new_exchange(addressof(frames), orders.fileno(), port_a.fileno(), port_b.fileno())
        for end in ends:
            end.setblocking(False)
        # Until it is read, the loop comes back after each round.
        lab.send(b"{}")
        out: list[list[bytes]] = [[], []]
        for loop in loops:
            for frame in FRAMES:
                host_a.send(frame)
                host_b.send(frame)
            for _ in range(2):
                assert loop(links, slots, times_ms, times_ms, frames, exchange, addressof(exchange)) == 0
            out[0] += waiting(host_b)
            out[1] += waiting(host_a)
    return out, [[getattr(link, name) for name in COUNTERS] for link in links]


def test_machine_code_does_what_python_does_and_goes_on_where_it_was(machine_code: Loop) -> None:
    expected = passed(AS_PYTHON, AS_PYTHON)
    assert expected[0][0] != expected[0][1], "each direction loses frames of its own"
    assert 0 < len(expected[0][0]) < 2 * len(FRAMES)
    assert passed(AS_PYTHON, machine_code) == expected
    assert passed(machine_code, machine_code) == expected
