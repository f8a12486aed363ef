"""A ring of frames in which a test puts what else the kernel would."""

import struct

from nfvportal.datapath.plane.frame_ring import RECORD_BYTES, SLOT_BYTES, STATUS, TO_US
from nfvportal.datapath.plane.shared_memory import SharedMemory

SLOT_COUNT = 1000
START = 130


class FakeRing:
    """Attributes: ``address``, as ``RingSocket.ring``."""

    def __init__(self, *, has_bundles: bool = True, has_offloads: bool = False) -> None:
        self._record, self._slots = SharedMemory(RECORD_BYTES), SharedMemory(SLOT_BYTES * SLOT_COUNT)
        self.address = self._record.address
        self._record.write(
            0,
            struct.pack("=7q", self._slots.address, SLOT_COUNT, 0, 0, has_bundles, SLOT_BYTES, has_offloads),
        )
        self._next = 0

    def put(
        self, frame: bytes, status: int = 0, tag: int = 0, tag_type: int = 0, left: bytes = bytes(10)
    ) -> None:
        """Put a frame into the next slot, which must be free; ``left``: what is left to do with it."""
        at = self._next % SLOT_COUNT * SLOT_BYTES
        assert not self._slots.read(at, 1)[0] & TO_US, "the loops have not given it back"
        self._slots.write(at + START - len(left), left + frame)
        self._slots.write(at, STATUS.pack(TO_US | status, len(frame), START, tag, tag_type))
        self._slots.write(at + 4, len(frame).to_bytes(4, "little"))
        self._next += 1
