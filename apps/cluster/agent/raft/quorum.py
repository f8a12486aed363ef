"""Step ``quorum`` of the kernel's help: followers' acknowledgements wake their leader once a quorum has answered.

A program at the leader's socket checks each acknowledgement's tag, notes in shared memory what it says, and drops it.
Only one that completes a quorum, for entries or for reads, leaves an empty datagram that wakes the leader. Whatever is
not a plain acknowledgement of this leader's term passes unchanged. So nothing is decided here, and nothing lost: the
leader takes all notes whenever it wakes, at the latest for its next heartbeat.

What a follower said stays true in a term: its log agrees up to an index, it answered a request. So the highest of each
number is kept, in whatever order they come, and a recording that is played again changes nothing.
"""

import os
import socket
import struct
import sys
from collections.abc import Iterator, Sequence
from typing import Final

from apps.cluster.agent.raft.bpf_blake2s import STATE_BYTES, add_functions, hash_stack
from apps.cluster.agent.raft.codec import KINDS
from apps.cluster.agent.raft.wire import MAGIC, TAG_BYTES, VERSION, Kind, packed_address
from apps.cluster.engine.raft.protocol import AppendReply
from nfvportal.datapath.linux import bpf_code as op
from nfvportal.datapath.linux.bpf import TYPE_SOCKET_FILTER, Instruction, load_program, shared_memory

FAR_BEHIND: Final = 64  # entries: so many are sent at once, and more once they are acknowledged
_SO_ATTACH_BPF: Final = 50
_LOAD_BYTES: Final = 68  # function of the kernel: copy from the packet
_WAKE, _DROP, _PASS = 8, 0, -1  # bytes that are left, with those of UDP's head
# Places on the stack.
_BODY, _HEADS, _TAG, _NUMBERS, _STATE = -128, -224, -240, -280, -280 - STATE_BYTES
_BODY_BYTES, _SIGNED_BYTES = 90, 102
_MATCH, _TIME, _READS = 0, 24, 32  # places in the numbers of the message, from its byte 10 on
_NOTE: Final = struct.Struct("=QdQ")  # match index, stamp
_TOLD_BYTES: Final = 16  # the quorum's match index and count of reads that the leader was woken for
_FIELDS: Final = ((_MATCH, 0), (_TIME, 8), (_READS, 16))


def quorum_program(
    name: str, key: bytes, start: int, term: int, peers: Sequence[str], needed: int, memory: int
) -> list[Instruction]:
    """Return the program for one leader in one term.

    Args:
        start: the leader's, as its datagrams say.
        needed: how many of the peers make a quorum with the leader.
        memory: descriptor of the shared memory.
    """
    code = op.Code()
    code.do(op.COPY, 6, 1)
    for at, to, size in (
        (0, _HEADS, 28),
        (28, _BODY, _BODY_BYTES),
        (28 + _BODY_BYTES, _TAG, TAG_BYTES),
        (28 + 50, _NUMBERS, 40),
    ):
        _load(code, at, to, size)
    _expect(code, _HEADS, b"\x45")
    _expect(code, _HEADS + 24, (8 + _BODY_BYTES + TAG_BYTES).to_bytes(2))
    _expect(code, _BODY, struct.pack("!HBB", MAGIC, VERSION, Kind.MEMBER))
    _expect(code, _BODY + 12, start.to_bytes(8))
    _expect(code, _BODY + 36, struct.pack("!HHBBQ", 0, 1, KINDS.index(AppendReply), 0, term))
    _find_note(code, peers, memory)
    for at in range(0, 6, 2):
        code.do(op.LOAD_16, 0, 10, _HEADS + (12 + at if at < 4 else 20))
        code.do(op.STORE_16, 10, 0, _BODY + _BODY_BYTES + at)
    for at, byte_pair in enumerate(struct.iter_unpack("=H", packed_address(name).ljust(32, b"\0"))):
        code.do(op.PUT_16, 10, 0, _BODY + _BODY_BYTES + 6 + 2 * at, byte_pair[0])
    hash_stack(code, key, _BODY, _SIGNED_BYTES, _STATE, TAG_BYTES)
    for at in range(0, TAG_BYTES, 4):
        code.do(op.LOAD_32, 0, 10, _STATE + at)
        code.do(op.LOAD_32, 1, 10, _TAG + at)
        code.jump_if(op.IF_UNLIKE_THAT, 0, "pass", 1)
    _note(code)
    code.load_memory(8, memory)
    code.do(op.SET, 9)
    _tell_quorum(code, 0, 0, len(peers), needed)
    _tell_quorum(code, 8, 16, len(peers), needed)
    code.do(op.LOAD_64, 0, 10, _NUMBERS + _MATCH)
    code.do(op.ADD, 0, value=FAR_BEHIND)
    code.do(op.LOAD_64, 1, 8, 0)
    code.jump_if(op.IF_AT_MOST_THAT, 0, "wake", 1)
    code.jump_if(op.IF_UNLIKE, 9, "wake")
    code.leave(_DROP)
    code.place("wake")
    code.leave(_WAKE)
    code.place("pass")
    code.leave(_PASS)
    add_functions(code)
    return code.instructions()


