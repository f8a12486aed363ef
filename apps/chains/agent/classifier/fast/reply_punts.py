"""Hands a reply that came out of a path to Python, which builds its frame. It is punted like a frame in ``stacking``.

punt   the route's record, the length of the UDP payload or -1, the original's length, the original, the payload
"""

import struct
from typing import Final, NamedTuple

from apps.chains.agent.classifier.fast.replies import ORIGINAL, ORIGINAL_SIZE, admit_reply
from apps.chains.agent.classifier.fast.routes import REPLIES
from apps.chains.agent.classifier.fast.stand_ins import LONG, PUNTED_BYTES, PUNTED_FLAGS
from apps.chains.agent.fast.exits import REPLY, id_of
from apps.chains.engine.packets.replies import REJECTION, Reply
from apps.chains.engine.plane.shim import FLAGS_AT, HEADER_BYTES, REPLY_LENGTH_AT, REPLY_PAYLOAD_AT
from nfvportal.plane.jit.kernels import compiled
from nfvportal.plane.memory import load8, load64, net16, store64
from nfvportal.plane.shared_memory import SharedMemory
from nfvportal.plane.system_calls import memcpy

_IS_REPLY: Final = 4  # in PUNTED_FLAGS, after the flags of ``stacking``
_HEAD: Final = struct.Struct("=3q")
_HEAD_BYTES: Final = _HEAD.size


class PuntedReply(NamedTuple):
    """A reply, the address of its route's record, and the first bytes of the frame that it replies to."""

    record: int
    original: bytes
    reply: Reply


@compiled
def punt_reply(work: int, record: int, shim: int, size: int, now_us: int) -> None:
    """Punt the reply that a nil carries, unless it is suppressed."""
    body, length = shim + HEADER_BYTES, -1
    if load8(shim + FLAGS_AT) & REPLY:
        length = net16(body + REPLY_LENGTH_AT)
        if HEADER_BYTES + REPLY_PAYLOAD_AT + length > size:
            return
    entry = admit_reply(record + REPLIES, id_of(shim), now_us)
    if not entry:
        return
    punt, kept = work + LONG, load64(entry + ORIGINAL_SIZE)
    store64(punt, record)
    store64(punt + 8, length)
    store64(punt + 16, kept)
    memcpy(punt + _HEAD_BYTES, entry + ORIGINAL, kept)
    memcpy(punt + _HEAD_BYTES + kept, body + REPLY_PAYLOAD_AT, max(length, 0))
    store64(work + PUNTED_BYTES, _HEAD_BYTES + kept + max(length, 0))
    store64(work + PUNTED_FLAGS, _IS_REPLY)


def take_punted_reply(work: SharedMemory) -> PuntedReply | None:
    """Remove and return what was punted, if it is a reply."""
    size, flags = struct.unpack("=2q", work.read(PUNTED_BYTES, 16))
    if flags != _IS_REPLY:
        return None
    work.write(PUNTED_BYTES, bytes(16))
    record, length, kept = _HEAD.unpack(work.read(LONG, _HEAD_BYTES))
    data = work.read(LONG + _HEAD_BYTES, size - _HEAD_BYTES)
    return PuntedReply(record, data[:kept], REJECTION if length < 0 else Reply(data[kept:]))
