"""Packet headers that the fast path leaves for Python, each with a number. What does not fit is discarded."""

from nfvportal.datapath.plane.jit.kernels import inlined
from nfvportal.datapath.plane.long_frames import HEADERS_MAX
from nfvportal.datapath.plane.memory import load64, store64
from nfvportal.datapath.plane.records import Record, room, word
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import memcpy


class Mail(Record):
    """The rows that wait."""

    count = word()
    capacity = word()
    rows = room(0)


class _Row(Record):
    number = word()
    size = word()
    headers = room(HEADERS_MAX)


@inlined
def post(mailbox: int, number: int, frame: int, size: int) -> None:
    """Add at most ``HEADERS_MAX`` bytes."""
    count = load64(mailbox + Mail.count)
    if count < load64(mailbox + Mail.capacity):
        row = mailbox + Mail.rows + count * _Row.BYTES
        store64(row + _Row.number, number)
        store64(row + _Row.size, size)
        memcpy(row + _Row.headers, frame, size)
        store64(mailbox + Mail.count, count + 1)


class Mailbox:
    """``address``: what ``post`` takes."""

    def __init__(self, capacity: int) -> None:
        self._memory = SharedMemory(Mail.rows + capacity * _Row.BYTES)
        self.address = self._memory.address
        self._memory.set(Mail.capacity, capacity)

    def take(self) -> list[tuple[int, bytes]]:
        """Remove and return everything, oldest first."""
        memory = self._memory
        rows = range(Mail.rows, Mail.rows + memory.take(Mail.count) * _Row.BYTES, _Row.BYTES)
        return [
            (memory.get(at + _Row.number), memory.read(at + _Row.headers, memory.get(at + _Row.size)))
            for at in rows
        ]