def _load(code: op.Code, at: int, to: int, size: int) -> None:
    """Copy bytes of the packet, counted from its IP head, to the stack."""
    code.do(op.COPY, 1, 6)
    code.do(op.SET_32, 2, value=at)
    code.do(op.COPY, 3, 10)
    code.do(op.ADD, 3, value=to)
    code.do(op.SET_32, 4, value=size)
    code.do(op.SET_32, 5, value=1)
    code.call(_LOAD_BYTES)
    code.jump_if(op.IF_UNLIKE, 0, "pass")


def _expect(code: op.Code, place: int, wanted: bytes) -> None:
    """Let all pass that has other bytes at a place of the stack."""
    while wanted:
        size = 4 if place % 4 == 0 and len(wanted) >= 4 else min(2, len(wanted))
        code.do({4: op.LOAD_32, 2: op.LOAD_16, 1: op.LOAD_8}[size], 0, 10, place)
        code.jump_if(op.IF_UNLIKE_32, 0, "pass", value=int.from_bytes(wanted[:size], sys.byteorder))
        place, wanted = place + size, wanted[size:]


def _find_note(code: op.Code, peers: Sequence[str], memory: int) -> None:
    """Let register 7 point to the note of whoever sent this."""
    code.do(op.LOAD_32, 0, 10, _HEADS + 12)
    code.do(op.LOAD_16, 1, 10, _HEADS + 20)
    for place, peer in enumerate(peers):
        address = packed_address(peer)
        code.jump_if(op.IF_UNLIKE_32, 0, f"not {place}", value=int.from_bytes(address[:4], sys.byteorder))
        code.jump_if(op.IF_UNLIKE_32, 1, f"not {place}", value=int.from_bytes(address[4:], sys.byteorder))
        code.load_memory(7, memory, _TOLD_BYTES + place * _NOTE.size)
        code.jump("known")
        code.place(f"not {place}")
    code.jump("pass")
    code.place("known")


def _note(code: op.Code) -> None:
    """Keep the highest of each number. Exchanges are seen by all processors before anything that follows is read."""
    for place, at in _FIELDS:
        code.do(op.LOAD_64, 0, 10, _NUMBERS + place)
        code.do(op.NETWORK_ORDER, 0, value=64)
        code.do(op.STORE_64, 10, 0, _NUMBERS + place)
        code.do(op.LOAD_64, 1, 7, at)
        code.jump_if(op.IF_AT_MOST_THAT, 0, f"old {at}", 1)
        code.do(op.EXCHANGE, 7, 0, at, op.IS_EXCHANGE)
        code.place(f"old {at}")


def _tell_quorum(code: op.Code, told: int, field: int, peers: int, needed: int) -> None:
    """Set register 9 if a quorum has reached a number that it had not when the leader was last woken for it."""
    notes = [_TOLD_BYTES + place * _NOTE.size + field for place in range(peers)]
    code.do(op.LOAD_64, 0, 8, told)
    for place, note in enumerate(notes):
        end = f"no quorum {told} {place}"
        code.do(op.LOAD_64, 1, 8, note)
        code.jump_if(op.IF_AT_MOST_THAT, 1, end, 0)
        code.do(op.SET, 2)
        for other, other_note in enumerate(notes):
            code.do(op.LOAD_64, 3, 8, other_note)
            code.jump_if(op.IF_LESS_THAT, 3, f"{end} {other}", 1)
            code.do(op.ADD, 2, value=1)
            code.place(f"{end} {other}")
        code.jump_if(op.IF_LESS, 2, end, value=needed)
        code.do(op.COPY, 0, 1)
        code.do(op.SET, 9, value=1)
        code.place(end)
    code.do(op.STORE_64, 8, 0, told)


class Quorum:
    """The program of one leader and term, and its notes. The arguments are those of ``quorum_program``.

    Raises:
        OSError: the kernel refused.
    """

    def __init__(self, name: str, key: bytes, start: int, term: int, members: Sequence[str]) -> None:
        if sys.byteorder != "little":
            raise OSError(0, "requires a little-endian CPU")
        self.term, self.members = term, members
        self._peers = [member for member in members if member != name]
        needed = len(members) // 2 + (name not in members)
        size = _TOLD_BYTES + len(self._peers) * _NOTE.size
        memory, self._notes = shared_memory("nfv_raft_notes", size)
        try:
            rows = quorum_program(name, key, start, term, self._peers, needed, memory)
            self._program = load_program(TYPE_SOCKET_FILTER, "nfv_raft_quorum", rows)
        finally:
            os.close(memory)
        self._end = size
        self._seen = [(0, 0.0, 0)] * len(self._peers)

    def attach(self, own: socket.socket) -> None:
        """Let the program see what comes to a socket, in place of the one before; empty datagrams wake its reader."""
        try:
            own.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_BPF, self._program)
        finally:
            os.close(self._program)

    def replies(self) -> Iterator[AppendReply]:
        """Yield what followers acknowledged since the last call."""
        for place, note in enumerate(_NOTE.iter_unpack(self._notes[_TOLD_BYTES : self._end])):
            if note != self._seen[place]:
                self._seen[place] = note
                match_index, at_s, reads = note
                yield AppendReply(self._peers[place], self.term, match_index, None, (at_s, reads))
