"""One direction of the link model, with names instead of frames."""

from ctypes import c_int32
from typing import Generic, TypeVar

from nfvportal.lab.link_model import (
    NONE,
    Direction,
    Slot,
    arrived,
    next_at_s,
    offer,
    open_direction,
    put_free,
    reshape,
    take_free,
)
from nfvportal.lab.topology import LinkShape

Frame = TypeVar("Frame")


class LinkDirection(Generic[Frame]):
    """A direction that opens at 0 s."""

    def __init__(self, shape: LinkShape, seed: int = 0, slot_count: int = 256) -> None:
        self.state = Direction()
        self._slots = (Slot * slot_count)()
        self._frames: dict[int, Frame] = {}
        times_ms = shape.trace[0] if shape.trace else (0,)
        self._times_ms = (c_int32 * len(times_ms))(*times_ms)
        open_direction(self.state, 0, slot_count, seed, 0.0)
        self.reshape(shape, 0.0)

    def reshape(self, shape: LinkShape, now_s: float) -> None:
        self._shape = shape
        self.block(bool(self.state.is_blocked), now_s)

    def block(self, is_blocked: bool, now_s: float) -> None:
        reshape(self.state, self._slots, self._times_ms, self._shape, is_blocked, now_s)

    def offer(self, now_s: float, size_bytes: int, is_priority: bool, frame: Frame) -> bool:
        slot = take_free(self.state, self._slots)
        assert slot != NONE
        self._slots[slot].size_bytes = size_bytes
        self._frames[slot] = frame
        return offer(self.state, self._slots, self._times_ms, now_s, slot, is_priority)

    def deliver(self, now_s: float) -> list[Frame]:
        frames = []
        while (slot := arrived(self.state, self._slots, self._times_ms, now_s)) != NONE:
            frames.append(self._frames[slot])
            put_free(self.state, self._slots, slot)
        return frames

    def next_at_s(self) -> float:
        return float(next_at_s(self.state, self._slots))
