"""The connections that one NF instance has released: their packets pass without it.

A SYN ends a release, and so does a pause: the same ports may then be another connection. A Multipath TCP subflow is
never released here, because the rest of its connection is elsewhere; see ``streams/stage``. Nor is a connection of
which the NF has dropped a packet: its sender would repeat that packet.
"""

import ctypes
import struct
import time
from typing import Final

from apps.chains.engine.nfs.network_function import reverse_key
from apps.chains.engine.plane.bulk import RELEASED_FLOWS_MAX
from apps.chains.engine.streams.segments import MPTCP_KIND
from nfvportal.datapath.plane.flow_table import VALUE, SharedFlowTable, flow_add, flow_get
from nfvportal.datapath.plane.headers import BACK, PROTO, SEEN_BYTES, TCP, UDP, is_syn, read_plain, tcp_option
from nfvportal.datapath.plane.jit.kernels import compiled
from nfvportal.datapath.plane.journal import put64
from nfvportal.datapath.plane.memory import load64, store64
from nfvportal.datapath.plane.records import Record, room, word
from nfvportal.datapath.plane.shared_memory import SharedMemory

IS_RELEASED: Final = -1
IDLE_NS: Final = 60_000_000_000
_NEVER: Final = 1 << 62
_HAS_DROPS: Final = _NEVER + _NEVER // 2
_VALUE: Final = struct.Struct("=3q")


class ReleaseTable(Record):
    """The releases of one instance."""

    table = word()
    journal = word()
    first_packets = word()  # after this many, every connection is released; 0 for never
    count = word()  # of the connections that were released
    reuses = word()  # how often the ports of the last packet were used again after a release
    seen = room(SEEN_BYTES)


class _Release(Record):
    """An entry of the flow table."""

    key = room(VALUE)
    seen_ns = word()
    left = word()  # packets that the NF must still pass
    history = word()  # twice the uses of its ports after a release, plus one while it is released


@compiled
def release_of(releases: int, frame: int, size: int, now_ns: int) -> int:
    """Return ``IS_RELEASED`` if a packet passes without the NF. Otherwise 0, or an entry for ``count_passed``."""
    table, journal, seen = (
        load64(releases + ReleaseTable.table),
        load64(releases + ReleaseTable.journal),
        releases + ReleaseTable.seen,
    )
    store64(releases + ReleaseTable.reuses, 0)
    if not read_plain(frame, size, seen) or load64(seen + PROTO) not in (TCP, UDP):
        return 0
    first_packets = load64(releases + ReleaseTable.first_packets)
    entry = flow_get(journal, table, seen, 1) or flow_get(journal, table, seen + BACK, 1)
    is_new = not entry or is_syn(frame, seen) != 0 or now_ns - load64(entry + _Release.seen_ns) > IDLE_NS
    if not entry:
        if not first_packets:
            return 0
        entry = flow_add(journal, table, seen)
        put64(journal, entry + _Release.history, 0)
    if is_syn(frame, seen):
        put64(journal, entry + _Release.history, load64(entry + _Release.history) + 1 & -2)
    store64(releases + ReleaseTable.reuses, load64(entry + _Release.history) >> 1)
    put64(journal, entry + _Release.seen_ns, now_ns)
    if tcp_option(frame, seen, MPTCP_KIND):
        put64(journal, entry + _Release.left, _NEVER)
    elif is_new:
        put64(journal, entry + _Release.left, first_packets or _NEVER)
    left = load64(entry + _Release.left)
    if -_NEVER // 2 < left <= 0:
        put64(journal, entry + _Release.left, -_NEVER)
        put64(journal, releases + ReleaseTable.count, load64(releases + ReleaseTable.count) + 1)
    return IS_RELEASED if left <= 0 else 0 if left > _NEVER // 2 else entry


@compiled
def count_passed(entry: int) -> None:
    """Note that the NF has passed a packet."""
    store64(entry + _Release.left, load64(entry + _Release.left) - 1)


@compiled
def note_dropped(releases: int, frame: int, size: int, now_ns: int) -> None:
    """Note that the NF has dropped a packet."""
    table, journal, seen = (
        load64(releases + ReleaseTable.table),
        load64(releases + ReleaseTable.journal),
        releases + ReleaseTable.seen,
    )
    if read_plain(frame, size, seen) and load64(seen + PROTO) in (TCP, UDP):
        entry = flow_get(journal, table, seen, 1) or flow_get(journal, table, seen + BACK, 1)
        if not entry:
            entry = flow_add(journal, table, seen)
            put64(journal, entry + _Release.history, 0)
        put64(journal, entry + _Release.seen_ns, now_ns)
        put64(journal, entry + _Release.left, _HAS_DROPS)


class Releases:
    """``address``: what ``release_of`` takes. Only one thread may use it.

    Args:
        journal: of the NF's process; 0 if this ends with that process.
        first_packets: release every connection after the NF has passed this many of its packets; 0 for never.
    """

    def __init__(self, journal: int = 0, first_packets: int = 0) -> None:
        self._table: SharedFlowTable[tuple[int, ...]] = SharedFlowTable(
            RELEASED_FLOWS_MAX, journal, lambda value: _VALUE.pack(*value), _VALUE.unpack, _VALUE.size
        )
        self._memory = SharedMemory(ReleaseTable.BYTES)
        self.address = self._memory.address
        self._memory.fill(
            {
                ReleaseTable.table: self._table.address,
                ReleaseTable.journal: journal,
                ReleaseTable.first_packets: first_packets,
            }
        )

    @property
    def count(self) -> int:
        """Connections that have had a packet since their release."""
        return self._memory.get(ReleaseTable.count)

    def add(self, key: bytes, *, after_packets: int = 0) -> None:
        """Release the connection of a flow key, once the NF has passed some more of its packets."""
        if self._table.get(reverse_key(key)) is not None:
            key = reverse_key(key)
        _, left, history = self._table.get(key) or (0, 0, 0)
        self._table.put(key, (time.monotonic_ns(), left if left > _NEVER else after_packets, history | 1))

    def note_dropped(self, frame: bytes) -> None:
        """Never release the connection of this packet."""
        held = ctypes.create_string_buffer(frame, len(frame))
        note_dropped(self.address, ctypes.addressof(held), len(frame), time.monotonic_ns())

    def of(self, frame: bytes) -> int:
        """Return what ``release_of`` does."""
        held = ctypes.create_string_buffer(frame, len(frame))
        return release_of(self.address, ctypes.addressof(held), len(frame), time.monotonic_ns())
