"""Tells the packets that need reassembly from plain TCP, which an MPTCP-aware NF gets as any other NF would."""

from apps.chains.engine.streams.segments import MPTCP_KIND
from nfvportal.datapath.plane.flow_table import VALUE, flow_count, flow_find
from nfvportal.datapath.plane.headers import PROTO, SEEN_BYTES, TCP, read_plain, tcp_option
from nfvportal.datapath.plane.jit.kernels import compiled
from nfvportal.datapath.plane.long_frames import LONG_MAX
from nfvportal.datapath.plane.memory import load64
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word


class Streams(Record):
    """The tables of a reassembler, and memory for ``hosts/reassembly/runs``."""

    tracked = word()
    blocked = word()
    size = word()  # of ``frame``
    seen = room(SEEN_BYTES)
    later_seen = room(SEEN_BYTES)
    frame = room(LONG_MAX, align=LINE_BYTES)


@compiled
def needs_reassembly(streams: int, frame: int, size: int) -> int:
    """Whether the reassembler must see a packet. Fragments and other unusual ones go to it too."""
    seen = streams + Streams.seen
    if not read_plain(frame, size, seen):
        return 1
    if load64(seen + PROTO) != TCP:
        return 0
    tracked, blocked = load64(streams + Streams.tracked), load64(streams + Streams.blocked)
    if tcp_option(frame, seen, MPTCP_KIND) or (flow_count(tracked) and flow_find(tracked, seen)):
        return 1
    entry = flow_find(blocked, seen) if flow_count(blocked) else 0
    return 1 if entry and load64(entry + VALUE) else 0
