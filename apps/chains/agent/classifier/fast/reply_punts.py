"""Hands a reply that came out of a path to Python, which builds its frame. See ``stacking`` for punts."""

from typing import Final, NamedTuple

from apps.chains.agent.classifier.fast.replies import Original, admit_reply
from apps.chains.agent.classifier.fast.routes import RouteRecord
from apps.chains.agent.classifier.fast.stand_ins import Workspace
from apps.chains.agent.fast.exits import REPLY, id_of
from apps.chains.engine.packets.replies import REJECTION, Reply
from apps.chains.engine.plane.shim import FLAGS_AT, HEADER_BYTES, REPLY_LENGTH_AT, REPLY_PAYLOAD_AT
from nfvportal.datapath.plane.jit.kernels import compiled
from nfvportal.datapath.plane.memory import load8, load64, net16, store64
from nfvportal.datapath.plane.records import Record, room, word
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import memcpy

_IS_REPLY: Final = 4  # in ``punted_flags``, after the flags of ``stacking``


class _Punt(Record):
    record = word()
    payload_bytes = word()  # of a UDP reply, else -1
    original_bytes = word()
    data = room(0)  # the original, then the payload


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
    entry = admit_reply(record + RouteRecord.replies, id_of(shim), now_us)
    if not entry:
        return
    punt, kept = work + Workspace.long, load64(entry + Original.size)
    store64(punt + _Punt.record, record)
    store64(punt + _Punt.payload_bytes, length)
    store64(punt + _Punt.original_bytes, kept)
    memcpy(punt + _Punt.data, entry + Original.frame, kept)
    memcpy(punt + _Punt.data + kept, body + REPLY_PAYLOAD_AT, max(length, 0))
    store64(work + Workspace.punted_bytes, _Punt.data + kept + max(length, 0))
    store64(work + Workspace.punted_flags, _IS_REPLY)


def take_punted_reply(work: SharedMemory) -> PuntedReply | None:
    """Remove and return what was punted, if it is a reply."""
    if work.get(Workspace.punted_flags) != _IS_REPLY:
        return None
    work.set(Workspace.punted_flags, 0)
    punt, size = Workspace.long, work.take(Workspace.punted_bytes)
    data, kept = work.read(punt + _Punt.data, size - _Punt.data), work.get(punt + _Punt.original_bytes)
    reply = REJECTION if work.get(punt + _Punt.payload_bytes) < 0 else Reply(data[kept:])
    return PuntedReply(work.get(punt + _Punt.record), data[:kept], reply)
