"""Action profiles: what a type of network function does to packets and to its own state."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from apps.chains.engine.fields import HEADER_FIELDS, WRITABLE, Field


class Flag(StrEnum):
    """A property beyond reads and writes.

    The first group refuses parallelism, the second needs a merge rule. ``both_ways``: it needs replies as well.
    ``replies``: it may reply to the sender of a packet that it drops.
    """

    TERMINATES = "terminates"
    GENERATES = "generates"
    BUFFERS = "buffers"
    DELAYS = "delays"
    TIME_DEPENDENT = "time_dependent"
    RANDOM = "random"
    NOT_FIFO = "not_fifo"
    L2_REWRITE = "l2_rewrite"

    TTL_DEC = "ttl_dec"
    LEN_CHANGE = "len_change"
    WRITES_CHECKSUM = "writes_checksum"

    BOTH_WAYS = "both_ways"
    REPLIES = "replies"


class StateScope(StrEnum):
    """What a network function remembers: nothing, something per flow, or something all flows share."""

    NONE = "none"
    FLOW = "flow"
    SHARED = "shared"


@dataclass(frozen=True, slots=True)
class ActionProfile:
    """What a network function does, as far as order matters.

    Args:
        reads, writes: fields; a field that is read and written is in both. Who reads ``rate`` measures lengths over
            time, and so remembers. Who writes the protocol changes what all bytes behind it mean.
        adds_header, removes_header: changes the structure of the packet.
        drops: may drop.
        drop_reads: fields its decision to drop depends on; empty with ``drops``: nobody knows, so all of them.
        flags: see ``Flag``.
        state: scope of its state.
        shared_state: identity of a resource shared with other network functions (a pool of ports); two with the
            same identity keep their order. Empty for none.
    """

    reads: frozenset[Field] = frozenset()
    writes: frozenset[Field] = frozenset()
    adds_header: bool = False
    removes_header: bool = False
    drops: bool = False
    drop_reads: frozenset[Field] = frozenset()
    flags: frozenset[Flag] = frozenset()
    state: StateScope = StateScope.NONE
    shared_state: str = ""

    @property
    def dropped_by(self) -> frozenset[Field]:
        """Fields that a decision to drop depends on."""
        return (self.drop_reads or frozenset(Field)) if self.drops else frozenset()

    @property
    def replies(self) -> bool:
        """Whether it may reply to the sender. A reply replaces the packet, so the rules for drops cover it."""
        return self.drops and Flag.REPLIES in self.flags

    @property
    def remembers(self) -> bool:
        """Whether earlier packets matter to it."""
        has_state = self.state is not StateScope.NONE or bool(self.shared_state)
        return has_state or Field.RATE in self.reads | self.dropped_by

    @property
    def changes_structure(self) -> bool:
        """Whether headers come, go or change their meaning, or the length changes."""
        has_new_header = self.adds_header or self.removes_header or Field.IP_PROTO in self.writes
        return has_new_header or Flag.LEN_CHANGE in self.flags

    @property
    def needs_payload(self) -> bool:
        """Whether a copy of the headers alone would not do."""
        return self.changes_structure or not (self.reads | self.dropped_by | self.writes) <= HEADER_FIELDS


# What is taken for true of a type until somebody says what it does.
UNDECLARED: Final = ActionProfile(
    reads=frozenset(Field),
    writes=WRITABLE,
    adds_header=True,
    removes_header=True,
    drops=True,
    flags=frozenset({Flag.LEN_CHANGE, Flag.NOT_FIFO, Flag.BOTH_WAYS}),
    state=StateScope.SHARED,
)
