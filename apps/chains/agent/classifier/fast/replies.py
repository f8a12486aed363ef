"""The classifier's part of replies: it keeps the headers of packets in flight, and limits the rate of replies.

The limits apply before a reply is punted, so a flood of rejected packets never reaches Python. Each is the time at
which its token bucket is full again. Senders whose addresses collide share a bucket.
"""

from typing import Final

from apps.chains.agent.classifier.fast.next_hops import source_digest
from apps.chains.engine.packets.replies import ORIGINAL_BYTES
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import add64, load64, store64
from nfvportal.datapath.plane.records import Record, room, word, words
from nfvportal.datapath.plane.system_calls import memcpy

ALL_PER_S, ALL_BURST = 1000, 400
SENDER_PER_S, SENDER_BURST = 200, 200
_SENDER_COUNT: Final = 1021  # a prime, so that all bits of an address count
# Twice what can wait for one NF.
_ORIGINAL_COUNT: Final = 8192


class Original(Record):
    """The first bytes of a frame in flight."""

    packet_id = word()
    size = word()
    frame = room(ORIGINAL_BYTES)


class Replies(Record):
    """Of one route."""

    may_reply = word()
    suppressed = word()
    all_full_us = word()
    senders_full_us = words(_SENDER_COUNT)
    originals = room(_ORIGINAL_COUNT * Original.BYTES)  # by packet ID


@inlined
def _original_at(replies: int, packet_id: int) -> int:
    return replies + Replies.originals + (packet_id & (_ORIGINAL_COUNT - 1)) * Original.BYTES


@compiled
def keep_original(replies: int, packet_id: int, frame: int, size: int) -> None:
    """Keep the first bytes of a frame that enters its path."""
    entry, kept = _original_at(replies, packet_id), min(size, ORIGINAL_BYTES)
    store64(entry + Original.packet_id, packet_id)
    store64(entry + Original.size, kept)
    memcpy(entry + Original.frame, frame, kept)


@inlined
def _after_one(bucket: int, per_s: int, burst: int, now_us: int) -> int:
    """Return the value of a bucket after one more reply; 0 if it has no token."""
    step_us, ahead_us = 1_000_000 // per_s, load64(bucket) - now_us
    if ahead_us < 0 or ahead_us > 2 * burst * step_us:  # the latter if the clock was set back
        ahead_us = 0
    return now_us + ahead_us + step_us if ahead_us + step_us <= burst * step_us else 0


@compiled
def admit_reply(replies: int, packet_id: int, now_us: int) -> int:
    """Return the original of a packet that may get a reply now, or count a suppressed reply and return 0."""
    entry = _original_at(replies, packet_id)
    if load64(entry + Original.packet_id) == packet_id:
        digest = source_digest(entry + Original.frame, load64(entry + Original.size))
        sender = replies + Replies.senders_full_us + 8 * (digest % _SENDER_COUNT)
        sender_full_us = _after_one(sender, SENDER_PER_S, SENDER_BURST, now_us)
        all_full_us = _after_one(replies + Replies.all_full_us, ALL_PER_S, ALL_BURST, now_us)
        if sender_full_us and all_full_us:
            store64(sender, sender_full_us)
            store64(replies + Replies.all_full_us, all_full_us)
            return entry
    add64(replies + Replies.suppressed, 1)
    return 0
