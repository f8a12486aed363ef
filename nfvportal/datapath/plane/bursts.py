"""Frames sent by the burst: one system call for many, by compiled loops.

A burst is memory of this shape (``sendmmsg`` of Linux): ``FRAMES_MAX`` messages, then as many pointers to frames, then
the neighbours that read bundles, addresses and lengths, then how many frames interfaces did not take, then room to
sort. Frames may lie anywhere, with ``FREE_BEFORE`` bytes before them that we may use.
"""

from collections.abc import Mapping
from typing import Final

from nfvportal.datapath.plane.bundles import HEAD_BYTES, MARK
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import load16, load64, store64, store_net16, store_net32
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import memcpy, sendmmsg

FRAMES_MAX: Final = 512
FREE_BEFORE: Final = HEAD_BYTES + 2
_MESSAGE, _POINTER = 64, 16
_POINTERS: Final = FRAMES_MAX * _MESSAGE
_READERS: Final = _POINTERS + FRAMES_MAX * _POINTER
_READERS_MAX: Final = 64
_REFUSED: Final = _READERS + 8 * (_READERS_MAX + 1)
_ASIDE: Final = _REFUSED + 8
_FIRST_AT, _COUNT_AT = 16, 24  # of a message: its pointers
_DONT_WAIT: Final = 0x40
_MAC: Final = 0xFFFFFFFFFFFF


class Burst:
    """Memory for one burst. ``address``: what compiled functions take."""

    def __init__(self) -> None:
        self._memory = SharedMemory(_ASIDE + FRAMES_MAX * _POINTER)
        self.address = self._memory.address

    @property
    def refused(self) -> int:
        """How many frames interfaces did not take so far."""
        return int.from_bytes(self._memory.read(_REFUSED, 8), "little")

    def bundle_for(self, readers: Mapping[bytes, int]) -> None:
        """Bundle what goes to these neighbours, up to their lengths, and nothing else."""
        words = [mac + size_max.to_bytes(2, "little") for mac, size_max in readers.items()]
        self._memory.write(_READERS, b"".join(words[:_READERS_MAX]) + bytes(8))


@inlined
def put_frame(burst: int, number: int, address: int, size: int) -> None:
    """Make a frame, wherever it lies, one of those that ``send_frames`` takes."""
    pointer = burst + _POINTERS + number * _POINTER
    store64(pointer, address)
    store64(pointer + 8, size)


@compiled
def send_frames(burst: int, descriptor: int, count: int) -> int:
    """Put the first frames of a burst on the wire; return how many the interface did not take."""
    if load64(burst + _READERS):
        _sort(burst, count)
    end = burst + _gather(burst, count) * _MESSAGE
    refused, message = 0, burst
    while message < end:
        sent = sendmmsg(descriptor, message, (end - message) // _MESSAGE, _DONT_WAIT)
        if sent <= 0:
            refused += load64(message + _COUNT_AT)
            sent = 1
        message += sent * _MESSAGE
    if refused:
        store64(burst + _REFUSED, load64(burst + _REFUSED) + refused)
    return refused


@inlined
def _sort(burst: int, count: int) -> None:
    """Let frames to one address follow each other, in their order. Complexity: O(frames x addresses)."""
    place, end = burst + _POINTERS, burst + _POINTERS + count * _POINTER
    while place < end:
        target, aside = load64(load64(place)) & _MAC, burst + _ASIDE
        for pointer in range(place, end, _POINTER):
            if load64(load64(pointer)) & _MAC == target:
                to, place = place, place + _POINTER
            else:
                to, aside = aside, aside + _POINTER
            store64(to, load64(pointer))
            store64(to + 8, load64(pointer + 8))
        memcpy(place, burst + _ASIDE, end - place)


@inlined
def _gather(burst: int, count: int) -> int:
    """Make messages of frames, bundles where several follow each other to one reader; return how many."""
    message, target, room = burst - _MESSAGE, 0, 0
    for number in range(count):
        pointer = burst + _POINTERS + number * _POINTER
        frame, size = load64(pointer), load64(pointer + 8)
        if room >= size + 2 and load64(frame) & _MAC == target:
            if load64(message + _COUNT_AT) == 1:
                _begin_bundle(load64(message + _FIRST_AT))
            store_net16(frame - 2, size)
            store64(pointer, frame - 2)
            store64(pointer + 8, size + 2)
            store64(message + _COUNT_AT, load64(message + _COUNT_AT) + 1)
            room -= size + 2
            continue
        message += _MESSAGE
        store64(message + _FIRST_AT, pointer)
        store64(message + _COUNT_AT, 1)
        room = 0
        if load64(burst + _READERS):
            target = load64(frame) & _MAC
            reader = burst + _READERS
            while load64(reader) and load64(reader) & _MAC != target:
                reader += 8
            room = load16(reader + 6) - FREE_BEFORE - size
    return (message - burst) // _MESSAGE + 1


@inlined
def _begin_bundle(pointer: int) -> None:
    """Put a bundle's head before its first frame."""
    frame, size = load64(pointer), load64(pointer + 8)
    head = frame - FREE_BEFORE
    store64(head, load64(frame))
    store64(head + 6, load64(frame + 6))
    store_net32(head + HEAD_BYTES - 4, MARK)
    store_net16(head + HEAD_BYTES, size)
    store64(pointer, head)
    store64(pointer + 8, size + FREE_BEFORE)
