"""Reassembles a batch of packets. Consecutive segments with equal headers are taken as one, as a NIC's GRO would."""

from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Final

from apps.chains.engine.packets.packet import Packet, parse
from apps.chains.engine.packets.protocols import TCP
from apps.chains.engine.streams.reassembler import Outcome, Reassembler
from apps.chains.engine.streams.segments import ACK, PSH, Segment

_MERGED_BYTES_MAX: Final = 65_000


def take_batch(reassembler: Reassembler, frames: Sequence[bytes], at_us: int) -> Iterator[Outcome]:
    """Yield an outcome per frame. The first of merged segments shows the data of all, and a fault counts once.

    The caller must therefore drop a packet whose connection was blocked by an earlier one.
    """
    at = 0
    while at < len(frames):
        run = frames[at : at + 1]
        if at + 1 < len(frames) and len(frames[at + 1]) == len(frames[at]):
            run = _run(first := parse(frames[at]), frames[at:])
        at += len(run)
        if len(run) == 1:
            yield reassembler.take(run[0], at_us)
        elif reassembler.connection_of(first.flow_key()):
            first.change_length((len(run) - 1) * (first.end - first.payload))
            outcome = reassembler.take(
                b"".join((first.data, *(one[first.payload :] for one in run[1:]))), at_us
            )
            yield outcome
            yield from [outcome._replace(frames=())] * (len(run) - 1)
        else:
            yield (outcome := reassembler.take(run[0], at_us))
            is_plain = outcome.may_pass and not Segment(first).is_mptcp
            yield from (Outcome((one,)) if is_plain else reassembler.take(one, at_us) for one in run[1:])


def _run(first: Packet, frames: Sequence[bytes]) -> Sequence[bytes]:
    """Return the first frame and those that continue it: they differ in data, sequence number, ID and checksums."""
    l3, l4, size = first.l3, first.l4, first.end - first.payload
    is_whole = first.datagram < 0 and first.end == len(first.data) == l3 + first.ip_bytes
    if first.proto != TCP or not (l4 and size and is_whole) or first.data[l4 + 13] & ~PSH != ACK:
        return frames[:1]
    ip = [slice(l3 + 4), slice(l3 + 6, l3 + 10), slice(l3 + 12, l4)] if first.ip_version == 4 else [slice(l4)]
    headers_of = itemgetter(*ip, slice(l4, l4 + 4), slice(l4 + 8, l4 + 16), slice(l4 + 18, first.payload))
    headers, seq, count = headers_of(frames[0]), int.from_bytes(frames[0][l4 + 4 : l4 + 8]), 1
    for frame in frames[1 : (_MERGED_BYTES_MAX - first.payload) // size]:
        is_next = len(frame) == first.end and int.from_bytes(frame[l4 + 4 : l4 + 8]) == seq + count * size
        if not is_next or headers_of(frame) != headers:
            break
        count += 1
    return frames[:count]
